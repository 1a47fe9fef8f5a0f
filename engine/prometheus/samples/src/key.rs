//! Label sets to and from their stored forms: a [key](proto::series_key), or the columns `metric` and `labels`.

use promql::{Labels, NAME};
use proto::series_key::{Members, Pair};
use serde_json::{Map, Value};
use std::borrow::Cow;
use types::json_quoted;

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
