//! The limit of the whole process. The pools add up to more than the budget, because few workloads fill several, and they miss
//! some allocations. So resident memory is measured whenever a holder grows by another MiB.
//!
//! There is no pressure while the others hold little, whatever is resident. Neither waiting nor a refusal would free anything then.

use super::loans::LOANS;
use crate::{Error, Result, SqlState};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const STEP_BYTES: usize = 1 << 20;
const MEASURE_INTERVAL: Duration = Duration::from_millis(50);
/// Up to one part of the limit in so many is little.
const LITTLE_PART: usize = 16;
/// Pressure is high within one part of the limit in so many.
const HIGH_PART: usize = 8;

static LIMIT: OnceLock<Limit> = OnceLock::new();
static HELD_BYTES: AtomicUsize = AtomicUsize::new(0);

pub struct Limit {
    pub bytes: usize,
    /// Zero where the system does not say.
    pub resident_bytes: fn() -> usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    Low,
    /// Work waits or spills if it can.
    High,
    /// Other work is refused, unless it is small.
    Critical,
}

/// Memory that counts against the limit until this is dropped.
#[derive(Debug, Default)]
pub struct Held(usize);

pub(super) fn held_bytes() -> usize {
    HELD_BYTES.load(Ordering::Relaxed)
}

impl Limit {
    /// Only the first call counts. Without one, pressure is always low.
    pub fn set(self) {
        LIMIT.get_or_init(|| self);
    }

    pub fn get() -> Option<&'static Limit> {
        LIMIT.get()
    }

    /// Takes back from caches what is in the way of `more_bytes`, and returns how much that has freed.
    pub fn recall_loans(&self, more_bytes: usize) -> usize {
        LOANS.recall(self, held_bytes(), more_bytes)
    }

    /// `freed_bytes` were freed a moment ago, and the allocator still has them.
    fn pressure(&self, held_bytes: usize, own_bytes: usize, more_bytes: usize, freed_bytes: usize) -> Pressure {
        if held_bytes.saturating_sub(own_bytes) <= self.bytes / LITTLE_PART {
            return Pressure::Low;
        }
        // Memory that is held may not have been allocated yet.
        match (self.resident_bytes)().saturating_sub(freed_bytes).max(held_bytes).saturating_add(more_bytes) {
            bytes if bytes > self.bytes => Pressure::Critical,
            bytes if bytes > self.bytes - self.bytes / HIGH_PART => Pressure::High,
            _ => Pressure::Low,
        }
    }
}

impl Pressure {
    pub fn now() -> Pressure {
        Pressure::of_growth(0, STEP_BYTES)
    }

    /// For somebody who holds `own_bytes` and wants more.
    pub fn of_growth(own_bytes: usize, more_bytes: usize) -> Pressure {
        let limit = LIMIT.get().filter(|_| more_bytes >= STEP_BYTES - own_bytes % STEP_BYTES);
        let Some(limit) = limit else { return Pressure::Low };
        let held_bytes = held_bytes();
        let pressure = limit.pressure(held_bytes, own_bytes, more_bytes, 0);
        if pressure == Pressure::Low && !LOANS.is_due(held_bytes.saturating_add(more_bytes)) {
            return pressure;
        }
        match limit.recall_loans(more_bytes) {
            0 => pressure,
            freed_bytes => limit.pressure(held_bytes, own_bytes, more_bytes, freed_bytes),
        }
    }

    /// Waits while `measure` says that it is critical. The caller bounds the wait.
    pub async fn eased(measure: impl Fn() -> Pressure) {
        while measure() == Pressure::Critical {
            tokio::time::sleep(MEASURE_INTERVAL).await;
        }
    }

    /// # Errors
    /// `53200` if it is critical.
    pub fn check(self, purpose: &str) -> Result<()> {
        if self < Pressure::Critical {
            return Ok(());
        }
        Err(Error::new(SqlState::OUT_OF_MEMORY, format!("out of memory for {purpose}"))
            .detail("The process has used up its memory budget.")
            .hint("Try again when less is running, or raise --memory."))
    }
}

impl Held {
    pub fn new(bytes: usize) -> Held {
        let mut held = Held(0);
        held.resize(bytes);
        held
    }

    pub fn resize(&mut self, bytes: usize) {
        if bytes != self.0 {
            HELD_BYTES.fetch_add(bytes.wrapping_sub(self.0), Ordering::Relaxed);
            self.0 = bytes;
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pressure_follows_resident_and_held_memory_and_spares_a_lone_holder() {
        let limit = Limit { bytes: 1600, resident_bytes: || 1300 };
        let levels = [100, 101, 301].map(|more_bytes| limit.pressure(500, 0, more_bytes, 0));
        assert_eq!(levels, [Pressure::Low, Pressure::High, Pressure::Critical]);
        assert_eq!(limit.pressure(1600, 0, 1, 0), Pressure::Critical);
        assert_eq!(limit.pressure(500, 400, 301, 0), Pressure::Low);
        assert_eq!(limit.pressure(500, 0, 301, 201), Pressure::Low);
    }
}
