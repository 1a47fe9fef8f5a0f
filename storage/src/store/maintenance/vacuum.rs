//! Vacuum: versions of rows that no snapshot shows any more leave memory before they are sealed, so that a small table that
//! is updated all the time stays small. Those in segments are left out when the segments are merged.
//!
//! The log still has them, and their removals behind them. When its beginning is cut off, it may have a removal without
//! the rows: these were gone, and recovery passes over it.

use crate::deletes::{Part, Removal};
use crate::error::StorageError;
use crate::store::Store;
use crate::store::state::{Chunk, State};
use proto::{CommitSeq, TxnId};
use std::collections::BTreeSet;
use std::sync::Arc;
use wal::Lsn;

impl Store {
    /// No older snapshot than this one is read any more, nor will be.
    pub fn advance_horizon(&self, horizon: CommitSeq) -> Result<(), StorageError> {
        self.core.check()?;
        let any = self.core.state.lock().vacuum(horizon);
        if any {
            self.core.changed.notify_all();
        }
        Ok(())
    }
}

impl State {
    /// Whether anything went.
    fn vacuum(&mut self, horizon: CommitSeq) -> bool {
        self.oldest_snapshot = self.oldest_snapshot.max(horizon);
        let mut any = false;
        for id in std::mem::take(&mut self.vacuumable) {
            let Some(chunk) = self.chunks.get_mut(&id) else { continue };
            let bytes = chunk.delta_bytes();
            any |= chunk.vacuum(self.oldest_snapshot);
            self.bytes = self.bytes + chunk.delta_bytes() - bytes;
            self.vacuumed = self.vacuumed.max(chunk.horizon);
            if !chunk.dead.is_empty() {
                self.vacuumable.insert(id);
            }
        }
        any
    }

    /// In recovery, before the transaction commits: what it removes of batches that are not here, and lie before the log's
    /// beginning or before what was sealed of their chunk, had been vacuumed by then.
    pub(in crate::store) fn pass_over_vacuumed(&mut self, txn: TxnId, log_needed: Lsn) {
        let Some(entry) = self.txns.get_mut(&txn) else { return };
        for (id, own) in &mut entry.staged {
            let chunk = self.chunks.get(id);
            let kept_from = chunk.map_or(log_needed, |chunk| chunk.sealed_before.max(log_needed));
            for mut staged in own.take_removals() {
                let is_there = |part: &Part| own.rows_of(*part).or_else(|| chunk?.rows_of(*part)).is_some();
                let gone = |part: &Part| part.is_before(kept_from) && !is_there(part);
                if staged.removal.parts.iter().any(|(part, _)| gone(part)) {
                    let parts = staged.removal.parts.iter().filter(|(part, _)| !gone(part)).cloned().collect();
                    staged.removal = Arc::new(Removal { parts, bytes: staged.removal.bytes });
                }
                own.add_removal(staged);
            }
        }
    }
}

impl Chunk {
    /// Whether anything went.
    fn vacuum(&mut self, horizon: CommitSeq) -> bool {
        let due = self.dead.iter().take_while(|(removed_by, _)| *removed_by <= horizon).copied().collect::<Vec<_>>();
        let Some((last, _)) = due.last() else { return false };
        // A seal in progress counts on finding what it took.
        if self.moves() {
            return false;
        }
        // Whoever comes with an older snapshot all the same must not get a wrong answer.
        self.horizon = self.horizon.max(*last);
        self.dead.retain(|(removed_by, _)| removed_by > last);
        let gone = due.into_iter().map(|(_, part)| part).collect::<BTreeSet<_>>();
        self.delta.forget(&gone);
        let delta = &self.delta;
        let stays = |part: &Part| part.is_segment() || !gone.contains(part) && delta.find(*part).is_some();
        self.removals.retain(|removal| removal.removal.parts.iter().any(|(part, _)| stays(part)));
        self.removals_bytes = self.removals.iter().map(|removal| removal.removal.bytes).sum();
        true
    }
}
