//! Waiting for something that a server does in the background.

use super::ASK_INTERVAL;

/// A debug build on a busy machine is given a minute and a half.
const ASKS_MAX: usize = 1800;

pub async fn until_true(what: &str, mut is_true: impl AsyncFnMut() -> bool) {
    let mut ticks = tokio::time::interval(ASK_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    for _ in 0..ASKS_MAX {
        ticks.tick().await;
        if is_true().await {
            return;
        }
    }
    panic!("waited in vain for {what}");
}
