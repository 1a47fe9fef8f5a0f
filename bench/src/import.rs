//! What the span of a file's times costs `seriatim import` and `INSERT … SELECT`, and what it costs to compare rows.

use crate::args::PlaceArgs;
use crate::cluster::Mode;
use crate::load::connect;
use anyhow::Result;
use std::time::{Duration, Instant};

const ROWS: u64 = 230_400;
const SENSORS: u64 = 4;
/// The best time counts. The spans take turns, so that a busy machine slows them alike.
const TURNS_COUNT: u32 = 3;
const TITLES: [&str; 4] = [
    "import into a new table",
    "again, skipping all rows",
    "again, replacing all rows",
    "`INSERT … SELECT` of 1 M rows",
];
const INSERT: &str = "INSERT INTO t SELECT timestamptz '2020-01-01' + g * interval '86400 us' * $1::integer, \
    'sensor_' || g % 100, random(), g FROM generate_series(1, 1000000) g";

/// # Errors
/// A server's.
pub async fn run(place: &PlaceArgs) -> Result<()> {
    let cluster = place.start_cluster(Mode::Processes(2), &[]).await?;
    let (client, path) = (connect(&cluster.url()).await?, cluster.dir.path().join("readings.csv"));
    let mut best = [[Duration::MAX; TITLES.len()]; 2];
    for _ in 0..TURNS_COUNT {
        for (days, best) in [1_u16, 400].into_iter().zip(&mut best) {
            let import = |version: u64, flags: &[&str]| {
                std::fs::write(&path, readings(days.into(), version))?;
                cluster.time_command(&[&["import", "--table=t"], flags].concat(), &path)
            };
            let (new, skipped) = (import(0, &["--create"])?, import(0, &["--duplicates=skip"])?);
            let replaced = import(1, &["--key=time,sensor", "--duplicates=replace"])?;
            let started = Instant::now();
            client.execute(INSERT, &[&i32::from(days)]).await?;
            best.iter_mut()
                .zip([new, skipped, replaced, started.elapsed()])
                .for_each(|(best, time)| *best = time.min(*best));
            client.batch_execute("DROP TABLE t").await?;
        }
    }
    println!("| seconds | 1 day | 400 days | ratio |\n|---|---:|---:|---:|");
    for (at, title) in TITLES.iter().enumerate() {
        let [short, long] = best.map(|times| times[at].as_secs_f64());
        println!("| {title} | {short:.2} | {long:.2} | {:.2} |", long / short);
    }
    Ok(())
}

/// From the start of 2025. Two versions differ in a value of every row.
fn readings(days: u64, version: u64) -> String {
    let lines = (0..ROWS).map(|row| {
        let time_ms = 1_735_689_600_000 + row / SENSORS * (days * 86_400_000 * SENSORS / ROWS);
        format!("{time_ms},s{},{}.5,{}\n", row % SENSORS, row * 7 % 30, row % 100 + version)
    });
    format!("time,sensor,temp,humidity\n{}", lines.collect::<String>())
}
