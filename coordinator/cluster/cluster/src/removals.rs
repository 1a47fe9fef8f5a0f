//! When each table last lost keys. The leader notes it as a commit takes its place, and key caches read it in their mirrors.

use proto::{CommitSeq, TableId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Tables whose last removal is remembered. Dropped ones are among them.
const TABLES_MAX: usize = 4096;

#[derive(Default, Serialize, Deserialize)]
pub struct Removals {
    /// The last commit that may have removed keys of each table.
    tables: BTreeMap<TableId, CommitSeq>,
    /// The same for all other tables.
    floor: CommitSeq,
    pub newest: CommitSeq,
}

impl Removals {
    pub fn last(&self, table: TableId) -> CommitSeq {
        self.tables.get(&table).copied().unwrap_or(self.floor)
    }

    /// Under the commit lock.
    pub fn note(&mut self, tables: &BTreeSet<TableId>, seq: CommitSeq) {
        self.newest = seq;
        self.tables.extend(tables.iter().map(|table| (*table, seq)));
        if self.tables.len() > TABLES_MAX {
            (self.tables, self.floor) = (BTreeMap::new(), seq);
        }
    }

    /// What a copy lacks whose newest removal is `known`.
    pub fn since(&self, known: CommitSeq) -> Option<Removals> {
        let later = self.tables.iter().filter(|(_, seq)| **seq > known).map(|(table, seq)| (*table, *seq));
        (self.newest > known).then(|| Removals { tables: later.collect(), floor: self.floor, newest: self.newest })
    }

    pub(crate) fn merge(&mut self, later: Removals) {
        if later.floor > self.floor {
            self.tables.clear();
        }
        self.tables.extend(later.tables);
        (self.floor, self.newest) = (later.floor, later.newest);
    }
}
