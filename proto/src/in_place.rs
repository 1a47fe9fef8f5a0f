//! Work in place: on a thread that serves connections, because a change of threads costs as much as a short statement.
//!
//! Nobody knows beforehand whether such work will need the disk, a busy lock or a long computation. So each of these is wrapped in
//! [`blocking`], which does nothing on other threads. Work that has effects then hands the thread's other tasks over ([`run`]). Work that
//! only reads is given up, and its caller repeats it elsewhere ([`attempt`]).
//!
//! Invariants
//! - An attempt is given up by unwinding, so that nobody takes that for a fault of the disk or of a value. Code that it may reach
//!   catches no panic, and leaves shared state whole wherever it calls `blocking`.

use crate::test_mode::Threshold;
use parking_lot::{Mutex, MutexGuard};
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

/// How long work may compute in place, or wait for a lock. Tests run unoptimized code on a busy machine, so they need more
/// time to take the same way.
pub const TIME_MAX: Threshold<Duration> =
    Threshold { usual: Duration::from_millis(1), in_tests: Duration::from_millis(24) };

#[derive(Clone, Copy)]
enum Mode {
    HandOver,
    GiveUp,
}

thread_local! {
    static MODE: Cell<Option<Mode>> = const { Cell::new(None) };
}

/// For a runtime with several threads. `None`: it has panicked.
pub fn run<T>(work: impl FnOnce() -> T) -> Option<T> {
    within(Mode::HandOver, work)
}

/// `None`: it would have blocked, or has panicked.
pub fn attempt<T>(work: impl FnOnce() -> T) -> Option<T> {
    within(Mode::GiveUp, work)
}

pub fn is_active() -> bool {
    MODE.get().is_some()
}

/// Does what may wait, or take long.
pub fn blocking<T>(work: impl FnOnce() -> T) -> T {
    match MODE.get() {
        None => work(),
        Some(Mode::HandOver) => tokio::task::block_in_place(work),
        Some(Mode::GiveUp) => resume_unwind(Box::new(())),
    }
}

pub fn blocking_if<T>(may_block: bool, work: impl FnOnce() -> T) -> T {
    if may_block { blocking(work) } else { work() }
}

/// Takes a lock whose holder may be waiting for the disk.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    is_active().then(|| mutex.try_lock_for(TIME_MAX.get())).flatten().unwrap_or_else(|| blocking(|| mutex.lock()))
}

fn within<T>(mode: Mode, work: impl FnOnce() -> T) -> Option<T> {
    let outer = MODE.replace(Some(mode));
    let outcome = catch_unwind(AssertUnwindSafe(work));
    MODE.set(outer);
    outcome.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attempt_ends_at_a_busy_lock() {
        let mutex = Mutex::new(7);
        assert_eq!(attempt(|| *lock(&mutex)), Some(7));
        let _held = mutex.lock();
        assert_eq!(attempt(|| *lock(&mutex)), None);
        assert!(!is_active());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_while_work_in_place_waits() {
        let waited = tokio::spawn(async {
            let (sender, received) = std::sync::mpsc::channel();
            tokio::spawn(async move { sender.send(7) });
            run(|| blocking(|| received.recv_timeout(Duration::from_secs(60))))
        });
        assert_eq!(waited.await.unwrap(), Some(Ok(7)));
    }
}
