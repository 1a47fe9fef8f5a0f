//! Idle memory, which caches may borrow. They give it back long before there is `Pressure`, so that no query waits, spills or fails
//! because of a loan.
//!
//! Resident memory is measured before each loan, and again when holders have grown by half of the room that was left then.

use super::limit::{Limit, held_bytes};
use parking_lot::Mutex;
use std::sync::Weak;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Memory is lent while less than so many eighths of the limit are resident. The rest must do for what grows without asking.
const LEND_EIGHTHS: usize = 4;
/// Above so many, it is taken back.
const RECALL_EIGHTHS: usize = 5;

pub(super) static LOANS: Loans = Loans::new();

pub trait Borrower: Send + Sync {
    /// Frees so many bytes, as far as they are borrowed, and returns how many it has freed. The caller may hold any lock of a pool.
    fn give_back(&self, bytes: usize) -> usize;
}

pub(super) struct Loans {
    borrowers: Mutex<Vec<Weak<dyn Borrower>>>,
    /// When holders want more than this together, it is time to measure.
    due_bytes: AtomicUsize,
}

/// Comes before the first call of `borrow`.
pub fn add_borrower(borrower: Weak<dyn Borrower>) {
    let mut borrowers = LOANS.borrowers.lock();
    borrowers.retain(|other| other.strong_count() > 0);
    borrowers.push(borrower);
}

/// Whether a cache may grow by so many bytes. It may be asked to give some back instead, so it must not hold its lock.
pub fn borrow(bytes: usize) -> bool {
    Limit::get().is_some_and(|limit| LOANS.lend(limit, held_bytes(), bytes))
}

impl Loans {
    const fn new() -> Loans {
        Loans { borrowers: Mutex::new(Vec::new()), due_bytes: AtomicUsize::new(usize::MAX) }
    }

    pub(super) fn is_due(&self, wanted_bytes: usize) -> bool {
        wanted_bytes > self.due_bytes.load(Ordering::Relaxed)
    }

    fn lend(&self, limit: &Limit, held_bytes: usize, bytes: usize) -> bool {
        let resident_bytes = (limit.resident_bytes)();
        let used_bytes = resident_bytes.max(held_bytes);
        let is_lent = resident_bytes > 0 && used_bytes + bytes <= limit.bytes / 8 * LEND_EIGHTHS;
        self.settle(limit, held_bytes, if is_lent { used_bytes + bytes } else { used_bytes });
        is_lent
    }

    /// Takes back what is in the way of `more_bytes`, and returns how much that has freed.
    pub(super) fn recall(&self, limit: &Limit, held_bytes: usize, more_bytes: usize) -> usize {
        if !self.is_due(usize::MAX) {
            return 0;
        }
        self.settle(limit, held_bytes, (limit.resident_bytes)().max(held_bytes).saturating_add(more_bytes))
    }

    fn settle(&self, limit: &Limit, held_bytes: usize, used_bytes: usize) -> usize {
        let mark_bytes = limit.bytes / 8 * RECALL_EIGHTHS;
        let (excess_bytes, mut freed_bytes) = (used_bytes.saturating_sub(mark_bytes), 0);
        let borrowers = if excess_bytes > 0 { self.borrowers.lock().clone() } else { Vec::new() };
        for borrower in borrowers.iter().filter_map(Weak::upgrade) {
            freed_bytes += borrower.give_back(excess_bytes.saturating_sub(freed_bytes));
        }
        let due_bytes = match freed_bytes < excess_bytes {
            // Nothing is borrowed any more.
            true => usize::MAX,
            false => held_bytes + mark_bytes.saturating_sub(used_bytes) / 2,
        };
        self.due_bytes.store(due_bytes, Ordering::Relaxed);
        freed_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    struct Cache(Mutex<usize>);

    impl Borrower for Cache {
        fn give_back(&self, bytes: usize) -> usize {
            let mut borrowed = self.0.lock();
            let freed = bytes.min(*borrowed);
            *borrowed -= freed;
            freed
        }
    }

    #[test]
    fn idle_memory_is_lent_and_is_taken_back_when_others_grow() {
        let (loans, limit) = (Loans::new(), Limit { bytes: 800, resident_bytes: || 300 });
        let cache: Arc<dyn Borrower> = Arc::new(Cache(Mutex::new(100)));
        loans.borrowers.lock().push(Arc::downgrade(&cache));
        assert!(!loans.is_due(800), "nothing is measured before the first loan");
        assert!(!loans.lend(&limit, 0, 101) && loans.lend(&limit, 0, 100));
        assert!(!loans.is_due(50) && loans.is_due(51));
        assert_eq!([200, 230, 400].map(|more_bytes| loans.recall(&limit, 0, more_bytes)), [0, 30, 70]);
        assert!(!loans.is_due(800));
        assert!(!loans.lend(&Limit { bytes: 800, resident_bytes: || 0 }, 0, 1), "the system does not say");
    }
}
