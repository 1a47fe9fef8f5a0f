//! Writes rows of a chunk anew, for compaction, reordering and tiers. It lists nothing, and holds no lock.
//!
//! A *sorted run* is a slice of a segment, or the same slice of all segments of a window. `merge` reads some runs side by side, each a batch at a time,
//! and cuts what has gathered at a key. `segment::write` sorts each cut. So memory holds a page of each column of each run and one
//! new segment, however many rows there are. `positions` tells where each row has gone, and carries the removals over.
//!
//! Invariants
//! - No row depends on the order of a run. If one is not sorted after all, the ranges of the new segments merely overlap.
//! - Every byte that is read was checksummed, so a damaged input ends the rewrite.

mod merge;
mod positions;
mod source;

pub(super) use merge::{Merge, Written};
pub(super) use positions::Positions;
pub(super) use source::{SortedRun, Source};

use super::{Core, StoreOptions};
use crate::manifest::deletes::ChunkDeletes;
use proto::purge::Columns;
use proto::{ChunkLayout, CommitSeq, ReplicaId};
use segment::{Destination, PAGE_ROWS};
use std::path::Path;
use wal::DiskSpace;

/// Each may keep a file open.
const RUNS_MAX: u64 = 128;

/// What the merges of one chunk have in common.
pub(super) struct Rewrite<'a> {
    pub(super) core: &'a Core,
    pub(super) chunk: ReplicaId,
    pub(super) layout: &'a ChunkLayout,
    /// Of the sources.
    pub(super) deletes: ChunkDeletes,
    /// Rows that were removed up to here are left out.
    pub(super) horizon: CommitSeq,
    /// So are these columns.
    pub(super) erased: Columns,
    /// Later commits are left out, both their rows and their removals.
    pub(super) until: CommitSeq,
    /// The usual size of a new segment, in memory.
    pub(super) segment_bytes: usize,
    /// Of all new segments, apart from their places in a window.
    pub(super) destination: Destination,
}

/// What it takes to read some runs side by side.
#[derive(Clone, Copy, Default)]
pub(super) struct Width {
    runs_count: u64,
    bytes: u64,
}

impl Width {
    /// Of so many runs, which have these rows and bytes together.
    pub(super) fn of(runs_count: u64, rows: u64, raw_bytes: u64) -> Width {
        Width { runs_count, bytes: raw_bytes.min(raw_bytes / rows.max(1) * runs_count * PAGE_ROWS as u64) }
    }

    pub(super) fn plus(self, other: Width) -> Width {
        Width { runs_count: self.runs_count + other.runs_count, bytes: self.bytes + other.bytes }
    }

    /// A new segment has half of `segment_bytes_max`, and writing it takes three times its size. The runs may take as much again.
    pub(super) fn fits(self, options: &StoreOptions) -> bool {
        self.runs_count <= RUNS_MAX && self.bytes / 3 <= options.segment_bytes_max as u64 / 2
    }
}

impl Core {
    /// Whether files of this size would leave room for new rows.
    pub(super) fn has_disk_room(&self, dir: &Path, bytes: u64) -> bool {
        DiskSpace::of(self.vfs.as_ref(), dir).is_none_or(|space| space.free_bytes >= bytes + 2 * space.headroom_bytes())
    }
}
