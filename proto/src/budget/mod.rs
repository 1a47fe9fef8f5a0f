//! The memory budget of this process, from which its caches and buffers take their bounds.
//!
//! Like the allocator, it belongs to the process. The binary sets it before it builds anything; libraries and tests run without one.
//! What a client can make large is counted in a `pool` before it is allocated. All pools together stay within the `limit`.
//! An `allowance` bounds work whose size shows only as it goes. Caches get `loans` of memory that is idle.

pub mod allowance;
mod limit;
mod loans;
mod pool;

pub use limit::{Held, Limit, Pressure};
pub use loans::{Borrower, add_borrower, borrow};
pub use pool::{ARRAYS, Charge, PATTERNS, Pool, READS, WRITES};

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering};

/// What a load holds with the smallest blocks.
const LOAD_BYTES_MIN: usize = 512 << 10;

static BYTES: AtomicUsize = AtomicUsize::new(usize::MAX);
static BUFFERED_BYTES: AtomicUsize = AtomicUsize::new(0);
static LOADS_COUNT: AtomicUsize = AtomicUsize::new(0);

pub fn set(bytes: usize) {
    BYTES.store(bytes, Ordering::Relaxed);
}

/// The budget divided by `divisor`, but within `bytes`. Without a budget it is the end of that range.
pub fn share(divisor: usize, bytes: RangeInclusive<usize>) -> usize {
    (BYTES.load(Ordering::Relaxed) / divisor).clamp(*bytes.start(), *bytes.end())
}

/// A load that is under way. It holds several blocks between its client and the nodes, so many loads take smaller blocks. They do not
/// wait for each other, because one client may feed several in turn.
pub struct Load {
    _blocks: Held,
}

impl Load {
    pub fn begin() -> Load {
        LOADS_COUNT.fetch_add(1, Ordering::Relaxed);
        Load { _blocks: Held::new(LOAD_BYTES_MIN) }
    }

    /// How much input to gather for the next block.
    pub fn block_bytes(&self, bytes_max: usize) -> usize {
        share(128 * LOADS_COUNT.load(Ordering::Relaxed).max(1), 32 << 10..=bytes_max)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        LOADS_COUNT.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Rows that a load holds on their way to the nodes. It counts against what all loads of the process may hold, until it is dropped.
pub struct Buffered(usize);

impl Buffered {
    pub fn new(bytes: usize) -> Buffered {
        BUFFERED_BYTES.fetch_add(bytes, Ordering::Relaxed);
        Buffered(bytes)
    }

    /// Without room, a load holds only what it needs to make progress.
    pub fn has_room() -> bool {
        BUFFERED_BYTES.load(Ordering::Relaxed) < share(32, 0..=usize::MAX)
    }
}

impl Drop for Buffered {
    fn drop(&mut self) {
        BUFFERED_BYTES.fetch_sub(self.0, Ordering::Relaxed);
    }
}
