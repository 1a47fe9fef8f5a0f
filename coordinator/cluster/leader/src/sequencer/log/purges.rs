//! What a new leader must know about purges, so that restarts neither delay nor repeat them.

use proto::{CommitSeq, TableId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// With the default interval between two of them, they reach back for more than two days.
const TIMES_MAX: usize = 256;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Purges {
    /// The latest one.
    pub(crate) round: Option<Round>,
    /// Times in microseconds, each with the snapshot that was the newest then. They date the commits that the history has passed.
    times: VecDeque<(i64, CommitSeq)>,
    /// Up to which commit `VACUUM FULL` has given up the history of these tables.
    pub(crate) vacuumed: BTreeMap<TableId, CommitSeq>,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct Round {
    pub(crate) began_us: i64,
    /// No snapshot was older then. A tiered chunk is written again if it has a row that was deleted up to here.
    pub(crate) horizon: CommitSeq,
    /// The same for a local segment.
    pub(crate) due: CommitSeq,
    pub(crate) is_finished: bool,
}

impl Purges {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Purges::default()
    }

    /// Does nothing unless there is a new commit, and the last time is at least `interval_us` away.
    pub(crate) fn note_time(&mut self, now_us: i64, snapshot: CommitSeq, interval_us: u64) {
        if self.times.back().is_none_or(|(then_us, seq)| *seq < snapshot && now_us.abs_diff(*then_us) >= interval_us) {
            self.times.push_back((now_us, snapshot));
            self.times.drain(..self.times.len().saturating_sub(TIMES_MAX));
        }
    }

    /// The earliest time at which the commit is known to have been visible.
    pub(crate) fn time_of(&self, commit: CommitSeq) -> Option<i64> {
        self.times.iter().find(|(_, snapshot)| *snapshot >= commit).map(|(time_us, _)| *time_us)
    }
}

impl Round {
    /// The round that follows `last`, if it is time for one.
    ///
    /// A local segment is due for the rows that were behind the horizon of the round before, and then loses all rows behind this one's.
    /// So only every other round rewrites a segment that is updated all the time. A round that is late makes up for it.
    pub(crate) fn after(last: Option<Round>, now_us: i64, interval_us: u64, horizon: CommitSeq) -> Option<Round> {
        let first = Round { began_us: now_us, horizon, due: CommitSeq::ZERO, is_finished: true };
        let Some(last) = last else { return Some(first) };
        // A clock that was set back must not put the next round off.
        let passed_us = now_us.abs_diff(last.began_us);
        let due = if passed_us > interval_us + interval_us / 2 { horizon } else { last.horizon.min(horizon) };
        (passed_us >= interval_us).then_some(Round { due, is_finished: false, ..first })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_is_due_for_the_horizon_before_it_unless_it_is_late() {
        let first = Round::after(None, 1000, 100, CommitSeq(5));
        let due = |now_us| Round::after(first, now_us, 100, CommitSeq(9)).map(|round| round.due.0);
        assert_eq!([1099, 1100, 1150, 1151, 0].map(due), [None, Some(5), Some(5), Some(9), Some(9)]);
    }
}
