//! What the end of a transaction does to the store's memory, at work and in recovery alike.

use super::private_segment::Adopted;
use super::state::{Chunk, DeltaRemoval, StagedRemoval, State};
use proto::{CommitSeq, TxnId};
use std::sync::Arc;
use std::time::Duration;
use wal::Lsn;

impl State {
    /// A part of which a transaction removes rows that are neither in the delta nor in a listed segment. There is none,
    /// but in a directory whose files do not belong together.
    pub(super) fn lacking(&self, txn: TxnId, commit_lsn: Lsn) -> Option<i64> {
        self.txns.get(&txn)?.staged.iter().find_map(|(id, own)| {
            let chunk = self.chunks.get(id);
            if chunk.is_some_and(|chunk| commit_lsn < chunk.sealed_before) || self.dropped.contains(*id) {
                return None;
            }
            let mut parts = own.removed().keys().copied();
            let lacking = parts.find(|part| own.rows_of(*part).or_else(|| chunk?.rows_of(*part)).is_none());
            lacking.map(|part| part.0)
        })
    }

    /// Makes a transaction's changes visible from `seq` on. Those of dropped chunks, and those that are in segments and
    /// deletes files already, go nowhere.
    pub(super) fn apply(&mut self, txn: TxnId, seq: CommitSeq, commit_lsn: Lsn, now: Duration) {
        let Some(ended) = self.txns.remove(&txn) else { return };
        self.bytes -= ended.bytes;
        assert!(!ended.is_unlogged(), "a transaction is logged before it commits");
        let first_lsn = ended.first_lsn;
        for (id, mut staged) in ended.staged {
            assert!(staged.arriving().next().is_none(), "a transaction whose rows are not in the log cannot commit");
            if self.dropped.contains(id) {
                staged.segments().iter().for_each(|private| self.garbage.add(private.segment.path()));
                continue;
            }
            if !staged.removals().is_empty() {
                self.logged_removals.note(id, seq, commit_lsn);
            }
            if let Some(layout) = staged.layout().filter(|_| self.chunks.get(&id).is_none()) {
                let horizon = self.vacuumed_at_start;
                self.chunks.insert(id, Chunk { horizon, ..Chunk::new(layout.clone()) });
            }
            let Some(chunk) = self.chunks.get_mut(&id).filter(|chunk| commit_lsn >= chunk.sealed_before) else {
                continue;
            };
            let before = chunk.delta_bytes();
            chunk.note_growth(now);
            chunk.last_write = (now, commit_lsn);
            if let Some(layout) = staged.layout().filter(|layout| **layout != chunk.layout) {
                chunk.layout = layout.clone();
            }
            for segment in staged.segments().iter().map(|private| private.segment.committed(seq)) {
                Arc::make_mut(&mut chunk.segments).push(Arc::clone(&segment));
                chunk.adopted.push(Adopted { segment, first_lsn, commit_lsn });
            }
            staged.blocks().iter().for_each(|block| chunk.delta.push(block.committed(seq, first_lsn, commit_lsn)));
            for StagedRemoval { removal, .. } in staged.take_removals() {
                chunk.remove(&removal, seq);
                chunk.last_removed = chunk.last_removed.max(seq);
                chunk.removals_bytes += removal.bytes;
                chunk.removals.push(DeltaRemoval { removal, seq, first_lsn, commit_lsn });
            }
            self.bytes = self.bytes + chunk.delta_bytes() - before;
        }
        if ended.recovered {
            self.last_recovered = self.last_recovered.max(seq);
        }
        for lock in &ended.locks {
            if let Some(chunk) = self.chunks.get_mut(&lock.chunk) {
                chunk.last_locked = chunk.last_locked.max(seq);
            }
        }
        self.commit_seq_max = self.commit_seq_max.max(seq);
        self.ended.insert(txn, Some(seq));
    }

    /// Forgets a transaction that did not commit.
    pub(super) fn forget(&mut self, txn: TxnId) {
        if let Some(ended) = self.txns.remove(&txn) {
            self.bytes -= ended.bytes;
            ended.segments().for_each(|private| self.garbage.add(private.segment.path()));
        }
        self.ended.insert(txn, None);
    }
}
