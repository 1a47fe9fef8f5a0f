//! The timers and tasks of this crate and of those that build on it. They are tokio's, unless a simulation has taken over the thread.
//!
//! `tests/simulation` repeats a run exactly from its seed. For that, all timers and tasks come from here, and every
//! `select!` is `biased`. Only a debug build can be taken over. With a feature instead, `cargo test` would compile all crates above
//! this one again after `cargo run`.

#[cfg(debug_assertions)]
mod simulated;

#[cfg(debug_assertions)]
pub use simulated::{Elapsed, SCHEDULER, Scheduler, block_on, sleep, spawn_blocking, task, timeout};
#[cfg(not(debug_assertions))]
pub use {
    self::block_thread as block_on,
    proto::eager::eager as task,
    tokio::task::spawn_blocking,
    tokio::time::{error::Elapsed, sleep, timeout},
};

pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> tokio::task::JoinHandle<T> {
    tokio::spawn(task(work))
}

/// Another thread takes over this one's tasks meanwhile.
pub fn block_thread<T>(work: impl Future<Output = T>) -> T {
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(work))
}
