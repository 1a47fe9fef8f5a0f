//! What a data directory holds: who the node is, which segments each chunk has, which of their rows are
//! removed, and how far this covers the log.
//!
//! A change is an `edit`, which is appended to the `file`. So a seal writes what it adds, however many chunks there are.
//! The removed rows of each chunk are in a file of their own (`deletes`). What an edit says, and when it is made, is up to `store`.
//!
//! Invariants
//! - An edit is atomic, and changes the manifest in memory only once it is durable.
//! - Every byte that is read was checksummed. The loss of a durable edit is reported as damage, never taken for a torn tail.

pub mod deletes;
pub mod directory;

mod edit;
mod file;
#[cfg(test)]
mod tests;

pub use edit::{ChunkEdit, Edit, Progress, Replaced};
pub use file::{ManifestFile, Stored};

use crate::manifest::deletes::DeletesRecord;
use proto::purge::DroppedColumns;
use proto::{ChunkLayout, CommitSeq, NodeIdentity, ReplicaId, TxnId};
use segment::{Place, SegmentRecord};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use vfs::Vfs;
use wal::Lsn;
use wal::error::{Result, StorageError};

/// 5: edits follow the manifest's checkpoint, and transactions have private segments.
/// 4: columns of `numeric` are kept as `numeric_bytes`; before, as decimals.
pub const FORMAT_VERSION: u32 = 5;
/// The first that this build reads.
pub const FORMAT_VERSION_MIN: u32 = 3;
pub const FILE: &str = "MANIFEST";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Counts the edits.
    pub version: u64,
    pub incarnation: u64,
    pub identity: Option<NodeIdentity>,
    pub epoch_max: u64,
    pub commit_seq_max: CommitSeq,
    /// Segment numbers from here on are free.
    pub segment_next: u64,
    /// The log is complete from here on.
    pub log_needed: Lsn,
    /// The log was durable up to here when this was written: one that ends before it is not the log of this directory,
    /// or an old version of it. A manifest without it says nothing, so both kinds are read by both builds.
    #[serde(default)]
    pub log_end: Lsn,
    pub chunks: BTreeMap<ReplicaId, ChunkRecord>,
    pub dropped: ChunkSet,
    /// The youngest commits, whose log records may be gone.
    pub committed: Vec<(TxnId, CommitSeq)>,
    /// Rows that were removed up to here, and never sealed, may be gone from the log: older snapshots are refused.
    #[serde(default)]
    pub vacuumed: CommitSeq,
    /// The horizons of listed chunks include what was vacuumed of them, so that `vacuumed` is about other chunks only.
    #[serde(default)]
    pub exact_horizons: bool,
    /// The version of the last goal that has moved each chunk between tiers. A chunk without rows has no record, but may have this.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tier_versions: BTreeMap<ReplicaId, CommitSeq>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkRecord {
    pub layout: ChunkLayout,
    /// Rows whose commit record lies before it are in the segments, and removals in the deletes file.
    pub sealed_before: Lsn,
    pub segments: Vec<SegmentRecord>,
    /// `None` when no row of the segments is removed.
    pub deletes: Option<DeletesRecord>,
    /// Rows removed up to here may be gone for good: older snapshots are refused.
    pub horizon: CommitSeq,
    /// Up to which commit it last took rows from another replica.
    #[serde(default)]
    pub caught_up: CommitSeq,
    #[serde(default, skip_serializing_if = "DroppedColumns::is_empty")]
    pub dropped: DroppedColumns,
}

impl ChunkRecord {
    /// Of its files in one place.
    pub fn file_names(&self, id: ReplicaId, place: Place) -> impl Iterator<Item = String> {
        let deletes = self.deletes.as_ref().filter(|_| place.is_local()).map(|deletes| deletes.file_name(id));
        let segments = self.segments.iter().filter(move |segment| segment.place == place);
        segments.map(move |segment| segment.file_name(id)).chain(deletes)
    }
}

/// A set of chunks as half-open ranges: chunks are dropped in the order they were made, mostly.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkSet(BTreeMap<u32, u32>);

impl Manifest {
    pub fn new(incarnation: u64) -> Manifest {
        Manifest {
            version: 0,
            incarnation,
            identity: None,
            epoch_max: 0,
            commit_seq_max: CommitSeq::ZERO,
            segment_next: 1,
            log_needed: Lsn(0),
            log_end: Lsn(0),
            chunks: BTreeMap::new(),
            dropped: ChunkSet::default(),
            committed: Vec::new(),
            vacuumed: CommitSeq::ZERO,
            exact_horizons: true,
            tier_versions: BTreeMap::new(),
        }
    }

    /// `None` when there is no manifest in `dir`.
    pub fn load(vfs: &dyn Vfs, dir: &Path) -> Result<Option<Manifest>> {
        Ok(Stored::read(vfs, dir)?.map(|stored| stored.manifest))
    }

    /// Whether the log holds what is nowhere else.
    pub fn check_log(&self, dir: &Path, log: Range<Lsn>) -> Result<()> {
        if log.start > self.log_needed || log.end < self.log_needed {
            let (from, to) = (log.start.0, log.end.0);
            let reason =
                format!("the log holds {from}..{to}, but rows from {} on are in no segment", self.log_needed.0);
            return Err(StorageError::damaged(dir, from, reason));
        }
        Ok(())
    }
}

impl ChunkSet {
    pub fn contains(&self, chunk: ReplicaId) -> bool {
        self.0.range(..=chunk.0).next_back().is_some_and(|(_, end)| chunk.0 < *end)
    }

    pub fn insert(&mut self, chunk: ReplicaId) {
        if self.contains(chunk) {
            return;
        }
        let end = self.0.remove(&(chunk.0 + 1)).unwrap_or(chunk.0 + 1);
        match self.0.range_mut(..chunk.0).next_back() {
            Some((_, before)) if *before == chunk.0 => *before = end,
            _ => drop(self.0.insert(chunk.0, end)),
        }
    }
}
