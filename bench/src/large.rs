//! Jobs larger than memory: many small COPYs, one COPY of the same rows, and an UPDATE of all of them. A writer of single rows runs
//! beside each. The CSV is made as it is sent.

use crate::args::LargeArgs;
use crate::cluster::{Cluster, Mode};
use crate::load::{connect, value};
use crate::report::Timing;
use crate::workload::calendar::time_text;
use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::SinkExt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio_postgres::Client;

const TABLES: &str = "
    CREATE TABLE readings (time timestamptz NOT NULL, device int, counter bigint, site text,
        a float8, b float8, c float8, d float8, e float8, f float8, g float8, h float8);
    SELECT create_hypertable('readings', 'time', 'device', chunk_time_interval => interval '1 day');
    CREATE TABLE beats (time timestamptz NOT NULL, device int);
    SELECT create_hypertable('beats', 'time', 'device')";
const DEVICES: usize = 1000;
/// 2024-01-01 00:00 UTC.
const START_SECONDS: i64 = 1_704_067_200;
const STEP_SECONDS: i64 = 10;
/// Rows take their values from so many. It is a prime, so that a device gets all of them before one repeats.
const VALUES_COUNT: u64 = 65_521;
const SMALL_COPY_BYTES: u64 = 16_000_000;
const WRITER_INTERVAL: Duration = Duration::from_millis(20);

/// Prints each line when it has it.
///
/// # Errors
/// A server's, and wrong rows.
pub async fn run(args: &LargeArgs) -> Result<()> {
    let bytes = args.mb * 1_000_000;
    println!("| job | rows | seconds | rows/s | writer p50 ms | p99 ms | max ms | peak MiB |");
    println!("|---|---:|---:|---:|---:|---:|---:|---:|");
    let (small_seconds, _) = Server::start(args).await?.load("COPYs of 16 MB", bytes, SMALL_COPY_BYTES).await?;
    let server = Server::start(args).await?;
    let (large_seconds, csv) = server.load("one COPY", bytes, bytes).await?;
    let update = async { anyhow::Ok(server.client.execute("UPDATE readings SET counter = counter + 1", &[]).await?) };
    server.measure("UPDATE of all rows", update).await?;
    server.check(&csv, 1).await?;
    println!("\nOne COPY has {:.2} times the rate of small ones. The rows are right.", small_seconds / large_seconds);
    Ok(())
}

struct Server {
    client: Client,
    cluster: Cluster,
}

impl Server {
    async fn start(args: &LargeArgs) -> Result<Server> {
        let mode = args.nodes.map_or(Mode::Embedded, Mode::Processes);
        let cluster = args.place.start_cluster(mode, &["--memory", &args.memory]).await?;
        let client = connect(&cluster.url()).await?;
        client.batch_execute(TABLES).await?;
        Ok(Server { client, cluster })
    }

    /// Gives the seconds that it took, and what was sent.
    async fn load(&self, title: &str, bytes: u64, copy_bytes: u64) -> Result<(f64, Csv)> {
        let mut csv = Csv::new();
        let copies = async {
            let mut rows = 0;
            while csv.bytes < bytes {
                let end = bytes.min(csv.bytes + copy_bytes);
                let mut sink = pin!(self.client.copy_in::<_, Bytes>("COPY readings FROM STDIN (FORMAT csv)").await?);
                while csv.bytes < end {
                    sink.send(csv.next_step()).await?;
                }
                rows += sink.finish().await?;
            }
            anyhow::Ok(rows)
        };
        let seconds = self.measure(title, copies).await?;
        self.check(&csv, 0).await?;
        Ok((seconds, csv))
    }

    /// Runs a job, which gives its number of rows, beside the writer. Gives its seconds.
    async fn measure(&self, title: &str, job: impl Future<Output = Result<u64>>) -> Result<f64> {
        let has_ended = Arc::new(AtomicBool::new(false));
        let writer = tokio::spawn(write_single_rows(connect(&self.cluster.url()).await?, Arc::clone(&has_ended)));
        let started = Instant::now();
        let rows = job.await;
        let seconds = started.elapsed().as_secs_f64();
        has_ended.store(true, Ordering::Relaxed);
        let (rows, Timing { p50_ms, p99_ms, max_ms, .. }) = (rows?, Timing::new(title, writer.await??, 0));
        let peaks = self.cluster.peak_mib().into_iter().map(|(_, mib)| mib.to_string()).collect::<Vec<_>>().join(", ");
        let rate = rows as f64 / seconds;
        println!("| {title} | {rows} | {seconds:.1} | {rate:.0} | {p50_ms:.1} | {p99_ms:.1} | {max_ms:.0} | {peaks} |");
        Ok(seconds)
    }

    /// Each counter is expected to have been raised by `added`.
    async fn check(&self, csv: &Csv, added: u64) -> Result<()> {
        let sums = format!("SELECT count(*) || ' ' || sum((counter - {added}) * device) FROM readings");
        let (found, expected) = (value(&self.client, &sums).await?, format!("{} {}", csv.rows, csv.checksum));
        ensure!(found == expected, "the count and the checksum of the rows are {found} instead of {expected}");
        Ok(())
    }
}

/// Gives the latencies in milliseconds. Each counts from when the row was due, so a stall counts for all rows that it delays.
async fn write_single_rows(client: Client, has_ended: Arc<AtomicBool>) -> Result<Vec<f64>> {
    let insert = client.prepare("INSERT INTO beats VALUES (now(), $1)").await?;
    let (mut ticks, mut times_ms, mut end) = (tokio::time::interval(WRITER_INTERVAL), Vec::new(), None);
    loop {
        let due = ticks.tick().await;
        if end.is_some_and(|end| due > end) {
            return Ok(times_ms);
        }
        let device = (times_ms.len() % DEVICES) as i32;
        client.execute(&insert, &[&device]).await?;
        times_ms.push(due.elapsed().as_secs_f64() * 1e3);
        end = end.or_else(|| has_ended.load(Ordering::Relaxed).then(tokio::time::Instant::now));
    }
}

/// Rows of about 100 bytes, put together from texts that are made once.
struct Csv {
    devices: Vec<String>,
    /// The rest of a line. Its counter is its position here.
    values: Vec<String>,
    seconds: i64,
    rows: u64,
    bytes: u64,
    /// The sum of `counter * device`.
    checksum: u64,
}

impl Csv {
    fn new() -> Csv {
        let values = (0..VALUES_COUNT).map(|counter| {
            let readings = (0..8).map(|column: u8| {
                let mut hasher = DefaultHasher::new();
                (counter, column).hash(&mut hasher);
                format!("{:.2}", (hasher.finish() % 100_000) as f64 / 100.0)
            });
            format!("{counter},warehouse-{},{}\n", counter % 100, readings.collect::<Vec<_>>().join(","))
        });
        let devices = (1..=DEVICES).map(|device| format!(",{device},")).collect();
        Csv { devices, values: values.collect(), seconds: START_SECONDS, rows: 0, bytes: 0, checksum: 0 }
    }

    /// One row of each device.
    fn next_step(&mut self) -> Bytes {
        let (time, mut text) = (time_text(self.seconds), String::with_capacity(DEVICES * 110));
        for (number, device) in (1u64..).zip(&self.devices) {
            let counter = self.rows % VALUES_COUNT;
            text.extend([time.as_str(), device.as_str(), self.values[counter as usize].as_str()]);
            self.checksum += counter * number;
            self.rows += 1;
        }
        self.seconds += STEP_SECONDS;
        self.bytes += text.len() as u64;
        text.into()
    }
}
