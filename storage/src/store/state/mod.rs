//! The store's memory: chunks, open transactions, and the outcomes of recent ones. No disk access in here.

mod chunk;
mod chunk_map;
mod logged_removals;
mod tiers;
mod txn;
mod txn_map;

pub(super) use chunk::{CTID_READERS_MAX, Chunk, Damage, DeltaRemoval};
pub(super) use chunk_map::{ChunkMap, Job};
pub(super) use tiers::Tiers;
pub(super) use txn::{Phase, RowLock, StagedRemoval, StagedWrite, Txn};
pub(super) use txn_map::{Found, TxnMap};

use super::memory::Memory;
use super::private_segment::Garbage;
use super::relocation::Relocations;
use super::staged::StagedChunk;
use crate::agenda::Ranking;
use crate::error::{Result, StorageError};
use crate::manifest::ChunkSet;
use proto::{CommitSeq, NodeIdentity, ReplicaId, TxnId};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::Duration;
use wal::Lsn;

/// Outcomes remembered in memory. A coordinator asks within seconds; this is a minute of small transactions.
const ENDED_MAX: usize = 64 << 10;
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
    pub(super) logged_removals: logged_removals::LoggedRemovals,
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
        // The oldest, so that the same state says the same.
        if let Some(txn) = self.txns.oldest_unindexed(|txn| txn.in_doubt() && txn.staged.contains_key(&id)) {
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
