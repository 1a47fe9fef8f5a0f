//! The functions that all Go templates have. `and` and `or` are in `run`, because they do not evaluate all their arguments.

use super::format;
use super::value::{Output, Result, Value, wrong_arguments};
use std::ops::Range;

pub(super) const NAMES: &[&str] = &[
    "and", "eq", "ge", "gt", "html", "index", "js", "le", "len", "lt", "ne", "not", "or", "print", "printf", "println",
    "slice", "urlquery",
];

pub(super) fn call(name: &str, arguments: &[Value]) -> Result<Value> {
    let wrong = || wrong_arguments(name, arguments);
    Ok(match (name, arguments) {
        ("not", [value]) => Value::Bool(!value.is_true()),
        ("eq", [left, others @ ..]) if !others.is_empty() => {
            let first = others.iter().map(|right| is_equal(left, right)).find(|equal| *equal != Ok(false));
            Value::Bool(first.unwrap_or(Ok(false))?)
        }
        ("ne", [left, right]) => Value::Bool(!is_equal(left, right)?),
        ("lt", [left, right]) => Value::Bool(is_less(left, right)?),
        ("le", [left, right]) => Value::Bool(is_less(left, right)? || is_equal(left, right)?),
        ("gt", [left, right]) => Value::Bool(!(is_less(left, right)? || is_equal(left, right)?)),
        ("ge", [left, right]) => Value::Bool(!is_less(left, right)?),
        ("len", [value]) => Value::Int(value.length().ok_or_else(wrong)? as i64),
        ("index", [whole, keys @ ..]) => keys.iter().try_fold(whole.clone(), |whole, key| element(&whole, key))?,
        ("slice", [Value::Text(text), bounds @ ..]) => {
            Value::text(String::from_utf8_lossy(&text.as_bytes()[part(text.len(), bounds)?]))
        }
        ("slice", [Value::Samples(samples), bounds @ ..]) => {
            Value::Samples(samples[part(samples.len(), bounds)?].into())
        }
        ("print", _) => Value::text(format::print(arguments)?),
        ("println", _) => Value::text(format::println(arguments)?),
        ("printf", [Value::Text(layout), values @ ..]) => Value::text(format::printf(layout, values)?),
        ("html", _) => Value::text(escape(&format::print(arguments)?, for_html)?),
        ("js", _) => Value::text(escape(&format::print(arguments)?, for_javascript)?),
        ("urlquery", _) => Value::text(escape_for_url(&format::print(arguments)?)?),
        _ => return Err(wrong()),
    })
}

fn is_equal(left: &Value, right: &Value) -> Result<bool> {
    match (left, right) {
        (Value::Nil, _)
        | (_, Value::Nil)
        | (Value::Bool(_), Value::Bool(_))
        | (Value::Int(_), Value::Int(_))
        | (Value::Float(_), Value::Float(_))
        | (Value::Text(_), Value::Text(_)) => Ok(left == right),
        _ => Err(incomparable(left, right)),
    }
}

fn is_less(left: &Value, right: &Value) -> Result<bool> {
    match (left, right) {
        (Value::Int(left), Value::Int(right)) => Ok(left < right),
        (Value::Float(left), Value::Float(right)) => Ok(left < right),
        (Value::Text(left), Value::Text(right)) => Ok(left < right),
        _ => Err(incomparable(left, right)),
    }
}

fn incomparable(left: &Value, right: &Value) -> String {
    let advice = match (left, right) {
        (Value::Float(_), Value::Int(whole)) | (Value::Int(whole), Value::Float(_)) => format!("; write {whole}.0"),
        _ => String::new(),
    };
    format!("{} and {} cannot be compared{advice}", left.type_name(), right.type_name())
}

fn element(whole: &Value, key: &Value) -> Result<Value> {
    let place = |at: &i64| usize::try_from(*at).unwrap_or(usize::MAX);
    let found = match (whole, key) {
        (Value::Labels(_) | Value::Arguments(_), Value::Text(name)) => whole.field(name),
        (Value::Samples(samples), Value::Int(at)) => samples.get(place(at)).cloned().map(Value::Sample),
        (Value::Text(text), Value::Int(at)) => text.as_bytes().get(place(at)).map(|byte| Value::Int(i64::from(*byte))),
        _ => return Err(wrong_arguments("index", &[whole.clone(), key.clone()])),
    };
    found.ok_or_else(|| "an index is out of range".to_owned())
}

fn part(length: usize, bounds: &[Value]) -> Result<Range<usize>> {
    let (start, end) = match bounds {
        [] => (0, length as i64),
        [Value::Int(start)] => (*start, length as i64),
        [Value::Int(start), Value::Int(end)] => (*start, *end),
        _ => return Err("slice needs up to two integers as its bounds".to_owned()),
    };
    if start < 0 || start > end || end > length as i64 {
        return Err(format!("the slice from {start} to {end} is out of range for a length of {length}"));
    }
    Ok(start as usize..end as usize)
}

/// `replacement` is `None` for a character that stays.
fn escape(text: &str, replacement: fn(char) -> Option<String>) -> Result<String> {
    let mut output = Output::default();
    for character in text.chars() {
        match replacement(character) {
            Some(replacement) => output.push(&replacement)?,
            None => output.push(character.encode_utf8(&mut [0; 4]))?,
        }
    }
    Ok(output.finish())
}

pub(super) fn escape_for_url(text: &str) -> Result<String> {
    escape(text, |character| match character {
        ' ' => Some("+".to_owned()),
        _ if character.is_ascii_alphanumeric() || "-_.~".contains(character) => None,
        _ => Some(character.to_string().bytes().map(|byte| format!("%{byte:02X}")).collect()),
    })
}

fn for_html(character: char) -> Option<String> {
    match character {
        '"' | '\'' => Some(format!("&#{};", u32::from(character))),
        '&' => Some("&amp;".to_owned()),
        '<' => Some("&lt;".to_owned()),
        '>' => Some("&gt;".to_owned()),
        _ => None,
    }
}

fn for_javascript(character: char) -> Option<String> {
    match character {
        '"' | '\'' | '\\' => Some(format!("\\{character}")),
        _ if format::is_printable(character) && !"<>&=".contains(character) => None,
        _ => Some(format!("\\u{:04X}", u32::from(character))),
    }
}
