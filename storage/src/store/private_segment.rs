//! Segments that the manifest does not list: those of open transactions, and what becomes of them.

use parking_lot::Mutex;
use proto::{ChunkLayout, SubTxn};
use segment::Segment;
use segment::address::Part;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use wal::Lsn;

/// Spilled rows of an open transaction. They read as rows of commit 0, like its rows in memory.
#[derive(Clone)]
pub(super) struct PrivateSegment {
    pub(super) segment: Arc<Segment>,
    pub(super) layout: Arc<ChunkLayout>,
    pub(super) sub_min: SubTxn,
    /// Rows of later subtransactions were discarded, and count as removed under `sub_min`.
    pub(super) sub_max: SubTxn,
}

impl PrivateSegment {
    pub(super) fn part(&self) -> Part {
        Part::segment(self.segment.record.number)
    }
}

/// A committed segment that only the log names.
pub(super) struct Adopted {
    pub(super) segment: Arc<Segment>,
    /// The log is needed from here on until the manifest lists the segment.
    pub(super) first_lsn: Lsn,
    pub(super) commit_lsn: Lsn,
}

/// Files that became useless under the state lock. The sealing thread removes them, or else the next start.
#[derive(Clone, Default)]
pub(super) struct Garbage(Arc<Mutex<Vec<PathBuf>>>);

impl Garbage {
    pub(super) fn add(&self, path: &Path) {
        self.0.lock().push(path.to_owned());
    }

    pub(super) fn take(&self) -> Vec<PathBuf> {
        std::mem::take(&mut *self.0.lock())
    }
}
