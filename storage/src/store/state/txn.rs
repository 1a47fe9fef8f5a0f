//! What the store keeps in memory of one open transaction: its phase, its staged rows and removals, and its locks.

use crate::delta::DeltaRows;
use crate::redo::{Kind, Record, Removal, encode};
use crate::store::key_index::KeyIndexes;
use crate::store::relog::Logging;
use crate::store::staged::StagedChunk;
use parking_lot::Mutex;
use proto::{ChunkLayout, CommitSeq, ReplicaId, SubTxn, TxnId};
use std::collections::BTreeMap;
use std::sync::Arc;
use wal::Lsn;

pub(in crate::store) struct Txn {
    pub(in crate::store) phase: Phase,
    pub(in crate::store) logging: Logging,
    pub(in crate::store) key_indexes: Arc<Mutex<KeyIndexes>>,
    /// Nothing of it that counts lies before this position of the log.
    pub(in crate::store) first_lsn: Lsn,
    /// Calls of `stage` that are writing.
    pub(in crate::store) staging: u32,
    /// Its rows and removals. No entry is empty.
    pub(in crate::store) staged: BTreeMap<ReplicaId, StagedChunk>,
    /// Only in memory: they end with the transaction.
    pub(in crate::store) locks: Vec<RowLock>,
    /// See `Store::predecessor`.
    pub(in crate::store) predecessor: CommitSeq,
    pub(in crate::store) bytes: usize,
    /// Nothing is staged under lower numbers any more: some of them were discarded.
    pub(in crate::store) sub_min: SubTxn,
    pub(in crate::store) broken: Option<Broken>,
    /// Found prepared in the log: in doubt until told.
    pub(in crate::store) recovered: bool,
}

/// Why a transaction must not commit, unless the sub-transaction is discarded since which that is so.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::store) struct Broken {
    pub(in crate::store) sub: SubTxn,
    pub(in crate::store) reason: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::store) enum Phase {
    Staged,
    Preparing,
    Prepared,
    /// Its commit record lies at or behind `floor`.
    Committing {
        floor: Lsn,
    },
}

#[derive(Clone)]
pub(in crate::store) struct StagedWrite {
    pub(in crate::store) sub: SubTxn,
    pub(in crate::store) chunk: ReplicaId,
    pub(in crate::store) layout: ChunkLayout,
    pub(in crate::store) rows: Arc<DeltaRows>,
}

#[derive(Clone)]
pub(in crate::store) struct StagedRemoval {
    pub(in crate::store) sub: SubTxn,
    pub(in crate::store) removal: Arc<Removal>,
}

/// Rows that nobody else may change.
#[derive(Clone)]
pub(in crate::store) struct RowLock {
    pub(in crate::store) sub: SubTxn,
    pub(in crate::store) chunk: ReplicaId,
    pub(in crate::store) rows: Arc<Removal>,
    /// Others may have such a lock too.
    pub(in crate::store) shared: bool,
}

impl Txn {
    pub(in crate::store) fn new(first_lsn: Lsn) -> Txn {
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
    pub(in crate::store) fn in_doubt(&self) -> bool {
        self.recovered && self.phase != Phase::Staged
    }

    /// It lacks something since the sub-transaction.
    pub(in crate::store) fn break_at(&mut self, sub: SubTxn, reason: &'static str) {
        if self.broken.is_none_or(|broken| sub < broken.sub) {
            self.broken = Some(Broken { sub, reason });
        }
    }

    /// Rows of a chunk that must stay where they are: it removes or locks them.
    pub(in crate::store) fn claims(&self, chunk: ReplicaId) -> impl Iterator<Item = &Arc<Removal>> {
        let removals = self.removals(chunk).iter().map(|staged| &staged.removal);
        removals.chain(self.locks.iter().filter(move |lock| lock.chunk == chunk).map(|lock| &lock.rows))
    }

    pub(in crate::store) fn removals(&self, chunk: ReplicaId) -> &[StagedRemoval] {
        self.staged.get(&chunk).map(StagedChunk::removals).unwrap_or_default()
    }

    /// The chunks it changes.
    pub(in crate::store) fn chunks(&self) -> impl Iterator<Item = ReplicaId> {
        self.staged.keys().copied()
    }

    /// Changes what it has staged in a chunk, and keeps `bytes` true.
    pub(in crate::store) fn change(&mut self, chunk: ReplicaId, change: impl FnOnce(&mut StagedChunk)) {
        let staged = self.staged.entry(chunk).or_default();
        self.bytes -= staged.bytes();
        change(staged);
        self.bytes += staged.bytes();
    }

    /// Locks of one subtransaction, chunk and kind share one set.
    pub(in crate::store) fn add_lock(&mut self, lock: RowLock) {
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
    pub(in crate::store) fn recount(&mut self) {
        self.staged.retain(|_, staged| !staged.is_empty());
        let locks = self.locks.iter().map(|lock| lock.rows.bytes);
        self.bytes = self.staged.values().map(StagedChunk::bytes).chain(locks).sum();
    }

    /// The head of a log record of this transaction.
    pub(in crate::store) fn record(&self, txn: TxnId, kind: Kind) -> Vec<u8> {
        encode(&Record { txn, first: self.first_lsn, kind })
    }
}
