//! `upper`, `lower` and `initcap` as in the locale `C.UTF-8`: each character becomes one character, whatever stands beside it.
//! `ILIKE` is `LIKE` on the results of `lower`.
//!
//! The functions named `former_…` follow Unicode's full rules, by which `ß` becomes `SS`. Keys of wire version 23 were built with them.

use crate::scalar::{Call, Function};
use crate::types::TEXT;
use arrow::array::{Array, ArrayRef, AsArray, StringArray, StringBuilder};
use arrow::buffer::{Buffer, OffsetBuffer};
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::functions::{string, unicode};
use datafusion::logical_expr::{ScalarFunctionArgs, ScalarUDF};
use patterns::regexp::is_alphanumeric;
use proto::letter_case::{capital, small};
use std::sync::Arc;

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed("upper", [TEXT], TEXT, |call| Ok(upper(&call.array(0)?))),
        Function::fixed("lower", [TEXT], TEXT, |call| Ok(lower(&call.array(0)?))),
        Function::fixed("initcap", [TEXT], TEXT, |call| Ok(initcap(&call.array(0)?))),
        ascii_lower(),
        Function::fixed("former_upper", [TEXT], TEXT, |call| former(call, &string::upper())),
        Function::fixed("former_lower", [TEXT], TEXT, |call| former(call, &string::lower())),
        Function::fixed("former_initcap", [TEXT], TEXT, |call| former(call, &unicode::initcap())),
    ]
}

/// As `lower`, but it changes only the letters of ASCII.
pub(super) fn ascii_lower() -> Function {
    Function::fixed("ascii_lower", [TEXT], TEXT, |call| Ok(by_bytes(&call.array(0)?, <[u8]>::to_ascii_lowercase)))
}

fn upper(texts: &ArrayRef) -> ArrayRef {
    match texts.as_string::<i32>().is_ascii() {
        true => by_bytes(texts, <[u8]>::to_ascii_uppercase),
        false => by_characters(texts, |_, c| capital(c)),
    }
}

pub(crate) fn lower(texts: &ArrayRef) -> ArrayRef {
    match texts.as_string::<i32>().is_ascii() {
        true => by_bytes(texts, <[u8]>::to_ascii_lowercase),
        false => by_characters(texts, |_, c| small(c)),
    }
}

fn initcap(texts: &ArrayRef) -> ArrayRef {
    by_characters(texts, |previous, c| if is_alphanumeric(previous) { small(c) } else { capital(c) })
}

/// Converts all texts at once. They must keep their lengths.
fn by_bytes(texts: &ArrayRef, convert: fn(&[u8]) -> Vec<u8>) -> ArrayRef {
    let texts = texts.as_string::<i32>();
    let offsets = texts.value_offsets();
    let (start, end) = (offsets[0], offsets[texts.len()]);
    let bytes = Buffer::from_vec(convert(&texts.value_data()[start as usize..end as usize]));
    let offsets = OffsetBuffer::new(offsets.iter().map(|at| at - start).collect());
    Arc::new(StringArray::new(offsets, bytes, texts.nulls().cloned()))
}

/// `convert` gets the previous character, or a blank at the start, and the current one.
fn by_characters(texts: &ArrayRef, convert: impl Fn(char, char) -> char) -> ArrayRef {
    let (mut results, mut result) = (StringBuilder::new(), String::new());
    for text in texts.as_string::<i32>() {
        let mut previous = ' ';
        result.clear();
        result.extend(text.unwrap_or_default().chars().map(|c| convert(std::mem::replace(&mut previous, c), c)));
        results.append_option(text.map(|_| &result));
    }
    Arc::new(results.finish())
}

fn former(call: &Call, function: &ScalarUDF) -> Result<ArrayRef> {
    let field = Arc::new(Field::new("text", DataType::Utf8, true));
    let args = ScalarFunctionArgs {
        args: call.args.to_vec(),
        arg_fields: vec![Arc::clone(&field)],
        number_rows: call.rows,
        return_field: field,
        config_options: Arc::default(),
    };
    function.invoke_with_args(args)?.into_array(call.rows)
}
