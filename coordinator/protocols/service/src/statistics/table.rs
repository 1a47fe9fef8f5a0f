//! A map of bounded size, which drops its least used entries when it is full.

use std::collections::HashMap;
use std::hash::Hash;

/// PostgreSQL's default of `pg_stat_statements.max`.
pub(super) const ENTRIES_MAX: usize = 5000;
/// A full table loses this many entries at once, so that few statements pay for the search.
const EVICTED_COUNT: usize = ENTRIES_MAX / 20;
/// The weight that earlier uses keep at each eviction.
const USAGE_DECAY: f64 = 0.99;

pub(super) struct Table<K, V> {
    /// Each value with the weights of its uses, of which older ones count less.
    entries: HashMap<K, (V, f64)>,
    pub evictions_count: u64,
}

impl<K: Clone + Eq + Hash, V: Clone> Table<K, V> {
    pub fn new() -> Table<K, V> {
        Table { entries: HashMap::new(), evictions_count: 0 }
    }

    pub fn entries(&self) -> Vec<(K, V)> {
        self.entries.iter().map(|(key, (value, _))| (key.clone(), value.clone())).collect()
    }

    /// The value, if it is there. It has been used with this `weight`.
    pub fn used(&mut self, key: &K, weight: f64) -> Option<&mut V> {
        let (value, usage) = self.entries.get_mut(key)?;
        *usage += weight;
        Some(value)
    }

    /// As [`Table::used`], but a missing value is added.
    pub fn used_or_added(&mut self, key: K, weight: f64, new: impl FnOnce() -> V) -> &mut V {
        if self.entries.len() >= ENTRIES_MAX && !self.entries.contains_key(&key) {
            self.evict();
        }
        let (value, usage) = self.entries.entry(key).or_insert_with(|| (new(), 0.0));
        *usage += weight;
        value
    }

    pub fn remove(&mut self, matches: impl Fn(&K) -> bool) {
        self.entries.retain(|key, _| !matches(key));
    }

    fn evict(&mut self) {
        self.entries.values_mut().for_each(|(_, usage)| *usage *= USAGE_DECAY);
        let mut usages = self.entries.iter().map(|(key, (_, usage))| (*usage, key.clone())).collect::<Vec<_>>();
        usages.select_nth_unstable_by(EVICTED_COUNT, |a, b| a.0.total_cmp(&b.0));
        for (_, key) in &usages[..EVICTED_COUNT] {
            self.entries.remove(key);
        }
        self.evictions_count += 1;
    }
}
