//! Text made longer: `repeat`, `lpad`, `rpad`, `replace`, `||`; and long constants as columns.
//!
//! A `character(n)` is held without its trailing blanks, which its type tells. A `bpchar` without a length is held with them.

use crate::columns::{number_at, text_at};
use crate::scalar::output::{Output, too_long};
use crate::scalar::{Call, Function, Overload};
use crate::types::{INT8, TEXT, is_textual};
use arrow::array::{ArrayRef, AsArray, ListArray, StringArray};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::ReturnFieldArgs;
use std::sync::Arc;

/// Bytes that PostgreSQL reckons with for each character it pads to, before it looks at any.
const CHARACTER_BYTES_MAX: i64 = 4;
const PADDED_BYTES_MAX: i64 = (1 << 30) - 5;

/// A constant that is spread over rows as they are made, and not before; see `optimizer::rewrites::expressions::defer_long_constants`.
pub const LONG_CONSTANT: &str = "long_constant";

/// `without_blanks(text or array of texts)`.
pub const WITHOUT_BLANKS: &str = "without_blanks";
/// `with_blanks(text or array of texts, constant length)`.
pub const WITH_BLANKS: &str = "with_blanks";

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed("repeat", [TEXT, INT8], TEXT, repeat),
        Function::fixed("lpad", [TEXT, INT8, TEXT], TEXT, |call| pad(call, Side::Left)).optional(1),
        Function::fixed("rpad", [TEXT, INT8, TEXT], TEXT, |call| pad(call, Side::Right)).optional(1),
        Function::new(WITHOUT_BLANKS, blanks_types, |call| without_blanks(&call.array(0)?)),
        Function::new(WITH_BLANKS, blanks_types, with_blanks),
        Function::fixed("replace", [TEXT, TEXT, TEXT], TEXT, replace),
        Function::fixed("text_concat", [TEXT, TEXT], TEXT, concat).operator("||").chained(),
        Function::new(LONG_CONSTANT, unchanged, |call| call.array(0)).field(same_field).volatile(),
    ]
}

fn unchanged(types: &[DataType]) -> Option<Overload> {
    let [ty] = types else { return None };
    Some(Overload::new([ty.clone()], ty.clone()))
}

fn same_field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    Ok(args.arg_fields.first().cloned())
}

fn repeat(call: &Call) -> Result<ArrayRef> {
    let (texts, counts) = (call.array(0)?, call.array(1)?);
    let mut output = Output::new(call);
    for row in 0..call.rows {
        match (text_at(&texts, row), number_at(&counts, row)) {
            (Some(text), Some(count)) => {
                output.push_repeated(text.as_bytes(), usize::try_from(count).unwrap_or(0))?;
                output.end();
            }
            _ => output.null(),
        }
    }
    output.texts()
}

#[derive(Clone, Copy, PartialEq)]
enum Side {
    Left,
    Right,
}

/// To `length` characters: what is longer is cut at its end, on either side.
fn pad(call: &Call, side: Side) -> Result<ArrayRef> {
    let (texts, lengths) = (call.array(0)?, call.array(1)?);
    let fills = if call.args.len() == 3 { Some(call.array(2)?) } else { None };
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let fill = fills.as_ref().map_or(Some(" "), |fills| text_at(fills, row));
        let (Some(text), Some(length), Some(fill)) = (text_at(&texts, row), number_at(&lengths, row), fill) else {
            output.null();
            continue;
        };
        if !fill.is_empty() && length > PADDED_BYTES_MAX / CHARACTER_BYTES_MAX {
            return Err(too_long());
        }
        let length = usize::try_from(length).unwrap_or(0);
        let text = match text.char_indices().nth(length) {
            Some((end, _)) => &text[..end],
            None => text,
        };
        let missing = length - text.chars().count();
        if side == Side::Right {
            output.push(text)?;
        }
        fill_up(&mut output, fill, missing)?;
        if side == Side::Left {
            output.push(text)?;
        }
        output.end();
    }
    output.texts()
}

/// Appends `count` characters of `fill`, over and over.
fn fill_up(output: &mut Output, fill: &str, count: usize) -> Result<()> {
    let fill_count = fill.chars().count();
    if fill_count == 0 || count == 0 {
        return Ok(());
    }
    output.push_repeated(fill.as_bytes(), count / fill_count)?;
    let rest = fill.char_indices().nth(count % fill_count).map_or(fill.len(), |(end, _)| end);
    output.push(&fill[..rest])
}

fn blanks_types(types: &[DataType]) -> Option<Overload> {
    let (first, rest) = types.split_first()?;
    let texts = if is_textual(first) { DataType::Utf8 } else { first.clone() };
    Some(Overload::new([std::slice::from_ref(&texts), rest].concat(), texts))
}

/// Removes the trailing blanks of texts, or of the elements of arrays.
pub fn without_blanks(values: &ArrayRef) -> Result<ArrayRef> {
    with_texts(values, |texts| {
        Ok(Arc::new(texts.iter().map(|text| Some(text?.trim_end_matches(' '))).collect::<StringArray>()))
    })
}

fn with_blanks(call: &Call) -> Result<ArrayRef> {
    let length = if let Some(ScalarValue::UInt32(Some(length))) = call.scalar(1) { *length as usize } else { 0 };
    with_texts(&call.array(0)?, |texts| {
        let mut output = Output::new(call);
        for text in texts {
            output.append_option(
                text.map(|text| text.to_owned() + &" ".repeat(length.saturating_sub(text.chars().count()))),
            )?;
        }
        output.texts()
    })
}

fn with_texts(values: &ArrayRef, changed: impl FnOnce(&StringArray) -> Result<ArrayRef>) -> Result<ArrayRef> {
    let Some(lists) = values.as_list_opt::<i32>() else {
        return changed(arrow::compute::cast(values, &DataType::Utf8)?.as_string());
    };
    let (item, offsets, elements, nulls) = lists.clone().into_parts();
    Ok(Arc::new(ListArray::try_new(item, offsets, with_texts(&elements, changed)?, nulls)?))
}

fn replace(call: &Call) -> Result<ArrayRef> {
    let (texts, from, to) = (call.array(0)?, call.array(1)?, call.array(2)?);
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let (Some(text), Some(from), Some(to)) = (text_at(&texts, row), text_at(&from, row), text_at(&to, row)) else {
            output.null();
            continue;
        };
        let mut rest = 0;
        if !from.is_empty() {
            for (found, _) in text.match_indices(from) {
                output.push(&text[rest..found])?;
                output.push(to)?;
                rest = found + from.len();
            }
        }
        output.push(&text[rest..])?;
        output.end();
    }
    output.texts()
}

fn concat(call: &Call) -> Result<ArrayRef> {
    let (left, right) = (call.array(0)?, call.array(1)?);
    let mut output = Output::new(call);
    for (left, right) in left.as_string::<i32>().iter().zip(right.as_string::<i32>()) {
        match (left, right) {
            (Some(left), Some(right)) => {
                output.push(left)?;
                output.push(right)?;
                output.end();
            }
            _ => output.null(),
        }
    }
    output.texts()
}
