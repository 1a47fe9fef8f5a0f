//! Texts with escapes in them: the patterns of `LIKE` and `SIMILAR TO`, and `unistr`.

use crate::columns::{bytes_at, text_at};
use crate::scalar::output::Output;
use crate::scalar::{Call, Function, Overload};
use crate::types::TEXT;
use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use proto::{Error, SqlState};

/// `(pattern[, escape])`: the regular expression that means the same.
pub const SIMILAR: &str = "similar_to_escape";
/// `(pattern, escape)`: the pattern of `LIKE` that means the same with a backslash as its escape.
pub const LIKE_ESCAPE: &str = "like_escape";

pub fn functions() -> Vec<Function> {
    vec![
        Function::new(LIKE_ESCAPE, like_types, like),
        Function::fixed(SIMILAR, [TEXT, TEXT], TEXT, similar).optional(1),
        Function::fixed("unistr", [TEXT], TEXT, unistr),
    ]
}

fn long_escape() -> Error {
    Error::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid escape string")
        .hint("Escape string must be empty or one character.")
}

fn like_types(types: &[DataType]) -> Option<Overload> {
    let [pattern, _] = types else { return None };
    let ty = if *pattern == DataType::Binary { DataType::Binary } else { DataType::Utf8 };
    Some(Overload::new([ty.clone(), ty.clone()], ty))
}

fn like(call: &Call) -> Result<ArrayRef> {
    let (patterns, escapes) = (call.array(0)?, call.array(1)?);
    if *call.result == DataType::Binary {
        let bytes = |row| Some(like_pattern(bytes_at(&patterns, row)?.iter().copied(), bytes_at(&escapes, row)?));
        return Output::try_of(call, (0..call.rows).map(bytes))?.binaries();
    }
    let text = |row| Some(like_text(text_at(&patterns, row)?, text_at(&escapes, row)?));
    Output::try_of(call, (0..call.rows).map(text))?.texts()
}

/// [`LIKE_ESCAPE`] of one text.
///
/// # Errors
/// 22025 for an escape of several characters.
pub fn like_text(pattern: &str, escape: &str) -> Result<String, Error> {
    like_pattern(pattern.chars(), &escape.chars().collect::<Vec<_>>()).map(String::from_iter)
}

/// `T` is a character or a byte. A backslash that was no escape is doubled.
fn like_pattern<T: Copy + PartialEq + From<u8>>(
    pattern: impl Iterator<Item = T>,
    escape: &[T],
) -> Result<Vec<T>, Error> {
    if escape.len() > 1 {
        return Err(long_escape());
    }
    let (backslash, mut result, mut is_escaped) = (T::from(b'\\'), Vec::new(), false);
    for c in pattern {
        let is_escape = !is_escaped && escape.contains(&c);
        if is_escape || (c == backslash && !is_escaped) {
            result.push(backslash);
        }
        if !is_escape {
            result.push(c);
        }
        is_escaped = is_escape;
    }
    Ok(result)
}

fn similar(call: &Call) -> Result<ArrayRef> {
    let (patterns, escapes) = (call.array(0)?, (call.args.len() > 1).then(|| call.array(1)).transpose()?);
    let escape = |row| escapes.as_ref().map_or(Some("\\"), |escapes| text_at(escapes, row));
    let regex = |row| Some(similar_regex(text_at(&patterns, row)?, escape(row)?));
    Output::try_of(call, (0..call.rows).map(regex))?.texts()
}

/// `%` and `_` are wildcards, and all of the value must match. Two escaped double quotes enclose what `substring` returns;
/// what stands before them takes as little as it can.
fn similar_regex(pattern: &str, escape: &str) -> Result<String, Error> {
    if escape.chars().count() > 1 {
        return Err(long_escape());
    }
    let (mut regex, mut characters) = ("^(?:".to_owned(), pattern.chars());
    let (mut markers, mut in_class) = (["){1,1}?(", "){1,1}(?:"].into_iter(), false);
    while let Some(c) = characters.next() {
        match c {
            c if escape.starts_with(c) => match characters.next() {
                Some('"') if !in_class => regex.push_str(markers.next().ok_or_else(|| {
                    let text = "SQL regular expression may not contain more than two escape-double-quote separators";
                    Error::new(SqlState::INVALID_USE_OF_ESCAPE_CHARACTER, text)
                })?),
                Some(escaped) => regex.extend(['\\', escaped]),
                None => {}
            },
            '\\' => regex.push_str("\\\\"),
            '[' | ']' => {
                in_class = c == '[';
                regex.push(c);
            }
            c if in_class => regex.push(c),
            '%' => regex.push_str(".*"),
            '_' => regex.push('.'),
            '(' => regex.push_str("(?:"),
            '.' | '^' | '$' => regex.extend(['\\', c]),
            c => regex.push(c),
        }
    }
    Ok(regex + ")$")
}

fn unistr(call: &Call) -> Result<ArrayRef> {
    Output::try_of(call, call.array(0)?.as_string::<i32>().iter().map(|text| text.map(unescaped)))?.texts()
}

/// `\0061`, `\u0061`, `\+000061` and `\U00000061` are `a`.
fn unescaped(mut rest: &str) -> Result<String, Error> {
    let syntax = |text: &str| Error::new(SqlState::SYNTAX_ERROR, text);
    let mut units = Vec::with_capacity(rest.len());
    while let Some((plain, escaped)) = rest.split_once('\\') {
        units.extend(plain.encode_utf16());
        let (start, end) = match escaped.as_bytes().first() {
            Some(b'\\') => {
                units.push(u16::from(b'\\'));
                rest = &escaped[1..];
                continue;
            }
            Some(b'u') => (1, 5),
            Some(b'+') => (1, 7),
            Some(b'U') => (1, 9),
            _ => (0, 4),
        };
        let digits = escaped.get(start..end).filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
        let code = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok());
        match code.ok_or_else(|| syntax("invalid Unicode escape"))? {
            code @ 1..=0xffff => units.push(code as u16),
            code => {
                let invalid = format!("invalid Unicode code point: {code:04X}");
                let c = char::from_u32(code).filter(|c| *c != '\0');
                let c = c.ok_or_else(|| Error::new(SqlState::INVALID_PARAMETER_VALUE, invalid))?;
                units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
            }
        }
        rest = &escaped[end..];
    }
    units.extend(rest.encode_utf16());
    String::from_utf16(&units).map_err(|_| syntax("invalid Unicode surrogate pair"))
}
