//! The part of the replicated state from which a new leader rebuilds its `history`: when each snapshot was the newest, the catalog
//! of the oldest one, and the changes to it since.

use catalog::{CatalogChange, CatalogState, Versions};
use proto::CommitSeq;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;

/// They are written with each snapshot of the log. Beyond this many, some of those that lie close together are left out.
const MOMENTS_MAX: usize = 1 << 16;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RecordedHistory {
    /// Times in microseconds, with the snapshot that was the newest from then on; ascending in both.
    pub(crate) moments: VecDeque<(i64, CommitSeq)>,
    /// No newer than the first moment.
    base: Arc<CatalogState>,
    commits: VecDeque<(CommitSeq, Arc<[CatalogChange]>)>,
}

impl RecordedHistory {
    pub(crate) fn new(catalog: &Arc<CatalogState>) -> RecordedHistory {
        RecordedHistory { moments: VecDeque::new(), base: Arc::clone(catalog), commits: VecDeque::new() }
    }

    pub(crate) fn note_commit(&mut self, seq: CommitSeq, changes: &[CatalogChange]) {
        if !changes.is_empty() {
            self.commits.push_back((seq, changes.into()));
        }
    }

    /// With further moments, and without what is before `oldest`. `None` if this release refuses a change of an earlier one.
    pub(crate) fn advanced(mut self, moments: &[(i64, CommitSeq)], oldest: CommitSeq) -> Option<RecordedHistory> {
        while let Some((seq, changes)) = self.commits.pop_front_if(|(seq, _)| *seq <= oldest) {
            Arc::make_mut(&mut self.base).replay(seq, &changes).ok()?;
        }
        let (first, last) = (oldest.max(self.base.seq()), self.moments.back().map(|(_, seq)| *seq));
        self.moments.extend(moments.iter().filter(|(_, seq)| Some(*seq) > last));
        self.moments.drain(..self.moments.partition_point(|(_, seq)| *seq < first));
        if self.moments.len() > MOMENTS_MAX {
            self.moments = thinned(self.moments.make_contiguous(), MOMENTS_MAX / 2).into();
        }
        Some(self)
    }

    /// All versions of the catalog. `None` unless they lead to `newest`.
    pub(crate) fn catalogs(&self, newest: &CatalogState) -> Option<Versions> {
        let mut all = Versions::new(&self.base);
        self.commits.iter().try_for_each(|(seq, changes)| all.replay(*seq, Arc::clone(changes))).ok()?;
        (all.newest().seq() == newest.seq()).then_some(all)
    }
}

/// About `count` moments at most: the first one, and the last one of each slot of time.
pub(crate) fn thinned(moments: &[(i64, CommitSeq)], count: usize) -> Vec<(i64, CommitSeq)> {
    if moments.len() <= count {
        return moments.to_vec();
    }
    // With powers of two, the slots of one thinning lie within those of the next, and the errors do not add up.
    let slot_us = (moments[moments.len() - 1].0.abs_diff(moments[0].0) / count as u64 + 1).next_power_of_two() as i64;
    let slots = moments[1..].chunk_by(|a, b| a.0 / slot_us == b.0 / slot_us);
    std::iter::once(moments[0]).chain(slots.map(|slot| slot[slot.len() - 1])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thinning_keeps_the_last_commit_before_a_pause() {
        let burst = |start: u64| (start..start + 500).map(|at| (at as i64, CommitSeq(at)));
        let kept = thinned(&burst(0).chain(burst(1 << 20)).collect::<Vec<_>>(), 16);
        assert_eq!(kept.iter().map(|(time_us, _)| *time_us).collect::<Vec<_>>(), [0, 499, (1 << 20) + 499]);
    }
}
