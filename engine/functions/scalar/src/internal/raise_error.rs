//! Errors that an expression raises on purpose: `RAISE EXCEPTION`, the constraints of a domain, and the input of a record.

use crate::raise;
use crate::scalar::{Call, Function, Overload};
use crate::types::TEXT;
use arrow::array::{ArrayRef, AsArray, new_empty_array};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::sync::Arc;

/// `(SQLSTATE, message)`: fails for any row that asks for its value.
const RAISE_ERROR: &str = "raise_error_of_function";
/// `(text)`: gives NULL for NULL, and refuses any other text.
pub const RECORD_INPUT: &str = "input_of_record";

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed(RAISE_ERROR, [TEXT, TEXT], TEXT, fail),
        Function::fixed(RECORD_INPUT, [TEXT], TEXT, record_input),
        Function::new("domain_value", of_value, domain_value).field(|args| {
            Ok(args.arg_fields.first().map(|field| Arc::new(field.as_ref().clone().with_nullable(true))))
        }),
    ]
}

fn fail(call: &Call) -> Result<ArrayRef> {
    if call.rows == 0 {
        return Ok(new_empty_array(&DataType::Utf8));
    }
    let (code, message) = (call.array(0)?, call.array(1)?);
    Err(raise(Error::new(SqlState::parse(code.as_string::<i32>().value(0)), message.as_string::<i32>().value(0))))
}

pub fn unreadable_record() -> Error {
    Error::unsupported("input of anonymous composite types").hint("Build the value with ROW(…), or pass it as jsonb.")
}

fn record_input(call: &Call) -> Result<ArrayRef> {
    let texts = call.array(0)?;
    if texts.null_count() == texts.len() { Ok(texts) } else { Err(raise(unreadable_record())) }
}

fn of_value(types: &[DataType]) -> Option<Overload> {
    let [value, _, _, _] = types else { return None };
    Some(Overload::new([value.clone(), DataType::Boolean, DataType::Utf8, DataType::Utf8], value.clone()))
}

fn domain_value(call: &Call) -> Result<ArrayRef> {
    let conditions = call.array(1)?;
    let Some(row) = conditions.as_boolean().iter().position(|holds| holds == Some(false)) else { return call.array(0) };
    let (domains, constraints) = (call.array(2)?, call.array(3)?);
    let domain = domains.as_string::<i32>().value(row);
    let error = match constraints.as_string::<i32>().iter().nth(row).flatten() {
        None => Error::new(SqlState::NOT_NULL_VIOLATION, format!("domain {domain} does not allow null values")),
        Some(name) => {
            let text = format!("value for domain {domain} violates check constraint \"{name}\"");
            Error::new(SqlState::CHECK_VIOLATION, text).constraint(name)
        }
    };
    Err(raise(error))
}
