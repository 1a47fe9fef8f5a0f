//! The checks of a LIMIT and an OFFSET, and the number of rows that they need.

use crate::raise;
use crate::scalar::{Call, Function};
use crate::types::INT8;
use arrow::array::{ArrayRef, AsArray, Int64Array};
use arrow::datatypes::Int64Type;
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::sync::Arc;

/// `(limit, offset)`: as [`rows_needed`].
pub const ROWS_NEEDED: &str = "rows_needed";

pub fn function() -> Function {
    Function::fixed(ROWS_NEEDED, [INT8, INT8], INT8, evaluate)
}

/// How many rows are read, including the skipped ones. `None` stands for all.
///
/// # Errors
/// When a count is negative.
pub fn rows_needed(limit: Option<i64>, offset: Option<i64>) -> Result<Option<i64>> {
    let (code, message) = match (limit, offset.unwrap_or(0)) {
        (_, ..0) => (SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE, "OFFSET must not be negative"),
        (Some(..0), _) => (SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, "LIMIT must not be negative"),
        (None | Some(0), _) => return Ok(limit),
        (Some(limit), offset) => return Ok(Some(limit.saturating_add(offset))),
    };
    Err(raise(Error::new(code, message)))
}

fn evaluate(call: &Call) -> Result<ArrayRef> {
    let (limits, offsets) = (call.array(0)?, call.array(1)?);
    let counts = limits.as_primitive::<Int64Type>().iter().zip(offsets.as_primitive::<Int64Type>().iter());
    let needed = counts.map(|(limit, offset)| rows_needed(limit, offset)).collect::<Result<Vec<_>>>()?;
    Ok(Arc::new(Int64Array::from(needed)))
}
