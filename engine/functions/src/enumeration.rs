//! The order of a type's labels.

use super::scalar::{Call, Function, Overload, raise};
use super::types::is_textual;
use arrow::array::{ArrayRef, AsArray, Int32Array};
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::ScalarUDF;
use proto::Error;
use std::sync::Arc;
use types::UserType;

/// `enum_key(label, the type as it is spelled)`.
pub const ENUM_KEY: &str = "enum_key";

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![Function::new(ENUM_KEY, two_texts, key).udf()]
}

fn two_texts(types: &[DataType]) -> Option<Overload> {
    let fits = types.len() == 2 && types.iter().all(is_textual);
    fits.then(|| Overload::new([DataType::Utf8, DataType::Utf8], DataType::Int32))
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
