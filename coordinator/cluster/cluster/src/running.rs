//! The transactions that one gateway has open. Their numbers have the number of its lease in the upper 24 bits.

use crate::locks::{Mode, Object, Owner, Wanted};
use catalog::SequencePosition;
use proto::{CommitSeq, NodeName, TableId, TxnId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const COUNTER_BITS: u32 = 40;
/// The lease of the gateway in the leader's process.
pub const OWN_LEASE: u32 = 0;
pub const LEASE_MAX: u32 = (1 << (u64::BITS - COUNTER_BITS)) - 1;

/// The numbers that a lease gives follow this one.
pub fn first_number(lease: u32) -> u64 {
    u64::from(lease) << COUNTER_BITS
}

pub fn lease_of(number: u64) -> u32 {
    (number >> COUNTER_BITS) as u32
}

pub struct Running {
    last: u64,
    pub open: BTreeMap<u64, OpenTransaction>,
    by_owner: BTreeSet<(Owner, u64)>,
}

pub struct OpenTransaction {
    pub progress: Progress,
    /// The leader was told that it has begun, and must be told of its end.
    pub is_announced: bool,
    /// The leader is not asked for these again.
    pub held_locks: BTreeSet<(Object, Mode)>,
    /// The turns at rows that it has asked the leader for.
    pub turns: Vec<Wanted>,
    /// Of each sequence the last one counts. They are here because a statement takes numbers without its `Transaction`.
    pub positions: Vec<OwnPosition>,
}

/// How far a sequence has come since a transaction altered it.
pub struct OwnPosition {
    pub sequence: TableId,
    pub position: SequencePosition,
    /// How many catalog changes the transaction had after that one.
    pub changes_count: usize,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Progress {
    pub owner: Owner,
    pub since_us: i64,
    pub phase: Phase,
}

impl Running {
    pub fn new(lease: u32) -> Running {
        Running { last: first_number(lease), open: BTreeMap::new(), by_owner: BTreeSet::new() }
    }

    pub fn next_number(&mut self) -> u64 {
        self.last += 1;
        assert!(lease_of(self.last) == lease_of(self.last - 1), "a lease has used up its transaction numbers");
        self.last
    }

    pub fn begin(&mut self, owner: Owner, since_us: i64) -> u64 {
        let (number, progress) = (self.next_number(), Progress { owner, since_us, phase: Phase::Open });
        self.open.insert(
            number,
            OpenTransaction {
                progress,
                is_announced: false,
                held_locks: BTreeSet::new(),
                turns: Vec::new(),
                positions: Vec::new(),
            },
        );
        self.by_owner.insert((owner, number));
        number
    }

    pub fn end(&mut self, txn: u64) -> Option<OpenTransaction> {
        let open = self.open.remove(&txn)?;
        self.by_owner.remove(&(open.progress.owner, txn));
        Some(open)
    }

    /// The transaction that the owner's statements run in, with its number.
    pub fn open_for(&mut self, owner: Owner) -> Option<(u64, &mut OpenTransaction)> {
        let number = self.newest_first(owner).next()?;
        self.open.get_mut(&number).filter(|open| open.progress.phase == Phase::Open).map(|open| (number, open))
    }

    /// The owner's latest transaction that is in its commit.
    pub fn committing_for(&self, owner: Owner) -> Option<u64> {
        self.newest_first(owner).find(|txn| self.open[txn].progress.phase.is_in_commit())
    }

    fn newest_first(&self, owner: Owner) -> impl Iterator<Item = u64> {
        self.by_owner.range((owner, 0)..=(owner, u64::MAX)).rev().map(|(_, txn)| *txn)
    }

    pub fn set_phase(&mut self, txn: u64, phase: Phase) {
        if let Some(open) = self.open.get_mut(&txn) {
            open.progress.phase = phase;
        }
    }

    /// It names no snapshots.
    pub fn report(&self) -> Report {
        let open = self.open.iter().map(|(number, open)| (*number, open.progress)).collect();
        Report { oldest: Vec::new(), last: self.last, open }
    }
}

/// Where a transaction is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Its session may still add to it.
    Open,
    /// Its nodes were asked to vote.
    Preparing,
    /// Its record is on its way into the log, or its only node decides.
    Deciding,
    /// It has happened. Its nodes are being told, or it waits for earlier commits to become visible.
    Committing,
    /// It does not happen; its nodes are being told.
    Aborting,
    /// How it ended is to be found out: from a node that was lost, or by the next coordinator that leads.
    Unknown,
}

impl Phase {
    /// Whether it was asked to commit, and may still do so.
    pub fn is_in_commit(self) -> bool {
        !matches!(self, Phase::Open | Phase::Aborting)
    }

    pub fn name(self) -> &'static str {
        match self {
            Phase::Open => "open",
            Phase::Preparing => "preparing",
            Phase::Deciding => "deciding",
            Phase::Committing => "committing",
            Phase::Aborting => "aborting",
            Phase::Unknown => "unknown",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedTransaction {
    pub id: TxnId,
    /// Of its session.
    pub pid: Option<i32>,
    pub phase: Phase,
    /// `None`: begun under an earlier coordinator.
    pub since_us: Option<i64>,
    /// Nodes that must still be told how it ended, or asked.
    pub waiting_for: Vec<NodeName>,
}

/// What a gateway still uses.
#[derive(Default, Serialize, Deserialize)]
pub struct Report {
    /// The oldest snapshot that is read in each database, and under `None` in any.
    pub oldest: Vec<(Option<u32>, CommitSeq)>,
    /// The number of its latest transaction.
    pub last: u64,
    pub open: BTreeMap<u64, Progress>,
}
