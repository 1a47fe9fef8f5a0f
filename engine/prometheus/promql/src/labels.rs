//! The label set that identifies a series.
//!
//! Names and values alternate in one shared string, sorted by name, so that a set is cloned, hashed and tested for equality as a
//! whole. Each is preceded by its length in ASCII characters: six bits in each, lowest first, with bit 6 set on all but the last.

use proto::{Error, Result};
use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

/// The label that holds the name of the metric.
pub const NAME: &str = "__name__";

/// A label with an empty value is the same as no label, and is never kept.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Labels(Arc<str>);

impl Labels {
    /// The pairs may come in any order. If a name comes twice, its first value counts.
    pub fn new<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Labels {
        let mut pairs = pairs.into_iter().collect::<Vec<_>>();
        pairs.sort_by_key(|pair| pair.0);
        pairs.dedup_by_key(|pair| pair.0);
        let mut encoded = String::with_capacity(pairs.iter().map(|(name, value)| name.len() + value.len() + 3).sum());
        encode(pairs.into_iter().filter(|(_, value)| !value.is_empty()), &mut encoded);
        Labels(encoded.into())
    }

    /// `None` unless the names ascend strictly and no value is empty.
    pub fn of_sorted(pairs: &[(impl AsRef<str>, impl AsRef<str>)]) -> Option<Labels> {
        let pairs = pairs.iter().map(|(name, value)| (name.as_ref(), value.as_ref()));
        // Names mostly differ in their first byte, which is quicker to compare in place.
        let is_sorted = pairs.clone().is_sorted_by(|a, b| a.0.bytes().lt(b.0.bytes()));
        (is_sorted && pairs.clone().all(|pair| !pair.1.is_empty())).then(|| {
            let mut encoded =
                String::with_capacity(pairs.clone().map(|(name, value)| name.len() + value.len() + 3).sum());
            encode(pairs, &mut encoded);
            Labels(encoded.into())
        })
    }

    /// The form in which a set is sent between nodes.
    pub fn encoded(&self) -> &str {
        &self.0
    }

    /// # Errors
    /// The text did not come from [`Labels::encoded`].
    pub fn from_encoded(encoded: &str) -> Result<Labels> {
        let mut rest = encoded;
        while !rest.is_empty() {
            take_pair(&mut rest).ok_or_else(|| Error::internal("a label set is malformed"))?;
        }
        Ok(Labels(encoded.into()))
    }

    /// Names and values, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let mut rest = self.encoded();
        std::iter::from_fn(move || take_pair(&mut rest))
    }

    /// The value of a label, which is empty if the set lacks it.
    pub fn get(&self, name: &str) -> &str {
        self.iter().find(|pair| pair.0 == name).map_or("", |pair| pair.1)
    }

    /// Sets a label, or removes it if the value is empty.
    pub fn with(&self, name: &str, value: &str) -> Labels {
        Labels::new(std::iter::once((name, value)).chain(self.iter()))
    }

    pub(crate) fn filtered(&self, keeps: impl Fn(&str) -> bool) -> Labels {
        let mut encoded = String::with_capacity(self.0.len());
        self.encode_filtered(keeps, &mut encoded);
        if encoded.len() == self.0.len() { self.clone() } else { Labels(encoded.into()) }
    }

    /// Overwrites `encoded` with a key for hash maps of label sets, so that a lookup allocates nothing.
    pub(crate) fn encode_filtered(&self, keeps: impl Fn(&str) -> bool, encoded: &mut String) {
        encoded.clear();
        encode(self.iter().filter(|pair| keeps(pair.0)), encoded);
    }

    /// Removes what describes the metric, and no longer holds for a value that is computed from it.
    pub(crate) fn without_name(&self) -> Labels {
        self.filtered(|name| !matches!(name, NAME | "__type__" | "__unit__"))
    }
}

fn encode<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>, encoded: &mut String) {
    for text in pairs.flat_map(|(name, value)| [name, value]) {
        let mut length = text.len();
        while length >= 64 {
            encoded.push(char::from(64 | (length % 64) as u8));
            length /= 64;
        }
        encoded.push(char::from(length as u8));
        encoded.push_str(text);
    }
}

fn take_pair<'a>(rest: &mut &'a str) -> Option<(&'a str, &'a str)> {
    Some((take_text(rest)?, take_text(rest)?))
}

fn take_text<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let (all, mut length): (&'a str, usize) = (*rest, 0);
    for (at, byte) in all.bytes().enumerate().take(6) {
        length |= usize::from(byte % 64) << (6 * at);
        if byte < 64 {
            let (text, after) = all[at + 1..].split_at_checked(length)?;
            *rest = after;
            return Some(text);
        }
    }
    None
}

/// For hash maps only: the encoded form sorts differently.
impl Borrow<str> for Labels {
    fn borrow(&self) -> &str {
        &self.0
    }
}

/// The order in which Prometheus lists series.
impl Ord for Labels {
    fn cmp(&self, other: &Labels) -> Ordering {
        self.iter().cmp(other.iter())
    }
}

impl PartialOrd for Labels {
    fn partial_cmp(&self, other: &Labels) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs = self.iter().map(|(name, value)| format!("{name}={value:?}")).collect::<Vec<_>>();
        write!(f, "{{{}}}", pairs.join(", "))
    }
}

impl fmt::Debug for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_any_length_and_content_survive_encoding() {
        for count in [1, 21, 22, 64, 1365, 1366, 100_000] {
            let value = "é\0".repeat(count);
            let labels = Labels::new([("b", value.as_str()), ("empty", ""), ("a", "1")]);
            let read = Labels::from_encoded(labels.encoded()).unwrap();
            assert_eq!(read.iter().collect::<Vec<_>>(), [("a", "1"), ("b", value.as_str())]);
            assert!(Labels::from_encoded(&labels.encoded()[..6]).is_err());
        }
    }
}
