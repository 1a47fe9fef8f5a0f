//! `first_of_group(relation, limit, directions, keys, …)` is true. In a filter of a data node it stands for one that leaves out rows
//! which cannot be among the first of their group: see `optimizer::rewrites::first_rows::limit_ranks`, which writes it, and `exec::operators`.
//!
//! `nearest_matches(column, is_descending, limit)` is true as well. In the condition of a join it says that each row of the other side
//! needs only its first matches in the order of `column`, with their ties: see `optimizer::rewrites::first_rows::limit_matches`.

use crate::scalar::{Function, Overload};
use arrow::array::BooleanArray;
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::DataType;
use std::sync::Arc;

pub const FIRST_OF_GROUP: &str = "first_of_group";
pub const NEAREST_MATCHES: &str = "nearest_matches";
/// Arguments before the keys of the group and of the order.
pub const BEFORE_KEYS: usize = 4;

pub fn functions() -> Vec<Function> {
    let all = |call: &crate::scalar::Call<'_>| {
        Ok(Arc::new(BooleanArray::new(BooleanBuffer::new_set(call.rows), None)) as arrow::array::ArrayRef)
    };
    let function = |name| Function::new(name, |types| Some(Overload::new(types, DataType::Boolean)), all);
    vec![function(FIRST_OF_GROUP), function(NEAREST_MATCHES)]
}
