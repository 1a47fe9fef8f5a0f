//! How often each fault struck and each rare state was reached: a simulation in which nothing happens proves nothing.

use std::collections::BTreeMap;

/// Declares the events together with their list, so that none can be left out of it.
macro_rules! events {
    ($($name:ident,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Event { $($name),* }
        pub const EVENTS: &[Event] = &[$(Event::$name),*];
    };
}

events! {
    // Faults of the network.
    MessageLost,
    MessageDuplicated,
    MessageOvertaken,
    MessageCutOff,
    MemberIsolated,
    LinkCut,
    LinkCutOneWay,
    LinkSlowed,
    // Faults of the machine.
    ProcessKilled,
    PowerLost,
    PowerLostInWrite,
    PowerLostInRecovery,
    TailTorn,
    SyncFailed,
    DiskFull,
    MemberPaused,
    ClockSkewed,
    QuorumGone,
    // Rare states.
    LeaderElected,
    LeadershipLost,
    EntriesReplaced,
    SnapshotTaken,
    SnapshotInstalled,
    ProposalAcknowledged,
    ProposalRefused,
    ProposalUnknown,
    ProposalsGrouped,
}

#[derive(Default)]
pub struct Tally(BTreeMap<Event, u64>);

impl Tally {
    pub fn count(&mut self, event: Event) {
        *self.0.entry(event).or_default() += 1;
    }

    pub fn add(&mut self, other: &Tally) {
        for (event, times) in &other.0 {
            *self.0.entry(*event).or_default() += times;
        }
    }

    pub fn of(&self, event: Event) -> u64 {
        self.0.get(&event).copied().unwrap_or(0)
    }
}
