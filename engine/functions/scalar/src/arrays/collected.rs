//! The last steps of `array_agg` and the JSON aggregates: sorting the collected values by their keys, and joining them.

use crate::keys::nested_keys::keys;
use crate::raise;
use crate::registry::invoked;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function, Overload, like_first};
use arrow::array::{Array, ArrayRef, AsArray, ListArray, UInt32Array};
use arrow::compute::{LexicographicalComparator, SortColumn, SortOptions, take};
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::ColumnarValue;
use proto::Error;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use types::PgType;

/// `(array, an Order)`.
pub const SORTED_BY_KEY: &str = "array_sorted_by_key";
/// `(array of rows, fields to skip, a typed function, its types)` calls the function with the fields of each row, and joins its
/// texts with commas.
pub const JOINED_ROWS: &str = "joined_rows";

pub(super) fn functions() -> Vec<Function> {
    let sorted = |call: &Call| Order::of(call.scalar(1))?.sorted(call.array(0)?.as_list());
    vec![
        Function::new(SORTED_BY_KEY, like_first, sorted),
        Function::new(JOINED_ROWS, |types| Some(Overload::new(types, DataType::Utf8)), joined_rows),
    ]
}

/// How values of the type `ty` are sorted.
#[derive(Debug, Serialize, Deserialize)]
pub struct Order {
    pub ty: PgType,
    pub keys: Vec<OrderKey>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct OrderKey {
    /// `None` for the whole value.
    pub field: Option<usize>,
    pub descending: bool,
    pub nulls_first: bool,
}

impl Order {
    pub fn argument(&self) -> String {
        serde_json::to_string(self).expect("an order is plain data")
    }

    pub fn of(argument: Option<&ScalarValue>) -> Result<Order> {
        let order = argument.and_then(|text| serde_json::from_str(text.try_as_str()??).ok());
        order.ok_or_else(|| raise(Error::internal("a call lacks the order of its values")))
    }

    pub fn sorted(&self, lists: &ListArray) -> Result<ArrayRef> {
        let (item, offsets, elements, nulls) = lists.clone().into_parts();
        let mut columns = Vec::new();
        for &OrderKey { field, descending, nulls_first } in &self.keys {
            let values = match (field, &self.ty) {
                (Some(at), PgType::Composite(fields)) => keys(elements.as_struct().column(at), &fields[at].1)?,
                _ => keys(&elements, &self.ty)?,
            };
            columns.push(SortColumn { values, options: Some(SortOptions { descending, nulls_first }) });
        }
        let comparator = LexicographicalComparator::try_new(&columns)?;
        let mut order = (0..elements.len() as u32).collect::<Vec<_>>();
        for ends in offsets.windows(2) {
            order[ends[0] as usize..ends[1] as usize].sort_by(|a, b| comparator.compare(*a as usize, *b as usize));
        }
        Ok(Arc::new(ListArray::try_new(item, offsets, take(&elements, &UInt32Array::from(order), None)?, nulls)?))
    }
}

fn joined_rows(call: &Call) -> Result<ArrayRef> {
    let (lists, function) = (call.array(0)?, call.scalar(2).and_then(|name| name.try_as_str()?).unwrap_or_default());
    let lists = lists.as_list::<i32>();
    let skipped = u64::try_from(call.scalar(1).cloned().unwrap_or(ScalarValue::Null))? as usize;
    let fields = lists.values().as_struct().columns()[skipped..].iter().cloned().map(ColumnarValue::Array);
    let args = fields.chain([call.args[3].clone()]).collect();
    let texts = invoked(function, args, lists.values().len(), Arc::new(call.config.clone()))?;
    let (texts, mut output) = (texts.as_string::<i32>(), Output::new(call));
    for (row, ends) in lists.offsets().windows(2).enumerate() {
        let own = (ends[0]..ends[1]).map(|at| texts.value(at as usize));
        output.append_option(lists.is_valid(row).then(|| own.collect::<Vec<_>>().join(", ")))?;
    }
    output.texts()
}
