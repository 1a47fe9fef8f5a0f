//! Where a table has had chunks dropped, or has lost them.
//!
//! Every row in a gap was written after the drop, and is still in the chunk that it was written to. So a former chunk that lies in
//! a gap can be put back without doubling a row. Forgetting a gap is safe: its chunks then come back only where there is no other.
//!
//! Rows that arrive in a gap make a *late* chunk, which may be dropped in its turn. Its return leaves the gap open, because the earlier
//! rows are still missing.

use definitions::{ChunkDef, SharedMap};
use proto::{ChunkId, SlotSet, TimeRange, TimeRanges};
use serde::{Deserialize, Serialize};

/// Beyond these limits the oldest gaps are forgotten. Retention usually leaves one range for each hash slice.
const RANGES_MAX: usize = 1000;
const HASH_SLICES_MAX: usize = 1024;
const LATE_CHUNKS_MAX: usize = 1000;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Gaps {
    slices: Vec<(SlotSet, TimeRanges)>,
    /// The late chunks that were dropped and have not returned.
    late: SharedMap<ChunkId, (SlotSet, TimeRange)>,
}

impl Gaps {
    /// The times at which a chunk is missing that had all these slots. It had more if it is older than the table's hash slices.
    pub fn times(&self, slots: SlotSet) -> TimeRanges {
        let wider = self.slices.iter().filter(|(own, _)| *own == slots || slots.iter().all(|slot| own.contains(slot)));
        wider.fold(TimeRanges::default(), |all, (_, times)| all.union(times))
    }

    pub fn covers(&self, chunk: &ChunkDef) -> bool {
        self.times(chunk.slots).has_all_of(chunk.time.start(), chunk.time.end() - 1)
    }

    pub fn lacks_late_chunk(&self, chunk: ChunkId) -> bool {
        self.late.contains_key(&chunk)
    }

    /// The times at which chunks are missing that are not missing in the other.
    pub fn beyond(&self, other: &Gaps) -> TimeRanges {
        let late = self.late.iter().filter(|(id, _)| !other.lacks_late_chunk(**id));
        let late: TimeRanges = late.map(|(_, (_, time))| *time).collect();
        self.slices.iter().fold(late, |all, (slots, times)| all.union(&times.without(&other.times(*slots))))
    }

    pub fn open(&mut self, chunk: &ChunkDef) {
        if self.covers(chunk) {
            let oldest = self.late.keys().next().copied();
            if let Some(oldest) = oldest.filter(|_| self.late.len() == LATE_CHUNKS_MAX) {
                self.late.remove(&oldest);
            }
            self.late.insert(chunk.id, (chunk.slots, chunk.time));
            return;
        }
        let own = self.slices.iter().position(|(slots, _)| *slots == chunk.slots);
        let times = own.map(|at| self.slices.remove(at).1).unwrap_or_default().union(&chunk.time.into());
        if self.slices.len() == HASH_SLICES_MAX {
            self.slices.remove(0);
        }
        let excess = times.iter().len().saturating_sub(RANGES_MAX);
        self.slices.push((chunk.slots, times.iter().skip(excess).collect()));
    }

    /// The rows of this chunk are now in others.
    pub fn close(&mut self, chunk: ChunkId, time: TimeRange, slots: SlotSet) {
        if self.late.remove(&chunk).is_some() {
            return;
        }
        self.late
            .retain(|_, (own, late)| late.end() <= time.start() || time.end() <= late.start() || !own.overlaps(&slots));
        for (_, times) in self.slices.iter_mut().filter(|(own, _)| own.overlaps(&slots)) {
            *times = times.without(&time.into());
        }
        self.slices.retain(|(_, times)| !times.is_empty());
    }
}
