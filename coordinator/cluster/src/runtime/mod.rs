//! The timers and tasks of this crate. They are tokio's, unless a simulation has taken over the thread.
//!
//! `tests/simulation` repeats a run exactly from its seed. For that, all timers and tasks come from here, and every
//! `select!` is `biased`.

#[cfg(feature = "testing")]
mod simulated;

#[cfg(feature = "testing")]
pub use simulated::{Elapsed, SCHEDULER, Scheduler, sleep, spawn, task, timeout};
#[cfg(not(feature = "testing"))]
pub use {
    std::convert::identity as task,
    tokio::spawn,
    tokio::time::{error::Elapsed, sleep, timeout},
};
