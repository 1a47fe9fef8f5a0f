//! How near scans of sealed rows come to the limit of the machine, which is the time to sum a plain array on all cores. Also what
//! a first run costs, and a range of time that moves.

use crate::args::ScansArgs;
use crate::cluster::{Cluster, Mode, processor_time};
use crate::load::connect;
use crate::timing::fetch;
use anyhow::Result;
use kernels::Kernels;
use std::hint::black_box;
use std::time::{Duration, Instant};
use tokio_postgres::Client;

const RUNS_COUNT: u32 = 30;
const PANEL_RUNS_COUNT: u32 = 200;
const SCANS: [(&str, &str); 3] = [
    ("sum", "SELECT sum($value) FROM readings"),
    ("filtered count", "SELECT count(*) FROM readings WHERE $value > 25"),
    ("grouped mean", "SELECT device, avg($value) FROM readings GROUP BY device"),
];
const PANELS: [(&str, &str); 2] = [
    ("one device", "SELECT time_bucket('1 min', time), avg(hundredths) FROM readings WHERE device = 7 AND"),
    ("all devices", "SELECT device, avg(hundredths) FROM readings WHERE"),
];

/// Prints each line when it has it.
///
/// # Errors
/// A server's.
pub async fn run(args: &ScansArgs) -> Result<()> {
    let cluster = args.place.start_cluster(Mode::Processes(2), &[]).await?;
    let client = connect(&cluster.url()).await?;
    load(&client, args.rows).await?;

    let (limit, limit_spent) = sum_array(args.rows as usize)?;
    println!("Summing a plain array takes {limit:.1?}, and {limit_spent:.1?} of processor time.\n");
    println!("| over the plain array | first run | best run | processor time |\n|---|---:|---:|---:|");
    for column in ["hundredths", "doubles"] {
        for (name, sql) in SCANS {
            let sql = |_| sql.replace("$value", column);
            let (first, _) = measure(&cluster, &client, 1, sql).await?;
            let (best, spent) = measure(&cluster, &client, RUNS_COUNT, sql).await?;
            let [first, best] = [first, best].map(|time| time.div_duration_f64(limit));
            println!("| {name} of {column} | {first:.1} | {best:.1} | {:.1} |", spent.div_duration_f64(limit_spent));
        }
    }

    println!("\n| processor time for an hour of | the same range | a moving range |\n|---|---:|---:|");
    for (name, start) in PANELS {
        let sql = |run: u32| {
            let end = format!("'2024-01-01 02:{:02}:{:02}+00'::timestamptz", run / 60, run % 60);
            format!("{start} time >= {end} - interval '1 hour' AND time < {end} GROUP BY 1 ORDER BY 1")
        };
        let (_, same) = measure(&cluster, &client, PANEL_RUNS_COUNT, |_| sql(0)).await?;
        let (_, moving) = measure(&cluster, &client, PANEL_RUNS_COUNT, sql).await?;
        println!("| {name} | {same:.1?} | {moving:.1?} |");
    }
    Ok(())
}

/// Hundredths are stored as integers, and random doubles as they are.
async fn load(client: &Client, rows: u32) -> Result<()> {
    for sql in [
        "CREATE TABLE readings (time timestamptz NOT NULL, device int, hundredths float8, doubles float8)",
        "SELECT create_hypertable('readings', 'time', 'device')",
        "ALTER TABLE readings SET (timescaledb.compress)",
        &format!(
            "INSERT INTO readings SELECT to_timestamp(1704067200 + n / 100), n % 100, floor(random() * 5000) / 100,
                random() * 50 FROM generate_series(0, {rows} - 1) n"
        ),
        "SELECT compress_chunk(chunk) FROM show_chunks('readings') chunk",
    ] {
        client.batch_execute(sql).await?;
    }
    Ok(())
}

/// The best time of so many runs, and their mean processor time.
async fn measure(
    cluster: &Cluster,
    client: &Client,
    count: u32,
    sql: impl Fn(u32) -> String,
) -> Result<(Duration, Duration)> {
    let (before, mut best) = (cluster.processor_time()?, Duration::MAX);
    for sql in (0..count).map(sql) {
        let started = Instant::now();
        fetch(client, &sql).await?;
        best = best.min(started.elapsed());
    }
    Ok((best, cluster.processor_time()?.saturating_sub(before) / count))
}

/// As `measure`.
fn sum_array(rows: usize) -> Result<(Duration, Duration)> {
    let (values, threads) = (vec![1.5; rows], std::thread::available_parallelism()?.get());
    let (before, mut best) = (processor_time(std::process::id())?, Duration::MAX);
    for _ in 0..RUNS_COUNT {
        let started = Instant::now();
        std::thread::scope(|scope| {
            for part in values.chunks(rows.div_ceil(threads)) {
                scope.spawn(move || black_box(Kernels::best().sum_f64(part)));
            }
        });
        best = best.min(started.elapsed());
    }
    Ok((best, processor_time(std::process::id())?.saturating_sub(before) / RUNS_COUNT))
}
