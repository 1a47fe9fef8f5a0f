//! Members whose logs contradict this member's.
//!
//! Two members that were started from old copies of their directories elect a leader if they cannot reach the third,
//! and commit other entries than the third has. Raft never repairs that, because a committed entry is never replaced.
//! So the last committed entry that a member reports is compared with the own log, and no message is exchanged with a
//! member that contradicts it. Correct members never contradict each other, however old their reports are.
//!
//! Limit: an entry that a snapshot has replaced here can be compared only by the order of terms.

use crate::entries::Entries;
use proto::peer::LogState;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Divergence {
    /// The latest report of each other member, and whether it contradicts the own log.
    reports: BTreeMap<u64, (LogState, bool)>,
}

impl Divergence {
    /// A member stays refused until it reports another committed entry, as it does with another directory.
    pub(super) fn note(&mut self, member: u64, log: LogState) {
        let earlier = self.reports.get(&member);
        let has_diverged = earlier.is_some_and(|(earlier, diverged)| *diverged && earlier.committed == log.committed);
        self.reports.insert(member, (log, has_diverged));
    }

    /// Compares the reports with the own log as it is now. `leading_term` is the term in which this member leads.
    pub(super) fn compare(&mut self, entries: &Entries, leading_term: Option<u64>) {
        for (member, (log, has_diverged)) in &mut self.reports {
            if !*has_diverged && contradicts(entries, leading_term, *log) {
                *has_diverged = true;
                tracing::error!(
                    member = *member,
                    hint = DIVERGENCE_REMEDY,
                    "another member has committed a different history than this one, and is refused"
                );
            }
        }
    }

    pub(super) fn has_diverged(&self, member: u64) -> bool {
        self.reports.get(&member).is_some_and(|(_, has_diverged)| *has_diverged)
    }

    /// For each member that has reported, whether it has diverged.
    pub(super) fn verdicts(&self) -> BTreeMap<u64, bool> {
        self.reports.iter().map(|(member, (_, has_diverged))| (*member, *has_diverged)).collect()
    }
}

/// What an operator can do about a member that has diverged.
pub const DIVERGENCE_REMEDY: &str = "A majority of the servers was started from old copies of their data directories. \
    To get the lost commits back, stop all servers and put the current directories back. To go on without these \
    commits, move the data directory of the remaining server aside, and start it with an empty one.";

fn contradicts(entries: &Entries, leading_term: Option<u64>, log: LogState) -> bool {
    let (ours, theirs) = (entries.log_state().committed, log.committed);
    if ours.term == 0 || theirs.term == 0 {
        return false;
    }
    // A leader has every entry that was committed in its term or earlier.
    let must_have_it = theirs.index <= ours.index || leading_term.is_some_and(|term| log.term <= term);
    match entries.term_of(theirs.index) {
        Some(term) if must_have_it => {
            let checksums = entries.checksum_of(theirs.index).zip(log.committed_checksum);
            term != theirs.term || checksums.is_some_and(|(ours, theirs)| ours != theirs)
        }
        None if must_have_it && theirs.index > entries.last() => true,
        // Terms never fall along a log.
        _ if theirs.index > ours.index => theirs.term < ours.term,
        _ => theirs.term > ours.term,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use proto::peer::EntryId;
    use raft::prelude::Entry;

    /// A snapshot up to entry 10, then entries 11 and 12 of term 2, and 13 to 15 of term 4. The last is not committed.
    fn entries() -> Entries {
        let mut entries = Entries::new(vec![1, 2, 3], 10, 2, Bytes::new());
        for (index, term) in (11..).zip([2, 2, 4, 4, 4]) {
            entries.push(Entry { index, term, data: Bytes::from_static(b"ours"), ..Entry::default() });
        }
        entries.state.commit = 14;
        entries
    }

    fn report(term: u64, index: u64) -> LogState {
        LogState { term, committed: EntryId { term, index }, ..LogState::default() }
    }

    #[test]
    fn members_that_lag_or_are_ahead_in_the_same_history_are_not_refused() {
        for (term, index) in [(1, 1), (2, 5), (2, 12), (4, 14), (4, 15), (5, 15), (5, 30)] {
            for leading_term in [None, Some(4)] {
                assert!(!contradicts(&entries(), leading_term, report(term, index)), "{term}, {index}");
            }
        }
        assert!(!contradicts(&entries(), None, report(4, 30)));
    }

    #[test]
    fn an_entry_with_the_same_term_and_index_is_compared_by_its_data() {
        let same = entries().log_state();
        assert!(!contradicts(&entries(), None, same));
        let other = LogState { committed_checksum: Some(crc32c::crc32c(b"theirs")), ..same };
        assert!(contradicts(&entries(), None, other));
    }

    #[test]
    fn a_member_with_another_history_is_refused_until_it_has_another_directory() {
        for (term, index, leading_term) in [(2, 13, None), (2, 30, None), (5, 5, None), (4, 30, Some(4))] {
            let mut divergence = Divergence::default();
            divergence.note(3, report(term, index));
            divergence.compare(&entries(), leading_term);
            divergence.note(3, report(term, index));
            assert!(divergence.has_diverged(3), "{term}, {index}");
            divergence.note(3, report(1, 1));
            divergence.compare(&entries(), leading_term);
            assert!(!divergence.has_diverged(3));
        }
    }
}
