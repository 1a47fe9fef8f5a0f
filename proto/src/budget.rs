//! The memory budget of this process, from which its caches and buffers take their bounds.
//!
//! Like the allocator, it belongs to the process. The binary sets it before it builds anything; libraries and tests run without one.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering};

static BYTES: AtomicUsize = AtomicUsize::new(usize::MAX);

pub fn set(bytes: usize) {
    BYTES.store(bytes, Ordering::Relaxed);
}

/// The budget divided by `divisor`, but within `bytes`. Without a budget it is the end of that range.
pub fn share(divisor: usize, bytes: RangeInclusive<usize>) -> usize {
    (BYTES.load(Ordering::Relaxed) / divisor).clamp(*bytes.start(), *bytes.end())
}
