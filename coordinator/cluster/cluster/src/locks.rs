//! What can be locked, by whom, in which mode and for how long. The leader keeps the table of locks.

use proto::TableId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A session, or a transaction without one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Owner(pub u64);

impl Owner {
    pub fn session(pid: i32) -> Owner {
        Owner(pid.unsigned_abs().into())
    }

    /// The session's process number.
    pub fn pid(self) -> Option<i32> {
        i32::try_from(self.0).ok()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Object {
    /// By its number. Whoever runs it holds it; others wait for its end.
    Transaction(u64),
    /// The next turn at rows that somebody else is changing, by the hash of their addresses: of many who want them, one at a
    /// time tries again.
    Row(u64),
    Table(TableId),
    /// Whoever runs the job holds it.
    Job(u32),
    Advisory {
        database: String,
        key: AdvisoryKey,
    },
    /// The turn in one of the queues at a table's rows.
    RowQueue(TableId, u64),
}

impl Object {
    /// As `pg_locks.locktype` names it.
    pub fn kind(&self) -> &'static str {
        match self {
            Object::Transaction(_) => "transactionid",
            Object::Row(_) | Object::RowQueue(..) => "tuple",
            Object::Table(_) => "relation",
            Object::Job(_) => "object",
            Object::Advisory { .. } => "advisory",
        }
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Object::Transaction(txn) => write!(f, "transaction {txn}"),
            Object::Row(_) | Object::RowQueue(..) => write!(f, "tuple"),
            Object::Job(job) => write!(f, "job {job}"),
            Object::Table(table) => write!(f, "relation {}", table.0),
            Object::Advisory { key: AdvisoryKey::Whole(key), .. } => write!(f, "advisory lock [{key}]"),
            Object::Advisory { key: AdvisoryKey::Pair(first, second), .. } => {
                write!(f, "advisory lock [{first},{second}]")
            }
        }
    }
}

/// One number or two: different keys, also where they have the same bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AdvisoryKey {
    Whole(i64),
    Pair(i32, i32),
}

/// As PostgreSQL's manual lists them under "Table-Level Locks". Advisory locks are `Share` and `Exclusive`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Mode {
    AccessShare = 1,
    RowShare,
    RowExclusive,
    ShareUpdateExclusive,
    Share,
    ShareRowExclusive,
    Exclusive,
    AccessExclusive,
}

impl Mode {
    /// As `pg_locks` names it.
    pub fn name(self) -> &'static str {
        match self {
            Mode::AccessShare => "AccessShareLock",
            Mode::RowShare => "RowShareLock",
            Mode::RowExclusive => "RowExclusiveLock",
            Mode::ShareUpdateExclusive => "ShareUpdateExclusiveLock",
            Mode::Share => "ShareLock",
            Mode::ShareRowExclusive => "ShareRowExclusiveLock",
            Mode::Exclusive => "ExclusiveLock",
            Mode::AccessExclusive => "AccessExclusiveLock",
        }
    }

    pub fn conflicts(self, other: Mode) -> bool {
        // The weakest mode that each conflicts with. `Share` alone leaves one out above it: itself.
        let weakest = match self {
            Mode::AccessShare => Mode::AccessExclusive,
            Mode::RowShare => Mode::Exclusive,
            Mode::RowExclusive => Mode::Share,
            Mode::ShareUpdateExclusive => Mode::ShareUpdateExclusive,
            Mode::Share | Mode::ShareRowExclusive => Mode::RowExclusive,
            Mode::Exclusive => Mode::RowShare,
            Mode::AccessExclusive => Mode::AccessShare,
        };
        other >= weakest && (self, other) != (Mode::Share, Mode::Share)
    }
}

/// How long a lock is held, unless it is given back before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Term {
    /// That with this number. One that is given up in the background may end after its session's next has begun.
    Transaction(u64),
    Session,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    pub owner: Owner,
    pub object: Object,
    pub mode: Mode,
    pub term: Term,
}

/// Keys of an exclusion constraint. It is not empty.
pub type KeyRange = std::ops::Range<Vec<u8>>;
