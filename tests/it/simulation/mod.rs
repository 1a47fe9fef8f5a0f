//! A coordinator and three data nodes in one process, from SQL down to the store as they are shipped, on disks and a network
//! that fail. `ledger` and `hints` hold replicas to their promises, `aggregates` and `finished` continuous aggregates.
//!
//! A seed (`SERIATIM_SEED`; `SERIATIM_ROUNDS` says how many) picks faults and statements. Threads decide the rest, so that a seed
//! does not repeat exactly. There is one coordinator at a time: elections are simulated in `tests/simulation`.

mod aggregates;
mod client;
mod finished;
mod hints;
mod ledger;
mod network;
mod world;

use std::time::Duration;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for many restarts or elections"]
async fn replicas_agree_and_lose_nothing() {
    for seed in dice::seeds(1) {
        ledger::life(seed).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for many restarts or elections"]
async fn aggregates_equal_their_rows() {
    for seed in dice::seeds(1) {
        aggregates::life(seed, Duration::ZERO).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for many restarts or elections"]
async fn unchanged_buckets_keep_their_values() {
    for seed in dice::seeds(1) {
        finished::life(seed).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for many restarts or elections"]
async fn restored_chunks_count_once() {
    for seed in dice::seeds(1) {
        aggregates::life(seed, Duration::from_secs(3)).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn hints_are_complete_or_not_used() {
    for seed in dice::seeds(1) {
        hints::life(seed).await;
    }
}
