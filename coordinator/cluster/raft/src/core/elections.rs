//! Whom a member may elect, given that it cannot trust its own directory.
//!
//! Raft assumes that a member never forgets an entry or a vote. A member that was started from an old copy of its
//! directory, or from an empty one, has forgotten some and cannot know it. With one other member that lags or is empty
//! too, it would elect a leader without committed entries. So members report the state of their logs whenever they
//! connect, and each of them:
//!
//! - takes no part in elections after its start until all others have reported, or it has waited long enough for them;
//! - never elects a log that ends before an entry that another member reported as committed. Raft would not elect that
//!   log either if nothing had been forgotten, so this rule delays no correct election;
//! - for the first seconds does not elect a log that ends before another member's, because a member that was killed may
//!   not have recorded that its last entries were committed.
//!
//! Limit: a member that has the entries and cannot be reached during the wait protects nothing.
//!
//! A member may also be told to stand back, as one with a wrong clock is.

use super::options::ELECTION_TICKS;
use crate::entries::Entries;
use proto::peer::{EntryId, LogState};
use raft::{INVALID_ID, Raft, StateRole};
use std::collections::BTreeMap;

/// How long a member waits for the reports of the others.
const WAIT_TICKS: u32 = 2 * ELECTION_TICKS;
/// The same for one with an empty log, which might found a second cluster.
const FOUNDING_WAIT_TICKS: u32 = 5 * ELECTION_TICKS;
/// For so long a reported log counts up to its end, committed or not.
const WHOLE_LOG_TICKS: u32 = 4 * ELECTION_TICKS;
/// A member that stands back campaigns all the same when nobody has led for so long: it may have the only complete log.
const LEADERLESS_TICKS_MAX: u32 = 5 * ELECTION_TICKS;

pub(super) struct Reports {
    /// The other voters at its start.
    others: Vec<u64>,
    wait_ticks: u32,
    /// Since this member started.
    ticks: u32,
    /// The latest of each other member.
    logs: BTreeMap<u64, LogState>,
}

impl Reports {
    /// `own` is the member's log at its start.
    pub(super) fn new(others: Vec<u64>, own: LogState) -> Reports {
        // Every group begins with a snapshot at index 1.
        let wait_ticks = if own.last.index == 1 { FOUNDING_WAIT_TICKS } else { WAIT_TICKS };
        Reports { others, wait_ticks, ticks: 0, logs: BTreeMap::new() }
    }

    pub(super) fn tick(&mut self) {
        self.ticks = self.ticks.saturating_add(1);
    }

    /// Whether this is the member's first report.
    pub(super) fn note(&mut self, member: u64, log: LogState) -> bool {
        self.logs.insert(member, log).is_none()
    }

    /// Whether a member whose log ends with this entry may be elected. That goes for this member too.
    pub(super) fn may_elect(&self, last: EntryId) -> bool {
        let has_waited = self.others.iter().all(|other| self.logs.contains_key(other)) || self.ticks >= self.wait_ticks;
        let needed = |log: &LogState| if self.ticks < WHOLE_LOG_TICKS { log.last } else { log.committed };
        has_waited && self.logs.values().all(|log| last >= needed(log))
    }
}

/// Whether this member wants to lead.
#[derive(Default)]
pub(super) struct Candidacy {
    pub(super) stands_back: bool,
    leaderless_ticks: u32,
}

impl Candidacy {
    pub(super) fn tick(&mut self, has_leader: bool) {
        self.leaderless_ticks = if has_leader { 0 } else { self.leaderless_ticks.saturating_add(1) };
    }

    pub(super) fn is_willing(&self) -> bool {
        !self.stands_back || self.leaderless_ticks >= LEADERLESS_TICKS_MAX
    }
}

/// Ends the leadership of `term`. The successor with the longest log campaigns at once, and the others vote although they have
/// just heard a leader. That breaks no assurance, because this member never leads in that term again.
pub(super) fn step_down(raft: &mut Raft<Entries>, term: u64, successors: &[u64]) {
    if raft.state != StateRole::Leader || raft.term != term {
        return;
    }
    let others =
        successors.iter().copied().filter(|member| *member != raft.id && raft.store().voters().contains(member));
    let best = others.filter_map(|member| Some((raft.prs().get(member)?.matched, member))).max();
    if let Some((_, successor)) = best {
        raft.send_timeout_now(successor);
    }
    raft.become_follower(term, INVALID_ID);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64) -> EntryId {
        EntryId { term: 2, index }
    }

    fn log(committed: u64, last: u64) -> LogState {
        LogState { term: 2, committed: entry(committed), committed_checksum: None, last: entry(last) }
    }

    #[test]
    fn a_member_waits_for_the_others_but_not_for_ever() {
        for (own, wait_ticks) in [(log(5, 5), WAIT_TICKS), (log(1, 1), FOUNDING_WAIT_TICKS)] {
            let mut reports = Reports::new(vec![2, 3], own);
            reports.note(2, own);
            for _ in 0..wait_ticks {
                assert!(!reports.may_elect(own.last));
                reports.tick();
            }
            assert!(reports.may_elect(own.last));
        }
    }

    #[test]
    fn committed_entries_count_until_their_member_reports_otherwise() {
        let mut reports = Reports::new(vec![2, 3], log(3, 3));
        assert!(reports.note(2, log(3, 3)) && reports.note(3, log(7, 9)));
        assert!(!reports.may_elect(entry(8)) && reports.may_elect(entry(9)));
        (0..WHOLE_LOG_TICKS).for_each(|_| reports.tick());
        assert!(!reports.may_elect(entry(6)) && reports.may_elect(entry(7)));
        assert!(!reports.note(3, log(1, 1)));
        assert!(reports.may_elect(entry(3)));
    }
}
