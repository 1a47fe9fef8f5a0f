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

use crate::txn::Transaction;
use crate::txn::locks::Mode;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::datatypes::{DataType, Int16Type, Int32Type, Int64Type};
use definitions::TableDef;
use proto::{ColumnId, CommitSeq, ReplicaId, TableId};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// About 500,000 integer keys. A full cache starts again empty.
const SHARED_BYTES_MAX: usize = 32 << 20;
const OWN_BYTES_MAX: usize = 8 << 20;
/// What a key costs beyond its bytes.
const ENTRY_BYTES: usize = 48;
/// Larger batches bypass the cache: one query for all their rows costs little for each.
const BATCH_ROWS_MAX: usize = 8192;

/// For each of its columns in the order of their ids: the id, the length of the value, and the value.
type Key = Box<[u8]>;

/// One transaction's part.
#[derive(Default)]
pub(crate) struct OwnKeys {
    known: KnownKeys,
    /// Tables of which it may have removed keys. A rollback to a savepoint leaves them here.
    pub(crate) removals: BTreeSet<TableId>,
    /// What it holds of `key_locks`.
    pub(crate) locked: BTreeSet<(u64, Mode)>,
}

#[derive(Default)]
pub(crate) struct KnownKeys {
    tables: HashMap<TableId, TableKeys>,
    bytes: usize,
}

struct TableKeys {
    basis: Basis,
    /// A removal after this commit makes all of them unknown.
    since: CommitSeq,
    /// Each with the first snapshot that is known to show it.
    keys: HashMap<Key, CommitSeq>,
    bytes: usize,
}

/// Where a table's rows are, and which unique keys it has.
#[derive(PartialEq)]
struct Basis {
    /// Each with the generation of its node's link.
    replicas: Vec<(ReplicaId, Option<u64>)>,
    key_oids: Vec<u32>,
    rewound: CommitSeq,
}

impl Transaction {
    /// For each row of `values`, whether the cache lacks it. `columns` are those of a unique key of the table. The values
    /// have the types of these columns, or are integers of another width.
    pub fn uncached_keys(&self, table: &TableDef, columns: &[ColumnId], values: &[ArrayRef]) -> Vec<bool> {
        let Some((basis, keys)) = self.basis_of(table).zip(encoded(table, columns, values)) else {
            return vec![true; values.first().map_or(0, |column| column.len())];
        };
        let (cache, snapshot) = (self.cluster.key_cache.read(), self.snapshot().seq());
        let removed = self.cluster.removals.read().last(table.id);
        let own = self.own_keys.known.valid(table.id, &basis, removed);
        let shared = cache.valid(table.id, &basis, removed).filter(|_| !self.own_keys.removals.contains(&table.id));
        let is_known = |key: &Key| {
            own.iter().chain(&shared).any(|known| known.keys.get(key).is_some_and(|seen| *seen <= snapshot))
        };
        keys.iter().map(|key| !key.as_ref().is_some_and(is_known)).collect()
    }

    /// Remembers keys that the transaction sees at its current snapshot. The arguments are those of `uncached_keys`.
    pub fn cache_keys(&mut self, table: &TableDef, columns: &[ColumnId], values: &[ArrayRef]) {
        let Some((basis, keys)) = self.basis_of(table).zip(encoded(table, columns, values)) else { return };
        let (removed, since) = (self.cluster.removals.read().last(table.id), self.snapshot().seq());
        let keys = keys.into_iter().flatten().map(|key| (key, since)).collect();
        let bytes_max = proto::budget::share(256, 0..=OWN_BYTES_MAX);
        self.own_keys.known.add(table.id, TableKeys { basis, since, keys, bytes: 0 }, removed, bytes_max);
    }

    /// Remembers the keys of rows that it writes. If a node refuses them, the transaction or its savepoint is rolled back.
    pub(crate) fn cache_written_keys(&mut self, table: &TableDef, rows: &RecordBatch) {
        let column = |id: &ColumnId| {
            table.columns.iter().position(|column| column.id == *id).map(|at| Arc::clone(rows.column(at)))
        };
        for key in table.keys.iter().filter(|key| key.computed.is_none()) {
            if let Some(values) = key.columns.iter().map(column).collect::<Option<Vec<_>>>() {
                self.cache_keys(table, &key.columns, &values);
            }
        }
    }

    /// Gives what it knew to the gateway's cache, once it has committed at `seq`.
    pub(crate) fn share_keys(&mut self, seq: CommitSeq) {
        let Some(known) = self.own_keys.take_known() else { return };
        let mut cache = self.cluster.key_cache.write();
        for (table, mut more) in known.tables {
            more.keys.values_mut().for_each(|seen| *seen = seq);
            let removed = self.cluster.removals.read().last(table);
            cache.add(table, more, removed, proto::budget::share(64, 0..=SHARED_BYTES_MAX));
        }
    }

    /// `None` for a table that has no rows of its own.
    fn basis_of(&self, table: &TableDef) -> Option<Basis> {
        let replicas = self.view.chunks(table.id).iter().flat_map(|chunk| &chunk.replicas).map(|replica| {
            (replica.id, self.cluster.nodes.link(&replica.node).ok().and_then(|link| link.generation()))
        });
        let (replicas, key_oids) = (replicas.collect::<Vec<_>>(), table.keys.iter().map(|key| key.oid).collect());
        (!replicas.is_empty()).then_some(Basis { replicas, key_oids, rewound: self.view.rewound() })
    }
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
    fn valid(&self, table: TableId, basis: &Basis, removed: CommitSeq) -> Option<&TableKeys> {
        self.tables.get(&table).filter(|known| removed <= known.since && known.basis == *basis)
    }

    fn add(&mut self, table: TableId, more: TableKeys, removed: CommitSeq, bytes_max: usize) {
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

/// The key of each row, if it can be cached. `None`: the values bypass the cache.
fn encoded(table: &TableDef, columns: &[ColumnId], values: &[ArrayRef]) -> Option<Vec<Option<Key>>> {
    let rows_count = Some(values.first()?.len()).filter(|count| *count <= BATCH_ROWS_MAX)?;
    let mut pairs = columns.iter().copied().zip(values).collect::<Vec<_>>();
    pairs.sort_unstable_by_key(|(id, _)| *id);
    for (id, values) in &pairs {
        let (stored, given) = (table.column_by_id(*id)?.ty.arrow(), values.data_type());
        if stored != *given && !(stored.is_signed_integer() && given.is_signed_integer()) {
            return None;
        }
    }
    let key = |row: usize| {
        let mut key = Vec::with_capacity(16 * pairs.len());
        pairs.iter().try_for_each(|(id, values)| append_value(&mut key, *id, values, row))?;
        Some(key.into_boxed_slice())
    };
    Some((0..rows_count).map(key).collect())
}

/// Integers of all widths are encoded alike. `None` for NULL, and for a type that is not cached.
fn append_value(key: &mut Vec<u8>, id: ColumnId, values: &ArrayRef, row: usize) -> Option<()> {
    let mut append = |value: &[u8]| {
        key.extend_from_slice(&id.0.to_le_bytes());
        key.extend_from_slice(&(value.len() as u32).to_le_bytes());
        key.extend_from_slice(value);
    };
    match values.data_type() {
        _ if values.is_null(row) => return None,
        DataType::Int16 => append(&i64::from(values.as_primitive::<Int16Type>().value(row)).to_le_bytes()),
        DataType::Int32 => append(&i64::from(values.as_primitive::<Int32Type>().value(row)).to_le_bytes()),
        DataType::Int64 => append(&values.as_primitive::<Int64Type>().value(row).to_le_bytes()),
        DataType::Utf8 => append(values.as_string::<i32>().value(row).as_bytes()),
        DataType::Binary => append(values.as_binary::<i32>().value(row)),
        DataType::BinaryView => append(values.as_binary_view().value(row)),
        other => {
            let (width, data) = (other.primitive_width()?, values.to_data());
            append(&data.buffers()[0][(data.offset() + row) * width..][..width]);
        }
    }
    Some(())
}
