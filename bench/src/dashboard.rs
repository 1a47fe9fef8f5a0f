//! Times a dashboard at rest, and again while rows arrive at a fixed rate.

use crate::load::connect;
use crate::report::Timing;
use crate::timing::fetch;
use crate::workload::live::{COMMIT_ROWS, Dashboard, Fleet};
use anyhow::Result;
use bytes::Bytes;
use futures::SinkExt;
use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;
use tokio::time::Instant;

const ROWS_PER_S: u64 = 200_000;
const LENGTH: Duration = Duration::from_secs(10);
const WRITERS: usize = 2;

/// # Errors
/// The server's.
pub async fn run(url: &str, fleet: Fleet) -> Result<Vec<Timing>> {
    let rows = ROWS_PER_S * LENGTH.as_secs();
    let firsts = (fleet.rows..fleet.rows + rows).step_by(COMMIT_ROWS as usize);
    let commits = firsts.map(|first| Bytes::from(fleet.readings(first..first + COMMIT_ROWS))).collect::<Vec<_>>();
    let fleet = Cell::new(fleet);
    let at_rest = refresh(url, &fleet).await?;
    let load = async {
        let started = Instant::now();
        futures::future::try_join_all((0..WRITERS).map(|writer| write(url, &commits, writer, &fleet))).await?;
        Ok(rows as f64 / started.elapsed().as_secs_f64())
    };
    let (loaded, rate) = futures::try_join!(refresh(url, &fleet), load)?;
    Ok(vec![
        Timing { name: "at rest".to_owned(), ..at_rest },
        Timing { name: format!("while {rate:.0} rows/s arrive"), ..loaded },
    ])
}

/// Asks for all panels again and again. Each time is that of a whole refresh.
async fn refresh(url: &str, fleet: &Cell<Fleet>) -> Result<Timing> {
    let (client, mut dashboard) = (connect(url).await?, Dashboard::new(fleet.get().seed));
    let (end, mut times_ms, mut rows) = (Instant::now() + LENGTH, Vec::new(), 0);
    while Instant::now() < end {
        let started = Instant::now();
        for statement in dashboard.refresh(fleet.get()) {
            rows += fetch(&client, &statement).await?;
        }
        times_ms.push(started.elapsed().as_secs_f64() * 1e3);
    }
    Ok(Timing::new("dashboard", times_ms, rows))
}

/// Sends one writer's share of the commits, each when it is due.
async fn write(url: &str, commits: &[Bytes], writer: usize, fleet: &Cell<Fleet>) -> Result<()> {
    let (client, started) = (connect(url).await?, Instant::now());
    for (number, text) in (0..).zip(commits).skip(writer).step_by(WRITERS) {
        tokio::time::sleep_until(started + LENGTH * number / commits.len() as u32).await;
        let mut sink = pin!(client.copy_in("COPY readings FROM STDIN WITH (FORMAT csv)").await?);
        sink.send(text.clone()).await?;
        let rows = sink.finish().await?;
        fleet.update(|fleet| Fleet { rows: fleet.rows + rows, ..fleet });
    }
    Ok(())
}
