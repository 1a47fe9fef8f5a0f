//! Whether rows may be removed: nobody else removes them, and they are where the remover saw them.
//!
//! Looked at under the state lock, with the removal registered before the lock is given up. Who finds a row removed by a
//! transaction that is still open waits for its end, and looks again.

use super::Core;
use super::state::{RowLock, StagedWrite, State};
use crate::deletes::{Part, Removal};
use crate::error::{Result, StorageError};
use parking_lot::MutexGuard;
use proto::{ReplicaId, SubTxn, TxnId};
use roaring::RoaringBitmap;
use std::sync::Arc;
use std::time::Duration;

/// What one `stage` adds.
pub(super) struct Staging {
    pub(super) sub: SubTxn,
    /// With their index in the log record.
    pub(super) writes: Vec<(usize, StagedWrite)>,
    pub(super) removals: Vec<(ReplicaId, Arc<Removal>)>,
    pub(super) locks: Vec<RowLock>,
    pub(super) bytes: usize,
}

/// Why a change cannot be registered yet.
pub(super) struct Busy {
    pub(super) chunk: ReplicaId,
    /// `None`: rows are on their way into segments.
    pub(super) holder: Option<TxnId>,
}

impl Core {
    /// Waits until the changes stand in nobody's way.
    ///
    /// # Errors
    /// The look's own; `LockTimeout` after `lock_wait_max` since the given time, or `holder_wait_max`.
    pub(super) fn wait_while_busy(
        &self,
        state: &mut MutexGuard<State>,
        txn: TxnId,
        since: Duration,
        mut look: impl FnMut(&State) -> Result<Option<Busy>>,
    ) -> Result<()> {
        loop {
            let Some(Busy { chunk, holder }) = look(state)? else { return Ok(()) };
            assert_ne!(holder, Some(txn), "no transaction waits for itself");
            let wait_max = if holder.is_some() { self.options.holder_wait_max } else { self.options.lock_wait_max };
            let left = wait_max.saturating_sub(self.clock.elapsed().saturating_sub(since));
            let timed_out = left == Duration::ZERO || self.changed.wait_for(state, left).timed_out();
            self.check()?;
            if timed_out {
                return match look(state)? {
                    Some(_) => Err(StorageError::LockTimeout { chunk, holder }),
                    None => Ok(()),
                };
            }
        }
    }

    /// `None`: all rows can be removed, or locked; `shared`: with others.
    pub(super) fn removal_busy(
        &self,
        state: &State,
        txn: TxnId,
        id: ReplicaId,
        removal: &Removal,
        shared: bool,
    ) -> Result<Option<Busy>> {
        let own = state.staged(txn, id);
        let chunk = state.chunks.get(&id);
        for (part, rows) in &removal.parts {
            let held = own.and_then(|own| own.rows_of(*part)).or_else(|| chunk?.rows_of(*part));
            let held = held.ok_or(StorageError::Conflict(id))?;
            if rows.max().is_some_and(|row| u64::from(row) >= held) {
                return Err(StorageError::BadWrite(format!("part {} of chunk {id} has {held} rows", part.0)));
            }
            if chunk.is_some_and(|chunk| chunk.is_moving(*part)) {
                return Ok(Some(Busy { chunk: id, holder: None }));
            }
            if chunk.is_some_and(|chunk| chunk.is_any_removed(*part, rows)) {
                return Err(StorageError::Conflict(id));
            }
            if let Some(holder) = claimant(state, txn, id, *part, rows, shared) {
                return Ok(Some(Busy { chunk: id, holder: Some(holder) }));
            }
        }
        Ok(None)
    }
}

/// Another open transaction that removes or locks one of the rows.
fn claimant(state: &State, txn: TxnId, id: ReplicaId, part: Part, rows: &RoaringBitmap, shared: bool) -> Option<TxnId> {
    let others = state.txns.iter().filter(|(other, _)| **other != txn);
    let mut claiming = others.filter(|(_, entry)| {
        let removed = entry.staged.get(&id).and_then(|staged| staged.removed().get(&part));
        let locked = entry.locks.iter().filter(|lock| lock.chunk == id && !(shared && lock.shared));
        removed.into_iter().chain(locked.filter_map(|lock| lock.rows.of(part))).any(|other| !other.is_disjoint(rows))
    });
    claiming.next().map(|(other, _)| *other)
}
