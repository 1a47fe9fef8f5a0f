//! Write memory: which transaction spills, and which write waits.
//!
//! - A transaction whose rows exceed its share spills in the background. At twice the share, its next write does the work.
//! - When staged rows together take half of the memory, the largest transaction spills, idle or not. Seals free the rest.
//! - The last eighth is for small transactions. Others wait in the order of their arrival, for a bounded time.
//! - A write is in memory before it is admitted, so one of any size is admitted while there is any room.
//! - While sealing is behind, large writes are delayed, so that a long load does not fill all of the memory.
//! - Dictionaries and watermarks take up to two fifths, and leave that much less to large transactions.

use super::state::{State, Txn};
use super::{Core, StoreOptions};
use crate::error::{Result, StorageError};
use parking_lot::MutexGuard;
use proto::{TxnId, in_place};
use std::time::Duration;

/// The parts of the write memory: a transaction's share, the room of small transactions, and the size of a small one.
const SHARE_PART: usize = 4;
const RESERVED_PART: usize = 8;
const SMALL_PART: usize = 64;
/// A write waits so many times as long for memory that seals will free. On a busy machine they are slow, but they end.
const SEAL_PATIENCE: u32 = 12;
/// The longest delay of a write while sealing is behind.
const DELAY_MAX: Duration = Duration::from_millis(250);
/// Finding the transaction that should spill visits all of them. Writes pay for each visit with so many bytes.
const VISIT_BYTES: usize = 256;

#[derive(Default)]
pub(super) struct Memory {
    /// One entry for each write that waits, oldest first.
    pub(super) waiters: Vec<TxnId>,
    /// How far the last write went beyond the room that is open to all. Small transactions do not pay for that.
    excess_bytes: usize,
    /// Admitted since a write last looked for a transaction that should spill.
    unchecked_bytes: usize,
    /// A seal is running, and much more is due.
    pub(super) is_behind: bool,
    /// The unsealed bytes of all chunks when the sealing thread last looked for work.
    pub(super) reviewed_bytes: usize,
}

pub(super) fn intake_bytes_max(options: &StoreOptions) -> usize {
    options.delta_bytes_max / 5 * 2
}

impl Core {
    pub(super) fn share_bytes(&self) -> usize {
        self.options.spill_bytes.min(self.options.delta_bytes_max / SHARE_PART)
    }

    /// The transaction that should spill now.
    pub(super) fn over_share(&self, state: &State) -> Option<TxnId> {
        let (max, open) = (self.options.delta_bytes_max, state.bytes.saturating_sub(state.chunks.delta_bytes()));
        // Mostly all transactions together are small, and the chunks that they have written to need no look.
        if state.bytes <= self.share_bytes() || open <= self.share_bytes() && 2 * open + self.intakes.bytes() <= max {
            return None;
        }
        let (mut largest, mut spillable, mut fixed) = (None, 0, self.intakes.bytes());
        for (txn, entry) in state.txns.iter() {
            let bytes = entry.spillable_bytes();
            largest = largest.max(Some((bytes, *txn)));
            spillable += bytes;
            fixed += entry.bytes.saturating_sub(bytes);
        }
        let is_crowded = spillable > (max.saturating_sub(fixed) / 2).max(max / SMALL_PART);
        largest.filter(|(bytes, _)| is_crowded || *bytes > self.share_bytes()).map(|(_, txn)| txn)
    }

    /// After a write: wakes the sealing thread if a transaction should spill.
    pub(super) fn check_shares(&self, state: &mut State, txn: TxnId) {
        let is_large = state.txns.get(&txn).is_some_and(|entry| entry.bytes > self.share_bytes());
        if is_large || state.memory.unchecked_bytes >= state.txns.len() * VISIT_BYTES {
            state.memory.unchecked_bytes = 0;
            if self.over_share(state).is_some() {
                self.wake.try_send(()).ok();
            }
        }
    }

    /// Whether a transaction that would then have so many bytes is admitted at once.
    pub(super) fn has_room(&self, state: &State, txn: Option<TxnId>, txn_bytes: usize) -> bool {
        let max = self.options.delta_bytes_max;
        match txn_bytes <= max / SMALL_PART {
            true => state.bytes < max + state.memory.excess_bytes,
            false => {
                state.bytes + self.intakes.bytes() < self.open_bytes()
                    && state.memory.waiters.first().is_none_or(|first| Some(*first) == txn)
            }
        }
    }

    /// The room that is open to all.
    fn open_bytes(&self) -> usize {
        self.options.delta_bytes_max - self.options.delta_bytes_max / RESERVED_PART
    }

    /// Gives sealing some time if it is behind.
    pub(super) fn delay_write(&self) {
        let delay = DELAY_MAX.min(self.options.stage_wait_max);
        in_place::blocking(|| {
            self.changed.wait_while_for(&mut self.state.lock(), |state| state.memory.is_behind, delay)
        });
    }

    /// Counts `bytes` more as used, once there is room.
    ///
    /// # Errors
    /// `DeltaFull` when the wait is over; those of `spill`.
    pub(super) fn reserve(&self, txn: TxnId, bytes: usize) -> Result<()> {
        let is_far_over = |entry: &Txn| entry.spillable_bytes() > 2 * self.share_bytes();
        let own = |state: &State| state.txns.get(&txn).is_some_and(is_far_over).then_some(txn);
        let mut state = self.state.lock();
        while own(&state).is_some() && MutexGuard::unlocked(&mut state, || in_place::blocking(|| self.spill(own)))? {}
        let txn_bytes = bytes + state.txns.get(&txn).map_or(0, |entry| entry.bytes);
        if !self.has_room(&state, Some(txn), txn_bytes) {
            state.memory.waiters.push(txn);
            let waited = in_place::blocking(|| self.wait_for_room(&mut state, txn, txn_bytes));
            let at = state.memory.waiters.iter().position(|waiter| *waiter == txn).expect("it was added above");
            state.memory.waiters.remove(at);
            self.changed.notify_all();
            waited?;
        }
        if state.bytes < self.open_bytes() {
            state.memory.excess_bytes = (state.bytes + bytes).saturating_sub(self.open_bytes());
        }
        state.bytes += bytes;
        state.memory.unchecked_bytes += bytes;
        Ok(())
    }

    fn wait_for_room(&self, state: &mut MutexGuard<'_, State>, txn: TxnId, txn_bytes: usize) -> Result<()> {
        let (since, mut patience) = (self.clock.elapsed(), 1);
        let mut timed_out = false;
        while !self.has_room(state, Some(txn), txn_bytes) {
            if self.pressed(state) {
                patience = SEAL_PATIENCE;
            }
            let deadline = since + self.options.stage_wait_max * patience;
            let left = deadline.checked_sub(self.clock.elapsed()).filter(|_| !timed_out);
            let Some(left) = left else { return Err(self.full(state)) };
            self.wake.try_send(()).ok();
            let has_spilled = self.over_share(state).is_some()
                && MutexGuard::unlocked(state, || self.spill(|state| self.over_share(state)))?;
            if !has_spilled && !self.has_room(state, Some(txn), txn_bytes) {
                timed_out = self.changed.wait_for(state, left).timed_out();
            }
            self.check()?;
        }
        Ok(())
    }

    fn full(&self, state: &State) -> StorageError {
        let committed = state.chunks.delta_bytes();
        let open = state.bytes.saturating_sub(committed);
        let mut holders = format!(
            "Committed rows that wait to be sealed hold {} kB, and open transactions hold {} kB.",
            committed >> 10,
            open >> 10
        );
        if let Some((bytes, txn)) = state.txns.iter().map(|(txn, entry)| (entry.bytes, *txn)).max() {
            holders += &format!(" The largest is transaction {txn}, with {} kB.", bytes >> 10);
        }
        StorageError::DeltaFull { max: self.options.delta_bytes_max, holders }
    }
}
