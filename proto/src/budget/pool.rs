//! Shares of the budget for what requests take outside of a query's operators. Memory is charged first and allocated afterwards.

use super::{Held, Pressure};
use crate::{Error, Result, SqlState};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Regular expressions and JSON paths, while they are compiled and used.
pub static PATTERNS: Pool = Pool::new("patterns", 8, 96 << 20..=2 << 30);
/// The elements of large arrays, while they are read from their text or binary form.
pub static ARRAYS: Pool = Pool::new("the elements of arrays", 4, 128 << 20..=4 << 30);
/// What the work of all allowances has made.
pub(super) static EXPANSIONS: Pool = Pool::new("plans and computed values", 4, 256 << 20..=64 << 30);
/// The bodies of writes, and the rows that are made of them. The least size holds an OpenTelemetry Collector's default batch of
/// histograms, and the greatest keeps a column of texts within Arrow's offsets.
pub static WRITES: Pool = Pool::new("requests that write", 4, 256 << 20..=2 << 30);
/// The bodies and the answers of all other HTTP requests.
pub static READS: Pool = Pool::new("requests that read", 4, 128 << 20..=2 << 30);

/// All charges together may exceed a pool by an eighth, so that a request which is too large learns that even while others run.
/// Charges up to this size may exceed it by a quarter, so that a few large ones cannot stop all others.
const SMALL_BYTES_MAX: usize = 2 << 20;

#[derive(Debug)]
pub struct Pool {
    purpose: &'static str,
    /// The arguments of [`super::share`].
    divisor: usize,
    bytes: RangeInclusive<usize>,
    reserved_bytes: AtomicUsize,
}

/// Memory that counts against a pool until this is dropped.
#[derive(Debug)]
pub struct Charge {
    pool: &'static Pool,
    bytes: usize,
    /// A little more than `bytes`, so that most growth does not touch the pool.
    reserved_bytes: usize,
    held: Held,
}

impl Pool {
    pub const fn new(purpose: &'static str, divisor: usize, bytes: RangeInclusive<usize>) -> Pool {
        Pool { purpose, divisor, bytes, reserved_bytes: AtomicUsize::new(0) }
    }

    pub fn empty_charge(&'static self) -> Charge {
        Charge { pool: self, bytes: 0, reserved_bytes: 0, held: Held::default() }
    }

    /// # Errors
    /// As [`Charge::grow`].
    pub fn charge(&'static self, bytes: usize) -> Result<Charge> {
        let mut charge = self.empty_charge();
        charge.grow(bytes)?;
        Ok(charge)
    }
}

impl Charge {
    /// # Errors
    /// `54000` if the whole pool is too small, and `53200` if others hold too much of it. The charge then stays as it was.
    #[inline]
    pub fn grow(&mut self, more_bytes: usize) -> Result<()> {
        let bytes = self.bytes.saturating_add(more_bytes);
        if bytes > self.reserved_bytes {
            self.reserve(bytes)?;
        }
        self.bytes = bytes;
        Ok(())
    }

    pub fn shrink(&mut self, fewer_bytes: usize) {
        self.bytes = self.bytes.saturating_sub(fewer_bytes);
        if self.bytes < self.reserved_bytes / 2 {
            self.pool.reserved_bytes.fetch_sub(self.reserved_bytes - self.bytes, Ordering::Relaxed);
            self.reserved_bytes = self.bytes;
            self.held.resize(self.bytes);
        }
    }

    /// Moves the charge out, and leaves an empty one of the same pool.
    pub fn take(&mut self) -> Charge {
        let empty = self.pool.empty_charge();
        std::mem::replace(self, empty)
    }

    fn reserve(&mut self, bytes: usize) -> Result<()> {
        let Pool { purpose, divisor, bytes: range, reserved_bytes } = self.pool;
        let pool_bytes = super::share(*divisor, range.clone());
        if bytes > pool_bytes {
            let text = format!("the request needs more than the {} MiB of memory for {purpose}", pool_bytes >> 20);
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text).hint("Make it smaller, or raise --memory."));
        }
        let more_bytes = (bytes + bytes / 16).min(pool_bytes) - self.reserved_bytes;
        if bytes > SMALL_BYTES_MAX {
            Pressure::of_growth(self.reserved_bytes, more_bytes).check(purpose)?;
        }
        let bytes_max = pool_bytes + pool_bytes / if bytes <= SMALL_BYTES_MAX { 4 } else { 8 };
        if reserved_bytes.fetch_add(more_bytes, Ordering::Relaxed) + more_bytes > bytes_max {
            reserved_bytes.fetch_sub(more_bytes, Ordering::Relaxed);
            let text = format!("out of memory for {purpose}");
            return Err(Error::new(SqlState::OUT_OF_MEMORY, text).hint("Send fewer at a time, or raise --memory."));
        }
        self.reserved_bytes += more_bytes;
        self.held.resize(self.reserved_bytes);
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        if self.reserved_bytes > 0 {
            self.pool.reserved_bytes.fetch_sub(self.reserved_bytes, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_pool_asks_large_charges_to_come_again_and_admits_small_ones() {
        static POOL: Pool = Pool::new("a test", 1, 16 << 20..=16 << 20);
        assert_eq!(POOL.charge(usize::MAX).unwrap_err().code, SqlState::PROGRAM_LIMIT_EXCEEDED);
        let mut all = POOL.charge(16 << 20).unwrap();
        assert_eq!(all.grow(1).unwrap_err().code, SqlState::PROGRAM_LIMIT_EXCEEDED);
        assert_eq!(POOL.charge(3 << 20).unwrap_err().code, SqlState::OUT_OF_MEMORY);
        POOL.charge(1 << 20).unwrap();
        all.shrink(12 << 20);
        POOL.charge(8 << 20).unwrap();
        drop(all.take());
        assert_eq!(POOL.reserved_bytes.load(Ordering::Relaxed), 0);
    }
}
