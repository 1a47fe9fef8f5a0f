//! SERIALIZABLE: a transaction may commit when nobody has changed what it read since its snapshot. It is then as if it had run
//! alone at that moment, for commits have one order, that of the commit lock.
//!
//! What was read and what was changed is known by chunks. Another row of the same chunk is therefore enough to refuse a
//! transaction, which may be tried again; a change that matters is never missed.

use catalog::CatalogState;
use definitions::ChunkDef;
use parking_lot::Mutex;
use proto::{ChunkId, CommitSeq, Error, ReplicaId, Result, SqlState, TableId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// More notes are looked through for those that nobody needs any more.
const NOTES_MAX: usize = 4096;

/// What a transaction has read, on whatever thread.
#[derive(Default)]
pub struct Reads(Mutex<Read>);

#[derive(Default)]
struct Read {
    chunks: BTreeSet<ChunkId>,
    /// Of the replicas that it may read.
    chunk_of: HashMap<ReplicaId, ChunkId>,
    /// For chunks that were not there.
    tables: BTreeSet<TableId>,
}

impl Reads {
    /// A statement may read these, each from the replica that it prefers.
    pub fn note_choice(&self, chunks: &[Arc<ChunkDef>]) {
        self.0.lock().chunk_of.extend(chunks.iter().map(|chunk| (chunk.preferred().id, chunk.id)));
    }

    /// A node reads these.
    pub fn note_replicas(&self, replicas: impl IntoIterator<Item = ReplicaId>) {
        let Read { chunks, chunk_of, .. } = &mut *self.0.lock();
        chunks.extend(replicas.into_iter().map(|replica| chunk_of[&replica]));
    }

    /// What was made of their rows is read.
    pub fn note_chunks(&self, chunks: impl Iterator<Item = ChunkId>) {
        self.0.lock().chunks.extend(chunks);
    }

    pub fn note_table(&self, table: TableId) {
        self.0.lock().tables.insert(table);
    }

    /// `base` is the catalog of the transaction's snapshot.
    pub(crate) fn at(&self, snapshot: CommitSeq, base: &CatalogState) -> ReadSet {
        let read = self.0.lock();
        let tables = read.tables.iter().map(|table| (*table, chunk_ids(base, *table))).collect();
        ReadSet { snapshot, chunks: read.chunks.clone(), tables }
    }
}

/// What a transaction has read, as the leader checks it.
#[derive(Serialize, Deserialize)]
pub struct ReadSet {
    snapshot: CommitSeq,
    chunks: BTreeSet<ChunkId>,
    /// Each with the chunks that it had.
    tables: Vec<(TableId, BTreeSet<ChunkId>)>,
}

impl ReadSet {
    /// One chunk, as this snapshot shows it.
    pub(crate) fn of_chunk(chunk: ChunkId, snapshot: CommitSeq) -> ReadSet {
        ReadSet { snapshot, chunks: BTreeSet::from([chunk]), tables: Vec::new() }
    }
}

impl ReadSet {
    /// What it has of these tables and their partitions. None of them is a partition itself.
    pub(crate) fn within(mut self, roots: &BTreeSet<TableId>, base: &CatalogState) -> ReadSet {
        let chunks = roots.iter().flat_map(|root| chunk_ids(base, *root)).collect::<BTreeSet<_>>();
        self.chunks.retain(|chunk| chunks.contains(chunk));
        self.tables.retain(|(table, _)| roots.contains(&base.root_of(*table)));
        self
    }
}

fn chunk_ids(catalog: &CatalogState, table: TableId) -> BTreeSet<ChunkId> {
    catalog.chunks_in(table).map(|chunk| chunk.id).collect()
}

/// The youngest commit that changed each chunk, of those that a transaction may not have seen.
#[derive(Default)]
pub(crate) struct Changes {
    /// Each with the commit that was the youngest before it.
    youngest: HashMap<ChunkId, (CommitSeq, CommitSeq)>,
    /// How many notes there may be before the old ones go.
    room: usize,
}

impl Changes {
    /// Under the commit lock, as the commit takes its place. No snapshot that is read is older than `oldest`.
    pub(crate) fn note(&mut self, chunks: impl Iterator<Item = ChunkId>, seq: CommitSeq, oldest: CommitSeq) {
        for chunk in chunks {
            let (youngest, before) = self.youngest.entry(chunk).or_insert((CommitSeq::ZERO, CommitSeq::ZERO));
            *before = std::mem::replace(youngest, seq);
        }
        if self.youngest.len() > self.room.max(NOTES_MAX) {
            self.youngest.retain(|_, (seq, _)| *seq > oldest);
            self.room = 2 * self.youngest.len();
        }
    }

    /// For a commit in one phase that its node has refused. If a later one was noted meanwhile, the chunk stays changed.
    pub(crate) fn withdraw(&mut self, chunks: impl Iterator<Item = ChunkId>, seq: CommitSeq) {
        for chunk in chunks {
            if let Some((youngest, before)) = self.youngest.get_mut(&chunk).filter(|(youngest, _)| *youngest == seq) {
                *youngest = *before;
            }
        }
    }

    /// Under the commit lock, before the commit takes its place.
    ///
    /// # Errors
    /// `40001` when something that it read has changed.
    pub(crate) fn check(&self, reads: &ReadSet, newest: &CatalogState) -> Result<()> {
        let changed = |chunk: &ChunkId| self.youngest.get(chunk).is_some_and(|(seq, _)| *seq > reads.snapshot);
        let other_chunks = |(table, before): &(TableId, BTreeSet<ChunkId>)| *before != chunk_ids(newest, *table);
        if !reads.chunks.iter().any(changed) && !reads.tables.iter().any(other_chunks) {
            return Ok(());
        }
        let text = "could not serialize access due to read/write dependencies among transactions";
        Err(Error::new(SqlState::SERIALIZATION_FAILURE, text).hint("The transaction might succeed if retried."))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_behind_the_snapshot_is_found_until_nobody_can_have_missed_it() {
        let (mut changes, reads, catalog) =
            (Changes::default(), Reads::default(), CatalogState::new(proto::ClusterId::NONE));
        reads.0.lock().chunks.extend([ChunkId(1), ChunkId(2)]);
        let refused =
            |changes: &Changes, snapshot| changes.check(&reads.at(CommitSeq(snapshot), &catalog), &catalog).is_err();
        changes.note([ChunkId(2), ChunkId(3)].into_iter(), CommitSeq(5), CommitSeq(0));
        changes.note([ChunkId(2)].into_iter(), CommitSeq(7), CommitSeq(0));
        changes.withdraw([ChunkId(2)].into_iter(), CommitSeq(7));
        changes.note([ChunkId(3)].into_iter(), CommitSeq(9), CommitSeq(0));
        assert_eq!([refused(&changes, 4), refused(&changes, 5)], [true, false]);
        changes.note((10..10 + NOTES_MAX as u32).map(ChunkId), CommitSeq(10), CommitSeq(4));
        assert!(refused(&changes, 4));
        changes.note((0..3 * NOTES_MAX as u32).map(|n| ChunkId(n + 10)), CommitSeq(11), CommitSeq(5));
        assert!(!changes.youngest.contains_key(&ChunkId(2)) && changes.youngest.contains_key(&ChunkId(3)));
    }
}
