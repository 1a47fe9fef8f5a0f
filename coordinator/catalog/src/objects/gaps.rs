//! Where a table has had chunks dropped, or has lost them.
//!
//! Every row in a gap was written after the drop, and is still in the chunk that it was written to. So a former chunk that lies in
//! a gap can be put back without doubling a row. Forgetting a gap is safe: its chunks then come back only where there is no other.

use definitions::ChunkDef;
use proto::{SlotSet, TimeRange, TimeRanges};
use serde::{Deserialize, Serialize};

/// The first cluster version that records gaps.
pub const GAPS_VERSION: u32 = 25;
/// Beyond these limits the oldest gaps are forgotten. Retention usually leaves one range for each hash slice.
const RANGES_MAX: usize = 1000;
const HASH_SLICES_MAX: usize = 1024;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Gaps(Vec<(SlotSet, TimeRanges)>);

impl Gaps {
    /// The times at which chunks with exactly these slots are missing.
    pub fn times(&self, slots: SlotSet) -> TimeRanges {
        self.0.iter().find(|(own, _)| *own == slots).map(|(_, times)| times.clone()).unwrap_or_default()
    }

    /// The times at which it has a gap that the other lacks.
    pub fn beyond(&self, other: &Gaps) -> TimeRanges {
        self.0.iter().fold(TimeRanges::default(), |all, (slots, times)| all.union(&times.without(&other.times(*slots))))
    }

    pub fn open(&mut self, chunk: &ChunkDef) {
        let times = self.times(chunk.slots).union(&chunk.time.into());
        self.0.retain(|(slots, _)| *slots != chunk.slots);
        if self.0.len() == HASH_SLICES_MAX {
            self.0.remove(0);
        }
        let excess = times.iter().len().saturating_sub(RANGES_MAX);
        self.0.push((chunk.slots, times.iter().skip(excess).collect()));
    }

    pub fn close(&mut self, time: TimeRange, slots: SlotSet) {
        for (_, times) in self.0.iter_mut().filter(|(own, _)| own.overlaps(&slots)) {
            *times = times.without(&time.into());
        }
        self.0.retain(|(_, times)| !times.is_empty());
    }
}
