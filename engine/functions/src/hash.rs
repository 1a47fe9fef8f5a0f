//! `hashtext`, with the values that PostgreSQL gives on little-endian machines. Applications make keys of advisory locks with
//! it.

use super::scalar::{Call, Function, Overload};
use arrow::array::{ArrayRef, AsArray, Int32Array};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use definitions::partition::hash;
use std::sync::Arc;

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![Function::new("hashtext", |_| Some(Overload::new([DataType::Utf8], DataType::Int32)), hashes).udf()]
}

fn hashes(call: &Call) -> Result<ArrayRef> {
    let texts = call.array(0)?;
    let hashes = texts.as_string::<i32>().iter().map(|text| text.map(|text| hash::of_bytes(text.as_bytes(), 0) as i32));
    Ok(Arc::new(hashes.collect::<Int32Array>()))
}
