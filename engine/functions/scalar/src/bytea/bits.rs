//! What PostgreSQL's functions of text do to `bytea`, and its bits. Their signatures name them.

use crate::columns::{bytes_at, number_at};
use crate::error::invalid;
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function};
use crate::types::{BYTEA, FLOAT4, FLOAT8, INT4, INT8};
use arrow::array::{Array, ArrayRef, Int32Array, Int64Array};
use datafusion::common::Result;
use proto::budget::allowance;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::{ColumnBinary, PgType};

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed("bytea_strpos", [BYTEA, BYTEA], INT4, position),
        Function::fixed("bytea_btrim", [BYTEA, BYTEA], BYTEA, |call| trim(call, true, true)),
        Function::fixed("bytea_ltrim", [BYTEA, BYTEA], BYTEA, |call| trim(call, true, false)),
        Function::fixed("bytea_rtrim", [BYTEA, BYTEA], BYTEA, |call| trim(call, false, true)),
        Function::fixed("get_bit", [BYTEA, INT8], INT4, get_bit),
        Function::fixed("set_bit", [BYTEA, INT8, INT8], BYTEA, |call| set(call, 1)),
        Function::fixed("set_byte", [BYTEA, INT8, INT8], BYTEA, |call| set(call, 8)),
        Function::fixed("bit_count", [BYTEA], INT8, bit_count),
        Function::fixed("float4send", [FLOAT4], BYTEA, sent),
        Function::fixed("float8send", [FLOAT8], BYTEA, sent),
    ]
}

/// Counted from one; 0 when it is not there.
fn position(call: &Call) -> Result<ArrayRef> {
    let (values, parts) = (call.array(0)?, call.array(1)?);
    let found = |row: usize| {
        let (value, part) = bytes_at(&values, row).zip(bytes_at(&parts, row))?;
        let is_part = |window: &[u8]| {
            window[0] == part[0] && {
                allowance::checkpoint();
                window == part
            }
        };
        let at = if part.is_empty() { Some(0) } else { value.windows(part.len()).position(is_part) };
        Some(at.map_or(0, |at| at as i32 + 1))
    };
    Ok(Arc::new((0..call.rows).map(found).collect::<Int32Array>()))
}

fn trim(call: &Call, at_start: bool, at_end: bool) -> Result<ArrayRef> {
    let (values, sets) = (call.array(0)?, call.array(1)?);
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let trimmed = bytes_at(&values, row).zip(bytes_at(&sets, row)).map(|(value, set)| {
            let mut is_kept = [true; 256];
            set.iter().for_each(|byte| is_kept[usize::from(*byte)] = false);
            let kept = |byte: &u8| is_kept[usize::from(*byte)];
            let start = if at_start { value.iter().position(kept).unwrap_or(value.len()) } else { 0 };
            let end = if at_end { value.iter().rposition(kept).map_or(start, |last| last + 1) } else { value.len() };
            &value[start..end.max(start)]
        });
        output.append_option(trimmed)?;
    }
    output.binaries()
}

/// Which byte and which bit of it; bits are counted from the least of the first byte.
fn bit_place(value: &[u8], index: i64) -> Result<(usize, u32)> {
    let bits_count = value.len() as i64 * 8;
    match (0..bits_count).contains(&index) {
        true => Ok(((index / 8) as usize, (index % 8) as u32)),
        false => Err(raise(outside(index, bits_count))),
    }
}

fn outside(index: i64, count: i64) -> Error {
    Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, format!("index {index} out of valid range, 0..{}", count - 1))
}

fn get_bit(call: &Call) -> Result<ArrayRef> {
    let (values, indexes) = (call.array(0)?, call.array(1)?);
    let bit = |row: usize| -> Result<Option<i32>> {
        let Some((value, index)) = bytes_at(&values, row).zip(number_at(&indexes, row)) else { return Ok(None) };
        let (byte, bit) = bit_place(value, index)?;
        Ok(Some(i32::from(value[byte] >> bit & 1)))
    };
    Ok(Arc::new((0..call.rows).map(bit).collect::<Result<Int32Array>>()?))
}

/// One bit or one byte replaced.
fn set(call: &Call, width: u32) -> Result<ArrayRef> {
    let (values, indexes, news) = (call.array(0)?, call.array(1)?, call.array(2)?);
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let (Some(value), Some(index), Some(new)) =
            (bytes_at(&values, row), number_at(&indexes, row), number_at(&news, row))
        else {
            output.null();
            continue;
        };
        let mut changed = value.to_vec();
        if width == 1 {
            let (byte, bit) = bit_place(value, index)?;
            if !(0..=1).contains(&new) {
                let message = "new bit must be 0 or 1";
                return Err(raise(invalid(message)));
            }
            changed[byte] = changed[byte] & !(1 << bit) | (new as u8) << bit;
        } else {
            let count = value.len() as i64;
            let place = usize::try_from(index).ok().filter(|place| *place < value.len());
            changed[place.ok_or_else(|| raise(outside(index, count)))?] = new as u8;
        }
        output.append_option(Some(changed))?;
    }
    output.binaries()
}

fn bit_count(call: &Call) -> Result<ArrayRef> {
    let values = call.array(0)?;
    let count = |row: usize| {
        bytes_at(&values, row).map(|value| value.iter().map(|byte| i64::from(byte.count_ones())).sum::<i64>())
    };
    Ok(Arc::new((0..call.rows).map(count).collect::<Int64Array>()))
}

/// As a value goes over the wire.
fn sent(call: &Call) -> Result<ArrayRef> {
    let values = call.array(0)?;
    let ty = PgType::from_arrow(values.data_type()).ok_or_else(|| raise(Error::internal("no type")))?;
    let column = ColumnBinary::new(&values, &ty).map_err(raise)?;
    let mut output = Output::new(call);
    for row in 0..call.rows {
        if values.is_null(row) {
            output.null();
            continue;
        }
        let mut bytes = Vec::new();
        column.write(row, &mut bytes).map_err(raise)?;
        output.append_option(Some(bytes))?;
    }
    output.binaries()
}
