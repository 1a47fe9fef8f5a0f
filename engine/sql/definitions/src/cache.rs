//! The settings as the key of whatever is bound, planned or compiled once and used again.
//!
//! No cache picks settings by itself. It names the [`Stage`] of what it holds, and `Settings::read_by` says which settings that stage
//! reads. Changes of the catalog are each cache's own concern.

use crate::Settings;
use lru::LruCache;
use parking_lot::Mutex;
use proto::Shortcut;
use std::hash::{Hash, Hasher};
use std::num::NonZeroUsize;
use types::{Collation, TimeZone};

const ENTRIES_MAX: NonZeroUsize = NonZeroUsize::new(256).expect("it is not zero");

/// How far a statement has been processed. Each stage also depends on the settings of those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Its names have been looked up.
    Names,
    /// It has been bound and lowered, or its expressions have been compiled.
    Binding,
    /// It has been optimized, and may have operators.
    Planning,
}

impl Settings {
    pub fn key(&self, stage: Stage) -> SettingsKey {
        SettingsKey { stage, settings: self.clone(), time_zones: TimeZone::digest() }
    }

    /// The pattern has no `..`, so that a new setting does not compile until it has its stage.
    #[deny(unused_variables)]
    fn read_by(&self, stage: Stage) -> impl Eq + Hash + '_ {
        let Settings {
            time_zone,
            styles,
            // It differs in each transaction. What holds the time is not cached, or compares it itself.
            now_us: _,
            user,
            database,
            search_path,
            builtins_only,
            row_security,
            is_replica,
            decimal_extract,
            default_collation,
            similarity_thresholds,
            shortcuts,
            reported_versions,
            shuffle,
            aggregates,
            parallelism,
            // Functions keep the pool in which they reserve their results.
            quota,
        } = self;
        let names = (database, user, search_path, builtins_only, reported_versions);
        let thresholds = similarity_thresholds.map(f64::to_bits);
        let binding = (time_zone, styles, row_security, is_replica, decimal_extract, thresholds, shortcuts, quota);
        let binding = (binding, default_collation.map(Collation::oid));
        let planning = (shuffle, aggregates, parallelism);
        (names, (stage >= Stage::Binding).then_some(binding), (stage >= Stage::Planning).then_some(planning))
    }
}

/// The settings under which something was made. Only those of its stage are compared.
#[derive(Debug, Clone)]
pub struct SettingsKey {
    stage: Stage,
    settings: Settings,
    /// The rules behind the name of a zone can be replaced while a process runs.
    time_zones: u64,
}

impl SettingsKey {
    /// Whether the same would be made under these settings.
    pub fn is_of(&self, settings: &Settings) -> bool {
        self.time_zones == TimeZone::digest() && self.settings.read_by(self.stage) == settings.read_by(self.stage)
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    fn compared(&self) -> impl Eq + Hash + '_ {
        (self.time_zones, self.settings.read_by(self.stage))
    }
}

impl PartialEq for SettingsKey {
    fn eq(&self, other: &SettingsKey) -> bool {
        self.compared() == other.compared()
    }
}

impl Eq for SettingsKey {}

impl Hash for SettingsKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.compared().hash(state);
    }
}

/// A cache that the sessions of a process share. A statement that has disabled its shortcut neither reads nor fills it.
pub struct Cache<K, V> {
    shortcut: Shortcut,
    stage: Stage,
    entries: Mutex<LruCache<Key<K>, V>>,
}

/// Only [`Cache::key`] makes one, so no entry is found without its settings.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Key<K>(K, SettingsKey);

impl<K: Eq + Hash, V: Clone> Cache<K, V> {
    pub fn new(shortcut: Shortcut, stage: Stage) -> Cache<K, V> {
        Cache::with_capacity(shortcut, stage, ENTRIES_MAX)
    }

    pub fn with_capacity(shortcut: Shortcut, stage: Stage, entries_max: NonZeroUsize) -> Cache<K, V> {
        Cache { shortcut, stage, entries: Mutex::new(LruCache::new(entries_max)) }
    }

    /// `source` is what the entry is made of, such as the text of a statement.
    pub fn key(&self, source: K, settings: &Settings) -> Key<K> {
        Key(source, settings.key(self.stage))
    }

    pub fn get(&self, key: &Key<K>) -> Option<V> {
        key.1.settings.shortcuts.attempt(self.shortcut, || self.entries.lock().get(key).cloned())
    }

    pub fn put(&self, key: Key<K>, value: V) {
        if key.1.settings.shortcuts.allows(self.shortcut) {
            self.entries.lock().put(key, value);
        }
    }

    pub fn remove(&self, key: &Key<K>) {
        self.entries.lock().pop(key);
    }
}
