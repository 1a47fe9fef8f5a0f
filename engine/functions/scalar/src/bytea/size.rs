//! `pg_column_size`. A value has no size of its own in a compressed column, so this is its size before compression.

use crate::casts::text_form::{cast_to_text, structs_as_texts};
use crate::scalar::{Call, Function, Overload};
use crate::types::{BYTEA, INT4, as_records};
use arrow::array::{ArrayRef, AsArray, Int32Array};
use arrow::compute::cast;
use datafusion::common::Result;
use std::sync::Arc;
use types::Zone;

/// What PostgreSQL puts before a value of variable length.
const HEADER_BYTES: i32 = 4;

pub fn functions() -> Vec<Function> {
    vec![Function::new("pg_column_size", |types| Some(Overload::new(types, INT4)), size).typed()]
}

fn size(call: &Call) -> Result<ArrayRef> {
    let values = call.array(0)?;
    if let length @ 1.. = i32::from(call.types[0].len()) {
        return Ok(Arc::new(Int32Array::new(vec![length; call.rows].into(), values.logical_nulls())));
    }
    let values = match values.data_type() {
        ty if *ty == BYTEA || ty.is_string() => values,
        ty if as_records(ty).is_some() => cast_to_text(&structs_as_texts(&values, Zone::UTC)?, Zone::UTC)?,
        _ => cast_to_text(&values, Zone::UTC)?,
    };
    let bytes = cast(&values, &BYTEA)?;
    let sizes = bytes.as_binary::<i32>().iter().map(|bytes| Some(HEADER_BYTES + bytes?.len() as i32));
    Ok(Arc::new(sizes.collect::<Int32Array>()))
}
