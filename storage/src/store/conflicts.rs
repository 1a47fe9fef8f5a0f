//! Whether rows may be removed: nobody else removes them, and they are where the remover saw them.
//!
//! Looked at under the state lock, with the removal registered before the lock is given up. Who finds a row removed by a
//! transaction that is still open waits for its end, and looks again.
//!
//! A commit frees its rows and keys here before snapshots show it, and a store does not learn when they do. So it names that
//! commit to the next holder, whose gateway waits until it is visible.

use super::state::{RowLock, StagedWrite, State, Txn};
use super::{Core, Store};
use crate::error::{Result, StorageError};
use crate::redo::Removal;
use parking_lot::MutexGuard;
use proto::{ChunkWrite, CommitSeq, ReplicaId, SubTxn, TxnId, WriteKind, in_place};
use roaring::RoaringBitmap;
use segment::address::Part;
use std::sync::Arc;
use std::time::Duration;

/// What one `stage` adds.
pub(super) struct Staging {
    pub(super) sub: SubTxn,
    /// The sequence of a commit that comes with its rows.
    pub(super) seq: Option<CommitSeq>,
    /// With their index in the log record.
    pub(super) writes: Vec<(usize, StagedWrite)>,
    pub(super) removals: Vec<(ReplicaId, Arc<Removal>)>,
    /// The chunks whose rows it has named by their identities.
    pub(super) identified: Vec<ReplicaId>,
    pub(super) locks: Vec<RowLock>,
    /// Each new row has all its keys from rows that `removals` has. The check of the keys finds that out.
    pub(super) keeps_keys: bool,
    pub(super) bytes: usize,
}

impl Staging {
    pub(super) fn chunks(&self) -> impl Iterator<Item = ReplicaId> {
        let claimed = self.removals.iter().map(|(chunk, _)| *chunk).chain(self.locks.iter().map(|lock| lock.chunk));
        self.writes.iter().map(|(_, write)| write.chunk).chain(claimed)
    }

    /// A statement that reads an earlier state of its transaction knows the rows that it has removed since by their addresses. It
    /// would take one that has moved for another row, and give it a second successor.
    ///
    /// # Errors
    /// `OldAddress` if it has the address of a row that the transaction removes already.
    pub(super) fn check_removed_once(&self, state: &State, txn: TxnId) -> Result<()> {
        for (chunk, removal) in self.removals.iter().filter(|(chunk, _)| !self.identified.contains(chunk)) {
            let Some(own) = state.staged(txn, *chunk) else { continue };
            for (part, rows) in &removal.parts {
                if own.removed().get(part).is_some_and(|removed| !removed.is_disjoint(rows)) {
                    return Err(StorageError::OldAddress(*chunk));
                }
            }
        }
        Ok(())
    }

    /// The last commit that may have held its rows or keys. It is known by chunks, so it may have held only others.
    ///
    /// Whoever has read a row sees the commit that wrote it. So updates of different rows that keep their keys never wait
    /// for each other's commits.
    pub(super) fn predecessor(&self, state: &State) -> CommitSeq {
        let claimed = self.removals.iter().map(|(chunk, _)| *chunk).chain(self.locks.iter().map(|lock| lock.chunk));
        let locked = claimed.filter_map(|id| Some(state.chunks.get(&id)?.last_locked.max(state.last_recovered)));
        let keyed = self.writes.iter().filter(|(_, write)| !self.keeps_keys && !write.layout.keys.is_empty());
        let removed = keyed.filter_map(|(_, write)| Some(state.chunks.get(&write.chunk)?.last_removed));
        locked.chain(removed).fold(CommitSeq::ZERO, CommitSeq::max)
    }

    /// Whether a commit with a later sequence may have freed its rows or keys. A snapshot between the two would show a key twice.
    pub(super) fn is_overtaken(&self, state: &State) -> bool {
        let keyed = self.writes.iter().filter(|(_, write)| !write.layout.keys.is_empty());
        let removed = keyed.filter_map(|(_, write)| Some(state.chunks.get(&write.chunk)?.last_removed));
        self.seq.is_some_and(|seq| seq < removed.fold(self.predecessor(state), CommitSeq::max))
    }
}

impl Store {
    /// The last commit that may have held rows or keys which the open transaction has taken here.
    pub fn predecessor(&self, txn: TxnId) -> CommitSeq {
        self.core.state.lock().txns.get(&txn).map_or(CommitSeq::ZERO, |entry| entry.predecessor)
    }

    /// Whether the open transaction has added all rows whose addresses the write has. Nobody else can then change them.
    pub(crate) fn are_own(&self, txn: TxnId, claim: &ChunkWrite) -> bool {
        let Ok(rows) = Removal::decode(&claim.body) else { return false };
        let state = self.core.state.lock();
        state
            .staged(txn, claim.chunk)
            .is_some_and(|own| rows.parts.iter().all(|(part, _)| own.rows_of(*part).is_some()))
    }

    /// Checks that no other transaction removes or has removed the rows whose addresses the writes have. It takes nothing, and
    /// ignores locks.
    ///
    /// # Errors
    /// `LockTimeout` names an open transaction that removes one. If there is none, `Conflict` says that one was removed or moved.
    pub fn check_unremoved(&self, txn: TxnId, writes: &[ChunkWrite]) -> Result<(), StorageError> {
        self.core.check()?;
        let mut changed = None;
        for write in writes {
            let (id, mut wanted) = (write.chunk, Arc::new(Removal::decode(&write.body)?));
            let state = self.core.state.lock();
            state.relocations.translate(id, &mut wanted);
            for (part, rows) in &wanted.parts {
                if state.staged(txn, id).is_some_and(|own| own.rows_of(*part).is_some()) {
                    continue;
                }
                let others = state.txns.near_rows(id, *part, rows).into_iter().filter(|(other, _)| *other != txn);
                let mut removed =
                    others.filter_map(|(other, entry)| Some((other, entry.staged.get(&id)?.removed().get(part)?)));
                if let Some((holder, _)) = removed.find(|(_, removed)| !removed.is_disjoint(rows)) {
                    return Err(StorageError::LockTimeout { chunk: id, holder: Some(holder) });
                }
                let are_there = state.chunks.get(&id).is_some_and(|chunk| {
                    chunk.rows_of(*part) > rows.max().map(u64::from) && !chunk.is_any_removed(*part, rows)
                });
                if !are_there {
                    changed = Some(id);
                }
            }
        }
        changed.map_or(Ok(()), |id| Err(StorageError::Conflict(id)))
    }

    /// The addresses among those of the `locks` that other open transactions hold. A row that has moved is not among them.
    ///
    /// # Errors
    /// `BadWrite` for a body without addresses.
    pub fn held(&self, txn: TxnId, locks: &[ChunkWrite]) -> Result<Vec<(i64, i64, i64)>, StorageError> {
        self.core.check()?;
        let mut held = Vec::new();
        for lock in locks {
            let (id, wanted, shared) = (lock.chunk, Removal::decode(&lock.body)?, lock.kind == WriteKind::Share);
            let state = self.core.state.lock();
            for (part, rows) in &wanted.parts {
                let others = state.txns.near_rows(id, *part, rows).into_iter().filter(|(other, _)| *other != txn);
                let claims = others.flat_map(|(_, entry)| claimed(entry, id, *part, shared));
                let found = claims.fold(RoaringBitmap::new(), |found, other| found | (other & rows));
                held.extend(found.iter().map(|row| (i64::from(id.0), part.0, i64::from(row))));
            }
        }
        Ok(held)
    }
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
            let timed_out =
                left == Duration::ZERO || in_place::blocking(|| self.changed.wait_for(state, left)).timed_out();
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
            let held = held.ok_or(StorageError::OldAddress(id))?;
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
    let mut others = state.txns.near_rows(id, part, rows).into_iter().filter(|(other, _)| *other != txn);
    let found = others.find(|(_, entry)| claimed(entry, id, part, shared).any(|other| !other.is_disjoint(rows)));
    found.map(|(other, _)| other)
}

/// The rows of the part that the transaction removes or locks. A `shared` lock meets no other shared lock.
fn claimed(entry: &Txn, id: ReplicaId, part: Part, shared: bool) -> impl Iterator<Item = &RoaringBitmap> {
    let removed = entry.staged.get(&id).and_then(|staged| staged.removed().get(&part));
    let locked = entry.locks.iter().filter(move |lock| lock.chunk == id && !(shared && lock.shared));
    removed.into_iter().chain(locked.filter_map(move |lock| lock.rows.of(part)))
}
