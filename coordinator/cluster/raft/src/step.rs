//! What goes into one round of `Core`, and what comes out of it.

use super::configuration::MemberChange;
use bytes::Bytes;
use proto::peer::LogState;
use raft::prelude::{Entry, HardState, Message, Snapshot};

#[derive(Debug, Clone)]
pub enum Input {
    Tick,
    /// From another member.
    Message(Message),
    Propose(Proposal),
    Configure(MemberChange),
    /// Ask for an election now: who is alone need not wait for silence.
    Campaign,
    /// Stop leading, if in this term: who was out of step for long enough was replaced.
    StepDown(u64),
    /// As `StepDown`, and one of these members is asked to campaign at once.
    HandOver(u64, Vec<u64>),
    /// This member has connected, and says how far its log has come.
    Report(u64, LogState),
    /// Whether to leave the lead to the others from now on, as long as one of them can take it.
    StandBack(bool),
}

#[derive(Debug, Clone)]
pub struct Proposal {
    /// The proposer's name for it, unique while it is undecided.
    pub id: u64,
    /// Not empty: an empty entry is a new leader's.
    pub data: Bytes,
}

/// Why a proposal did not become an entry. It never will.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    NotLeader {
        leader: Option<u64>,
    },
    /// Too much is undecided.
    Busy,
    TooLong,
}

#[derive(Debug)]
pub struct Step {
    pub refused: Vec<(u64, Refusal)>,
    /// May be sent before `persist` is durable.
    pub send: Vec<Message>,
    pub persist: Persist,
}

/// What one step adds to what a member must remember.
#[derive(Debug, Clone)]
pub struct Persist {
    pub(super) number: u64,
    pub(super) state: HardState,
    pub(super) entries: Vec<Entry>,
    pub(super) snapshot: Option<Snapshot>,
    /// Something is said behind it that must not be forgotten; else it may as well be lost.
    pub(super) must_sync: bool,
    pub(super) changed: bool,
}

#[derive(Debug, Default)]
pub struct After {
    pub send: Vec<Message>,
    /// In this order, before the next step.
    pub apply: Vec<Apply>,
    pub decided: Vec<(u64, Decided)>,
    /// When it changed.
    pub role: Option<Role>,
}

#[derive(Debug)]
pub enum Apply {
    /// The state machine as it is at `index`, whatever it was before.
    Restore { index: u64, state: Bytes },
    /// Empty when it is a new leader's own, or has changed the configuration.
    Entry { index: u64, term: u64, data: Bytes },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decided {
    Committed {
        index: u64,
    },
    /// This member does not lead any more: it may have happened, or happen yet.
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Leader { term: u64 },
    Follower { term: u64, leader: Option<u64> },
    Candidate { term: u64 },
}
