//! Taking back a part of an open transaction: what was staged under some of its sub-transactions.
//!
//! Numbers only grow, so that it is always the end of the transaction that goes. Memory forgets it first and the log
//! learns it then: till the record is there, the transaction cannot vote, and without it it would be lost in a crash as a
//! whole. Who takes the place of a discarded row or removal in between comes earlier in the log, and is not disturbed by
//! it: at recovery the discarded ones are gone before their transaction votes.

use super::private_segment::Garbage;
use super::spill::rows_under;
use super::state::{Phase, State, Txn};
use super::{Core, Store, refused};
use crate::error::{Result, StorageError};
use crate::redo::{Kind, RowSet};
use parking_lot::MutexGuard;
use proto::failpoint::Bug;
use proto::{ScanTally, SubTxn, TxnId, failpoint};
use std::ops::Range;

impl Store {
    /// Forgets rows, removals and keys that the transaction staged under these numbers; later ones under them are refused.
    /// A transaction that lacked changes of one of them is whole again. In the log on return, not durable. Idempotent.
    ///
    /// # Errors
    /// For a transaction that is not known here, has voted or is being staged. After a full disk it can be repeated, or
    /// the transaction aborted.
    pub fn discard(&self, txn: TxnId, subs: Range<SubTxn>) -> Result<(), StorageError> {
        let core = &self.core;
        core.check()?;
        core.see_epoch(txn)?;
        let head = {
            let mut state = core.state.lock();
            let spilled = core.spilled_under(&mut state, txn, &subs)?;
            let entry = core.discardable(&mut state, txn)?;
            entry.staging += 1;
            let logged = if Bug::RollbackNotLogged.is_on() { subs.end..subs.end } else { subs.clone() };
            let head = entry.record(txn, Kind::Discard(logged));
            let _guard = core.stop_on_panic();
            state.discard(txn, &subs, &spilled);
            head
        };
        core.changed.notify_all();
        let appended = core.append_log(&[&head]);
        failpoint::pass("d11");
        let mut state = core.state.lock();
        let Some(entry) = state.txns.get_mut(&txn) else {
            return Err(StorageError::TxnLost(txn));
        };
        entry.staging -= 1;
        appended.map(drop).inspect_err(|_| entry.break_at(subs.start, "could not be taken back to a savepoint"))
    }
}

impl Core {
    /// The rows of these subtransactions in private segments that have others too. Releases the lock while it reads.
    fn spilled_under(&self, state: &mut MutexGuard<'_, State>, txn: TxnId, subs: &Range<SubTxn>) -> Result<RowSet> {
        let mut spilled = RowSet::new();
        loop {
            let staged = self.discardable(state, txn)?.staged.iter();
            let split =
                staged.flat_map(|(id, staged)| staged.split_by(subs).map(move |private| (*id, private.clone())));
            let unread = split.filter(|(_, private)| !spilled.contains_key(&private.part())).collect::<Vec<_>>();
            if unread.is_empty() {
                return Ok(spilled);
            }
            MutexGuard::unlocked(state, || -> Result<()> {
                for (id, private) in unread {
                    if let Some(open) = self.open_segment(id, &private.segment, &ScanTally::default())? {
                        spilled.insert(private.part(), rows_under(id, &open, subs)?);
                    }
                }
                Ok(())
            })?;
        }
    }

    fn discardable<'a>(&self, state: &'a mut State, txn: TxnId) -> Result<&'a mut Txn> {
        let Some(entry) = state.txns.get_mut(&txn) else {
            return Err(StorageError::TxnLost(txn));
        };
        match entry.phase {
            Phase::Staged if entry.staging == 0 => Ok(entry),
            Phase::Staged => Err(refused(txn, "is busy with another call")),
            _ => Err(refused(txn, "has voted already")),
        }
    }
}

impl State {
    /// Forgets what a transaction staged under these numbers, where there is such a transaction.
    pub(super) fn discard(&mut self, txn: TxnId, subs: &Range<SubTxn>, spilled: &RowSet) {
        let Some(entry) = self.txns.get_mut(&txn) else { return };
        let before = entry.bytes;
        entry.discard(subs, spilled, &self.garbage);
        self.bytes = self.bytes + entry.bytes - before;
    }
}

impl Txn {
    fn discard(&mut self, subs: &Range<SubTxn>, spilled: &RowSet, garbage: &Garbage) {
        self.staged.values_mut().for_each(|staged| staged.discard(subs, spilled, garbage));
        self.locks.retain(|lock| !subs.contains(&lock.sub));
        self.recount();
        self.broken = self.broken.filter(|broken| !subs.contains(&broken.sub));
        self.sub_min = self.sub_min.max(subs.end);
    }
}
