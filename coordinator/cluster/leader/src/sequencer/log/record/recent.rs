//! The latest commits of the log, for a gateway that has lost the answer to one. They are kept in memory only.

use super::Machine;
use proto::failpoint::Bug;
use proto::{CommitSeq, TxnId};
use std::collections::VecDeque;

/// 12 MiB, and several seconds of commits at the highest rate. A gateway asks as soon as it has a new lease.
const COMMITS_MAX: usize = if cfg!(test) { 1 << 10 } else { 1 << 19 };

/// What the log knows of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Logged {
    Committed(CommitSeq),
    /// It has no `Commit` record.
    Absent,
    /// It may have had one.
    Forgotten,
}

#[derive(Debug, Clone, Default)]
pub struct RecentCommits {
    /// The sequence of each, ascending, with the epoch and the number of its transaction.
    commits: VecDeque<(CommitSeq, u64, u64)>,
    /// The commit before the first of them.
    forgotten: CommitSeq,
}

/// They are no part of the replicated state: a member knows only those since its snapshot.
impl PartialEq for RecentCommits {
    fn eq(&self, _: &RecentCommits) -> bool {
        true
    }
}

impl RecentCommits {
    pub(super) fn add(&mut self, previous: CommitSeq, seq: CommitSeq, txn: &TxnId) {
        if self.commits.is_empty() {
            self.forgotten = previous;
        } else if self.commits.len() == COMMITS_MAX || Bug::ShortMemory.is_on() {
            self.forgotten = self.commits.pop_front().expect("it is full").0;
        }
        self.commits.push_back((seq, txn.epoch, txn.number));
    }
}

impl Machine {
    /// `after` is a snapshot from before the transaction's commit was requested.
    pub fn outcome(&self, txn: TxnId, after: CommitSeq) -> Logged {
        let RecentCommits { commits, forgotten } = &self.recent;
        let forgotten = if commits.is_empty() { self.seq } else { *forgotten };
        let mut later = commits.range(commits.partition_point(|(seq, ..)| *seq <= after)..);
        let found = later.find(|(_, epoch, number)| (*epoch, *number) == (txn.epoch, txn.number));
        match found.map(|(seq, ..)| *seq).or_else(|| self.undone.get(&txn).map(|decision| decision.seq)) {
            Some(seq) => Logged::Committed(seq),
            None if forgotten <= after || Bug::OutcomeIgnoresForgotten.is_on() => Logged::Absent,
            None => Logged::Forgotten,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sequencer::log::record::tests::commit;
    use catalog::CatalogState;
    use proto::ClusterId;

    #[test]
    fn a_commit_that_was_forgotten_is_never_said_to_be_absent() {
        let txn = |number| TxnId { cluster: ClusterId::NONE, epoch: 1, number };
        let (mut machine, last) = (Machine::new(CatalogState::new(ClusterId::NONE)), COMMITS_MAX as u64 + 2);
        (1..=last).for_each(|number| machine.apply(&commit(number)).unwrap());
        assert_eq!(machine.outcome(txn(2), CommitSeq(1)), Logged::Forgotten);
        assert_eq!(machine.outcome(txn(3), CommitSeq(1)), Logged::Committed(CommitSeq(3)));
        assert_eq!(machine.outcome(txn(0), CommitSeq(2)), Logged::Absent);
        let mut restarted: Machine = serde_json::from_slice(&serde_json::to_vec(&machine).unwrap()).unwrap();
        for number in [last + 1, last + 2] {
            assert_eq!(restarted.outcome(txn(last), CommitSeq(last - 1)), Logged::Forgotten);
            assert_eq!(restarted.outcome(txn(number), CommitSeq(last)), Logged::Absent);
            restarted.apply(&commit(number)).unwrap();
        }
    }
}
