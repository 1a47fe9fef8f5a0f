//! `hashtext` and TimescaleDB's `get_partition_hash`, with the values that PostgreSQL gives on little-endian machines. Applications
//! make keys of advisory locks with them, and divide work.

use crate::raise;
use crate::scalar::{Call, Function, Overload};
use crate::types::{INT4, INT8, TEXT};
use arrow::array::{ArrayRef, AsArray, Int32Array, Int64Array};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::Result;
use definitions::partition::{Strategy, Value, hash};
use proto::Error;
use std::sync::Arc;
use types::PgType;

/// Its second argument spells the type of the first.
pub const PARTITION_HASH: &str = "get_partition_hash";

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed("hashtext", [TEXT], INT4, hashes),
        Function::fixed("hashtextextended", [TEXT, INT8], INT8, seeded_hashes),
        Function::new(PARTITION_HASH, |types| Some(Overload::new(types, DataType::Int32)), partition_hashes),
    ]
}

fn hashes(call: &Call) -> Result<ArrayRef> {
    let texts = call.array(0)?;
    let hashes = texts.as_string::<i32>().iter().map(|text| text.map(|text| hash::of_bytes(text.as_bytes(), 0) as i32));
    Ok(Arc::new(hashes.collect::<Int32Array>()))
}

fn seeded_hashes(call: &Call) -> Result<ArrayRef> {
    let (texts, seeds) = (call.array(0)?, call.array(1)?);
    let pairs = texts.as_string::<i32>().iter().zip(seeds.as_primitive::<Int64Type>());
    let hashes = pairs.map(|(text, seed)| Some(hash::of_bytes(text?.as_bytes(), seed? as u64) as i64));
    Ok(Arc::new(hashes.collect::<Int64Array>()))
}

fn partition_hashes(call: &Call) -> Result<ArrayRef> {
    let name = call.scalar(1).and_then(|name| name.try_as_str()?).unwrap_or_default();
    let ty = PgType::parse(name).filter(|ty| Strategy::Hash.takes(ty) || ty.arrow().is_floating());
    let ty = ty.ok_or_else(|| {
        raise(Error::unsupported(format!("{PARTITION_HASH} of type {name}")).hint("Cast the value to text."))
    })?;
    let values = Value::of_column(&call.array(0)?, &ty).map_err(raise)?;
    let hashes = values.iter().map(|value| hash::of_value(value, &ty, 0).map(|hash| (hash as i32) & i32::MAX));
    Ok(Arc::new(hashes.collect::<Int32Array>()))
}
