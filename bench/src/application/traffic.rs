//! Panels and new rows that arrive at fixed rates, however slowly they are answered.
//!
//! A delay runs from the moment at which a request was due, so it includes the wait for a free connection.

use super::queries::{FEW_SERIES, Parameters, SCAN};
use super::side::{Side, copy};
use crate::report::percentile;
use crate::timing::fetch;
use anyhow::{Context, Result};
use futures::future::try_join_all;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::cell::Cell;
use std::iter::repeat_n;
use std::time::Duration;
use tokio::time::Instant;
use tokio_postgres::Client;

const PANELS_PER_S: u32 = 40;
const READERS: usize = 8;
const COMMITS_PER_S: u32 = 20;
const COMMIT_ROWS: u64 = 250;
const WRITERS: usize = 3;

pub const FIGURES: [&str; 6] = [
    "median of the panels, ms",
    "p99 of the panels, ms",
    "median of the writer, ms",
    "p99 of the writer, ms",
    "requests given up",
    "mean of the scans, ms",
];

struct Delays {
    all_ms: Vec<f64>,
    given_up: u32,
}

/// Returns the `FIGURES`. Each scanner reads the whole table again and again. Every side gets the same panels and rows.
pub async fn run(side: &Side, scanners: usize, seconds: u32) -> Result<[f64; 6]> {
    let (data, mut rng) = (side.data, StdRng::seed_from_u64(scanners as u64));
    let texts = FEW_SERIES.iter().flat_map(|(_, share, text)| repeat_n(*text, *share)).collect::<Vec<_>>();
    let panels = (0..PANELS_PER_S * seconds).map(|_| {
        let text = texts[rng.random_range(0..texts.len())];
        Parameters::random(data, &mut rng).fill(text)
    });
    let panels = panels.collect::<Vec<_>>();
    let ask = async |client: &Client, number: u32| {
        let statement = &panels[number as usize];
        fetch(client, statement).await.map(drop).with_context(|| statement.clone())
    };
    let write = async |client: &Client, number: u32| {
        let first = data.rows_count() + u64::from(number) * COMMIT_ROWS;
        copy(client, "readings", data.readings(first..first + COMMIT_ROWS)).await
    };
    let (readers, writers) = (side.connect(READERS).await?, side.connect(WRITERS).await?);
    let scanners = side.connect(scanners).await?;
    // The first commit creates a chunk, which is rare in an application. So it is not timed.
    write(&writers[0], 0).await?;
    let write_next = async |client: &Client, number: u32| write(client, number + 1).await;
    let is_done = Cell::new(false);
    let timed = async {
        let delays = futures::try_join!(
            at_rate(&readers, PANELS_PER_S, seconds, ask),
            at_rate(&writers, COMMITS_PER_S, seconds, write_next)
        );
        is_done.set(true);
        delays
    };
    let scans = try_join_all(scanners.iter().map(|client| scan_until(side, client, &is_done)));
    let ((reads, writes), scans_ms) = futures::try_join!(timed, scans)?;
    side.drop_new_rows().await?;
    side.until_compacted().await?;
    let scans_ms = scans_ms.concat();
    Ok([
        percentile(&reads.all_ms, 0.5),
        percentile(&reads.all_ms, 0.99),
        percentile(&writes.all_ms, 0.5),
        percentile(&writes.all_ms, 0.99),
        f64::from(reads.given_up + writes.given_up),
        scans_ms.iter().sum::<f64>() / scans_ms.len() as f64,
    ])
}

/// Each request goes to the first free client. One that has not begun after twice the `seconds` is given up, with its delay so far.
async fn at_rate(
    clients: &[Client],
    per_s: u32,
    seconds: u32,
    send: impl AsyncFn(&Client, u32) -> Result<()>,
) -> Result<Delays> {
    let (started, next, given_up) = (Instant::now(), Cell::new(0_u32), Cell::new(0_u32));
    let serve = async |client: &Client| {
        let mut delays_ms = Vec::new();
        while next.get() < per_s * seconds {
            let number = next.replace(next.get() + 1);
            let due = started + Duration::from_secs(1) * number / per_s;
            tokio::time::sleep_until(due).await;
            if started.elapsed() < Duration::from_secs(2) * seconds {
                send(client, number).await?;
            } else {
                given_up.set(given_up.get() + 1);
            }
            delays_ms.push(due.elapsed().as_secs_f64() * 1e3);
        }
        anyhow::Ok(delays_ms)
    };
    let all_ms = try_join_all(clients.iter().map(&serve)).await?.concat();
    Ok(Delays { all_ms, given_up: given_up.get() })
}

/// Returns the elapsed time of each scan. The last one runs to its end.
async fn scan_until(side: &Side, client: &Client, is_done: &Cell<bool>) -> Result<Vec<f64>> {
    let (mut rng, mut times_ms) = (StdRng::seed_from_u64(42), Vec::new());
    while !is_done.get() {
        let (statement, started) = (Parameters::random(side.data, &mut rng).fill(SCAN), Instant::now());
        fetch(client, &statement).await.context(statement)?;
        times_ms.push(started.elapsed().as_secs_f64() * 1e3);
    }
    Ok(times_ms)
}
