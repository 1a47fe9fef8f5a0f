//! The memory of dictionaries, watermarks and the indexes of blocks. They outlive transactions and seals, so each counts itself.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Default)]
pub(super) struct Budget {
    used: AtomicUsize,
    pub(super) max: usize,
}

impl Budget {
    pub(super) fn new(max: usize) -> Budget {
        Budget { used: AtomicUsize::new(0), max }
    }

    pub(super) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }
}

/// Bytes that count as used until it is dropped.
pub(super) struct Charge {
    pub(super) budget: Arc<Budget>,
    bytes: usize,
}

impl Charge {
    pub(super) fn new(budget: &Arc<Budget>) -> Charge {
        Charge { budget: Arc::clone(budget), bytes: 0 }
    }

    pub(super) fn resize(&mut self, bytes: usize) {
        // The sum wraps around if the charge shrinks.
        self.budget.used.fetch_add(bytes.wrapping_sub(self.bytes), Ordering::Relaxed);
        self.bytes = bytes;
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.resize(0);
    }
}
