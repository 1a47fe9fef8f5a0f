//! The timers and tasks of this crate and of those that build on it. They are tokio's, unless a simulation has taken over the thread.
//!
//! `tests/simulation` repeats a run exactly from its seed. For that, all timers and tasks come from here, and every
//! `select!` is `biased`.

#[cfg(feature = "testing")]
mod simulated;

#[cfg(feature = "testing")]
pub use simulated::{Elapsed, SCHEDULER, Scheduler, block_on, sleep, spawn, spawn_blocking, task, timeout};
#[cfg(not(feature = "testing"))]
pub use {
    self::block_thread as block_on,
    std::convert::identity as task,
    tokio::spawn,
    tokio::task::spawn_blocking,
    tokio::time::{error::Elapsed, sleep, timeout},
};

/// Another thread takes over this one's tasks meanwhile.
pub fn block_thread<T>(work: impl Future<Output = T>) -> T {
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(work))
}
