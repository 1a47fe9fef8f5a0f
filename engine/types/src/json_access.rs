//! Values inside a JSON text: found by name, index or path, as the pieces of text that they are; and what a `jsonb` contains.

use super::json::{Json, Parser};
use super::jsonb::jsonb_key;
use proto::Result;

/// One step into a document. An array takes a text for an index where it is a number.
#[derive(Debug, Clone, Copy)]
pub enum Step<'a> {
    Name(&'a str),
    /// From zero; below zero from the end.
    Index(i64),
}

/// The value that a step leads to; `None` when there is none.
///
/// # Errors
/// 22P02 for a text that is no JSON.
pub fn json_member<'a>(text: &'a str, step: Step<'_>) -> Result<Option<&'a str>> {
    let mut parser = Parser::new(text);
    match (parser.peek(), step) {
        // Of equal names the last one counts.
        (Some(b'{'), Step::Name(name)) => {
            let mut found = None;
            parser.members(|key, value| {
                if key == Some(name) {
                    found = Some(value);
                }
            })?;
            Ok(found)
        }
        (Some(b'['), Step::Index(index)) => {
            let mut elements = Vec::new();
            parser.members(|_, value| elements.push(value))?;
            let from_end = || index.checked_add(elements.len() as i64);
            let index = if index < 0 { from_end() } else { Some(index) };
            Ok(index.and_then(|index| usize::try_from(index).ok()).and_then(|index| elements.get(index)).copied())
        }
        _ => Ok(None),
    }
}

/// The members of an object with their names, or the elements of an array, as they are written.
///
/// # Errors
/// As `json_member`.
pub fn json_members(text: &str) -> Result<Vec<(Option<String>, &str)>> {
    let mut members = Vec::new();
    let mut parser = Parser::new(text);
    if matches!(parser.peek(), Some(b'{' | b'[')) {
        parser.members(|name, value| members.push((name.map(str::to_owned), value)))?;
    }
    Ok(members)
}

/// Along a path, whose steps are indexes where they meet arrays.
///
/// # Errors
/// As `json_member`.
pub fn json_at_path<'a>(text: &'a str, path: &[&str]) -> Result<Option<&'a str>> {
    let mut value = text.trim();
    for name in path {
        let step = match value.starts_with('[') {
            true => match name.parse() {
                Ok(index) => Step::Index(index),
                Err(_) => return Ok(None),
            },
            false => Step::Name(name),
        };
        match json_member(value, step)? {
            Some(found) => value = found,
            None => return Ok(None),
        }
    }
    Ok(Some(value))
}

/// A value as text: a string without its quotes, anything else as it is written; `None` for `null`.
///
/// # Errors
/// As `json_member`.
pub fn json_text(value: &str) -> Result<Option<String>> {
    let value = value.trim();
    if !value.starts_with('"') {
        return Ok((value != "null").then(|| value.to_owned()));
    }
    match Parser::new(value).document()? {
        Json::Text(text) => Ok(Some(text)),
        _ => unreachable!("what begins with a quote is a string"),
    }
}

/// `object`, `array`, `string`, `number`, `boolean` or `null`.
pub fn json_typeof(text: &str) -> &'static str {
    match text.trim_start().as_bytes().first() {
        Some(b'{') => "object",
        Some(b'[') => "array",
        Some(b'"') => "string",
        Some(b't' | b'f') => "boolean",
        Some(b'n') => "null",
        _ => "number",
    }
}

/// Elements of an array; `None` for anything else.
///
/// # Errors
/// As `json_member`.
pub fn json_array_length(text: &str) -> Result<Option<usize>> {
    let mut parser = Parser::new(text);
    if parser.peek() != Some(b'[') {
        return Ok(None);
    }
    let mut count = 0;
    parser.members(|_, _| count += 1)?;
    Ok(Some(count))
}

/// Whether a name is a key of the object, an element of the array, or the string itself.
///
/// # Errors
/// As `json_member`.
pub fn jsonb_has_name(text: &str, name: &str) -> Result<bool> {
    let is_name = |value: &Json<'_>| matches!(value, Json::Text(text) if text == name);
    Ok(match Parser::new(text).document()? {
        Json::Object(members) => members.iter().any(|(key, _)| key == name),
        Json::Array(elements) => elements.iter().any(is_name),
        scalar => is_name(&scalar),
    })
}

/// `whole @> part`.
///
/// # Errors
/// As `json_member`.
pub fn jsonb_contains(whole: &str, part: &str) -> Result<bool> {
    let (whole, part) = (Parser::new(whole).document()?, Parser::new(part).document()?);
    // An array may contain a scalar that stands alone, and only there.
    if let (Json::Array(elements), Json::Word(_) | Json::Number(_) | Json::Text(_)) = (&whole, &part) {
        return Ok(elements.iter().any(|element| is_equal(element, &part)));
    }
    Ok(contains(&whole, &part))
}

fn contains(whole: &Json<'_>, part: &Json<'_>) -> bool {
    match (whole, part) {
        (Json::Object(_), Json::Object(parts)) => {
            let members = whole.members();
            let member = |name: &String| members.iter().find(|(key, _)| key == name);
            parts.iter().all(|(name, part)| member(name).is_some_and(|(_, value)| contains(value, part)))
        }
        (Json::Array(elements), Json::Array(parts)) => {
            parts.iter().all(|part| elements.iter().any(|element| contains(element, part)))
        }
        (Json::Object(_) | Json::Array(_), _) | (_, Json::Object(_) | Json::Array(_)) => false,
        (whole, part) => is_equal(whole, part),
    }
}

fn is_equal(left: &Json<'_>, right: &Json<'_>) -> bool {
    match (left, right) {
        // Digits may differ where values do not.
        (Json::Number(left), Json::Number(right)) => match (jsonb_key(left), jsonb_key(right)) {
            (Ok(left), Ok(right)) => left == right,
            _ => false,
        },
        (left, right) => left == right,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_found_by_name_index_and_path() {
        let text = r#" {"a": {"b": [1, {"c": "x\u0041"}]}, "a b": null, "a": {"b" : [2 , 3]}} "#;
        assert_eq!(json_member(text, Step::Name("a")).unwrap(), Some(r#"{"b" : [2 , 3]}"#));
        assert_eq!(json_member(text, Step::Name("z")).unwrap(), None);
        assert_eq!(json_member("[1, [2], 3]", Step::Index(-2)).unwrap(), Some("[2]"));
        assert_eq!(json_member("[1]", Step::Index(1)).unwrap(), None);
        assert_eq!(json_at_path(text, &["a", "b", "1"]).unwrap(), Some("3"));
        assert_eq!(json_at_path("[1]", &["x"]).unwrap(), None);
        assert_eq!(json_text(r#""x\u0041""#).unwrap().as_deref(), Some("xA"));
        assert_eq!(json_text("null").unwrap(), None);
    }

    /// As PostgreSQL 15 answers.
    #[test]
    fn containment_is_deep_and_by_value() {
        for (whole, part, expected) in [
            (r#"{"a": 1, "b": {"c": [1, 2]}}"#, r#"{"b": {"c": [2.0]}}"#, true),
            ("[1, 2, [1, 3]]", "[1, 1, 2]", true),
            ("[1, 2, [1, 3]]", "[3]", false),
            (r#"["a"]"#, r#""a""#, true),
            (r#""a""#, r#"["a"]"#, false),
            ("{}", "{}", true),
            (r#"{"a": [1]}"#, r#"{"a": 1}"#, false),
        ] {
            assert_eq!(jsonb_contains(whole, part).unwrap(), expected, "{whole} @> {part}");
        }
    }
}
