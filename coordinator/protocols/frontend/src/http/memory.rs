//! What a request holds of a pool. Requests that share an account are one charge to the pool, so together they get no more than a
//! single request could, and the pool's margin is left to other accounts.

use parking_lot::Mutex;
use proto::budget::{Charge, Pool};
use proto::{Error, Result, SqlState};
use std::sync::Arc;

/// A request takes this much ahead, so that most growth does not lock its account.
const STEP_BYTES: usize = 64 << 10;
/// A request is too large if it overdraws an account although it holds this many times as much as all the others in it.
/// Otherwise it would be sent again for as long as its role writes anything else.
const DOMINANCE_MIN: usize = 16;

pub struct Account {
    charge: Charge,
    bytes: usize,
}

impl Account {
    pub fn new(pool: &'static Pool) -> Arc<Mutex<Account>> {
        Arc::new(Mutex::new(Account { charge: pool.empty_charge(), bytes: 0 }))
    }
}

/// Counts against its account until it is dropped.
pub struct Memory {
    account: Arc<Mutex<Account>>,
    bytes: usize,
    reserved_bytes: usize,
}

impl Memory {
    pub fn new(account: Arc<Mutex<Account>>) -> Memory {
        Memory { account, bytes: 0, reserved_bytes: 0 }
    }

    /// # Errors
    /// `54000` if the request is too large, and `53200` if others hold too much.
    #[inline]
    pub fn grow(&mut self, more_bytes: usize) -> Result<()> {
        let bytes = self.bytes.saturating_add(more_bytes);
        if bytes > self.reserved_bytes {
            self.reserve(bytes.saturating_add(STEP_BYTES))?;
        }
        self.bytes = bytes;
        Ok(())
    }

    pub fn shrink(&mut self, fewer_bytes: usize) {
        self.bytes = self.bytes.saturating_sub(fewer_bytes);
        if self.reserved_bytes - self.bytes > 2 * STEP_BYTES {
            self.release(self.bytes);
        }
    }

    /// Appends to a list, and counts the list's growth.
    ///
    /// # Errors
    /// As `grow`.
    #[inline]
    pub fn push<T>(&mut self, list: &mut Vec<T>, item: T) -> Result<()> {
        if list.len() == list.capacity() {
            self.grow(size_of_val(list.as_slice()))?;
        }
        list.push(item);
        Ok(())
    }

    /// Moves the memory out, and leaves none, in the same account.
    pub fn take(&mut self) -> Memory {
        let empty = Memory::new(Arc::clone(&self.account));
        std::mem::replace(self, empty)
    }

    fn reserve(&mut self, bytes: usize) -> Result<()> {
        let mut account = self.account.lock();
        let others_bytes = account.bytes - self.reserved_bytes;
        account.charge.grow(bytes - self.reserved_bytes).map_err(|error| {
            if error.code == SqlState::PROGRAM_LIMIT_EXCEEDED && others_bytes > bytes / DOMINANCE_MIN {
                Error::new(SqlState::OUT_OF_MEMORY, "other requests of this role hold too much memory")
                    .hint("Send fewer at a time, or raise --memory.")
            } else {
                error
            }
        })?;
        account.bytes = others_bytes + bytes;
        self.reserved_bytes = bytes;
        Ok(())
    }

    fn release(&mut self, kept_bytes: usize) {
        let (mut account, fewer_bytes) = (self.account.lock(), self.reserved_bytes - kept_bytes);
        account.charge.shrink(fewer_bytes);
        account.bytes -= fewer_bytes;
        self.reserved_bytes = kept_bytes;
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        self.release(0);
    }
}
