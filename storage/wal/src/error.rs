//! What can go wrong below, and how it looks to the callers above.

use crate::Lsn;
use proto::{CommitSeq, Reaction, ReplicaId, SqlState, TxnId};
use std::io;
use std::path::{Path, PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    #[error("could not {action} \"{}\": {source}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },

    #[error("damaged file \"{}\" at offset {offset}: {reason}", path.display())]
    Damaged { path: PathBuf, offset: u64, reason: String },

    #[error("\"{}\" has format version {found}, this build reads version {expected}", path.display())]
    Format { path: PathBuf, found: String, expected: u32 },

    #[error("data directory \"{}\" is in use by another process", path.display())]
    Locked { path: PathBuf },

    /// A write or fsync failed earlier: nothing is known about what the disk holds, so nothing more is promised.
    #[error("storage has stopped after an earlier failure: {0}")]
    Poisoned(String),

    #[error("a log record of {bytes} bytes is longer than the allowed {max}")]
    RecordTooLong { bytes: usize, max: usize },

    #[error("log record at {lsn} cannot be applied: {reason}", lsn = lsn.0)]
    Replay { lsn: Lsn, reason: String },

    #[error("chunk {0} was dropped")]
    ChunkDropped(ReplicaId),

    #[error("chunk {chunk} holds rows of transaction {txn}, whose outcome is not known yet")]
    InDoubt { chunk: ReplicaId, txn: TxnId },

    #[error("the write memory of a data node is used up ({} kB)", max >> 10)]
    DeltaFull { max: usize, holders: String },

    #[error("transaction {txn} {reason}")]
    Txn { txn: TxnId, reason: String },

    /// Other replicas may still have all of it.
    #[error("transaction {0} is not known here: it has ended, or was lost when the node restarted or caught up")]
    TxnLost(TxnId),

    #[error("replica {replica} cannot catch up: {reason}")]
    CatchUp { replica: ReplicaId, reason: &'static str },

    #[error("the coordinator of epoch {epoch} does not lead any more: a later one, of epoch {newest}, was here")]
    Fenced { epoch: u64, newest: u64 },

    /// Rows the snapshot would see are gone for good.
    #[error("snapshot too old")]
    SnapshotTooOld { chunk: ReplicaId, snapshot: CommitSeq },

    #[error("duplicate key value violates unique constraint \"{key}\"")]
    Duplicate { key: String, detail: String },

    /// Rows to be removed were removed by somebody else since they were read.
    #[error("could not serialize access due to concurrent update")]
    Conflict(ReplicaId),

    /// A write names rows in a part that is gone, and the store cannot tell where they are now.
    #[error("could not serialize access: the rows that were read have moved")]
    OldAddress(ReplicaId),

    #[error("the row with the ctid {0} has been moved")]
    RowMoved(proto::Tid),

    #[error("the data node has too many rows to give each a ctid")]
    NoCtidsLeft,

    /// The rows came with their commit, and need a later sequence.
    #[error("a later commit has changed the chunk first")]
    Overtaken,

    #[error("canceling statement due to lock timeout")]
    LockTimeout { chunk: ReplicaId, holder: Option<TxnId> },

    #[error("it is not known whether transaction {txn} was committed: {source}")]
    OutcomeUnknown { txn: TxnId, source: Box<StorageError> },

    #[error("{0}")]
    Identity(String),

    /// The directory is new: a handshake has to find out whether it stands for a lost one.
    #[error("the data node is not attached to a cluster yet")]
    NotAttached,

    #[error("{0}")]
    Unsupported(String),

    /// The bucket is not available, or an object in it is damaged. The node's own disk is sound.
    #[error("{}", .0.message)]
    Bucket(proto::Error),

    /// A move between tiers is refused.
    #[error("{}", .0.message)]
    Move(Box<proto::Error>),

    #[error("bad write: {0}")]
    BadWrite(String),

    #[error("Arrow: {0}")]
    Arrow(#[from] arrow::error::ArrowError),
}

/// The action of a file's or directory's sync, in `StorageError::Io`.
pub const SYNC: &str = "sync";

pub type Result<T, E = StorageError> = std::result::Result<T, E>;

impl StorageError {
    pub fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StorageError {
        move |source| StorageError::Io { action, path: path.to_owned(), source }
    }

    pub fn damaged(path: &Path, offset: u64, reason: impl Into<String>) -> StorageError {
        StorageError::Damaged { path: path.to_owned(), offset, reason: reason.into() }
    }

    /// Nothing was written, and everything may go on. A sync that finds no room (thin devices and quotas over a network find
    /// out as late as that) is a failed sync: nobody knows what the disk holds.
    pub fn is_disk_full(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        let full = |source: &io::Error| matches!(source.kind(), StorageFull | QuotaExceeded);
        matches!(self, StorageError::Io { action, source, .. } if *action != SYNC && full(source))
    }
}

impl From<StorageError> for proto::Error {
    fn from(error: StorageError) -> proto::Error {
        let (code, reaction) = match &error {
            StorageError::Bucket(error) => return error.clone(),
            StorageError::Move(error) => return proto::Error::clone(error),
            StorageError::Io { .. } if error.is_disk_full() => (SqlState::DISK_FULL, Reaction::Abort),
            StorageError::Io { .. } => (SqlState::IO_ERROR, Reaction::Abort),
            StorageError::Damaged { .. } | StorageError::Replay { .. } => (SqlState::DATA_CORRUPTED, Reaction::Report),
            StorageError::Format { .. } | StorageError::Locked { .. } => {
                (SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, Reaction::GiveUp)
            }
            StorageError::Poisoned(_) => (SqlState::IO_ERROR, Reaction::GiveUp),
            StorageError::RecordTooLong { .. } => (SqlState::PROGRAM_LIMIT_EXCEEDED, Reaction::Abort),
            StorageError::ChunkDropped(_) => (SqlState::SERIALIZATION_FAILURE, Reaction::Abort),
            StorageError::InDoubt { .. } => (SqlState::CANNOT_CONNECT_NOW, Reaction::Retry),
            StorageError::DeltaFull { .. } => (SqlState::OUT_OF_MEMORY, Reaction::Abort),
            StorageError::Txn { .. } => (SqlState::SERIALIZATION_FAILURE, Reaction::Abort),
            StorageError::TxnLost(_) => (SqlState::SERIALIZATION_FAILURE, Reaction::GiveUp),
            StorageError::CatchUp { .. } => (SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, Reaction::Retry),
            StorageError::Fenced { .. } => (SqlState::ADMIN_SHUTDOWN, Reaction::Abort),
            StorageError::SnapshotTooOld { .. } => (SqlState::SNAPSHOT_TOO_OLD, Reaction::Abort),
            StorageError::Duplicate { .. } => (SqlState::UNIQUE_VIOLATION, Reaction::Report),
            StorageError::Conflict(_) | StorageError::OldAddress(_) | StorageError::Overtaken => {
                (SqlState::SERIALIZATION_FAILURE, Reaction::Abort)
            }
            StorageError::RowMoved(_) => (SqlState::SERIALIZATION_FAILURE, Reaction::Report),
            StorageError::NoCtidsLeft => (SqlState::PROGRAM_LIMIT_EXCEEDED, Reaction::Report),
            StorageError::LockTimeout { .. } => (SqlState::LOCK_NOT_AVAILABLE, Reaction::Abort),
            StorageError::OutcomeUnknown { .. } => (SqlState::TRANSACTION_RESOLUTION_UNKNOWN, Reaction::Resolve),
            StorageError::Identity(_) => (SqlState::DATA_NODE_ASSIGNMENT, Reaction::Report),
            StorageError::NotAttached => (SqlState::CANNOT_CONNECT_NOW, Reaction::Retry),
            StorageError::Unsupported(_) => (SqlState::FEATURE_NOT_SUPPORTED, Reaction::Report),
            StorageError::BadWrite(_) => (SqlState::PROTOCOL_VIOLATION, Reaction::Abort),
            StorageError::Arrow(_) => (SqlState::INTERNAL_ERROR, Reaction::Report),
        };
        let text = proto::Error::new(code, error.to_string()).reaction(reaction);
        match error {
            StorageError::Duplicate { key, detail, .. } => text.detail(detail).constraint(&key),
            StorageError::DeltaFull { holders, .. } => text.detail(holders).hint(
                "Try again, end a large transaction (see seriatim_information.transactions), or raise --memory or \
                 --write-memory-mib.",
            ),
            StorageError::RowMoved(_) => proto::Error { obstacle: Some(Box::new(proto::Obstacle::MovedRow)), ..text }
                .hint("Read the row's ctid again, or name the row by a key."),
            StorageError::OldAddress(_) => proto::Error { obstacle: Some(Box::new(proto::Obstacle::OldAddress)), ..text },
            StorageError::Unsupported(_) => text.hint("Store the values as text or jsonb."),
            StorageError::LockTimeout { holder, .. } => text.blocker(holder),
            StorageError::Locked { .. } => text.hint("Stop that process first."),
            StorageError::Poisoned(_) => text.hint("Check the disk and the log of that process, then restart it."),
            StorageError::Damaged { .. } | StorageError::Replay { .. } => text.hint(
                "`seriatim verify` lists the damage of a stopped process. If other nodes have replicas of its chunks, move \
                 its data directory aside and start it with an empty one. Otherwise restore a backup.",
            ),
            _ if code == SqlState::DISK_FULL => text.hint("Free some space, for example with drop_chunks. No restart is needed."),
            _ => text,
        }
    }
}
