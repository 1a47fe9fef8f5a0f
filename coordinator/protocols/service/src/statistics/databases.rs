//! The counters of `pg_stat_database`: the transactions of this server's sessions, and the rows that their statements report.

use parking_lot::Mutex;
use std::collections::HashMap;

/// Databases that were dropped keep their counters, so all counters start again beyond this number.
const DATABASES_MAX: usize = 1 << 16;

#[derive(Debug, Clone, Copy)]
pub enum Counter {
    Commits,
    Rollbacks,
    Inserted,
    Updated,
    Deleted,
}

/// By the oid of the database.
#[derive(Default)]
pub struct DatabaseStatistics(Mutex<HashMap<u32, [u64; Counter::COLUMNS.len()]>>);

impl Counter {
    /// In the order of the variants.
    const COLUMNS: [&str; 5] = ["xact_commit", "xact_rollback", "tup_inserted", "tup_updated", "tup_deleted"];

    /// The counter for the rows of a statement with this command tag.
    pub(super) fn of_tag(tag: &str) -> Option<Counter> {
        match tag.split(' ').next()? {
            "INSERT" => Some(Counter::Inserted),
            "UPDATE" => Some(Counter::Updated),
            "DELETE" => Some(Counter::Deleted),
            _ => None,
        }
    }
}

impl DatabaseStatistics {
    pub fn add(&self, database_oid: u32, counter: Counter, count: u64) {
        let mut databases = self.0.lock();
        if databases.len() > DATABASES_MAX {
            databases.clear();
        }
        databases.entry(database_oid).or_default()[counter as usize] += count;
    }

    /// The name and the value of each column.
    pub fn columns(&self, database_oid: u32) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        Counter::COLUMNS.into_iter().zip(self.0.lock().get(&database_oid).copied().unwrap_or_default())
    }
}
