//! The chunks of one table by time slice: "which chunk takes this row?" for the way in, "which chunks can hold rows of
//! this range?" for the planner.

use crate::{ChunkDef, SharedMap, SharedSet};
use proto::{ChunkId, ReplicaId, Slot, TableId, TimeRange, TimeRanges};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, OnceLock};

/// Times with more ranges are computed again when they are needed, and not adjusted for each slice.
const ADJUSTED_RANGES_MAX: usize = 64;

/// Slices never overlap: each is a time range that one or more chunks share.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(from = "Vec<Arc<ChunkDef>>", into = "Vec<Arc<ChunkDef>>")]
pub struct ChunkIndex {
    /// By the slice's start.
    slices: SharedMap<i64, Slice>,
    by_id: SharedMap<ChunkId, Arc<ChunkDef>>,
    by_replica: SharedMap<ReplicaId, ChunkId>,
    by_creation: SharedSet<(i64, ChunkId)>,
    /// By the slice's start.
    uncompressed: SharedSet<(i64, ChunkId)>,
    /// Versions with the same slices share it.
    times: Arc<OnceLock<TimeRanges>>,
}

impl PartialEq for ChunkIndex {
    fn eq(&self, other: &ChunkIndex) -> bool {
        self.by_id == other.by_id
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct Slice {
    pub time: TimeRange,
    /// By id; their slots are disjoint.
    pub chunks: Vec<Arc<ChunkDef>>,
}

/// What it takes to find a chunk in any version of the catalog.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkKey {
    pub table: TableId,
    /// Of its time slice.
    start: i64,
    pub id: ChunkId,
}

impl ChunkKey {
    pub fn of(chunk: &ChunkDef) -> ChunkKey {
        ChunkKey { table: chunk.table, start: chunk.time.start(), id: chunk.id }
    }
}

impl Slice {
    pub fn find(&self, slot: Slot) -> Option<&Arc<ChunkDef>> {
        self.chunks.iter().find(|chunk| chunk.slots.contains(slot))
    }
}

impl ChunkIndex {
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub fn slices(&self) -> impl Iterator<Item = &Slice> {
        self.slices.values()
    }

    pub fn slices_count(&self) -> usize {
        self.slices.len()
    }

    /// By time, then id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<ChunkDef>> {
        self.slices.values().flat_map(|slice| &slice.chunks)
    }

    pub fn get(&self, id: ChunkId) -> Option<&Arc<ChunkDef>> {
        self.by_id.get(&id)
    }

    /// The chunks that have one of these ids, in the order of `iter`.
    pub fn only<'a>(&self, ids: impl IntoIterator<Item = &'a ChunkId>) -> Vec<&Arc<ChunkDef>> {
        let mut chunks = ids.into_iter().filter_map(|id| self.get(*id)).collect::<Vec<_>>();
        chunks.sort_by_key(|chunk| (chunk.time.start(), chunk.id));
        chunks
    }

    /// The chunks that another version of the index lacks.
    pub fn missing_in<'a>(&'a self, other: &'a ChunkIndex) -> impl Iterator<Item = &'a Arc<ChunkDef>> {
        self.by_id.differences(&other.by_id).into_iter().filter_map(|(_, own, other)| own.filter(|_| other.is_none()))
    }

    pub fn by_id(&self) -> &SharedMap<ChunkId, Arc<ChunkDef>> {
        &self.by_id
    }

    /// Whether some chunk has several replicas.
    pub fn is_replicated(&self) -> bool {
        self.by_replica.len() > self.len()
    }

    /// The times that its slices cover.
    pub fn times(&self) -> &TimeRanges {
        self.times.get_or_init(|| self.slices().map(|slice| slice.time).collect())
    }

    /// The chunks that have any of the times from `min` to `max`, both included, in the order of `iter`.
    pub fn between(&self, min: i64, max: i64) -> impl Iterator<Item = &Arc<ChunkDef>> {
        self.slices_between(min, max).flat_map(|slice| &slice.chunks)
    }

    pub fn slices_between(&self, min: i64, max: i64) -> impl Iterator<Item = &Slice> {
        let first = self.slice_at(min).map_or(min, |slice| slice.time.start());
        self.slices.iter_from(&first).take_while(move |(start, _)| **start <= max).map(|(_, slice)| slice)
    }

    /// The same slices, the newest first.
    pub fn slices_backwards(&self, min: i64, max: i64) -> impl Iterator<Item = &Slice> {
        let floor = |time: i64| Some(self.slices.floor(&time)?.1);
        let slices = std::iter::successors(floor(max), move |slice| floor(slice.time.start().checked_sub(1)?));
        slices.take_while(move |slice| slice.time.end() > min)
    }

    /// The chunks that have any of these times. One that meets several ranges is repeated.
    pub fn during<'a>(&'a self, times: &'a TimeRanges) -> impl Iterator<Item = &'a Arc<ChunkDef>> {
        times.iter().flat_map(|range| self.between(range.start(), range.end() - 1))
    }

    /// In the order of `iter`.
    pub fn uncompressed(&self) -> impl Iterator<Item = &Arc<ChunkDef>> {
        self.uncompressed.iter().map(|(_, id)| &self.by_id[id])
    }

    /// The chunks that were created from `min_us` to `max_us`, both included, in the order of `iter`.
    pub fn created_between(&self, min_us: i64, max_us: i64) -> Vec<&Arc<ChunkDef>> {
        let found = self.by_creation.seek(|(us, _)| *us < min_us).take_while(|(us, _)| *us <= max_us);
        self.only(found.map(|(_, id)| id))
    }

    /// By descending id.
    pub fn newest(&self) -> impl Iterator<Item = &Arc<ChunkDef>> {
        let before = |id: ChunkId| Some(self.by_id.floor(&ChunkId(id.0.checked_sub(1)?))?.1);
        std::iter::successors(before(ChunkId(u32::MAX)), move |chunk| before(chunk.id))
    }

    pub fn by_replica(&self, id: ReplicaId) -> Option<&Arc<ChunkDef>> {
        self.get(*self.by_replica.get(&id)?)
    }

    pub fn by_key(&self, key: ChunkKey) -> Option<&Arc<ChunkDef>> {
        self.slices.get(&key.start)?.chunks.iter().find(|chunk| chunk.id == key.id)
    }

    pub fn contains(&self, chunk: &ChunkDef) -> bool {
        self.by_key(ChunkKey::of(chunk)).is_some()
    }

    /// Another version of a chunk that is there.
    pub fn replace(&mut self, chunk: ChunkDef) {
        let slice = self.slices.get_mut(&chunk.time.start());
        let former = slice.and_then(|slice| slice.chunks.iter_mut().find(|other| other.id == chunk.id));
        let listed = former.expect("the chunk is there");
        let chunk = Arc::new(chunk);
        let former = std::mem::replace(listed, Arc::clone(&chunk));
        self.unlist(&former);
        self.list(chunk);
    }

    pub fn slice_at(&self, time: i64) -> Option<&Slice> {
        let (_, slice) = self.slices.floor(&time)?;
        slice.time.contains(time).then_some(slice)
    }

    pub fn find(&self, time: i64, slot: Slot) -> Option<&Arc<ChunkDef>> {
        self.slice_at(time)?.find(slot)
    }

    /// The part of `wanted` around `time` that no slice covers; `time` itself must not be covered.
    pub fn free_around(&self, time: i64, wanted: TimeRange) -> TimeRange {
        let before = self.slices.floor(&time).map(|(_, slice)| slice.time.end());
        let after = self.slices.iter_from(&time).next().map(|(start, _)| *start);
        let start = before.map_or(wanted.start(), |end| end.max(wanted.start()));
        let end = after.map_or(wanted.end(), |start| start.min(wanted.end()));
        TimeRange::new(start, end).expect("a time without a slice lies between its neighbours")
    }

    /// Why the chunk cannot be added; `None` when it can, or is there already.
    pub fn conflict(&self, chunk: &ChunkDef) -> Option<String> {
        let before = self.slices.floor(&(chunk.time.end() - 1)).map(|(_, slice)| slice);
        let slice = before.filter(|slice| slice.time.overlaps(&chunk.time))?;
        if slice.time != chunk.time {
            return Some(format!("the time range of chunk {} cuts that of chunk {}", chunk.id, slice.chunks[0].id));
        }
        let mut others = slice.chunks.iter().filter(|other| other.id != chunk.id);
        let other = others.find(|other| other.slots.overlaps(&chunk.slots))?;
        Some(format!("chunks {} and {} would share hash slots", other.id, chunk.id))
    }

    /// The chunk must not be in conflict. Does nothing when it is there.
    pub fn insert(&mut self, chunk: Arc<ChunkDef>) {
        assert_eq!(self.conflict(&chunk), None, "overlapping chunks would hold a row twice");
        let start = chunk.time.start();
        if !self.slices.contains_key(&start) {
            self.slices.insert(start, Slice { time: chunk.time, chunks: Vec::new() });
            self.adjust_times(|times| times.union(&chunk.time.into()));
        }
        let slice = self.slices.get_mut(&start).expect("it was inserted above");
        if let Err(position) = slice.chunks.binary_search_by_key(&chunk.id, |other| other.id) {
            slice.chunks.insert(position, Arc::clone(&chunk));
            self.list(chunk);
        }
    }

    pub fn remove(&mut self, id: ChunkId) -> Option<Arc<ChunkDef>> {
        let start = self.by_id.remove(&id)?.time.start();
        let slice = self.slices.get_mut(&start)?;
        let position = slice.chunks.iter().position(|chunk| chunk.id == id)?;
        let chunk = slice.chunks.remove(position);
        if slice.chunks.is_empty() {
            self.slices.remove(&start);
            self.adjust_times(|times| times.without(&chunk.time.into()));
        }
        self.unlist(&chunk);
        Some(chunk)
    }

    fn list(&mut self, chunk: Arc<ChunkDef>) {
        self.by_replica.extend(chunk.replicas.iter().map(|replica| (replica.id, chunk.id)));
        self.by_creation.insert((chunk.created_us, chunk.id));
        self.uncompressed.extend((!chunk.compressed).then(|| (chunk.time.start(), chunk.id)));
        self.by_id.insert(chunk.id, chunk);
    }

    /// It stays in `by_id`.
    fn unlist(&mut self, chunk: &ChunkDef) {
        chunk.replicas.iter().for_each(|replica| _ = self.by_replica.remove(&replica.id));
        self.by_creation.remove(&(chunk.created_us, chunk.id));
        self.uncompressed.remove(&(chunk.time.start(), chunk.id));
    }

    fn adjust_times(&mut self, adjusted: impl FnOnce(&TimeRanges) -> TimeRanges) {
        let known = self.times.get().filter(|times| times.iter().len() <= ADJUSTED_RANGES_MAX);
        self.times = Arc::new(known.map(adjusted).map(OnceLock::from).unwrap_or_default());
    }
}

impl From<Vec<Arc<ChunkDef>>> for ChunkIndex {
    fn from(chunks: Vec<Arc<ChunkDef>>) -> ChunkIndex {
        let mut index = ChunkIndex::default();
        chunks.into_iter().for_each(|chunk| index.insert(chunk));
        index
    }
}

impl From<ChunkIndex> for Vec<Arc<ChunkDef>> {
    fn from(index: ChunkIndex) -> Vec<Arc<ChunkDef>> {
        index.iter().cloned().collect()
    }
}
