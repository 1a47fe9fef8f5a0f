//! The open transactions, with an index of the rows and keys that the small ones hold. So a write is compared only with the
//! transactions that it may meet.
//!
//! The index only narrows a search, and cannot be outdated: whoever gets to change a transaction marks it, and every search visits
//! the marked ones until `update_index` has read them again.

use super::Txn;
use crate::error::Result;
use arrow::datatypes::DataType;
use proto::test_mode::Threshold;
use proto::{ColumnId, ReplicaId, TxnId};
use segment::address::Part;
use segment::keys::KeyRows;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Deref;
use std::sync::Arc;

/// A transaction that needs more labels is large. A search for more rows visits all transactions.
const LABELS_MAX: usize = 64;
/// Visiting so many costs less than indexing them. Tests have few transactions, and should use the index.
const CHANGED_MAX: Threshold<usize> = Threshold { usual: 16, in_tests: 0 };

#[derive(Clone, PartialEq, Eq, Hash)]
enum Label {
    /// It has no other label, and every search visits it.
    Large,
    /// It removes or locks this row.
    Row(ReplicaId, Part, u32),
    /// It adds rows to the chunk.
    Adds(ReplicaId),
    /// All of those rows have a `Key` label for these columns, in these types.
    Hashed(ReplicaId, Vec<ColumnId>, Vec<DataType>),
    Key(ReplicaId, u64),
}

#[derive(Default)]
pub(in crate::store) struct TxnMap {
    all: BTreeMap<TxnId, Txn>,
    changed: BTreeSet<TxnId>,
    labels: HashMap<TxnId, Vec<Label>>,
    labelled: HashMap<Label, BTreeSet<TxnId>>,
}

/// Sorted, so that a write which meets several transactions always waits for the same one.
pub(in crate::store) type Found<'a> = BTreeMap<TxnId, &'a Txn>;

impl Deref for TxnMap {
    type Target = BTreeMap<TxnId, Txn>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl TxnMap {
    pub(in crate::store) fn entry(&mut self, txn: TxnId) -> Entry<'_, TxnId, Txn> {
        self.changed.insert(txn);
        self.all.entry(txn)
    }

    pub(in crate::store) fn insert(&mut self, txn: TxnId, entry: Txn) -> Option<Txn> {
        self.changed.insert(txn);
        self.all.insert(txn, entry)
    }

    pub(in crate::store) fn get_mut(&mut self, txn: &TxnId) -> Option<&mut Txn> {
        let entry = self.all.get_mut(txn)?;
        self.changed.insert(*txn);
        Some(entry)
    }

    /// Only those that are `wanted` count as changed.
    pub(in crate::store) fn filter_mut(
        &mut self,
        wanted: impl Fn(&Txn) -> bool,
    ) -> impl Iterator<Item = (&TxnId, &mut Txn)> {
        self.all.iter_mut().filter(move |(_, entry)| wanted(entry)).inspect(|(txn, _)| _ = self.changed.insert(**txn))
    }

    pub(in crate::store) fn remove(&mut self, txn: &TxnId) -> Option<Txn> {
        self.changed.remove(txn);
        self.remove_labels(*txn);
        self.all.remove(txn)
    }

    pub(in crate::store) fn update_index(&mut self) {
        while self.changed.len() > CHANGED_MAX.get()
            && let Some(txn) = self.changed.pop_first()
        {
            self.remove_labels(txn);
            let labels = labels_of(&self.all[&txn]).unwrap_or_else(|| vec![Label::Large]);
            for label in &labels {
                self.labelled.entry(label.clone()).or_default().insert(txn);
            }
            self.labels.insert(txn, labels);
        }
    }

    fn remove_labels(&mut self, txn: TxnId) {
        for label in self.labels.remove(&txn).unwrap_or_default() {
            if self.labelled.get_mut(&label).is_some_and(|txns| txns.remove(&txn) && txns.is_empty()) {
                self.labelled.remove(&label);
            }
        }
    }

    /// Among them are all that were recovered or have private segments.
    pub(in crate::store) fn unindexed(&self) -> Found<'_> {
        self.find(std::iter::empty())
    }

    /// The oldest of `unindexed` that is wanted. It allocates nothing, because a scan asks for each chunk.
    pub(in crate::store) fn oldest_unindexed(&self, is_wanted: impl Fn(&Txn) -> bool) -> Option<TxnId> {
        let large = self.labelled.get(&Label::Large).into_iter().flatten();
        large.chain(&self.changed).copied().filter(|txn| is_wanted(&self.all[txn])).min()
    }

    /// Among them are all that remove or lock one of the rows.
    pub(in crate::store) fn near_rows(
        &self,
        chunk: ReplicaId,
        part: Part,
        rows: impl IntoIterator<Item = u32> + Copy,
    ) -> Found<'_> {
        let found = self.find(rows.into_iter().map(|row| Label::Row(chunk, part, row)));
        #[cfg(test)]
        for claim in self.skipped(&found).flat_map(|entry| entry.claims(chunk)) {
            assert!(!rows.into_iter().any(|row| claim.contains(part, row)), "the index has missed a row");
        }
        found
    }

    /// Among them are all that add a row with one of the keys.
    pub(in crate::store) fn near_keys(
        &self,
        chunk: ReplicaId,
        columns: &[ColumnId],
        keys: impl FnOnce() -> Result<Option<Arc<KeyRows>>>,
    ) -> Result<Found<'_>> {
        let Some(adding) = self.labelled.get(&Label::Adds(chunk)) else { return Ok(self.unindexed()) };
        let are_all_hashed = |keys: &Arc<KeyRows>| {
            let hashed = self.labelled.get(&Label::Hashed(chunk, columns.to_vec(), keys.types()));
            hashed.is_some_and(|hashed| hashed.len() == adding.len())
        };
        let Some(keys) = keys()?.filter(are_all_hashed) else { return Ok(self.find([Label::Adds(chunk)].into_iter())) };
        let found = self.find(keys.hashes().iter().map(|(hash, _)| Label::Key(chunk, *hash)));
        #[cfg(test)]
        for rows in
            self.skipped(&found).filter_map(|entry| entry.staged.get(&chunk)).flat_map(|staged| staged.in_memory())
        {
            assert!(rows.key_matches(columns, &keys, &crate::delta::NO_ROWS)?.is_empty(), "the index has missed a key");
        }
        Ok(found)
    }

    fn find(&self, labels: impl Iterator<Item = Label>) -> Found<'_> {
        if labels.size_hint().0 > LABELS_MAX {
            return self.all.iter().map(|(txn, entry)| (*txn, entry)).collect();
        }
        let labelled = labels.chain([Label::Large]).filter_map(|label| self.labelled.get(&label)).flatten();
        labelled.chain(&self.changed).map(|txn| (*txn, &self.all[txn])).collect()
    }

    #[cfg(test)]
    fn skipped(&self, found: &Found<'_>) -> impl Iterator<Item = &Txn> {
        self.all.iter().filter(|(txn, _)| !found.contains_key(txn)).map(|(_, entry)| entry)
    }
}

/// `None` for a large transaction.
fn labels_of(entry: &Txn) -> Option<Vec<Label>> {
    let removed = entry
        .staged
        .iter()
        .flat_map(|(chunk, staged)| staged.removed().iter().map(move |(part, rows)| (*chunk, *part, rows)));
    let locked =
        entry.locks.iter().flat_map(|lock| lock.rows.parts.iter().map(move |(part, rows)| (lock.chunk, *part, rows)));
    let claimed =
        removed.chain(locked).flat_map(|(chunk, part, rows)| rows.iter().map(move |row| Label::Row(chunk, part, row)));
    if entry.recovered || entry.staged.len() > LABELS_MAX {
        return None;
    }
    let mut labels = claimed.take(LABELS_MAX + 1).collect::<Vec<_>>();
    for (chunk, staged) in &entry.staged {
        let rows_count = staged.in_memory().map(|rows| rows.len()).sum::<usize>();
        if !staged.segments().is_empty() || labels.len() + rows_count > LABELS_MAX {
            return None;
        }
        labels.extend((rows_count > 0).then_some(Label::Adds(*chunk)));
        // Until its first rows are in the log, their keys are not known here.
        let keys = if rows_count == 0 { &[][..] } else { &staged.layout()?.keys[..] };
        for key in keys {
            let blocks = staged
                .in_memory()
                .map(|rows| rows.key_rows(&key.columns).ok().flatten())
                .collect::<Option<Vec<_>>>()?;
            let types = blocks[0].types();
            if blocks.iter().all(|block| block.has_types(types.iter())) {
                labels
                    .extend(blocks.iter().flat_map(|block| block.hashes()).map(|(hash, _)| Label::Key(*chunk, *hash)));
                labels.push(Label::Hashed(*chunk, key.columns.clone(), types));
            }
        }
    }
    (labels.len() <= LABELS_MAX).then_some(labels)
}
