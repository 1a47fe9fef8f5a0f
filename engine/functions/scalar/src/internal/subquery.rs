//! What takes the place of a sub-query that became a join: a check that it had one row, and ARRAY(SELECT …) over none.
//! Also the outcome of one that ran before anybody asked for it.

use crate::raise;
use crate::scalar::{Call, Function, Overload};
use crate::types::{BOOL, INT8};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray, Scalar, new_empty_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::is_not_null;
use arrow::compute::kernels::zip::zip;
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::sync::Arc;

/// `(count)`: true, or the error of a sub-query that has more than one row; NULL stays NULL.
pub const SINGLE_ROW: &str = "single_row";
/// `(array)`: an empty one for NULL.
pub const ARRAY_OF_ROWS: &str = "array_of_rows";
/// `(struct of a value, a SQLSTATE and a message)`: the value, or the error if there is one.
pub const OUTCOME: &str = "subquery_outcome";

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed(SINGLE_ROW, [INT8], BOOL, single_row),
        Function::new(ARRAY_OF_ROWS, list, array_of_rows),
        Function::new(OUTCOME, first_field, outcome),
    ]
}

fn single_row(call: &Call) -> Result<ArrayRef> {
    let counts = call.array(0)?;
    let counts = counts.as_primitive::<Int64Type>();
    if counts.iter().flatten().any(|count| count > 1) {
        let message = "more than one row returned by a subquery used as an expression";
        return Err(raise(Error::new(SqlState::CARDINALITY_VIOLATION, message)));
    }
    let single: BooleanArray = counts.iter().map(|count| count.map(|count| count == 1)).collect();
    Ok(Arc::new(single))
}

fn list(types: &[DataType]) -> Option<Overload> {
    let [ty @ DataType::List(_)] = types else { return None };
    Some(Overload::new([ty.clone()], ty.clone()))
}

fn array_of_rows(call: &Call) -> Result<ArrayRef> {
    let arrays = call.array(0)?;
    let DataType::List(element) = arrays.data_type() else {
        return Err(raise(Error::internal("rows of a sub-query that are no array")));
    };
    let none = new_empty_array(element.data_type());
    let empty = ListArray::try_new(Arc::clone(element), OffsetBuffer::from_lengths([0]), none, None)?;
    Ok(zip(&is_not_null(&arrays)?, &arrays, &Scalar::new(empty))?)
}

fn first_field(types: &[DataType]) -> Option<Overload> {
    let [DataType::Struct(fields)] = types else { return None };
    (fields.len() == 3).then(|| Overload::new(types, fields[0].data_type().clone()))
}

fn outcome(call: &Call) -> Result<ArrayRef> {
    let outcomes = call.array(0)?;
    let parts = outcomes.as_struct().columns();
    let text = |at: usize| parts[at].as_string::<i32>().iter().flatten().next();
    match text(1).zip(text(2)) {
        Some((code, message)) => Err(raise(Error::new(SqlState::parse(code), message))),
        None => Ok(Arc::clone(&parts[0])),
    }
}
