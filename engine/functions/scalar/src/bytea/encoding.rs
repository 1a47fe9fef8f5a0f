//! Bytes as text and back: `encode`, `decode`, `convert_to`, `convert_from`, `to_hex`; and LIKE over bytes.

use crate::columns::text_at;
use crate::error::invalid;
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function, Overload};
use crate::types::{BOOL, BYTEA, Class, TEXT, class};
use arrow::array::{ArrayRef, AsArray, BooleanArray};
use arrow::datatypes::{DataType, Int32Type, Int64Type};
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::{parse_bytea, write_bytea};

const BASE64: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
/// Characters of a line in base64.
const LINE_MAX: usize = 76;

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed("encode", [BYTEA, TEXT], TEXT, encode),
        Function::fixed("decode", [TEXT, TEXT], BYTEA, decode),
        Function::fixed("convert_to", [TEXT, TEXT], BYTEA, convert_to),
        Function::fixed("convert_from", [BYTEA, TEXT], TEXT, convert_from),
        Function::new("to_hex", integer, to_hex),
        Function::fixed("bytea_like", [BYTEA, BYTEA], BOOL, like).operator("~~"),
    ]
}

fn integer(types: &[DataType]) -> Option<Overload> {
    let [ty] = types else { return None };
    let ty = match ty {
        DataType::Int64 | DataType::UInt32 | DataType::UInt64 => DataType::Int64,
        ty if class(ty) == Class::Integer => DataType::Int32,
        _ => return None,
    };
    Some(Overload::new([ty], DataType::Utf8))
}

fn encode(call: &Call) -> Result<ArrayRef> {
    let (values, formats) = (call.array(0)?, call.array(1)?);
    let mut output = Output::new(call);
    for (row, value) in values.as_binary::<i32>().iter().enumerate() {
        let (Some(value), Some(format)) = (value, text_at(&formats, row)) else {
            output.null();
            continue;
        };
        match format.to_ascii_lowercase().as_str() {
            "hex" => {
                let mut text = Vec::new();
                write_bytea(value, &mut text);
                output.push(&text[2..])?;
            }
            "base64" => output.push(to_base64(value))?,
            "escape" => output.push(escaped(value))?,
            _ => return Err(raise(invalid(format!("unrecognized encoding: \"{format}\"")))),
        }
        output.end();
    }
    output.texts()
}

fn decode(call: &Call) -> Result<ArrayRef> {
    let (texts, formats) = (call.array(0)?, call.array(1)?);
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let (Some(text), Some(format)) = (text_at(&texts, row), text_at(&formats, row)) else {
            output.null();
            continue;
        };
        let bytes = match format.to_ascii_lowercase().as_str() {
            "hex" => parse_bytea(&format!("\\x{text}")),
            "base64" => from_base64(text),
            // What begins like hex is none here.
            "escape" if text.starts_with("\\x") => {
                Err(Error::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type bytea"))
            }
            "escape" => parse_bytea(text),
            _ => Err(invalid(format!("unrecognized encoding: \"{format}\""))),
        };
        output.push(bytes.map_err(raise)?)?;
        output.end();
    }
    output.binaries()
}

fn convert_to(call: &Call) -> Result<ArrayRef> {
    let texts = call.array(0)?;
    converted(call, texts.as_string::<i32>().iter().map(|text| text.map(str::as_bytes)))?.binaries()
}

fn convert_from(call: &Call) -> Result<ArrayRef> {
    let values = call.array(0)?;
    converted(call, values.as_binary::<i32>().iter())?.texts()
}

/// Checks that the values are UTF-8, and that the second argument names an encoding in which they stay as they are.
fn converted<'a>(call: &Call, values: impl Iterator<Item = Option<&'a [u8]>>) -> Result<Output> {
    let (encodings, mut output) = (call.array(1)?, Output::new(call));
    for (row, value) in values.enumerate() {
        let (Some(value), Some(encoding)) = (value, text_at(&encodings, row)) else {
            output.null();
            continue;
        };
        if !matches!(encoding.to_ascii_lowercase().replace(['-', '_'], "").as_str(), "utf8" | "unicode" | "sqlascii") {
            let error = Error::unsupported(format!("the encoding \"{encoding}\""));
            return Err(raise(error.hint("Use UTF8, and convert text to other encodings in the client.")));
        }
        output.push(types::utf8(value).map_err(raise)?)?;
        output.end();
    }
    Ok(output)
}

fn to_base64(bytes: &[u8]) -> Vec<u8> {
    let mut text = Vec::with_capacity(bytes.len() / 3 * 4 + bytes.len() / 50 + 8);
    let mut line = 0;
    for group in bytes.chunks(3) {
        let bits = group.iter().fold(0_u32, |bits, byte| bits << 8 | u32::from(*byte)) << (8 * (3 - group.len()));
        for place in 0..4 {
            let digit = BASE64[(bits >> (18 - 6 * place) & 63) as usize];
            text.push(if place <= group.len() { digit } else { b'=' });
        }
        line += 4;
        if line == LINE_MAX && group.len() == 3 {
            text.push(b'\n');
            line = 0;
        }
    }
    text
}

fn from_base64(text: &str) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::with_capacity(text.len() / 4 * 3);
    let (mut bits, mut digits_count, mut padded) = (0_u32, 0, None);
    for c in text.chars() {
        let digit = match c {
            ' ' | '\t' | '\n' | '\r' => continue,
            '=' => {
                match (padded, digits_count) {
                    (Some(_), _) => {}
                    (None, 2 | 3) => padded = Some(digits_count),
                    _ => return Err(invalid("unexpected \"=\" while decoding base64 sequence")),
                }
                0
            }
            c => match BASE64.iter().position(|digit| char::from(*digit) == c) {
                Some(digit) => digit as u32,
                None => {
                    return Err(invalid(format!("invalid symbol \"{c}\" found while decoding base64 sequence")));
                }
            },
        };
        bits = bits << 6 | digit;
        digits_count += 1;
        if digits_count == 4 {
            let kept = padded.map_or(3, |digits| digits - 1);
            bytes.extend_from_slice(&bits.to_be_bytes()[1..=kept]);
            (bits, digits_count) = (0, 0);
        }
    }
    match digits_count {
        0 => Ok(bytes),
        _ => Err(invalid("invalid base64 end sequence")
            .hint("Input data is missing padding, is truncated, or is otherwise corrupted.")),
    }
}

/// Zero bytes and those above 127 in octal, a backslash twice.
fn escaped(bytes: &[u8]) -> Vec<u8> {
    let mut text = Vec::with_capacity(bytes.len());
    for byte in bytes {
        match byte {
            0 | 128.. => text.extend(format!("\\{byte:03o}").into_bytes()),
            b'\\' => text.extend(b"\\\\"),
            byte => text.push(*byte),
        }
    }
    text
}

/// Two's complement in the number's own width.
fn to_hex(call: &Call) -> Result<ArrayRef> {
    let values = call.array(0)?;
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let text = match values.data_type() {
            _ if values.is_null(row) => None,
            DataType::Int32 => Some(format!("{:x}", values.as_primitive::<Int32Type>().value(row))),
            _ => Some(format!("{:x}", values.as_primitive::<Int64Type>().value(row))),
        };
        output.append_option(text)?;
    }
    output.texts()
}

fn like(call: &Call) -> Result<ArrayRef> {
    let (values, patterns) = (call.array(0)?, call.array(1)?);
    let pairs = values.as_binary::<i32>().iter().zip(patterns.as_binary::<i32>());
    let found =
        pairs.map(|(value, pattern)| value.zip(pattern).map(|(value, pattern)| is_like(value, pattern)).transpose());
    Ok(Arc::new(found.collect::<Result<BooleanArray, Error>>().map_err(raise)?))
}

/// `%` any bytes, `_` one, `\` takes the next as it is. Goes back to the last `%` only, which is enough.
fn is_like(value: &[u8], pattern: &[u8]) -> Result<bool, Error> {
    let (mut at, mut in_pattern) = (0, 0);
    let mut last_any: Option<(usize, usize)> = None;
    loop {
        let step = match pattern.get(in_pattern) {
            Some(b'%') => {
                in_pattern += 1;
                last_any = Some((at, in_pattern));
                continue;
            }
            None if at == value.len() => return Ok(true),
            None => None,
            Some(b'_') => value.get(at).map(|_| 1),
            Some(b'\\') => match pattern.get(in_pattern + 1) {
                None => {
                    return Err(Error::new(
                        SqlState::INVALID_ESCAPE_SEQUENCE,
                        "LIKE pattern must not end with escape character",
                    ));
                }
                Some(byte) => (value.get(at) == Some(byte)).then_some(2),
            },
            Some(byte) => (value.get(at) == Some(byte)).then_some(1),
        };
        match (step, last_any) {
            (Some(length), _) => {
                at += 1;
                in_pattern += length;
            }
            (None, Some((from, after))) if from < value.len() => {
                (at, in_pattern) = (from + 1, after);
                last_any = Some((from + 1, after));
            }
            _ => return Ok(false),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_survive_base64() {
        for length in [0, 1, 2, 3, 57, 58, 200] {
            let bytes: Vec<u8> = (0..length).map(|n| (n * 37) as u8).collect();
            let text = String::from_utf8(to_base64(&bytes)).unwrap();
            assert_eq!(from_base64(&text).unwrap(), bytes);
        }
        assert_eq!(to_base64(b"abcd"), b"YWJjZA==");
        assert_eq!(from_base64("YWF").unwrap_err().message, "invalid base64 end sequence");
        assert!(from_base64("Y===").is_err());
    }

    #[test]
    fn wildcards_match_bytes() {
        let cases: [(&[u8], &[u8], bool); 7] = [
            (b"abc", b"a%", true),
            (b"abc", b"%c", true),
            (b"aXbXc", b"a%X_", true),
            (b"abc", b"a_", false),
            (b"a%", b"a\\%", true),
            (b"ab", b"a\\%", false),
            (b"", b"%%", true),
        ];
        for (value, pattern, expected) in cases {
            assert_eq!(is_like(value, pattern).unwrap(), expected, "{value:?} {pattern:?}");
        }
    }
}
