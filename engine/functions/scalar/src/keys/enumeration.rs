//! The order of a type's labels.

use crate::raise;
use crate::scalar::{Call, Function};
use crate::types::{INT4, TEXT};
use arrow::array::{ArrayRef, AsArray, Int32Array};
use datafusion::common::{Result, ScalarValue};
use proto::Error;
use std::sync::Arc;
use types::UserType;

/// `enum_key(label, the type as it is spelled)`.
pub const ENUM_KEY: &str = "enum_key";

pub fn functions() -> Vec<Function> {
    vec![Function::fixed(ENUM_KEY, [TEXT, TEXT], INT4, key)]
}

fn key(call: &Call) -> Result<ArrayRef> {
    let ty = match call.scalar(1) {
        Some(ScalarValue::Utf8(Some(spelled))) => UserType::parse(spelled),
        _ => None,
    };
    let ty = ty.ok_or_else(|| raise(Error::internal("enum_key without a type")))?;
    let labels = call.array(0)?;
    let place = |label: Option<&str>| label.map(|label| ty.place(label).map(|place| place as i32)).transpose();
    let places = labels.as_string::<i32>().iter().map(place).collect::<Result<Int32Array, Error>>();
    Ok(Arc::new(places.map_err(raise)?))
}
