//! Values inside a JSON text: found by name, index or path, as the pieces of text that they are; and what a `jsonb` contains.

use super::Parser;
use proto::budget::allowance;
use proto::{Result, jsonb};
use std::borrow::Cow;

/// One step into a document. An array takes a text for an index where it is a number.
#[derive(Debug, Clone, Copy)]
pub enum Step<'a> {
    Name(&'a str),
    /// From zero; below zero from the end.
    Index(i64),
}

/// The value that a step leads to in a `json` or a `jsonb`; `None` when there is none.
///
/// # Errors
/// 22P02 or 22P05 for a `json` with an escape that stands for no character.
pub fn json_member<'a>(text: &'a str, step: Step<'_>) -> Result<Option<&'a str>> {
    if text.contains("\\u") {
        Parser::new(text).document()?;
    }
    Ok(match step {
        // Of equal names the last one counts.
        Step::Name(name) => {
            let mut members = jsonb::members(text);
            std::iter::from_fn(|| members.next_named(name)).last()
        }
        Step::Index(index) => jsonb::element(text, index),
    })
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
    if value.starts_with('"') && value.contains("\\u") {
        Parser::new(value).document()?;
    }
    Ok(jsonb::text(value).map(Cow::into_owned))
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
pub fn json_array_length(text: &str) -> Option<usize> {
    text.trim_start().starts_with('[').then(|| jsonb::elements(text).count())
}

/// Whether a name is a key of the object, an element of the array, or the string itself.
pub fn jsonb_has_name(text: &str, name: &str) -> bool {
    let is_name = |value: &str| value.starts_with('"') && jsonb::text(value).is_some_and(|text| text == name);
    match text.as_bytes().first() {
        Some(b'{') => jsonb::member(text, name).is_some(),
        Some(b'[') => jsonb::elements(text).any(is_name),
        _ => is_name(text),
    }
}

/// The right side of `@>`, taken apart once for all the documents that are tested.
pub enum JsonbPart<'a> {
    Object(Vec<(Cow<'a, str>, JsonbPart<'a>)>),
    Array(Vec<JsonbPart<'a>>),
    /// Without zeros at the end of its fraction.
    Number(&'a str),
    /// A string or a word. `jsonb` has only one way to write each.
    Other(&'a str),
}

impl<'a> JsonbPart<'a> {
    pub fn new(text: &'a str) -> JsonbPart<'a> {
        match text.as_bytes().first() {
            Some(b'{') => {
                let members = jsonb::members(text).map(|(name, value)| (jsonb::unescaped(name), JsonbPart::new(value)));
                JsonbPart::Object(members.collect())
            }
            Some(b'[') => JsonbPart::Array(jsonb::elements(text).map(JsonbPart::new).collect()),
            Some(b'-' | b'0'..=b'9') => JsonbPart::Number(without_zeros(text)),
            _ => JsonbPart::Other(text),
        }
    }

    /// `whole @> self`.
    pub fn is_in(&self, whole: &str) -> bool {
        match self {
            // An array contains a bare scalar only at the top level.
            JsonbPart::Number(_) | JsonbPart::Other(_) if whole.starts_with('[') => {
                jsonb::elements(whole).any(|element| self.matches(element))
            }
            _ => self.matches(whole),
        }
    }

    fn matches(&self, value: &str) -> bool {
        match self {
            // Names are in the same order on both sides, so one pass finds them all. The system's own documents may be unsorted.
            JsonbPart::Object(parts) if value.starts_with('{') => {
                let mut members = jsonb::members(value);
                parts.iter().enumerate().all(|(number, (name, part))| {
                    let earlier = || if number == 0 { None } else { jsonb::member(value, name) };
                    members.next_named(name).or_else(earlier).is_some_and(|value| part.matches(value))
                })
            }
            JsonbPart::Array(parts) if value.starts_with('[') => {
                let elements: Vec<&str> = jsonb::elements(value).collect();
                parts.iter().all(|part| {
                    allowance::checkpoint();
                    elements.iter().any(|element| part.matches(element))
                })
            }
            JsonbPart::Object(_) | JsonbPart::Array(_) => false,
            JsonbPart::Number(number) => value.starts_with(*number) && without_zeros(value) == *number,
            JsonbPart::Other(text) => value == *text,
        }
    }
}

fn without_zeros(number: &str) -> &str {
    if number.contains('.') { number.trim_end_matches('0').trim_end_matches('.') } else { number }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::simple::tests::documents;
    use crate::{JsonValue, normalize_jsonb};
    use proptest::prelude::{ProptestConfig, prop_assert_eq, proptest};

    /// Containment below the top level, on trees.
    fn contains(whole: &JsonValue, part: &JsonValue) -> bool {
        match (whole, part) {
            (JsonValue::Object(members), JsonValue::Object(parts)) => {
                parts.iter().all(|part| members.iter().any(|member| member.0 == part.0 && contains(&member.1, &part.1)))
            }
            (JsonValue::Array(elements), JsonValue::Array(parts)) => {
                parts.iter().all(|part| elements.iter().any(|element| contains(element, part)))
            }
            _ => whole == part,
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(1000))]

        #[test]
        fn skipping_finds_what_the_parser_finds(json in documents()) {
            for text in [normalize_jsonb(&json).unwrap(), json] {
                let parsed = json_members(&text).unwrap();
                for name in ["a", "", "é", "\"", "a rather long name"] {
                    let expected = parsed.iter().rfind(|member| member.0.as_deref() == Some(name));
                    prop_assert_eq!(json_member(&text, Step::Name(name)).unwrap(), expected.map(|member| member.1));
                }
                let elements: Vec<_> = parsed.iter().filter(|item| item.0.is_none()).map(|item| item.1).collect();
                prop_assert_eq!(jsonb::element(&text, -1), elements.last().copied());
                prop_assert_eq!(jsonb::elements(&text).collect::<Vec<_>>(), elements);
            }
        }

        #[test]
        fn texts_contain_what_their_trees_contain(left in documents(), right in documents()) {
            let joined = crate::jsonb_concat(&left, &right).unwrap();
            let part = normalize_jsonb(&left).unwrap();
            for whole in [joined, normalize_jsonb(&right).unwrap()] {
                let expected = contains(&JsonValue::parse(&whole).unwrap(), &JsonValue::parse(&part).unwrap());
                prop_assert_eq!(JsonbPart::new(&part).matches(&whole), expected);
            }
        }
    }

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
            assert_eq!(JsonbPart::new(part).is_in(whole), expected, "{whole} @> {part}");
        }
    }
}
