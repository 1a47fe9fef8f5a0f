//! Parts of text and of `bytea`: `substring(… FROM … FOR …)`, `overlay`, and how `bytea` are joined.

use crate::columns::{number_at, text_at};
use crate::numbers::arithmetic::out_of_range;
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function, Overload};
use crate::types::{BYTEA, Class, INT4, INT8, TEXT, class};
use arrow::array::{Array, ArrayRef, AsArray, BinaryBuilder, Int32Array, StringBuilder};
use arrow::datatypes::{DataType, Int32Type, Int64Type};
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::ops::Range;
use std::sync::Arc;

pub fn functions() -> Vec<Function> {
    vec![
        Function::new("substr", substr_types, substr).alias("substring"),
        Function::fixed("overlay", [TEXT, TEXT, INT4, INT4], TEXT, overlay).optional(1),
        Function::fixed("bytea_overlay", [BYTEA, BYTEA, INT4, INT4], BYTEA, overlay).optional(1),
        Function::fixed("bytea_concat", [BYTEA, BYTEA], BYTEA, concat).operator("||"),
        Function::fixed("get_byte", [BYTEA, INT8], INT4, get_byte),
    ]
}

fn substr_types(types: &[DataType]) -> Option<Overload> {
    let [value, positions @ ..] = types else { return None };
    let value = match class(value) {
        Class::Bytes => DataType::Binary,
        Class::Text | Class::Unknown => DataType::Utf8,
        _ => return None,
    };
    let whole = |ty: &DataType| matches!(class(ty), Class::Integer | Class::Unknown);
    if !matches!(positions.len(), 1 | 2) || !positions.iter().all(whole) {
        return None;
    }
    let mut args = vec![DataType::Int64; types.len()];
    args[0] = value.clone();
    Some(Overload::new(args, value))
}

fn substr(call: &Call) -> Result<ArrayRef> {
    let (values, starts) = (call.array(0)?, call.array(1)?);
    let counts = if call.args.len() == 3 { Some(call.array(2)?) } else { None };

    let wanted = |row: usize| -> Result<Option<Range<usize>>> {
        let count = match &counts {
            None => i64::MAX,
            Some(counts) => match number_at(counts, row) {
                Some(count) => count,
                None => return Ok(None),
            },
        };
        number_at(&starts, row)
            .filter(|_| values.is_valid(row))
            .map(|start| range(start, count).map_err(raise))
            .transpose()
    };
    if *values.data_type() == DataType::Binary {
        let mut results = BinaryBuilder::new();
        for row in 0..call.rows {
            results.append_option(wanted(row)?.map(|range| part_at(&values, row, range)));
        }
        return Ok(Arc::new(results.finish()));
    }
    let mut results = StringBuilder::new();
    for row in 0..call.rows {
        results.append_option(wanted(row)?.zip(text_at(&values, row)).map(|(range, text)| part(text, range)));
    }
    Ok(Arc::new(results.finish()))
}

/// From a position that counts from one and a length: what of it lies behind the beginning, counted from zero.
fn range(start: i64, count: i64) -> Result<Range<usize>, Error> {
    if count < 0 {
        return Err(Error::new(SqlState::SUBSTRING_ERROR, "negative substring length not allowed"));
    }
    let end = start.saturating_add(count).max(1) - 1;
    let start = start.max(1) - 1;
    let index = |position: i64| usize::try_from(position).unwrap_or(usize::MAX);
    Ok(index(start)..index(end.max(start)))
}

fn part(text: &str, characters: Range<usize>) -> &str {
    if text.is_ascii() {
        return &text[characters.start.min(text.len())..characters.end.min(text.len())];
    }
    let offset = |index: usize| text.char_indices().nth(index).map_or(text.len(), |(offset, _)| offset);
    &text[offset(characters.start)..offset(characters.end)]
}

fn overlay(call: &Call) -> Result<ArrayRef> {
    let arrays = call.arrays()?;
    let mut output = Output::new(call);
    for row in 0..call.rows {
        if arrays.iter().any(|array| array.is_null(row)) {
            output.null();
            continue;
        }
        let (new, from) = (part_at(&arrays[1], row, 0..usize::MAX), arrays[2].as_primitive::<Int32Type>().value(row));
        let count = match (arrays.get(3), arrays[1].as_string_opt::<i32>()) {
            (Some(counts), _) => counts.as_primitive::<Int32Type>().value(row),
            (None, Some(texts)) => texts.value(row).chars().count() as i32,
            (None, None) => new.len() as i32,
        };
        let before = range(1, i64::from(from) - 1).map_err(raise)?;
        let rest = from.checked_add(count).ok_or_else(|| raise(out_of_range(&DataType::Int32)))?;
        output.push(part_at(&arrays[0], row, before))?;
        output.push(new)?;
        output.push(part_at(&arrays[0], row, range(rest.into(), i64::MAX).map_err(raise)?))?;
        output.end();
    }
    if *call.result == DataType::Utf8 { output.texts() } else { output.binaries() }
}

/// `range` counts the characters of a text, and the bytes of a `bytea`.
fn part_at(values: &ArrayRef, row: usize, range: Range<usize>) -> &[u8] {
    if let Some(texts) = values.as_string_opt::<i32>() {
        return part(texts.value(row), range).as_bytes();
    }
    let value = values.as_binary::<i32>().value(row);
    &value[range.start.min(value.len())..range.end.min(value.len())]
}

fn concat(call: &Call) -> Result<ArrayRef> {
    let (left, right) = (call.array(0)?, call.array(1)?);
    let mut results = BinaryBuilder::new();
    for (left, right) in left.as_binary::<i32>().iter().zip(right.as_binary::<i32>()) {
        results.append_option(left.zip(right).map(|(left, right)| [left, right].concat()));
    }
    Ok(Arc::new(results.finish()))
}

fn get_byte(call: &Call) -> Result<ArrayRef> {
    let (values, positions) = (call.array(0)?, call.array(1)?);
    let at = |(value, position): (Option<&[u8]>, Option<i64>)| -> Result<Option<i32>> {
        let (Some(value), Some(position)) = (value, position) else { return Ok(None) };
        let byte = usize::try_from(position).ok().and_then(|position| value.get(position));
        let out_of_range = || {
            let last = value.len() as i64 - 1;
            raise(Error::new(
                SqlState::ARRAY_SUBSCRIPT_ERROR,
                format!("index {position} out of valid range, 0..{last}"),
            ))
        };
        byte.map(|byte| Some(i32::from(*byte))).ok_or_else(out_of_range)
    };
    let bytes = values.as_binary::<i32>().iter().zip(positions.as_primitive::<Int64Type>()).map(at);
    Ok(Arc::new(bytes.collect::<Result<Int32Array>>()?))
}
