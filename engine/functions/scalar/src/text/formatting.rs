//! Text: functions that take any type, quoting, and those whose types DataFusion sees otherwise.

use crate::casts::text_form::{cast_to_text, to_text, to_text_as};
use crate::columns::text_at;
use crate::error::invalid;
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function, Overload};
use crate::types::{Class, INT4, TEXT, class};
use arrow::array::{Array, ArrayRef, AsArray, Int32Array, StringArray};
use arrow::datatypes::{DataType, Int32Type};
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::borrow::Cow;
use std::sync::Arc;
pub use tree::print::quote_ident;
use types::PgType;

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed("chr", [INT4], TEXT, character),
        Function::new("concat", any_types, |call| joined(call, 0)).typed(),
        Function::new("concat_ws", separated_types, |call| joined(call, 1)).typed(),
        Function::new("format", separated_types, format).typed(),
        Function::new("length", text_to_int, length).alias("char_length"),
        Function::fixed("quote_ident", [TEXT], TEXT, |call| map_text(call, |text| Ok(quote_ident(text)))),
        Function::new("quote_literal", one_any, quote_literal),
        Function::new("quote_nullable", one_any, quote_nullable),
        Function::fixed("reverse", [TEXT], TEXT, |call| map_text(call, |text| Ok(text.chars().rev().collect()))),
    ]
}

fn any_types(types: &[DataType]) -> Option<Overload> {
    let args: Vec<DataType> = types.iter().map(printable).collect();
    (!types.is_empty()).then(|| Overload::new(args, DataType::Utf8))
}

fn separated_types(types: &[DataType]) -> Option<Overload> {
    let mut args: Vec<DataType> = types.iter().map(printable).collect();
    *args.first_mut()? = DataType::Utf8;
    Some(Overload::new(args, DataType::Utf8))
}

/// Anything but an untyped value stays as it is: its text form depends on its type.
fn printable(ty: &DataType) -> DataType {
    match class(ty) {
        Class::Unknown | Class::Text => DataType::Utf8,
        _ => ty.clone(),
    }
}

fn character(call: &Call) -> Result<ArrayRef> {
    let codes = call.array(0)?;
    let character = |code: i32| -> Result<String, Error> {
        let too_large = |text: String| Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text);
        match u32::try_from(code) {
            Err(_) => Err(invalid("character number must be positive")),
            Ok(0) => Err(too_large("null character not permitted".to_owned())),
            Ok(code) if code > u32::from(char::MAX) => {
                Err(too_large(format!("requested character too large for encoding: {code}")))
            }
            Ok(code) => char::from_u32(code)
                .map(String::from)
                .ok_or_else(|| too_large(format!("requested character not valid for encoding: {code}"))),
        }
    };
    let characters = codes.as_primitive::<Int32Type>().iter().map(|code| code.map(character).transpose());
    Ok(Arc::new(characters.collect::<Result<StringArray, Error>>().map_err(raise)?))
}

fn one_any(types: &[DataType]) -> Option<Overload> {
    let [ty] = types else { return None };
    Some(Overload::new([printable(ty)], DataType::Utf8))
}

fn text_to_int(types: &[DataType]) -> Option<Overload> {
    let [ty] = types else { return None };
    let ty = match class(ty) {
        Class::Bytes => DataType::Binary,
        Class::Text | Class::Unknown => DataType::Utf8,
        _ => return None,
    };
    Some(Overload::new([ty], DataType::Int32))
}

fn map_text(call: &Call, map: impl Fn(&str) -> Result<String, Error>) -> Result<ArrayRef> {
    let texts = call.array(0)?;
    let mapped =
        texts.as_string::<i32>().iter().map(|text| text.map(&map).transpose()).collect::<Result<StringArray, Error>>();
    Ok(Arc::new(mapped.map_err(raise)?))
}

fn length(call: &Call) -> Result<ArrayRef> {
    let values = call.array(0)?;
    let lengths: Int32Array = match values.data_type() {
        DataType::Binary => {
            values.as_binary::<i32>().iter().map(|value| value.map(|value| value.len() as i32)).collect()
        }
        _ => values.as_string::<i32>().iter().map(|text| text.map(characters_count)).collect(),
    };
    Ok(Arc::new(lengths))
}

/// Subtracts the bytes that continue a character, eight at a time. The standard library's count is quick only for long texts.
fn characters_count(text: &str) -> i32 {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let Some(last) = text.as_bytes().last_chunk::<8>() else { return text.chars().count() as i32 };
    let continuing = |word: u64| (((word >> 7) & !(word >> 6) & ONES).wrapping_mul(ONES) >> 56) as i32;
    let (words, rest) = text.as_bytes().as_chunks::<8>();
    let in_rest = continuing(u64::from_le_bytes(*last).unbounded_shr(64 - 8 * rest.len() as u32));
    words.iter().fold(text.len() as i32 - in_rest, |count, word| count - continuing(u64::from_le_bytes(*word)))
}

/// Only here does a `character(n)` keep its blanks.
fn all_texts(call: &Call) -> Result<Vec<ArrayRef>> {
    let zone = call.zone()?;
    let text = |index: usize| {
        let array = call.array(index)?;
        match &call.types[index] {
            ty @ PgType::Bpchar(Some(_)) => to_text_as(&array, ty, zone),
            ty if ty.innermost().0.canonical_bytes().is_some() => to_text_as(&array, ty, zone),
            _ if *array.data_type() == DataType::Utf8 => Ok(array),
            _ => to_text(&array, zone),
        }
    };
    (0..call.args.len()).map(text).collect()
}

/// NULL arguments are left out; only a NULL separator gives NULL.
fn joined(call: &Call, separator_count: usize) -> Result<ArrayRef> {
    let texts = all_texts(call)?;
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let separator = match separator_count {
            0 => Some(""),
            _ => text_at(&texts[0], row),
        };
        let Some(separator) = separator else {
            output.null();
            continue;
        };
        for (index, part) in texts[separator_count..].iter().filter_map(|text| text_at(text, row)).enumerate() {
            if index > 0 {
                output.push(separator)?;
            }
            output.push(part)?;
        }
        output.end();
    }
    output.texts()
}

/// `%s`, `%I`, `%L`, `%%`, with optional `n$` and a width, which `*` takes from an argument.
fn format(call: &Call) -> Result<ArrayRef> {
    let texts = all_texts(call)?;
    let mut output = Output::new(call);
    for row in 0..call.rows {
        match text_at(&texts[0], row) {
            None => output.null(),
            Some(template) => {
                let values: Vec<Option<&str>> = texts[1..].iter().map(|text| text_at(text, row)).collect();
                fill(template, &values, &mut |text, count| output.push_repeated(text.as_bytes(), count))?;
                output.end();
            }
        }
    }
    output.texts()
}

/// Gives the result piece by piece: a text, and how many times it comes.
fn fill(template: &str, values: &[Option<&str>], push: &mut dyn FnMut(&str, usize) -> Result<()>) -> Result<()> {
    let bad = |message: String| raise(invalid(message));
    let mut rest = template;
    let mut next = 0;
    while let Some(at) = rest.find('%') {
        push(&rest[..at], 1)?;
        rest = &rest[at + 1..];
        if let Some(after) = rest.strip_prefix('%') {
            rest = after;
            push("%", 1)?;
            continue;
        }
        let mut argument = |position: Option<usize>| {
            let index = position.map_or(Some(next), |position| position.checked_sub(1));
            next = 1 + index
                .ok_or_else(|| bad("format specifies argument 0, but arguments are numbered from 1".into()))?;
            values.get(next - 1).copied().ok_or_else(|| bad("too few arguments for format()".to_owned()))
        };
        let position = take_position(&mut rest);
        let left = rest.starts_with('-');
        rest = rest.trim_start_matches('-');
        let width = match rest.strip_prefix('*') {
            Some(after) => {
                rest = after;
                argument(take_position(&mut rest))?.unwrap_or("0")
            }
            None => {
                let digits;
                (digits, rest) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
                if digits.is_empty() { "0" } else { digits }
            }
        };
        let Some(kind) = rest.chars().next() else {
            return Err(bad("unterminated format() type specifier".to_owned()));
        };
        rest = &rest[kind.len_utf8()..];
        let value = argument(position)?;
        let shown = match (kind, value) {
            ('s', value) => Cow::Borrowed(value.unwrap_or_default()),
            ('I', Some(value)) => Cow::Owned(quote_ident(value)),
            ('I', None) => {
                let message = "null values cannot be formatted as an SQL identifier";
                return Err(raise(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, message)));
            }
            ('L', Some(value)) => Cow::Owned(quoted(value)),
            ('L', None) => Cow::Borrowed("NULL"),
            (other, _) => return Err(bad(format!("unrecognized format() type specifier \"{other}\""))),
        };
        let out_of_range = |_| raise(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "number is out of range"));
        let width = width.parse::<i32>().map_err(out_of_range)?;
        let (left, blanks) = (left || width < 0, (width.unsigned_abs() as usize).saturating_sub(shown.chars().count()));
        push(" ", if left { 0 } else { blanks })?;
        push(&shown, 1)?;
        push(" ", if left { blanks } else { 0 })?;
    }
    push(rest, 1)
}

/// `2$`, where the text begins with it.
fn take_position(text: &mut &str) -> Option<usize> {
    let (digits, rest) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let (position, rest) = (digits.parse().ok()?, rest.strip_prefix('$')?);
    *text = rest;
    Some(position)
}

fn quoted(text: &str) -> String {
    let body = text.replace('\'', "''");
    match body.contains('\\') {
        true => format!("E'{}'", body.replace('\\', "\\\\")),
        false => format!("'{body}'"),
    }
}

fn quote_literal(call: &Call) -> Result<ArrayRef> {
    let texts = cast_to_text(&call.array(0)?, call.zone()?)?;
    let quoted: StringArray = texts.as_string::<i32>().iter().map(|text| text.map(quoted)).collect();
    Ok(Arc::new(quoted))
}

fn quote_nullable(call: &Call) -> Result<ArrayRef> {
    let texts = cast_to_text(&call.array(0)?, call.zone()?)?;
    let quote = |text: Option<&str>| Some(text.map_or_else(|| "NULL".to_owned(), quoted));
    let quoted: StringArray = texts.as_string::<i32>().iter().map(quote).collect();
    Ok(Arc::new(quoted))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(template: &str, values: &[Option<&str>]) -> Result<String> {
        let mut text = String::new();
        fill(template, values, &mut |part, count| {
            text.push_str(&part.repeat(count));
            Ok(())
        })?;
        Ok(text)
    }

    #[test]
    fn format_fills_as_postgres_does() {
        assert_eq!(filled("%s-%s", &[Some("a"), None]).unwrap(), "a-");
        assert_eq!(filled("%I.%I = %L", &[Some("a b"), Some("c"), Some("it's")]).unwrap(), "\"a b\".c = 'it''s'");
        assert_eq!(filled("%2$s %1$s %%", &[Some("a"), Some("b")]).unwrap(), "b a %");
        assert_eq!(filled("|%5s|%-5s|", &[Some("a"), Some("b")]).unwrap(), "|    a|b    |");
        assert!(filled("%s %s", &[Some("a")]).is_err());
    }

    #[test]
    fn names_are_quoted_when_they_must_be() {
        let quoted = ["a", "A", "a b", "select", "a\"b", "_x1", "1a", ""].map(quote_ident);
        assert_eq!(quoted, ["a", "\"A\"", "\"a b\"", "\"select\"", "\"a\"\"b\"", "_x1", "\"1a\"", "\"\""]);
    }
}
