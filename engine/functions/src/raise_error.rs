//! `RAISE EXCEPTION` within an expression.

use super::scalar::{Call, Function, Overload, raise};
use arrow::array::{ArrayRef, AsArray, new_empty_array};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use proto::{Error, SqlState};
use std::sync::Arc;

/// `(SQLSTATE, message)`: fails for any row that asks for its value.
pub const RAISE_ERROR: &str = "raise_error_of_function";

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![Function::new(RAISE_ERROR, of_texts, fail).udf()]
}

fn of_texts(types: &[DataType]) -> Option<Overload> {
    (types.len() == 2).then(|| Overload::new([DataType::Utf8, DataType::Utf8], DataType::Utf8))
}

fn fail(call: &Call) -> Result<ArrayRef> {
    if call.rows == 0 {
        return Ok(new_empty_array(&DataType::Utf8));
    }
    let (code, message) = (call.array(0)?, call.array(1)?);
    Err(raise(Error::new(SqlState::parse(code.as_string::<i32>().value(0)), message.as_string::<i32>().value(0))))
}
