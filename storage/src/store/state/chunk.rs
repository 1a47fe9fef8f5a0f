//! What the store keeps in memory of one chunk: its delta, its segments, its removals, and who needs its rows to stay in place.

use crate::delta::{Delta, Retired};
use crate::error::{Result, StorageError};
use crate::manifest::deletes::{ChunkDeletes, DeletesRecord};
use crate::redo::Removal;
use crate::store::private_segment::Adopted;
use proto::purge::{Columns, DroppedColumns};
use proto::{ChunkLayout, CommitSeq, QueryId};
use roaring::RoaringBitmap;
use segment::Segment;
use segment::address::Part;
use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::time::Duration;
use wal::Lsn;

/// For one chunk. It is more than the queries that run at once.
pub(in crate::store) const CTID_READERS_MAX: usize = 1024;

pub(in crate::store) struct Chunk {
    pub(in crate::store) layout: ChunkLayout,
    pub(in crate::store) delta: Delta,
    pub(in crate::store) retired: Retired,
    /// Until then, no seal makes writers wait for the commits in flight: the last one has waited in vain.
    pub(in crate::store) undrained_until: Duration,
    /// All committed removals of rows in segments; the delta keeps its own. Shared with readers.
    pub(in crate::store) deletes: Arc<ChunkDeletes>,
    /// Those of both that are in no deletes file.
    pub(in crate::store) removals: Vec<DeltaRemoval>,
    pub(in crate::store) removals_bytes: usize,
    /// The file that has the others.
    pub(in crate::store) deletes_file: Option<DeletesRecord>,
    /// Writes in the delta of which every row is removed, by the commit that took the last one.
    pub(in crate::store) dead: BTreeSet<(CommitSeq, Part)>,
    /// When the oldest unsealed row or removal came, by the store's clock.
    pub(in crate::store) delta_since: Duration,
    /// When the newest one came, and where its commit is in the log.
    pub(in crate::store) last_write: (Duration, Lsn),
    /// The last commit that held locks on its rows, and the last one that removed some.
    pub(in crate::store) last_locked: CommitSeq,
    pub(in crate::store) last_removed: CommitSeq,
    pub(in crate::store) sealed_before: Lsn,
    pub(in crate::store) segments: Arc<Vec<Arc<Segment>>>,
    /// Those of `segments` that the manifest does not list yet.
    pub(in crate::store) adopted: Vec<Adopted>,
    /// Each running scan for addresses holds a clone. The value is one above the newest snapshot of a scan that gave out many
    /// addresses: its statement may use them long after the scan, but not after that snapshot has gone out of use.
    pub(in crate::store) address_scans: Arc<AtomicU64>,
    /// Segments whose rows are on the way into others, and cannot be removed until they are there.
    pub(in crate::store) moving: BTreeSet<Part>,
    /// So are the rows of the delta that were committed before this position of the log.
    pub(in crate::store) moving_before: Lsn,
    /// Somebody may hold addresses of rows; until then, by the store's clock, they are not moved without need.
    pub(in crate::store) pinned_until: Duration,
    /// The most recent queries that have read `ColumnId::CTID`, each with the segments that it saw.
    pub(in crate::store) ctid_readers: VecDeque<(QueryId, Weak<Vec<Arc<Segment>>>)>,
    /// Rows removed up to here may be gone for good.
    pub(in crate::store) horizon: CommitSeq,
    /// Up to which commit it last took rows from another replica.
    pub(in crate::store) caught_up: CommitSeq,
    pub(in crate::store) dropped: DroppedColumns,
    /// Dropped columns that a survey has found in none of its rows, so that the next one need not open its segments.
    pub(in crate::store) absent_columns: Columns,
    /// A segment cannot be read.
    pub(in crate::store) unmergeable: bool,
    /// Since when a compaction is due, and gives way to those who remove rows or hold their addresses.
    pub(in crate::store) compaction_held_since: Option<Duration>,
    /// Until then no compaction begins, because the work of the last one was lost.
    pub(in crate::store) compaction_paused_until: Duration,
    /// Found when the store was opened.
    pub(in crate::store) damage: Option<Damage>,
}

/// A file without which nobody knows a chunk's rows is missing or damaged: the chunk is closed to readers and writers,
/// neither sealed nor merged, so that its files stay as they are, until it is dropped or the file is put back.
pub(in crate::store) struct Damage {
    pub(in crate::store) path: PathBuf,
    pub(in crate::store) offset: u64,
    pub(in crate::store) reason: String,
}

/// A committed removal that no deletes file holds yet.
#[derive(Clone)]
pub(in crate::store) struct DeltaRemoval {
    pub(in crate::store) removal: Arc<Removal>,
    pub(in crate::store) seq: CommitSeq,
    /// The log is needed from here on as long as the removal is not sealed.
    pub(in crate::store) first_lsn: Lsn,
    pub(in crate::store) commit_lsn: Lsn,
}

impl Chunk {
    pub(in crate::store) fn new(layout: ChunkLayout) -> Chunk {
        Chunk {
            layout,
            delta: Delta::default(),
            retired: Retired::default(),
            undrained_until: Duration::ZERO,
            deletes: Arc::default(),
            removals: Vec::new(),
            removals_bytes: 0,
            deletes_file: None,
            dead: BTreeSet::new(),
            delta_since: Duration::ZERO,
            last_write: (Duration::ZERO, Lsn(0)),
            last_locked: CommitSeq::ZERO,
            last_removed: CommitSeq::ZERO,
            sealed_before: Lsn(0),
            segments: Arc::default(),
            adopted: Vec::new(),
            address_scans: Arc::default(),
            moving: BTreeSet::new(),
            moving_before: Lsn(0),
            pinned_until: Duration::ZERO,
            ctid_readers: VecDeque::new(),
            horizon: CommitSeq::ZERO,
            caught_up: CommitSeq::ZERO,
            dropped: DroppedColumns::default(),
            absent_columns: Columns::new(),
            unmergeable: false,
            compaction_held_since: None,
            compaction_paused_until: Duration::ZERO,
            damage: None,
        }
    }

    /// Notes that the query reads `ColumnId::CTID`. False if rows may have moved since it last did.
    pub(in crate::store) fn keeps_ctids(&mut self, query: QueryId) -> bool {
        let now = Arc::downgrade(&self.segments);
        if let Some((_, seen)) = self.ctid_readers.iter().find(|(reader, _)| *reader == query) {
            return seen.ptr_eq(&now);
        }
        self.ctid_readers.truncate(CTID_READERS_MAX - 1);
        self.ctid_readers.push_front((query, now));
        true
    }

    /// Rows of the part; `None` when the chunk does not have it, or no longer.
    pub(in crate::store) fn rows_of(&self, part: Part) -> Option<u64> {
        let mut segments = self.segments.iter().map(|segment| &segment.record);
        match part.is_segment() {
            true => segments.find(|record| Part::segment(record.number) == part).map(|record| record.rows),
            false => self.delta.find(part).map(|(_, _, rows)| rows.len() as u64),
        }
    }

    /// # Errors
    /// `Damaged` when the chunk is closed.
    pub(in crate::store) fn check(&self) -> Result<()> {
        self.damage.as_ref().map_or(Ok(()), |damage| {
            let reason = format!("{}; its chunk is closed", damage.reason);
            Err(StorageError::damaged(&damage.path, damage.offset, reason))
        })
    }

    /// Whether a committed transaction removed one of the rows.
    pub(in crate::store) fn is_any_removed(&self, part: Part, rows: &RoaringBitmap) -> bool {
        match part.is_segment() {
            true => self.deletes.get(&part).is_some_and(|removed| !removed.all().is_disjoint(rows)),
            false => self.delta.is_any_removed(part, rows),
        }
    }

    /// Whether rows are on their way into segments.
    pub(in crate::store) fn moves(&self) -> bool {
        !self.moving.is_empty() || self.moving_before > Lsn(0)
    }

    pub(in crate::store) fn is_moving(&self, part: Part) -> bool {
        let before = self.moving_before;
        let in_delta = || self.delta.find(part).is_some_and(|(_, write, _)| write.commit_lsn < before);
        self.moving.contains(&part) || before > Lsn(0) && in_delta()
    }

    pub(in crate::store) fn end_move(&mut self) {
        self.moving.clear();
        self.moving_before = Lsn(0);
    }

    /// Of the delta, of retired writes and of removals that no deletes file has.
    pub(in crate::store) fn delta_bytes(&self) -> usize {
        self.delta.bytes() + self.retired.bytes() + self.removals_bytes
    }

    /// Hides rows from snapshots at or above the commit.
    pub(in crate::store) fn remove(&mut self, removal: &Removal, seq: CommitSeq) {
        let there = removal.parts.iter().all(|(part, _)| self.rows_of(*part).is_some());
        assert!(there, "what a transaction removes stays where it is");
        for (part, rows) in removal.parts.iter().filter(|(part, _)| part.is_segment()) {
            Arc::make_mut(Arc::make_mut(&mut self.deletes).entry(*part).or_default()).add(seq, rows);
        }
        self.dead.extend(self.delta.remove(removal, seq));
    }

    /// Whether there is anything that only the log keeps.
    pub(in crate::store) fn unsealed(&self) -> bool {
        !self.delta.is_empty() || !self.retired.is_empty() || !self.removals.is_empty() || !self.adopted.is_empty()
    }

    pub(in crate::store) fn note_growth(&mut self, now: Duration) {
        if !self.unsealed() {
            self.delta_since = now;
        }
    }
}
