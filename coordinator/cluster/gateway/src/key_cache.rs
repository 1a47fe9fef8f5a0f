//! The key cache: values of unique keys that plain tables are known to have. A foreign key that hits it needs no query.
//!
//! A transaction remembers the keys that it has written or found, and shares them when it has committed. Each gateway has its own
//! cache, and its mirror tells it when a key may have gone. It does not know which one, and forgets all keys of that table.
//!
//! Invariants
//! - A key that the cache has is visible to the transaction that asks, and no commit that the mirror shows has removed it.
//!   A miss means nothing.
//! - A removal is noted when its commit takes its place in the order, so before it is visible and before its locks are released.
//! - Rows that go without a removal (TRUNCATE, a restore, an asynchronous commit lost in a crash) change the table's `Basis`.

use cluster::locks::Mode;
use proto::{CommitSeq, ReplicaId, TableId};
use std::collections::{BTreeSet, HashMap};

/// What a key costs beyond its bytes.
const ENTRY_BYTES: usize = 48;

/// For each of its columns in the order of their ids: the id, the length of the value, and the value.
pub(crate) type Key = Box<[u8]>;

/// One transaction's part.
#[derive(Default)]
pub(crate) struct OwnKeys {
    pub(crate) known: KnownKeys,
    /// Tables of which it may have removed keys. A rollback to a savepoint leaves them here.
    pub(crate) removals: BTreeSet<TableId>,
    /// What it holds of `key_locks`.
    pub(crate) locked: BTreeSet<(u64, Mode)>,
}

#[derive(Default)]
pub(crate) struct KnownKeys {
    pub(crate) tables: HashMap<TableId, TableKeys>,
    bytes: usize,
}

pub(crate) struct TableKeys {
    pub(crate) basis: Basis,
    /// A removal after this commit makes all of them unknown.
    pub(crate) since: CommitSeq,
    /// Each with the first snapshot that is known to show it.
    pub(crate) keys: HashMap<Key, CommitSeq>,
    pub(crate) bytes: usize,
}

/// Where a table's rows are, and which unique keys it has.
#[derive(PartialEq)]
pub(crate) struct Basis {
    /// Each with the generation of its node's link.
    pub(crate) replicas: Vec<(ReplicaId, Option<u64>)>,
    pub(crate) key_oids: Vec<u32>,
    pub(crate) rewound: CommitSeq,
}

impl OwnKeys {
    pub(crate) fn note_removal(&mut self, table: TableId) {
        self.known.forget(table);
        self.removals.insert(table);
    }

    /// `None` if it knows none.
    pub(crate) fn take_known(&mut self) -> Option<KnownKeys> {
        (!self.known.tables.is_empty()).then(|| std::mem::take(&mut self.known))
    }
}

impl KnownKeys {
    /// `removed` is the table's last removal.
    pub(crate) fn valid(&self, table: TableId, basis: &Basis, removed: CommitSeq) -> Option<&TableKeys> {
        self.tables.get(&table).filter(|known| removed <= known.since && known.basis == *basis)
    }

    pub(crate) fn add(&mut self, table: TableId, more: TableKeys, removed: CommitSeq, bytes_max: usize) {
        let TableKeys { basis, since, keys, .. } = more;
        if removed > since || keys.is_empty() {
            return;
        }
        if self.bytes >= bytes_max {
            *self = KnownKeys::default();
        } else if self.valid(table, &basis, removed).is_none() {
            self.forget(table);
        }
        let known =
            self.tables.entry(table).or_insert_with(|| TableKeys { basis, since, keys: HashMap::new(), bytes: 0 });
        for (key, seen) in keys {
            let bytes = key.len() + ENTRY_BYTES;
            if self.bytes < bytes_max && known.keys.insert(key, seen).is_none() {
                known.bytes += bytes;
                self.bytes += bytes;
            }
        }
    }

    fn forget(&mut self, table: TableId) {
        self.bytes -= self.tables.remove(&table).map_or(0, |known| known.bytes);
    }
}
