//! Sizes at which the code takes another path. The store's tests have few rows, and lower them to meet all paths.
//!
//! This is not a Cargo feature, because `cargo test --workspace` would turn that on in the server too.

use std::sync::atomic::{AtomicBool, Ordering};

static ARE_LOWERED: AtomicBool = AtomicBool::new(false);

/// Applies to the whole process. Call it before the first row arrives.
pub fn lower_thresholds_for_tests() {
    ARE_LOWERED.store(true, Ordering::Relaxed);
}

#[derive(Clone, Copy)]
pub(crate) struct Threshold {
    pub(crate) usual: usize,
    pub(crate) in_tests: usize,
}

impl Threshold {
    pub(crate) const fn times(self, factor: usize) -> Threshold {
        Threshold { usual: self.usual * factor, in_tests: self.in_tests * factor }
    }

    pub(crate) fn get(self) -> usize {
        if ARE_LOWERED.load(Ordering::Relaxed) { self.in_tests } else { self.usual }
    }
}
