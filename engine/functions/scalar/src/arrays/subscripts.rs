//! The subscripts that an array has: `array_lower` and `generate_subscripts`.

use crate::lists::{element, extents};
use crate::scalar::{Call, Function, Overload};
use arrow::array::{Array, ArrayRef, AsArray, Int32Array, ListArray};
use arrow::datatypes::{DataType, Int32Type};
use datafusion::common::Result;
use std::sync::Arc;

/// `array_subscripts(array [, dimension, reverse, first subscript])` lists them.
pub const SUBSCRIPTS: &str = "array_subscripts";

pub fn functions() -> Vec<Function> {
    vec![Function::new("array_lower", lower_types, lower), Function::new(SUBSCRIPTS, list_types, list)]
}

fn lower_types(types: &[DataType]) -> Option<Overload> {
    let [list, _] = types else { return None };
    element(list).map(|_| Overload::new([list.clone(), DataType::Int32], DataType::Int32))
}

fn list_types(types: &[DataType]) -> Option<Overload> {
    let list = types.first().filter(|list| element(list).is_some())?;
    let all = [list.clone(), DataType::Int32, DataType::Boolean, DataType::Int32];
    matches!(types.len(), 1 | 4).then(|| Overload::new(&all[..types.len()], DataType::new_list(DataType::Int32, true)))
}

/// The length of a row's array in one dimension; `None` if it has no such dimension.
fn length(lists: &ArrayRef, row: usize, dimension: i32) -> Option<i32> {
    let position = usize::try_from(dimension).ok()?.checked_sub(1)?;
    i32::try_from(*extents(lists, row)?.get(position)?).ok()
}

fn lower(call: &Call) -> Result<ArrayRef> {
    let (lists, dimensions) = (call.array(0)?, call.array(1)?);
    let dimensions = dimensions.as_primitive::<Int32Type>().iter().enumerate();
    Ok(Arc::new(dimensions.map(|(row, dimension)| length(&lists, row, dimension?).map(|_| 1)).collect::<Int32Array>()))
}

fn list(call: &Call) -> Result<ArrayRef> {
    let args = call.arrays()?;
    let subscripts = |row: usize| {
        if args.iter().any(|arg| arg.is_null(row)) {
            return None;
        }
        let integer = |index: usize| args.get(index).map_or(1, |arg| arg.as_primitive::<Int32Type>().value(row));
        let first = integer(3);
        let mut subscripts = (0..length(&args[0], row, integer(1))?).map(|at| Some(first + at)).collect::<Vec<_>>();
        if args.get(2).is_some_and(|reverse| reverse.as_boolean().value(row)) {
            subscripts.reverse();
        }
        Some(subscripts)
    };
    Ok(Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>((0..call.rows).map(subscripts))))
}
