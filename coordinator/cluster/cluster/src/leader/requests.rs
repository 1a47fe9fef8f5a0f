//! What a gateway asks of the leader, and the answers. Transactions of the lease are named by their numbers.

use super::commit_request::{CommitById, CommitRequest, DeferredLock, Verdict};
use crate::ReadSet;
use crate::admin::{AdminAnswer, AdminRequest};
use crate::locks::{KeyRange, Owner, Wanted};
use crate::running::{ListedTransaction, Report};
use crate::slots::SlotNotice;
use catalog::{CatalogState, SequenceDef, SequencePosition};
use definitions::{ChunkDef, TableDef};
use proto::{ChunkId, CommitSeq, NodeName, Slot, SubTxn, TableId, TimeRanges, TxnId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Each is answered by [`Answer::Done`], unless its comment names another answer.
#[derive(Serialize, Deserialize)]
pub enum Request {
    /// With `patience`, it leaves the queue now and then to let others pass.
    Lock {
        wanted: Wanted,
        patience: Option<Duration>,
        limit: Option<Duration>,
    },
    /// `Flag`: whether the lock was free.
    TryLock(Wanted),
    /// `Flag`: whether the lock was held.
    Unlock(Wanted),
    /// Locks these keys of an exclusion constraint, or all of them.
    LockKeys {
        txn: u64,
        sub: SubTxn,
        constraint: u32,
        ranges: Option<Vec<KeyRange>>,
        limit: Option<Duration>,
    },
    /// Takes the `turn`, and waits until `blocker` has ended, or has given up rows after `since` on the lock table's
    /// clock. `Waited`.
    WaitForRows {
        owner: Owner,
        blocker: u64,
        since: u64,
        turn: Option<Wanted>,
        limit: Option<Duration>,
    },
    /// The transaction went back to the savepoint before `sub`.
    RolledBack {
        txn: u64,
        sub: SubTxn,
    },
    /// `Locks`.
    ListLocks,
    /// `Pids`.
    BlockingPids(i32),
    /// `Transactions`.
    ListTransactions,
    /// `Chunks`: one for each site.
    NewChunks {
        txn: u64,
        #[serde(with = "proto::json")]
        sites: Box<Sites>,
    },
    /// Passes the barriers of these chunks. None of their replicas gets in sync until the transaction leaves or ends.
    Enter {
        txn: u64,
        chunks: Vec<ChunkId>,
    },
    /// `Verdict`. The leader finishes it even if the lease ends.
    Commit(Box<CommitRequest>),
    /// `Verdict`, on a commit with a record that an earlier lease sent at the snapshot `after`.
    Outcome {
        txn: TxnId,
        after: CommitSeq,
    },
    AwaitVisible(CommitSeq),
    /// Fails if something that a serializable transaction has read has changed.
    CheckReads(ReadSet),
    /// `Id`.
    NewId(IdKind),
    /// `Numbers`.
    NextNumbers {
        #[serde(with = "proto::json")]
        sequence: Box<SequenceDef>,
        count: usize,
    },
    SetNumber {
        #[serde(with = "proto::json")]
        sequence: Box<SequenceDef>,
        position: SequencePosition,
    },
    /// `Positions`.
    Positions(Vec<TableId>),
    /// `Changed`: the times of a hypertable that may have changed after this commit.
    Changed {
        table: TableId,
        after: CommitSeq,
    },
    /// `Flag`: whether any of these chunks was written to after its snapshot.
    HasLateRows(Vec<(ChunkId, CommitSeq)>),
    /// `Flag`.
    IsBeingWritten(ChunkId),
    /// Makes all commits durable on the replicas that these chunks prefer.
    SecureChanges(#[serde(with = "proto::json")] Vec<Arc<ChunkDef>>),
    /// `Snapshot`, of this time or of now. The gateway has the catalog of version `known`.
    Moment {
        time_us: Option<i64>,
        known: CommitSeq,
    },
    /// Offers a snapshot to other transactions until this one ends.
    Export {
        txn: u64,
        identifier: String,
        snapshot: SharedSnapshot,
    },
    /// `Snapshot`.
    Import(String),
    /// `Admin`.
    Admin(#[serde(with = "proto::json")] Box<AdminRequest>),
    /// `Numbers`. It is `Lock` on the sequence and then `NextNumbers`, in one round trip.
    LockAndNextNumbers {
        wanted: Wanted,
        limit: Option<Duration>,
        #[serde(with = "proto::json")]
        sequence: Box<SequenceDef>,
        count: usize,
    },
    /// Takes a lock that only makes writers take turns, and that is shared rather than cause a deadlock. It fails with `55P03`
    /// when its queue has stood still for `patience`. A long queue may do so for longer, up to `limit`.
    TakeTurn {
        turn: Wanted,
        patience: Duration,
        limit: Option<Duration>,
    },
    /// Takes locks up to the first that is not free. `Count`: how many it has taken.
    TryLocks(Vec<Wanted>),
    /// `Queue`: the longest one at the table's rows in which the owner does not have the turn.
    LongestQueue {
        table: TableId,
        owner: Owner,
    },
    /// As `Commit`, which fails with `40001` unless the lock is free and the catalog is the same.
    LockAndCommit(DeferredLock, Box<CommitRequest>),
    /// It replaces those two on the wire once `Gate::Groups` is open.
    CommitById(CommitById),
}

impl Request {
    /// What takes the request back, if it has succeeded and its caller is gone.
    pub fn undo(&self) -> Option<Notice> {
        match self {
            Request::Lock { wanted, .. } | Request::TakeTurn { turn: wanted, .. } => {
                Some(Notice::Unlock(wanted.clone()))
            }
            _ => None,
        }
    }
}

/// A message that has no answer.
#[derive(Serialize, Deserialize)]
pub enum Notice {
    /// Sent before a transaction first holds anything. The leader keeps nothing for one that only reads.
    Begin {
        txn: u64,
        owner: Owner,
    },
    /// The transaction has ended without a commit. The `untold` nodes may still have its rows.
    End {
        txn: u64,
        untold: Vec<NodeName>,
    },
    /// Takes back [`Request::Enter`].
    Leave {
        txn: u64,
    },
    Unlock(Wanted),
    /// Releases a session's own locks, but not before the commit that it has left running is visible.
    UnlockSession {
        owner: Owner,
        committing: Option<u64>,
    },
    /// The transaction no longer uses these new chunks.
    ReleaseChunks {
        txn: u64,
        chunks: Vec<(TableId, ChunkId)>,
    },
    /// The gateway has reported the snapshot that came with this pin.
    Unpin(u64),
    Report(Report),
    Slot(SlotNotice),
}

impl Notice {
    /// Whether somebody may be waiting for it. The others can leave with the next request.
    pub fn is_urgent(&self) -> bool {
        !matches!(
            self,
            Notice::Begin { .. } | Notice::Unpin(_) | Notice::Report(_) | Notice::Slot(SlotNotice::Advance(..))
        )
    }
}

#[derive(Serialize, Deserialize)]
pub enum Answer {
    Done,
    Flag(bool),
    /// The lock table's clock after the wait. `None` if the leader does not know the blocker.
    Waited(Option<u64>),
    /// Each with whether it is granted.
    Locks(Vec<(Wanted, bool)>),
    Pids(Vec<i32>),
    Transactions(Vec<ListedTransaction>),
    Chunks(#[serde(with = "proto::json")] Vec<Arc<ChunkDef>>),
    Verdict(Verdict),
    Id(u32),
    Numbers(Vec<i64>),
    /// `None` for a sequence that this leader was never asked about.
    Positions(Vec<Option<SequencePosition>>),
    /// Unchanged chunks are left out.
    Changed(BTreeMap<ChunkId, TimeRanges>),
    /// The leader holds the snapshot until [`Notice::Unpin`].
    Snapshot {
        snapshot: SharedSnapshot,
        pin: u64,
    },
    Admin(#[serde(with = "proto::json")] Box<AdminAnswer>),
    Count(usize),
    Queue(Option<u64>),
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum IdKind {
    Oid,
    Hypertable,
    Job,
    Chunk,
    Replica,
}

/// Where a transaction misses chunks of one table.
#[derive(Serialize, Deserialize)]
pub struct Sites {
    pub table: TableDef,
    /// The table's placement, as the transaction sees it.
    pub nodes: Vec<NodeName>,
    pub factor: usize,
    /// Nodes that the transaction can no longer write to.
    pub left_out: Vec<NodeName>,
    pub points: Vec<(i64, Slot)>,
}

/// A snapshot with its catalog, on its way between a gateway and the leader.
#[derive(Clone, Serialize, Deserialize)]
pub struct SharedSnapshot {
    pub seq: CommitSeq,
    /// The oid of the only database that may be read at it.
    pub database: Option<u32>,
    pub as_of_us: Option<i64>,
    /// `None` if the receiver has it.
    #[serde(with = "proto::json")]
    pub catalog: Option<Arc<CatalogState>>,
    pub exporter: Option<Exporter>,
}

/// What decides who may import a snapshot.
#[derive(Clone, Serialize, Deserialize)]
pub struct Exporter {
    pub database: String,
    pub is_serializable: bool,
    pub is_read_only: bool,
}
