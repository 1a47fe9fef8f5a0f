//! Label sets in their stored forms, read in place.
//!
//! A key is the metric's name and a JSON object without spaces, sorted by name and without empty values:
//! `up{"instance":"a:9100","job":"node"}`. Any other text in the column is an *opaque* key, which SQL or line protocol has written.

use promql::{Labels, NAME};
use serde_json::{Map, Value};
use std::borrow::Cow;
use types::json_quoted;

type Pair<'a> = (Cow<'a, str>, Cow<'a, str>);

/// The members of a JSON object of strings. It ends early where the text has another form.
pub(crate) struct Members<'a> {
    /// What follows the last member that was read.
    pub rest: &'a str,
    is_first: bool,
    /// A space follows each comma and colon, as in `jsonb`.
    is_spaced: bool,
}

impl<'a> Members<'a> {
    /// Also returns the metric's name. `None` for a key that is opaque at first sight.
    pub fn of_key(key: &'a str) -> Option<(&'a str, Members<'a>)> {
        let brace = memchr::memchr(b'{', key.as_bytes())?;
        let (metric, rest) = (&key[..brace], &key[brace + 1..]);
        (rest.starts_with('"') || rest == "}").then_some((metric, Members { rest, is_first: true, is_spaced: false }))
    }

    pub fn of_jsonb(labels: &'a str) -> Members<'a> {
        Members { rest: labels.strip_prefix('{').unwrap_or_default(), is_first: true, is_spaced: true }
    }

    /// Whether the whole object has been read.
    pub fn is_complete(&self) -> bool {
        self.rest == "}"
    }

    #[inline(always)]
    fn after(&self, separator: char, text: &'a str) -> Option<&'a str> {
        let text = text.strip_prefix(separator)?;
        if self.is_spaced { text.strip_prefix(' ') } else { Some(text) }
    }
}

impl<'a> Iterator for Members<'a> {
    type Item = Pair<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Pair<'a>> {
        let (name, rest) = string(if self.is_first { self.rest } else { self.after(',', self.rest)? })?;
        let (value, rest) = string(self.after(':', rest)?)?;
        (self.rest, self.is_first) = (rest, false);
        Some((name, value))
    }
}

/// The JSON string at the start of a text, and what follows it.
#[inline(always)]
fn string(text: &str) -> Option<(Cow<'_, str>, &str)> {
    let inner = text.strip_prefix('"')?;
    let end = quote_or_backslash(inner.as_bytes())?;
    if inner.as_bytes()[end] == b'"' { Some((Cow::Borrowed(&inner[..end]), &inner[end + 1..])) } else { escaped(text) }
}

/// Names and values are too short for a call of `memchr` to pay, so this tests eight bytes at a time.
#[inline(always)]
fn quote_or_backslash(bytes: &[u8]) -> Option<usize> {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    // The lowest bit that this sets is in the first byte that is zero.
    let zeros = |word: u64| word.wrapping_sub(ONES) & !word & (ONES << 7);
    let (words, rest) = bytes.as_chunks::<8>();
    for (at, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let found = zeros(word ^ (ONES * u64::from(b'"'))) | zeros(word ^ (ONES * u64::from(b'\\')));
        if found != 0 {
            return Some(8 * at + found.trailing_zeros() as usize / 8);
        }
    }
    Some(8 * words.len() + rest.iter().position(|byte| matches!(byte, b'"' | b'\\'))?)
}

#[cold]
fn escaped(text: &str) -> Option<(Cow<'_, str>, &str)> {
    let mut strings = serde_json::Deserializer::from_str(text).into_iter::<String>();
    let first = strings.next()?.ok()?;
    Some((Cow::Owned(first), &text[strings.byte_offset()..]))
}

pub(crate) fn key_of(labels: &Labels) -> String {
    let mut key = labels.get(NAME).to_owned();
    write_object(labels.iter().filter(|(name, _)| *name != NAME), &mut key);
    key
}

pub(crate) fn write_object<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>, out: &mut String) {
    out.push('{');
    for (position, (name, value)) in pairs.enumerate() {
        if position > 0 {
            out.push(',');
        }
        json_quoted(name, out);
        out.push(':');
        json_quoted(value, out);
    }
    out.push('}');
}

/// `None` for an opaque key.
pub(crate) fn labels_of_key(key: &str) -> Option<Labels> {
    let (metric, mut members) = Members::of_key(key)?;
    let mut pairs = Vec::<Pair<'_>>::with_capacity(12);
    pairs.extend(&mut members);
    let name_at = pairs.iter().take_while(|(name, _)| name.bytes().lt(NAME.bytes())).count();
    if !metric.is_empty() {
        pairs.insert(name_at, (NAME.into(), metric.into()));
    }
    let labels = Labels::of_sorted(&pairs)?;
    let is_plain = !metric.is_empty() && pairs.iter().all(|pair| matches!(pair, (Cow::Borrowed(_), Cow::Borrowed(_))));
    let is_ours = members.is_complete() && (is_plain || key_of(&labels) == key);
    is_ours.then_some(labels)
}

/// A member that is no string counts as its JSON text, and a value that is no object has no labels.
pub(crate) fn labels_of_columns(metric: &str, labels: &str) -> Labels {
    let mut members = Members::of_jsonb(labels);
    let mut pairs = members.by_ref().collect::<Vec<_>>();
    if !members.is_complete() {
        let text = |value: Value| match value {
            Value::String(text) => text,
            Value::Null => String::new(),
            other => other.to_string(),
        };
        let object = serde_json::from_str::<Map<String, Value>>(labels).unwrap_or_default();
        pairs = object.into_iter().map(|(name, value)| (Cow::Owned(name), Cow::Owned(text(value)))).collect();
    }
    labels_of(metric, &pairs)
}

fn labels_of(metric: &str, pairs: &[Pair<'_>]) -> Labels {
    Labels::new([(NAME, metric)].into_iter().chain(pairs.iter().map(|(name, value)| (&**name, &**value))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_set_has_exactly_one_key() {
        let labels = Labels::new([(NAME, "m"), ("b", "\"\\\n\u{1}é"), ("aa", "},")]);
        let key = r#"m{"aa":"},","b":"\"\\\n\u0001é"}"#;
        assert_eq!((key_of(&labels).as_str(), labels_of_key(key)), (key, Some(labels)));
        assert_eq!(labels_of_key("m{}"), Some(Labels::new([(NAME, "m")])));
        let objects =
            ["", "{", r#"{a="1"}"#, r#"{"a": "1"}"#, r#"{"b":"1","a":"1"}"#, r#"{"a":""}"#, r#"{"a":"\u0031"}"#, "{}x"];
        for object in objects {
            assert_eq!(labels_of_key(&format!("m{object}")), None, "{object}");
        }
    }
}
