//! `first_of_group(relation, limit, directions, keys, …)` is true. In a filter of a data node it stands for one that leaves out rows
//! which cannot be among the first of their group: see `planner::rules::ranked_rows`, which writes it, and `exec::operators`.

use crate::scalar::{Function, Overload};
use arrow::array::BooleanArray;
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::DataType;
use std::sync::Arc;

pub const FIRST_OF_GROUP: &str = "first_of_group";
/// Arguments before the keys of the group and of the order.
pub const BEFORE_KEYS: usize = 4;

pub fn functions() -> Vec<Function> {
    let all = |call: &crate::scalar::Call<'_>| {
        Ok(Arc::new(BooleanArray::new(BooleanBuffer::new_set(call.rows), None)) as arrow::array::ArrayRef)
    };
    vec![Function::new(FIRST_OF_GROUP, |types| Some(Overload::new(types, DataType::Boolean)), all)]
}
