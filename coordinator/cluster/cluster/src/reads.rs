//! SERIALIZABLE: a transaction may commit when nobody has changed what it read since its snapshot. It is then as if it had run
//! alone at that moment, for commits have one order, that of the commit lock.
//!
//! What was read and what was changed is known by chunks. Another row of the same chunk is therefore enough to refuse a
//! transaction, which may be tried again; a change that matters is never missed.

use catalog::CatalogState;
use definitions::ChunkDef;
use parking_lot::Mutex;
use proto::{ChunkId, CommitSeq, ReplicaId, TableId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, HashMap};

/// Stands for all chunks of a table, because a `ReadSet` cannot gain a field. No chunk has this id.
const ALL_CHUNKS: ChunkId = ChunkId(u32::MAX);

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
    /// Those of `tables` of which all chunks count as read.
    whole: BTreeSet<TableId>,
}

impl Reads {
    /// A statement may read this chunk, from the replica that it prefers.
    pub fn note_choice(&self, chunk: &ChunkDef) {
        self.0.lock().chunk_of.insert(chunk.preferred().id, chunk.id);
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

    /// What was made of all rows of this hypertable is read.
    pub fn note_whole(&self, table: TableId) {
        self.note_table(table);
        self.0.lock().whole.insert(table);
    }

    pub fn at(&self, snapshot: CommitSeq) -> ReadSet {
        let read = self.0.lock();
        let mut set = ReadSet { snapshot, chunks: read.chunks.clone(), tables: Vec::new() };
        for table in &read.tables {
            set.tables.push((*table, read.whole.contains(table).then_some(ALL_CHUNKS).into_iter().collect()));
        }
        set
    }
}

/// What a transaction has read, as the leader checks it.
#[derive(Serialize, Deserialize)]
pub struct ReadSet {
    pub snapshot: CommitSeq,
    pub chunks: BTreeSet<ChunkId>,
    /// For a leader of the previous release, each comes with the chunks that it had. Otherwise it has `ALL_CHUNKS` or none.
    tables: Vec<(TableId, BTreeSet<ChunkId>)>,
}

impl ReadSet {
    /// These chunks, as the snapshot shows them.
    pub fn of_chunks(chunks: BTreeSet<ChunkId>, snapshot: CommitSeq) -> ReadSet {
        ReadSet { snapshot, chunks, tables: Vec::new() }
    }

    /// None of them may have gained or lost a chunk.
    pub fn tables(&self) -> impl Iterator<Item = TableId> {
        self.tables.iter().map(|(table, _)| *table)
    }

    /// No chunk of these may have changed.
    pub fn whole_tables(&self) -> impl Iterator<Item = TableId> {
        self.tables.iter().filter(|(_, chunks)| chunks.contains(&ALL_CHUNKS)).map(|(table, _)| *table)
    }

    /// What it has of these tables and their partitions. None of them is a partition itself.
    pub fn within(mut self, roots: &BTreeSet<TableId>, base: &CatalogState) -> ReadSet {
        self.chunks.retain(|id| base.chunk_by_id(*id).is_some_and(|chunk| roots.contains(&base.root_of(chunk.table))));
        self.tables.retain(|(table, _)| roots.contains(&base.root_of(*table)));
        self
    }
}
