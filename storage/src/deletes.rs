//! Rows that were removed: they stay where they are, and sets of their positions hide them.
//!
//! An address is a part and a row. A part is a segment or a batch (one write of one transaction); a row is its position
//! in the part, from 0. Sealing and merging move rows into other parts, so an address is good only as long as its part
//! exists; whoever removes rows by address finds out when it does not (`StorageError::Conflict`).
//!
//! Invariants
//! - No row is removed by two transactions: the second is refused while the first is open or committed.
//! - A removal hides the row from snapshots at or above its commit, and from its own transaction at once.

pub(crate) use crate::manifest::deletes::{
    ChunkDeletes, DeletesRecord, carried, check, count, emptied_by, file_name, load, without, write,
};
pub(crate) use crate::redo::{Removal, RowSet, unite};
pub(crate) use segment::address::{Ctids, Part, PartDeletes, PartView};

use proto::CommitSeq;
use std::sync::Arc;
use wal::Lsn;

/// A committed removal that no deletes file holds yet.
#[derive(Clone)]
pub(crate) struct DeltaRemoval {
    pub(crate) removal: Arc<Removal>,
    pub(crate) seq: CommitSeq,
    /// The log is needed from here on as long as the removal is not sealed.
    pub(crate) first_lsn: Lsn,
    pub(crate) commit_lsn: Lsn,
}
