//! How a transaction reads and fills the `key_cache`.

use super::state::Transaction;
use crate::key_cache::{Basis, Key, TableKeys};
use arrow::array::{ArrayRef, AsArray, RecordBatch};
use arrow::datatypes::{DataType, Int16Type, Int32Type, Int64Type};
use definitions::TableDef;
use proto::{ColumnId, CommitSeq};
use std::sync::Arc;

/// About 500,000 integer keys. A full cache starts again empty.
const SHARED_BYTES_MAX: usize = 32 << 20;
const OWN_BYTES_MAX: usize = 8 << 20;
/// Larger batches bypass the cache: one query for all their rows costs little for each.
const BATCH_ROWS_MAX: usize = 8192;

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

    /// `None` for a table that has no rows of its own, and for a hypertable, whose replicas are too many to compare.
    fn basis_of(&self, table: &TableDef) -> Option<Basis> {
        table.hypertable.is_none().then_some(())?;
        let replicas = self.view.chunks(table.id).iter().flat_map(|chunk| &chunk.replicas).map(|replica| {
            (replica.id, self.cluster.nodes.link(&replica.node).ok().and_then(|link| link.generation()))
        });
        let (replicas, key_oids) = (replicas.collect::<Vec<_>>(), table.keys.iter().map(|key| key.oid).collect());
        (!replicas.is_empty()).then_some(Basis { replicas, key_oids, rewound: self.view.rewound() })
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
