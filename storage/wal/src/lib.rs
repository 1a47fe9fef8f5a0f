//! The write-ahead log that a node's store and the coordinator's raft share, the disk space that both keep in reserve for it, and the
//! errors of all the storage crates.
//!
//! It does not know what its records mean.
//!
//! Invariants
//! - All disk access goes through `vfs`.
//! - Every byte that is read back was checksummed. Damage is an error that names the file and the offset.
//! - Nothing is retried after a failed fsync.

pub mod error;
pub mod replication;

mod log;
mod reserve;

pub use error::{SYNC, StorageError};
pub use log::{Log, LogOptions};
pub use reserve::{DiskSpace, RESERVE_BYTES, RESERVE_STEP_BYTES, Reserve};

/// Where a record begins: its byte position in the log since the beginning of time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct Lsn(pub u64);
