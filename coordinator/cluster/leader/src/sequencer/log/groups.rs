//! The commits of the history that were groups, for the list of commits and for reverts.

use cluster::admin::GroupSizes;
use proto::{CommitSeq, Lsn, Positions};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::ops::RangeInclusive;

/// They are written with each snapshot of the log.
const GROUPS_MAX: usize = 1 << 16;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Groups {
    /// Ascending, each with the number of its members.
    counts: VecDeque<(CommitSeq, u32)>,
    /// The last group that was given up for lack of room.
    crowded_out: Option<CommitSeq>,
}

impl Groups {
    pub(crate) fn is_empty(&self) -> bool {
        self.counts.is_empty() && self.crowded_out.is_none()
    }

    pub(crate) fn add(&mut self, seq: CommitSeq, members_count: u32) {
        if self.counts.len() == GROUPS_MAX {
            self.crowded_out = self.counts.pop_front().map(|(oldest, _)| oldest);
        }
        self.counts.push_back((seq, members_count));
    }

    /// The history no longer has the commits of this snapshot.
    pub(crate) fn forget_until(&mut self, snapshot: CommitSeq) {
        self.counts.drain(..self.counts.partition_point(|(seq, _)| *seq <= snapshot));
        self.crowded_out.take_if(|seq| *seq <= snapshot);
    }

    pub(crate) fn sizes(&self, positions: &Positions, within: RangeInclusive<Lsn>) -> GroupSizes {
        let first = self.counts.partition_point(|(seq, _)| positions.commit(*seq) < *within.start());
        let later = self.counts.range(first..).map(|(seq, count)| (positions.commit(*seq), *count));
        GroupSizes {
            counts: later.take_while(|(position, _)| within.contains(position)).collect(),
            unknown_until: self.crowded_out.map(|seq| positions.commit(seq)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_before_the_last_forgotten_group_has_no_known_size() {
        let (mut groups, positions) = (Groups::default(), Positions::new(1, 1 << 20, Default::default()));
        let seq = |number: usize| CommitSeq(CommitSeq::before(1).0 + number as u64);
        (1..=GROUPS_MAX + 1).for_each(|number| groups.add(seq(2 * number), 5));
        let sizes = groups.sizes(&positions, Lsn(0)..=positions.commit(seq(5)));
        let known = [1, 2, 3, 4, 5].map(|number| sizes.of(positions.commit(seq(number))));
        assert_eq!(known, [None, None, Some(1), Some(5), Some(1)]);
        groups.forget_until(seq(2 * GROUPS_MAX + 2));
        assert!(groups.is_empty());
    }
}
