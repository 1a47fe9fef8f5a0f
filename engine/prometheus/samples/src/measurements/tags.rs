//! The labels of a point. Its column `_series` has the tags as `floor=2,room=lab`: sorted by name, and with a backslash before each
//! comma, equals sign and backslash in a name or a value.

use super::Measurement;
use crate::KEY;
use promql::{Labels, NAME};
use std::borrow::Cow;

/// The characters that are escaped.
const SPECIAL: [char; 3] = [',', '=', '\\'];

impl Measurement {
    /// The labels without the metric's name. Different keys never get the same labels, so a node that has all rows of a key has the
    /// whole series. For that, a key that is more than its labels becomes a label itself: SQL may write any text, and drop a tag's column.
    pub(crate) fn labels(&self, key: &str) -> Labels {
        let Some(mut tags) = tags(key) else { return Labels::new([(KEY, key)]) };
        let count = tags.len();
        tags.retain(|(name, _)| self.has_tag(name));
        Labels::of_sorted(&tags)
            .filter(|_| tags.len() == count)
            .unwrap_or_else(|| Labels::new(tags.iter().map(|(name, value)| (&**name, &**value)).chain([(KEY, key)])))
    }

    pub(crate) fn may_have_label(&self, name: &str) -> bool {
        name == NAME || name == KEY || self.has_tag(name)
    }

    /// A quick test, which is false only if no label of the key has this value.
    pub(crate) fn may_have_value(key: &str, value: &str) -> bool {
        key.contains(value) || value.contains(SPECIAL)
    }

    fn has_tag(&self, name: &str) -> bool {
        self.tags.binary_search_by(|tag| tag.as_str().cmp(name)).is_ok()
    }
}

/// `None` if the key has another form.
fn tags(key: &str) -> Option<Vec<(Cow<'_, str>, Cow<'_, str>)>> {
    let (mut tags, mut rest) = (Vec::new(), key);
    while !rest.is_empty() {
        let (name, after) = word(if tags.is_empty() { rest } else { rest.strip_prefix(',')? })?;
        let (value, after) = word(after.strip_prefix('=')?)?;
        tags.push((name, value));
        rest = after;
    }
    Some(tags)
}

/// The name or value at the start of a text, and what follows it.
fn word(text: &str) -> Option<(Cow<'_, str>, &str)> {
    let plain_length = |text: &str| text.find(SPECIAL).unwrap_or(text.len());
    let (first, mut rest) = text.split_at(plain_length(text));
    let mut word = Cow::Borrowed(first);
    while let Some(escaped) = rest.strip_prefix('\\') {
        let (more, after) = escaped.split_at(1 + plain_length(escaped.strip_prefix(SPECIAL)?));
        word.to_mut().push_str(more);
        rest = after;
    }
    Some((word, rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashMap;

    #[test]
    fn no_two_keys_have_the_same_labels() {
        let tags = ["a", "é"].map(str::to_owned).to_vec();
        let measurement =
            Measurement { table: "m".into(), fields: Vec::new(), tags, has_nanos: true, is_newest_only: false };
        assert_eq!(measurement.labels(r"a=\,\=x\\,é=1"), Labels::new([("a", r",=x\"), ("é", "1")]));
        let (mut keys, mut seen) = (vec![String::new()], HashMap::new());
        while let Some(key) = keys.pop() {
            if key.chars().count() < 7 {
                keys.extend(['a', 'é', ',', '=', '\\'].map(|next| format!("{key}{next}")));
            }
            let labels = measurement.labels(&key);
            assert!(labels.iter().all(|(_, value)| Measurement::may_have_value(&key, value)), "{key}");
            assert_eq!(seen.insert(labels, key.clone()), None, "{key}");
        }
    }
}
