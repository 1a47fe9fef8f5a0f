//! The store's memory: chunks, open transactions, and the outcomes of recent ones. No disk access in here.

mod chunk_map;
mod tiers;
mod txn_map;

pub(super) use chunk_map::{ChunkMap, Job};
pub(super) use tiers::Tiers;
pub(super) use txn_map::{Found, TxnMap};

use super::key_index::KeyIndexes;
use super::memory::Memory;
use super::private_segment::{Adopted, Garbage};
use super::relocation::Relocations;
use super::relog::Logging;
use super::staged::StagedChunk;
use crate::agenda::Ranking;
use crate::delta::{Delta, DeltaRows, Retired};
use crate::error::{Result, StorageError};
use crate::manifest::ChunkSet;
use crate::manifest::deletes::{ChunkDeletes, DeletesRecord};
use crate::redo::{Kind, Record, Removal, encode};
use parking_lot::Mutex;
use proto::{ChunkLayout, CommitSeq, NodeIdentity, QueryId, ReplicaId, SubTxn, TxnId};
use roaring::RoaringBitmap;
use segment::Segment;
use segment::address::Part;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::time::Duration;
use wal::Lsn;

/// Outcomes remembered in memory. A coordinator asks within seconds; this is a minute of small transactions.
const ENDED_MAX: usize = 64 << 10;
/// For one chunk. It is more than the queries that run at once.
pub(super) const CTID_READERS_MAX: usize = 1024;
/// Times noted for one `snapshot_age_max`.
const MARKS: u32 = 16;
/// Commits remembered in the manifest, in case the log that holds them is gone.
const COMMITTED_KEPT: usize = 4096;

pub(super) struct State {
    pub(super) identity: Option<NodeIdentity>,
    pub(super) incarnation: u64,
    pub(super) chunks: ChunkMap,
    /// From where on each chunk needs the log, and the chunks whose horizon the manifest may lack. `log_needed` updates both.
    pub(super) log_starts: Ranking<Lsn>,
    pub(super) unlisted_horizons: BTreeSet<ReplicaId>,
    pub(super) dropped: ChunkSet,
    pub(super) txns: TxnMap,
    pub(super) ended: Ended,
    pub(super) epoch_max: u64,
    pub(super) commit_seq_max: CommitSeq,
    /// The last commit of a transaction that began before the store was opened. Nobody knows which rows it has locked.
    pub(super) last_recovered: CommitSeq,
    /// Staged and unsealed rows and removals.
    pub(super) bytes: usize,
    pub(super) memory: Memory,
    pub(super) relocations: Relocations,
    pub(super) garbage: Garbage,
    /// Numbers the batches of unlogged transactions.
    pub(super) unlogged_count: u64,
    /// Which commits were there when, by the store's clock.
    pub(super) marks: VecDeque<(Duration, CommitSeq)>,
    /// No older one is read any more.
    pub(super) oldest_snapshot: CommitSeq,
    /// Only reads of the past use an older one.
    pub(super) oldest_read: CommitSeq,
    /// The youngest commit whose removals left memory with their rows.
    pub(super) vacuumed: CommitSeq,
    /// `vacuumed` when the store was opened: the horizon of chunks of which nothing was left then.
    pub(super) vacuumed_at_start: CommitSeq,
    /// The highest horizon of each table's chunks, where that is above `oldest_snapshot`.
    pub(super) forgotten: BTreeMap<proto::TableId, CommitSeq>,
    /// Chunks of which a file was found damaged or missing, closed ones among them.
    pub(super) damaged: BTreeSet<ReplicaId>,
    /// Chunks whose import is being listed: nothing is staged there meanwhile.
    pub(super) importing: BTreeSet<ReplicaId>,
    pub(super) tiers: Tiers,
}

pub(super) struct Chunk {
    pub(super) layout: ChunkLayout,
    pub(super) delta: Delta,
    pub(super) retired: Retired,
    /// Until then, no seal makes writers wait for the commits in flight: the last one has waited in vain.
    pub(super) undrained_until: Duration,
    /// All committed removals of rows in segments; the delta keeps its own. Shared with readers.
    pub(super) deletes: Arc<ChunkDeletes>,
    /// Those of both that are in no deletes file.
    pub(super) removals: Vec<DeltaRemoval>,
    pub(super) removals_bytes: usize,
    /// The file that has the others.
    pub(super) deletes_file: Option<DeletesRecord>,
    /// Writes in the delta of which every row is removed, by the commit that took the last one.
    pub(super) dead: BTreeSet<(CommitSeq, Part)>,
    /// When the oldest unsealed row or removal came, by the store's clock.
    pub(super) delta_since: Duration,
    /// When the newest one came, and where its commit is in the log.
    pub(super) last_write: (Duration, Lsn),
    /// The last commit that held locks on its rows, and the last one that removed some.
    pub(super) last_locked: CommitSeq,
    pub(super) last_removed: CommitSeq,
    pub(super) sealed_before: Lsn,
    pub(super) segments: Arc<Vec<Arc<Segment>>>,
    /// Those of `segments` that the manifest does not list yet.
    pub(super) adopted: Vec<Adopted>,
    /// Each running scan for addresses holds a clone. The value is one above the newest snapshot of a scan that gave out many
    /// addresses: its statement may use them long after the scan, but not after that snapshot has gone out of use.
    pub(super) address_scans: Arc<AtomicU64>,
    /// Segments whose rows are on the way into others, and cannot be removed until they are there.
    pub(super) moving: BTreeSet<Part>,
    /// So are the rows of the delta that were committed before this position of the log.
    pub(super) moving_before: Lsn,
    /// Somebody may hold addresses of rows; until then, by the store's clock, they are not moved without need.
    pub(super) pinned_until: Duration,
    /// The most recent queries that have read `ColumnId::CTID`, each with the segments that it saw.
    pub(super) ctid_readers: VecDeque<(QueryId, Weak<Vec<Arc<Segment>>>)>,
    /// Rows removed up to here may be gone for good.
    pub(super) horizon: CommitSeq,
    /// Up to which commit it last took rows from another replica.
    pub(super) caught_up: CommitSeq,
    /// A segment cannot be read.
    pub(super) unmergeable: bool,
    /// Found when the store was opened.
    pub(super) damage: Option<Damage>,
}

/// A file without which nobody knows a chunk's rows is missing or damaged: the chunk is closed to readers and writers,
/// neither sealed nor merged, so that its files stay as they are, until it is dropped or the file is put back.
pub(super) struct Damage {
    pub(super) path: PathBuf,
    pub(super) offset: u64,
    pub(super) reason: String,
}

pub(super) struct Txn {
    pub(super) phase: Phase,
    pub(super) logging: Logging,
    pub(super) key_indexes: Arc<Mutex<KeyIndexes>>,
    /// Nothing of it that counts lies before this position of the log.
    pub(super) first_lsn: Lsn,
    /// Calls of `stage` that are writing.
    pub(super) staging: u32,
    /// Its rows and removals. No entry is empty.
    pub(super) staged: BTreeMap<ReplicaId, StagedChunk>,
    /// Only in memory: they end with the transaction.
    pub(super) locks: Vec<RowLock>,
    /// See `Store::predecessor`.
    pub(super) predecessor: CommitSeq,
    pub(super) bytes: usize,
    /// Nothing is staged under lower numbers any more: some of them were discarded.
    pub(super) sub_min: SubTxn,
    pub(super) broken: Option<Broken>,
    /// Found prepared in the log: in doubt until told.
    pub(super) recovered: bool,
}

/// Why a transaction must not commit, unless the sub-transaction is discarded since which that is so.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Broken {
    pub(super) sub: SubTxn,
    pub(super) reason: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Staged,
    Preparing,
    Prepared,
    /// Its commit record lies at or behind `floor`.
    Committing {
        floor: Lsn,
    },
}

#[derive(Clone)]
pub(super) struct StagedWrite {
    pub(super) sub: SubTxn,
    pub(super) chunk: ReplicaId,
    pub(super) layout: ChunkLayout,
    pub(super) rows: Arc<DeltaRows>,
}

#[derive(Clone)]
pub(super) struct StagedRemoval {
    pub(super) sub: SubTxn,
    pub(super) removal: Arc<Removal>,
}

/// A committed removal that no deletes file holds yet.
#[derive(Clone)]
pub(super) struct DeltaRemoval {
    pub(super) removal: Arc<Removal>,
    pub(super) seq: CommitSeq,
    /// The log is needed from here on as long as the removal is not sealed.
    pub(super) first_lsn: Lsn,
    pub(super) commit_lsn: Lsn,
}

/// Rows that nobody else may change.
#[derive(Clone)]
pub(super) struct RowLock {
    pub(super) sub: SubTxn,
    pub(super) chunk: ReplicaId,
    pub(super) rows: Arc<Removal>,
    /// Others may have such a lock too.
    pub(super) shared: bool,
}

impl Chunk {
    pub(super) fn new(layout: ChunkLayout) -> Chunk {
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
            unmergeable: false,
            damage: None,
        }
    }

    /// Notes that the query reads `ColumnId::CTID`. False if rows may have moved since it last did.
    pub(super) fn keeps_ctids(&mut self, query: QueryId) -> bool {
        let now = Arc::downgrade(&self.segments);
        if let Some((_, seen)) = self.ctid_readers.iter().find(|(reader, _)| *reader == query) {
            return seen.ptr_eq(&now);
        }
        self.ctid_readers.truncate(CTID_READERS_MAX - 1);
        self.ctid_readers.push_front((query, now));
        true
    }

    /// Rows of the part; `None` when the chunk does not have it, or no longer.
    pub(super) fn rows_of(&self, part: Part) -> Option<u64> {
        let mut segments = self.segments.iter().map(|segment| &segment.record);
        match part.is_segment() {
            true => segments.find(|record| Part::segment(record.number) == part).map(|record| record.rows),
            false => self.delta.find(part).map(|(_, _, rows)| rows.len() as u64),
        }
    }

    /// # Errors
    /// `Damaged` when the chunk is closed.
    pub(super) fn check(&self) -> Result<()> {
        self.damage.as_ref().map_or(Ok(()), |damage| {
            let reason = format!("{}; its chunk is closed", damage.reason);
            Err(StorageError::damaged(&damage.path, damage.offset, reason))
        })
    }

    /// Whether a committed transaction removed one of the rows.
    pub(super) fn is_any_removed(&self, part: Part, rows: &RoaringBitmap) -> bool {
        match part.is_segment() {
            true => self.deletes.get(&part).is_some_and(|removed| !removed.all().is_disjoint(rows)),
            false => self.delta.is_any_removed(part, rows),
        }
    }

    /// Whether rows are on their way into segments.
    pub(super) fn moves(&self) -> bool {
        !self.moving.is_empty() || self.moving_before > Lsn(0)
    }

    pub(super) fn is_moving(&self, part: Part) -> bool {
        let before = self.moving_before;
        let in_delta = || self.delta.find(part).is_some_and(|(_, write, _)| write.commit_lsn < before);
        self.moving.contains(&part) || before > Lsn(0) && in_delta()
    }

    pub(super) fn end_move(&mut self) {
        self.moving.clear();
        self.moving_before = Lsn(0);
    }

    /// Of the delta, of retired writes and of removals that no deletes file has.
    pub(super) fn delta_bytes(&self) -> usize {
        self.delta.bytes() + self.retired.bytes() + self.removals_bytes
    }

    /// Hides rows from snapshots at or above the commit.
    pub(super) fn remove(&mut self, removal: &Removal, seq: CommitSeq) {
        let there = removal.parts.iter().all(|(part, _)| self.rows_of(*part).is_some());
        assert!(there, "what a transaction removes stays where it is");
        for (part, rows) in removal.parts.iter().filter(|(part, _)| part.is_segment()) {
            Arc::make_mut(Arc::make_mut(&mut self.deletes).entry(*part).or_default()).add(seq, rows);
        }
        self.dead.extend(self.delta.remove(removal, seq));
    }

    /// Whether there is anything that only the log keeps.
    pub(super) fn unsealed(&self) -> bool {
        !self.delta.is_empty() || !self.retired.is_empty() || !self.removals.is_empty() || !self.adopted.is_empty()
    }

    pub(super) fn note_growth(&mut self, now: Duration) {
        if !self.unsealed() {
            self.delta_since = now;
        }
    }
}

impl Txn {
    pub(super) fn new(first_lsn: Lsn) -> Txn {
        Txn {
            phase: Phase::Staged,
            logging: Logging::Logged,
            key_indexes: Arc::default(),
            first_lsn,
            staging: 0,
            staged: BTreeMap::new(),
            locks: Vec::new(),
            predecessor: CommitSeq::ZERO,
            bytes: 0,
            sub_min: SubTxn::FIRST,
            broken: None,
            recovered: false,
        }
    }

    /// It was prepared before a restart, and nobody has told yet how it ended.
    pub(super) fn in_doubt(&self) -> bool {
        self.recovered && self.phase != Phase::Staged
    }

    /// It lacks something since the sub-transaction.
    pub(super) fn break_at(&mut self, sub: SubTxn, reason: &'static str) {
        if self.broken.is_none_or(|broken| sub < broken.sub) {
            self.broken = Some(Broken { sub, reason });
        }
    }

    /// Rows of a chunk that must stay where they are: it removes or locks them.
    pub(super) fn claims(&self, chunk: ReplicaId) -> impl Iterator<Item = &Arc<Removal>> {
        let removals = self.removals(chunk).iter().map(|staged| &staged.removal);
        removals.chain(self.locks.iter().filter(move |lock| lock.chunk == chunk).map(|lock| &lock.rows))
    }

    pub(super) fn removals(&self, chunk: ReplicaId) -> &[StagedRemoval] {
        self.staged.get(&chunk).map(StagedChunk::removals).unwrap_or_default()
    }

    /// The chunks it changes.
    pub(super) fn chunks(&self) -> impl Iterator<Item = ReplicaId> {
        self.staged.keys().copied()
    }

    /// Changes what it has staged in a chunk, and keeps `bytes` true.
    pub(super) fn change(&mut self, chunk: ReplicaId, change: impl FnOnce(&mut StagedChunk)) {
        let staged = self.staged.entry(chunk).or_default();
        self.bytes -= staged.bytes();
        change(staged);
        self.bytes += staged.bytes();
    }

    /// Locks of one subtransaction, chunk and kind share one set.
    pub(super) fn add_lock(&mut self, lock: RowLock) {
        let mut recent = self.locks.iter_mut().rev().take_while(|known| known.sub == lock.sub);
        if let Some(known) = recent.find(|known| known.chunk == lock.chunk && known.shared == lock.shared) {
            self.bytes -= known.rows.bytes;
            Arc::make_mut(&mut known.rows).absorb(&lock.rows);
            self.bytes += known.rows.bytes;
        } else {
            self.bytes += lock.rows.bytes;
            self.locks.push(lock);
        }
    }

    /// After something was taken out of it.
    pub(super) fn recount(&mut self) {
        self.staged.retain(|_, staged| !staged.is_empty());
        let locks = self.locks.iter().map(|lock| lock.rows.bytes);
        self.bytes = self.staged.values().map(StagedChunk::bytes).chain(locks).sum();
    }

    /// The head of a log record of this transaction.
    pub(super) fn record(&self, txn: TxnId, kind: Kind) -> Vec<u8> {
        encode(&Record { txn, first: self.first_lsn, kind })
    }
}

impl State {
    pub(super) fn staged(&self, txn: TxnId, chunk: ReplicaId) -> Option<&StagedChunk> {
        self.txns.get(&txn)?.staged.get(&chunk)
    }

    /// # Errors
    /// `Fenced` when a newer coordinator was here.
    pub(super) fn check_epoch(&self, epoch: u64) -> Result<(), StorageError> {
        let newest = self.epoch_max;
        if epoch < newest { Err(StorageError::Fenced { epoch, newest }) } else { Ok(()) }
    }

    /// # Errors
    /// Why nobody knows the chunk's rows here, or those that the transaction has added.
    pub(super) fn check_readable(&self, id: ReplicaId, reader: Option<TxnId>) -> Result<()> {
        if self.dropped.contains(id) {
            return Err(StorageError::ChunkDropped(id));
        }
        let in_doubt =
            self.txns.unindexed().into_iter().filter(|(_, txn)| txn.in_doubt() && txn.staged.contains_key(&id));
        // The oldest, so that the same state says the same.
        if let Some(txn) = in_doubt.map(|(txn, _)| txn).min() {
            return Err(StorageError::InDoubt { chunk: id, txn });
        }
        if let Some(txn) = reader.filter(|txn| self.ended.get(*txn) == Some(None)) {
            return Err(StorageError::TxnLost(txn));
        }
        self.chunks.get(&id).map_or(Ok(()), Chunk::check)
    }

    /// Rows of the chunk that were removed up to this commit may be gone, even if nothing else is left of it.
    pub(super) fn horizon_of(&self, id: ReplicaId) -> CommitSeq {
        self.chunks.get(&id).map_or(self.vacuumed_at_start, |chunk| chunk.horizon)
    }

    /// Notes the time of the youngest commit, now and then.
    pub(super) fn mark(&mut self, now: Duration, age_max: Duration) {
        if self.marks.back().is_some_and(|(then, _)| now < *then + age_max / MARKS) {
            return;
        }
        self.marks.push_back((now, self.commit_seq_max));
        while self.marks.get(1).is_some_and(|(then, _)| *then + age_max <= now) {
            self.marks.pop_front();
        }
    }

    /// No snapshot in use is older: commits that were there `age_max` ago, or what the coordinator says.
    pub(super) fn horizon(&self, now: Duration, age_max: Duration) -> CommitSeq {
        // The leader keeps this past for its history or a hold, and limits its age itself.
        if self.oldest_snapshot < self.oldest_read {
            return self.oldest_snapshot;
        }
        let old = self.marks.iter().take_while(|(then, _)| *then + age_max <= now);
        old.map(|(_, seq)| *seq).last().unwrap_or(CommitSeq::ZERO).max(self.oldest_snapshot)
    }

    pub(super) fn txns_in(&self, phase: Phase) -> Vec<TxnId> {
        let found = self.txns.iter().filter(|(_, txn)| txn.phase == phase);
        let mut txns = found.map(|(id, _)| *id).collect::<Vec<_>>();
        txns.sort();
        txns
    }
}

/// How recent transactions ended: `Some` committed, `None` aborted or lost. Bounded; the oldest are forgotten first.
#[derive(Default)]
pub(super) struct Ended {
    outcomes: HashMap<TxnId, Option<CommitSeq>>,
    order: VecDeque<TxnId>,
    /// The youngest commits, oldest first.
    commits: VecDeque<(TxnId, CommitSeq)>,
}

impl Ended {
    pub(super) fn insert(&mut self, txn: TxnId, outcome: Option<CommitSeq>) {
        let former = self.outcomes.insert(txn, outcome);
        if let Some(seq) = outcome.filter(|_| former != Some(outcome)) {
            self.commits.push_back((txn, seq));
            self.commits.drain(..self.commits.len().saturating_sub(COMMITTED_KEPT));
        }
        if former.is_some() {
            return;
        }
        self.order.push_back(txn);
        if self.order.len() > ENDED_MAX {
            let oldest = self.order.pop_front().expect("it is not empty");
            self.outcomes.remove(&oldest);
        }
    }

    /// The outer `None`: not remembered.
    pub(super) fn get(&self, txn: TxnId) -> Option<Option<CommitSeq>> {
        self.outcomes.get(&txn).copied()
    }

    /// All of them, oldest first.
    pub(super) fn into_iter(self) -> impl Iterator<Item = (TxnId, Option<CommitSeq>)> {
        let Ended { outcomes, order, .. } = self;
        order.into_iter().map(move |txn| (txn, outcomes[&txn]))
    }

    pub(super) fn committed(&mut self) -> &[(TxnId, CommitSeq)] {
        self.commits.make_contiguous()
    }
}
