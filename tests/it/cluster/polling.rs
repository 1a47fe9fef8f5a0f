//! Waiting for something that a server does in the background.

use std::time::Duration;
use tokio::time::{Interval, interval};

/// The pauses between a bounded number of attempts. Slow attempts, as on a busy machine, extend the time.
pub struct Polling {
    ticks: Interval,
    pauses_left: u64,
}

impl Polling {
    pub fn for_seconds(seconds: u64) -> Polling {
        Polling::with_pause_ms(50, seconds)
    }

    pub fn with_pause_ms(pause_ms: u64, seconds: u64) -> Polling {
        Polling { ticks: interval(Duration::from_millis(pause_ms)), pauses_left: seconds * 1000 / pause_ms }
    }

    /// Panics with the message when no attempt is left.
    pub async fn pause(&mut self, message: impl FnOnce() -> String) {
        assert!(self.pauses_left > 0, "{}", message());
        self.pauses_left -= 1;
        self.ticks.reset();
        self.ticks.tick().await;
    }
}

/// A debug build on a busy machine is given a minute and a half.
pub async fn until_true(what: &str, mut is_true: impl AsyncFnMut() -> bool) {
    let mut polling = Polling::for_seconds(90);
    while !is_true().await {
        polling.pause(|| format!("waited in vain for {what}")).await;
    }
}
