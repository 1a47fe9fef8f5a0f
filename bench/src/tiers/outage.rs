//! Commits and queries on the recent chunks of the table of `month`, with the bucket running and stopped in turn. While it is
//! stopped, another client asks for old rows.

use super::month::{DAYS, ONE_SERIES, insert_day};
use super::proxy::Fault;
use super::{TieredCluster, TiersArgs, time_ms};
use crate::load::connect;
use crate::report::percentile;
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

const TURN: Duration = Duration::from_secs(1);
const STATEMENTS: [(&str, &str); 2] = [
    ("a commit", "INSERT INTO readings VALUES ('2024-02-01', 7, 0.5)"),
    (
        "a query on a recent chunk",
        "SELECT avg(value) FROM readings WHERE device = 7 AND time >= '2024-01-31' AND time < '2024-02-01'",
    ),
];

pub async fn run(tiered: &mut TieredCluster, args: &TiersArgs) -> Result<()> {
    tiered.empty_caches().await?;
    let (client, proxy, other) = (&tiered.client, &tiered.proxy, connect(&tiered.cluster.url()).await?);
    insert_day(client, DAYS, args.series).await?;
    let (mut running, mut stopped) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
    for _ in 0..args.turns {
        take_turn(client, &mut running).await?;
        proxy.set_rule(|_| Some(Fault::Absent));
        let (old, recent) = tokio::join!(other.batch_execute(ONE_SERIES), take_turn(client, &mut stopped));
        ensure!(old.is_err_and(|error| error.code() == Some(&SqlState::IO_ERROR)), "old rows did not need the bucket");
        recent?;
        proxy.set_rule(|_| None);
    }
    for ((name, _), (running, stopped)) in STATEMENTS.iter().zip(running.into_iter().zip(stopped)) {
        let [running, stopped] = [running, stopped].map(|times_ms| percentile(&times_ms, 0.99));
        let ratio = stopped / running;
        println!("| p99 of {name}, bucket running and stopped | {running:.2} ms, {stopped:.2} ms, {ratio:.2}× |");
    }
    Ok(())
}

async fn take_turn(client: &Client, times_ms: &mut [Vec<f64>; 2]) -> Result<()> {
    let started = Instant::now();
    while started.elapsed() < TURN {
        for ((_, statement), times_ms) in STATEMENTS.iter().zip(&mut *times_ms) {
            times_ms.push(time_ms(client, statement).await?);
        }
    }
    Ok(())
}
