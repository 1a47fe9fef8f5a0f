//! Vacuum: versions of rows that no snapshot shows any more leave memory before they are sealed, so that a small table that
//! is updated all the time stays small. Those in segments are left out when the segments are merged. Versions that only the
//! history shows are retired (`delta::Retired`).
//!
//! The log still has them, and their removals behind them. When its beginning is cut off, it may have a removal without
//! the rows: these were gone, and recovery passes over it.
//!
//! Doubtful cases
//! - A horizon arrives late or twice. The store keeps the highest one, so nothing more is forgotten.
//! - A reader comes with an older snapshot. The chunk's horizon rises under the same lock, so the read is refused.

use crate::agenda::{Point, Watch};
use crate::error::StorageError;
use crate::redo::Removal;
use crate::store::Store;
use crate::store::state::{Chunk, Job, State};
use proto::{CommitSeq, TxnId};
use segment::address::Part;
use std::collections::BTreeSet;
use std::sync::Arc;
use wal::Lsn;

impl Store {
    /// No snapshot older than `horizon` is read any more, nor will be. Only reads of the past use one older than `oldest_read`.
    pub fn advance_horizon(&self, horizon: CommitSeq, oldest_read: CommitSeq) -> Result<(), StorageError> {
        self.core.check()?;
        let mut state = self.core.state.lock();
        let _guard = self.core.stop_on_panic();
        state.oldest_snapshot = state.oldest_snapshot.max(horizon);
        state.oldest_read = state.oldest_snapshot.max(oldest_read);
        let watch = self.core.watch(&state);
        if state.vacuum(&watch) {
            self.core.changed.notify_all();
        }
        Ok(())
    }
}

impl State {
    /// Whether memory was freed.
    fn vacuum(&mut self, watch: &Watch) -> bool {
        let bytes_before = self.bytes;
        for id in self.chunks.take_agenda(Job::Vacuum, watch) {
            if self.chunks.get(&id).is_some_and(|chunk| chunk.needs_vacuum(watch))
                && let Some(chunk) = self.chunks.get_mut(&id)
            {
                let bytes = chunk.delta_bytes();
                self.vacuumed = self.vacuumed.max(chunk.vacuum(self.oldest_snapshot, self.oldest_read));
                self.bytes = self.bytes + chunk.delta_bytes() - bytes;
            }
            self.chunks.defer(Job::Vacuum, id, watch);
        }
        self.bytes < bytes_before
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
    fn needs_vacuum(&self, watch: &Watch) -> bool {
        let has_dead = self.dead.first().is_some_and(|(seq, _)| watch.has_reached(Point::OldestRead(*seq)));
        let has_expired = self.retired.first_expiry().is_some_and(|seq| watch.has_reached(Point::Horizon(seq)));
        // A seal in progress counts on finding what it took.
        !self.moves() && (has_dead || has_expired)
    }

    /// Returns the last commit whose removals have gone with their rows.
    fn vacuum(&mut self, horizon: CommitSeq, oldest_read: CommitSeq) -> CommitSeq {
        let mut forgotten = self.retired.expire(horizon).unwrap_or_default();
        let (mut gone, mut retiring) = (BTreeSet::new(), BTreeSet::new());
        while let Some(&(removed_by, part)) = self.dead.first().filter(|(removed_by, _)| *removed_by <= oldest_read) {
            self.dead.pop_first();
            gone.insert(part);
            if removed_by <= horizon {
                forgotten = forgotten.max(removed_by);
            } else {
                retiring.insert(part);
            }
        }
        assert!(forgotten <= horizon, "vacuum keeps what a snapshot at the horizon shows");
        // Whoever comes with an older snapshot all the same must not get a wrong answer.
        self.horizon = self.horizon.max(forgotten);
        if gone.is_empty() {
            return forgotten;
        }
        let (blocks, mut removals) = (self.delta.only(&retiring), Vec::new());
        self.delta.forget(&gone);
        self.removals.retain(|it| {
            let mut parts = it.removal.parts.iter().map(|(part, _)| *part);
            // Recovery may leave a removal without rows.
            if parts.len() > 0 && !parts.clone().any(|part| !part.is_segment() && gone.contains(&part)) {
                return true;
            }
            removals
                .extend(parts.clone().any(|part| retiring.contains(&part)).then_some((it.first_lsn, it.commit_lsn)));
            let stays = parts.any(|part| part.is_segment() || self.delta.find(part).is_some());
            self.removals_bytes -= if stays { 0 } else { it.removal.bytes };
            stays
        });
        self.retired.add(blocks, removals, horizon);
        forgotten
    }
}
