//! The store's chunks. Whoever borrows one mutably puts it on the agenda of every job, so no change can go unnoticed.

use super::Chunk;
use crate::agenda::{Agenda, Watch};
use foldhash::HashMap;
use proto::ReplicaId;
use std::collections::BTreeSet;
use std::ops::Index;

/// Those who follow the changes of chunks.
#[derive(Clone, Copy)]
pub(in crate::store) enum Job {
    Sealing,
    Compaction,
    HistoryBudget,
    Vacuum,
    Indexing,
    Listing,
}

const JOBS_COUNT: usize = 6;

#[derive(Default)]
pub(in crate::store) struct ChunkMap {
    /// Boxed, because a chunk is large and half of a table may be empty.
    chunks: HashMap<ReplicaId, Box<Chunk>>,
    /// Not on the agendas yet, so that a write pays for one set only.
    changed: BTreeSet<ReplicaId>,
    agendas: [Agenda; JOBS_COUNT],
    /// The chunk that was changed last, and the unsealed bytes of all others.
    borrowed: Option<ReplicaId>,
    others_bytes: usize,
    #[cfg(test)]
    pub(in crate::store) visits_count: std::cell::Cell<usize>,
}

impl ChunkMap {
    pub(in crate::store) fn get(&self, id: &ReplicaId) -> Option<&Chunk> {
        #[cfg(test)]
        self.visits_count.update(|count| count + 1);
        self.chunks.get(id).map(Box::as_ref)
    }

    pub(in crate::store) fn get_mut(&mut self, id: &ReplicaId) -> Option<&mut Chunk> {
        self.note_change(*id);
        self.chunks.get_mut(id).map(Box::as_mut)
    }

    pub(in crate::store) fn insert(&mut self, id: ReplicaId, chunk: Chunk) -> Option<Chunk> {
        self.note_change(id);
        self.chunks.insert(id, Box::new(chunk)).map(|former| *former)
    }

    pub(in crate::store) fn remove(&mut self, id: &ReplicaId) -> Option<Chunk> {
        self.note_change(*id);
        self.chunks.remove(id).map(|former| *former)
    }

    /// All chunks, in no order. It is for a start and for checks, and not for anything that recurs.
    pub(in crate::store) fn walk(&self) -> impl ExactSizeIterator<Item = (ReplicaId, &Chunk)> {
        self.chunks.keys().map(|id| (*id, &self[id]))
    }

    /// The sum of `Chunk::delta_bytes`.
    pub(in crate::store) fn delta_bytes(&self) -> usize {
        self.others_bytes + self.borrowed.map_or(0, |id| self.bytes_of(id))
    }

    /// The chunks that the job must look at, removed ones among them. A job that sets alarms passes each to `defer` afterwards.
    pub(in crate::store) fn take_agenda(&mut self, job: Job, watch: &Watch) -> BTreeSet<ReplicaId> {
        let changed = std::mem::take(&mut self.changed);
        self.agendas.iter_mut().for_each(|agenda| agenda.changed.extend(&changed));
        self.agendas[job as usize].take(watch)
    }

    /// The job does not meet the chunk again until it changes, or one of the watch's alarms is reached.
    pub(in crate::store) fn defer(&mut self, job: Job, id: ReplicaId, watch: &Watch) {
        self.agendas[job as usize].defer(id, watch);
    }

    pub(in crate::store) fn put_on_agenda(&mut self, job: Job, ids: impl IntoIterator<Item = ReplicaId>) {
        self.agendas[job as usize].changed.extend(ids);
    }

    fn note_change(&mut self, id: ReplicaId) {
        self.changed.insert(id);
        if self.borrowed != Some(id) {
            self.others_bytes = self.delta_bytes() - self.bytes_of(id);
            self.borrowed = Some(id);
        }
    }

    fn bytes_of(&self, id: ReplicaId) -> usize {
        self.get(&id).map_or(0, Chunk::delta_bytes)
    }
}

impl Index<&ReplicaId> for ChunkMap {
    type Output = Chunk;

    fn index(&self, id: &ReplicaId) -> &Chunk {
        self.get(id).expect("the caller knows that the chunk is there")
    }
}
