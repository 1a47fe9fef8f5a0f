//! How many members a group waits for, and how long. It has no I/O and no clock.
//!
//! The *active* writes are those under way, and those that have just ended, because a busy client is back at once. On up to three
//! nodes a group takes half of them, so one group is filled while another commits. A commit costs more on more nodes, so there a
//! group takes nearly all. A lone client never waits. Nobody waits for longer than a commit usually takes, for each three nodes.

use crate::ingest::NODE_BYTES;
use std::collections::BTreeMap;
use std::time::Duration;

/// About what one more participant adds to a commit.
const PATIENCE_PER_NODE: Duration = Duration::from_millis(2);
const PATIENCE_MAX: Duration = Duration::from_secs(1);
/// A write that takes so many times as long as usual is held up by a lock or by its client.
const OUTLIER_FACTOR: u32 = 8;
const GROUP_BYTES_MAX: usize = 32 << 20;
const MEMBERS_MAX: usize = 1024;

/// What a write says about the groups that it could be in.
#[derive(Debug, Clone, Copy)]
pub struct Reach {
    /// The nodes that the write would call by itself.
    pub nodes_count: usize,
    /// Fewer members are quicker alone.
    pub members_min: usize,
}

impl Reach {
    /// Those of one chunk. A statement with few rows calls no more, however wide its table is.
    pub const FEW_NODES: usize = 3;

    /// A larger write gains too little from a group.
    pub fn member_bytes_max(self) -> usize {
        self.group_bytes() / 2
    }

    fn group_bytes(self) -> usize {
        (NODE_BYTES * self.nodes_count.max(1)).min(GROUP_BYTES_MAX)
    }
}

#[derive(Default)]
pub(super) struct Pace {
    /// When each write that is under way began, by the number of its ticket.
    under_way: BTreeMap<u64, Duration>,
    tickets_count: u64,
    /// Writes that have just ended, and that no new one has followed yet.
    expected_count: usize,
    last_end: Duration,
    /// How long a commit takes, as a moving average in which an outlier counts for little.
    usual: Duration,
    /// After a group has failed, writes go alone for a while. The pause doubles with each failure in a row.
    pause: Duration,
    paused_until: Duration,
}

impl Pace {
    /// Returns the number of the write's ticket, and whether it should join a group.
    pub(super) fn enter(&mut self, reach: Reach, now: Duration) -> (u64, bool) {
        let patience = self.patience(reach);
        let stale_after = PATIENCE_MAX.max(OUTLIER_FACTOR * self.usual);
        while let Some(oldest) = self.under_way.first_entry()
            && *oldest.get() + stale_after < now
        {
            oldest.remove();
        }
        self.expected_count = if self.last_end + patience < now { 0 } else { self.expected_count.saturating_sub(1) };
        self.tickets_count += 1;
        self.under_way.insert(self.tickets_count, now);
        (self.tickets_count, self.paused_until <= now && self.wanted_count(reach) >= reach.members_min)
    }

    pub(super) fn leave(&mut self, ticket: u64, now: Duration) {
        if self.under_way.remove(&ticket).is_some() {
            (self.expected_count, self.last_end) = (self.expected_count + 1, now);
        }
    }

    pub(super) fn is_complete(&self, reach: Reach, members_count: usize, bytes: usize) -> bool {
        members_count >= self.wanted_count(reach).min(MEMBERS_MAX) || bytes >= reach.group_bytes()
    }

    fn wanted_count(&self, reach: Reach) -> usize {
        let active_count = self.under_way.len() + self.expected_count;
        active_count - active_count / (reach.nodes_count.max(Reach::FEW_NODES) - 1)
    }

    /// How long a member waits for its group to be complete.
    pub(super) fn patience(&self, reach: Reach) -> Duration {
        let nodes_count = reach.nodes_count.max(1) as u32;
        (self.usual * nodes_count.div_ceil(Reach::FEW_NODES as u32))
            .max(PATIENCE_PER_NODE * nodes_count)
            .min(PATIENCE_MAX)
    }

    /// A group has waited in vain.
    pub(super) fn stop_expecting(&mut self) {
        self.expected_count = 0;
    }

    pub(super) fn note_time(&mut self, took: Duration) {
        let counted = took.min(OUTLIER_FACTOR * self.usual.max(PATIENCE_PER_NODE)).min(PATIENCE_MAX);
        self.usual = (self.usual + counted) / 2;
    }

    pub(super) fn note_success(&mut self, took: Duration) {
        self.note_time(took);
        self.pause = Duration::ZERO;
    }

    pub(super) fn note_failure(&mut self, now: Duration) {
        self.pause = (2 * self.pause).max(self.usual).clamp(PATIENCE_PER_NODE, PATIENCE_MAX);
        self.paused_until = now + self.pause;
    }
}
