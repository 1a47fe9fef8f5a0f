//! The three texts that a row has of its series, and a cache of them by the bytes in which remote write sends the labels.
//! The cache leaves out the metric's name, because many metrics of a target have the same other labels.

use super::NAME;
use foldhash::fast::RandomState;
use hashbrown::HashTable;
use std::hash::BuildHasher;

/// A full cache starts over after so many misses for each of its entries. Scrapes go round all series, so evicting the oldest entry
/// at each miss would leave no hits.
const MISSES_PER_ENTRY_MAX: usize = 64;

#[derive(Clone, Copy)]
pub struct SeriesTexts<'a> {
    pub metric: &'a str,
    /// What follows `metric` in the column `_series`.
    pub key: &'a str,
    pub labels: &'a str,
}

impl<'a> SeriesTexts<'a> {
    /// Prints into `out`. `None` for labels without a name, with a label twice or with a NUL character.
    pub fn print(labels: &mut Vec<(&str, &str)>, out: &'a mut String) -> Option<SeriesTexts<'a>> {
        labels.retain(|(_, value)| !value.is_empty());
        if !labels.is_sorted_by(|a, b| a.0 < b.0) {
            labels.sort_unstable_by_key(|label| label.0);
            labels.is_sorted_by(|a, b| a.0 < b.0).then_some(())?;
        }
        out.clear();
        out.extend(labels.iter().flat_map(|(name, value)| [*name, *value]));
        let escapes = out.bytes().fold(false, |found, byte| found | (byte < b' ') | (byte == b'"') | (byte == b'\\'));
        if escapes && out.contains('\0') {
            return None;
        }
        let (_, metric) = labels.remove(labels.iter().position(|(name, _)| *name == NAME)?);
        // Stored rows depend on this form.
        metric.clone_into(out);
        push_object(out, labels, escapes, [":", ","]);
        let series_end = out.len();
        // The stored form of `jsonb`.
        labels.sort_by_key(|(name, _)| name.len());
        push_object(out, labels, escapes, [": ", ", "]);
        let (series, labels) = out.split_at(series_end);
        let (metric, key) = series.split_at(metric.len());
        Some(SeriesTexts { metric, key, labels })
    }
}

#[inline(always)]
fn push_object(out: &mut String, labels: &[(&str, &str)], escapes: bool, [colon, comma]: [&str; 2]) {
    let push_quoted = |text: &str, out: &mut String| {
        if escapes {
            return types::json_quoted(text, out);
        }
        out.push('"');
        out.push_str(text);
        out.push('"');
    };
    out.push('{');
    for (at, &(name, value)) in labels.iter().enumerate() {
        if at > 0 {
            out.push_str(comma);
        }
        push_quoted(name, out);
        out.push_str(colon);
        push_quoted(value, out);
    }
    out.push('}');
}

#[derive(Default)]
pub struct SeriesCache {
    hasher: RandomState,
    /// Positions in `entries`.
    index: HashTable<u32>,
    entries: Vec<CachedLabels>,
    bytes: usize,
    misses_count: usize,
}

pub struct CachedLabels {
    sent: Box<[u8]>,
    texts: Box<str>,
    key_bytes: usize,
}

impl CachedLabels {
    /// `sent` has the labels but for the metric's name.
    pub fn new(sent: &[u8], texts: SeriesTexts<'_>) -> CachedLabels {
        CachedLabels { sent: sent.into(), texts: [texts.key, texts.labels].concat().into(), key_bytes: texts.key.len() }
    }
}

impl SeriesCache {
    /// `next` is a guess at the entry's position, and is left at the following one. Scrapes repeat their order, so the guess
    /// mostly saves the hash and its cache misses.
    pub fn get<'a>(&'a self, metric: &'a str, sent: &[u8], next: &mut usize) -> Option<SeriesTexts<'a>> {
        let is_next = self.entries.get(*next).is_some_and(|entry| *entry.sent == *sent);
        let at = if is_next { *next } else { self.position(sent)? };
        *next = at + 1;
        let (key, labels) = self.entries[at].texts.split_at(self.entries[at].key_bytes);
        Some(SeriesTexts { metric, key, labels })
    }

    fn position(&self, sent: &[u8]) -> Option<usize> {
        let at = self.index.find(self.hasher.hash_one(sent), |at| *self.entries[*at as usize].sent == *sent)?;
        Some(*at as usize)
    }

    pub fn has_room(&self) -> bool {
        self.bytes < proto::budget::share(64, 1 << 20..=48 << 20)
    }

    /// Notes the misses of a request, and adds as many of their series as there is room for.
    pub fn add(&mut self, misses_count: usize, new: Vec<CachedLabels>) {
        self.misses_count += misses_count;
        if self.misses_count > self.entries.len() * MISSES_PER_ENTRY_MAX && !self.has_room() {
            *self = SeriesCache::default();
        }
        for series in new {
            if self.has_room() && self.position(&series.sent).is_none() {
                self.bytes += series.sent.len() + series.texts.len() + size_of::<CachedLabels>();
                let at = self.entries.len() as u32;
                self.entries.push(series);
                let hash = |at: &u32| self.hasher.hash_one(&*self.entries[*at as usize].sent);
                self.index.insert_unique(hash(&at), at, hash);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn texts_are_those_of_a_json_printer_and_of_jsonb() {
        for odd in (1..=0x100).filter_map(char::from_u32).map(|character| format!("{character}x")) {
            let others = [("job", "a"), ("z", odd.as_str()), (odd.as_str(), "b"), ("instance", "c"), ("mm", "d")];
            let (mut labels, mut out) = ([&others[..], &[(NAME, "up"), ("job", "")]].concat(), String::new());
            let texts = SeriesTexts::print(&mut labels, &mut out).unwrap();
            let json = serde_json::to_string(&BTreeMap::from(others)).unwrap();
            assert_eq!(texts.metric, "up");
            assert_eq!(texts.key, json);
            assert_eq!(texts.labels, types::normalize_jsonb(&json).unwrap());
        }
        for wrong in [[(NAME, ""), ("a", "b")], [(NAME, "a"), (NAME, "a")], [(NAME, "a"), ("b", "\0")]] {
            assert!(SeriesTexts::print(&mut wrong.to_vec(), &mut String::new()).is_none());
        }
    }
}
