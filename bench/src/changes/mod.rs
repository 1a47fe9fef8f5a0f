//! Logical replication: what a slot costs commits, how soon a `consumer` has them, and how fast a sender catches up. `follow` measures
//! the other direction, `seriatim import --follow`.

mod consumer;
mod follow;

use crate::args::PlaceArgs;
use crate::cluster::{Cluster, Mode};
use crate::commits::of_one_row_per_s;
use crate::load::connect;
use crate::report::percentile;
use anyhow::Result;
use clap::Parser;
use consumer::Consumer;
use std::ops::Range;
use std::time::{Duration, Instant};
use tokio::task::{JoinHandle, block_in_place, spawn_blocking};
use tokio_postgres::Client;

const TABLE: &str = "CREATE TABLE a (time timestamptz NOT NULL, client integer, value float)";
/// Commits with and without a slot take turns, so that a busy machine slows them alike.
const TURNS_COUNT: u32 = 10;
const TURN: Duration = Duration::from_secs(1);
const WRITERS_COUNT: u32 = 4;
/// An hour at 10 commits a second.
const HOUR_COMMITS: u64 = 36_000;
/// A backlog of many commits is sealed so many times. The nodes compact its segments meanwhile, four at a time.
const SEALS_COUNT: u64 = 18;

#[derive(Parser)]
pub struct ChangesArgs {
    /// Rows of each backlog.
    #[arg(long, default_value_t = 3_600_000, value_parser = clap::value_parser!(u64).range(1000..))]
    rows: u64,
    /// Also follow this empty database of a PostgreSQL with `wal_level = logical`, such as `postgres://postgres@127.0.0.1/empty`.
    #[arg(long)]
    postgres: Option<String>,
    #[command(flatten)]
    place: PlaceArgs,
}

/// Prints each line when it has it.
///
/// # Errors
/// A server's.
pub async fn run(args: &ChangesArgs) -> Result<()> {
    let cluster = args.place.start_cluster(Mode::Processes(2), &["--memory=1GiB"]).await?;
    let client = connect(&cluster.url()).await?;
    let publish = "SELECT create_distributed_hypertable('a', 'time', 'client'); CREATE PUBLICATION p FOR TABLE a";
    client.batch_execute(&format!("{TABLE}; {publish}")).await?;
    println!("| | |\n|---|---:|");
    cost(&cluster, &client).await?;
    delay(&cluster, &client).await?;
    client.batch_execute("SET synchronous_commit = off").await?;
    for (rows, each) in
        [(args.rows, args.rows.div_ceil(HOUR_COMMITS)), (args.rows / 5, args.rows / 5), (args.rows, args.rows)]
    {
        backlog(&cluster, &client, rows, each).await?;
    }
    client.batch_execute("DROP TABLE a").await?;
    match &args.postgres {
        Some(url) => follow::run(&args.place.binary()?, &cluster, url, args.rows).await,
        None => Ok(()),
    }
}

/// Commits these rows of 100 devices, `each` at a time.
async fn insert(client: &Client, rows: Range<u64>, each: u64) -> Result<()> {
    let row = "timestamptz '2024-01-01' + n * interval '1 millisecond', n % 100, round(random() * 10000) / 100";
    let insert =
        client.prepare(&format!("INSERT INTO a SELECT {row} FROM generate_series($1::bigint, $2::bigint) n")).await?;
    for first in rows.clone().step_by(each as usize) {
        client.execute(&insert, &[&(first as i64), &(rows.end.min(first + each) as i64 - 1)]).await?;
    }
    Ok(())
}

/// Follows a new slot until the table is truncated, and returns when each commit arrived.
fn arrivals(cluster: &Cluster, slot: &str) -> Result<JoinHandle<Result<Vec<Instant>>>> {
    let mut consumer = Consumer::connect(cluster.sql_addr(), slot)?;
    consumer.start(slot)?;
    Ok(spawn_blocking(move || {
        let mut times = Vec::new();
        while consumer.commit()? > 0 {
            times.push(Instant::now());
        }
        Ok(times)
    }))
}

async fn cost(cluster: &Cluster, client: &Client) -> Result<()> {
    let mut rates = [0.0; 2];
    for turn in 0..2 * TURNS_COUNT {
        let consumer = (turn % 2 == 1).then(|| arrivals(cluster, &format!("turn_{turn}"))).transpose()?;
        rates[turn as usize % 2] += of_one_row_per_s(cluster.sql_addr(), WRITERS_COUNT, TURN)? / f64::from(TURNS_COUNT);
        client.batch_execute("TRUNCATE a").await?;
        if let Some(consumer) = consumer {
            consumer.await??;
        }
    }
    println!("| commits/s without a slot, and with one that keeps up | {:.0}, {:.0} |", rates[0], rates[1]);
    Ok(())
}

async fn delay(cluster: &Cluster, client: &Client) -> Result<()> {
    let (consumer, started, mut commits) = (arrivals(cluster, "delay")?, Instant::now(), Vec::new());
    while started.elapsed() < TURN * TURNS_COUNT {
        insert(client, 0..10, 10).await?;
        commits.push(Instant::now());
    }
    client.batch_execute("TRUNCATE a").await?;
    let pairs = consumer.await??.into_iter().zip(commits);
    let delays_ms =
        pairs.map(|(arrived, committed)| arrived.duration_since(committed).as_secs_f64() * 1e3).collect::<Vec<_>>();
    println!(
        "| ms from commit to client: p50, p99 | {:.0}, {:.0} |",
        percentile(&delays_ms, 0.5),
        percentile(&delays_ms, 0.99)
    );
    Ok(())
}

async fn backlog(cluster: &Cluster, client: &Client, rows: u64, each: u64) -> Result<()> {
    let slot = format!("backlog_{rows}_{each}");
    let mut consumer = Consumer::connect(cluster.sql_addr(), &slot)?;
    let part_rows = rows.div_ceil(SEALS_COUNT).next_multiple_of(each);
    for first in (0..rows).step_by(part_rows as usize) {
        insert(client, first..rows.min(first + part_rows), each).await?;
        client.batch_execute("SELECT reorder_chunk(c) FROM show_chunks('a') c").await?;
    }
    let (started, mut count) = (Instant::now(), 0);
    consumer.start(&slot)?;
    while count < rows {
        count += block_in_place(|| consumer.commit())?;
    }
    let (rate, peak_mib) =
        (rows as f64 / started.elapsed().as_secs_f64(), cluster.peak_mib().iter().map(|it| it.1).max());
    println!(
        "| {rows} sealed rows behind in commits of {each}: rows/s, most MiB of a process so far | {rate:.0}, {} |",
        peak_mib.unwrap_or(0)
    );
    Ok(client.batch_execute("TRUNCATE a").await?)
}
