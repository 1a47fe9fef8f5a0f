//! The memory budget of this process, from which its caches and buffers take their bounds.
//!
//! Like the allocator, it belongs to the process. The binary sets it before it builds anything; libraries and tests run without one.
//! What a client can make large is counted in a `pool` before it is allocated.

mod pool;

pub use pool::{ARRAYS, Charge, PATTERNS, Pool, READS, WRITES};

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering};

static BYTES: AtomicUsize = AtomicUsize::new(usize::MAX);
static BUFFERED_BYTES: AtomicUsize = AtomicUsize::new(0);

pub fn set(bytes: usize) {
    BYTES.store(bytes, Ordering::Relaxed);
}

/// The budget divided by `divisor`, but within `bytes`. Without a budget it is the end of that range.
pub fn share(divisor: usize, bytes: RangeInclusive<usize>) -> usize {
    (BYTES.load(Ordering::Relaxed) / divisor).clamp(*bytes.start(), *bytes.end())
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
