//! Everything at once for a while: COPY, dashboards, upserts of a small table, retention and compression. At the
//! end all is there that should be, and memory, open files and logs are what they were half-way.
//!
//! `SERIATIM_LOAD_SECONDS` says for how long; 3600 is an hour. `SERIATIM_LOAD_RATE`: statements a second of each client,
//! else as many as it can. It prints what it measured.

use crate::cluster::{Cluster, Session, Shape};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::time::Interval;

const SECONDS: u64 = 20;
/// Of simulated time; each has so many rows.
const ROWS_PER_MINUTE: u64 = 200;
const DEVICES: u64 = 20;
/// Kept, in minutes: chunks of an hour go when they are older.
const KEPT: u64 = 180;
const SAMPLES: u32 = 40;

/// Of all processes together.
#[derive(Debug, Clone, Copy, Default)]
struct Sample {
    memory_mib: u64,
    files: u64,
    log_mib: u64,
}

impl Sample {
    fn of(cluster: &Cluster) -> Sample {
        Sample { memory_mib: cluster.memory_mib(), files: cluster.open_files(), log_mib: cluster.log_bytes() >> 20 }
    }

    fn max(samples: &[Sample]) -> Sample {
        samples.iter().fold(Sample::default(), |max, sample| Sample {
            memory_mib: max.memory_mib.max(sample.memory_mib),
            files: max.files.max(sample.files),
            log_mib: max.log_mib.max(sample.log_mib),
        })
    }
}

fn at(minute: u64) -> String {
    format!("timestamptz '2024-01-01 00:00+00' + interval '{minute} minutes'")
}

fn knob(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |number| number.parse().unwrap())
}

/// Keeps a client to its rate of statements, if it has one.
struct Pace(Option<Interval>);

impl Pace {
    fn new() -> Pace {
        let rate = u32::try_from(knob("SERIATIM_LOAD_RATE", 0)).unwrap();
        Pace(Duration::from_secs(1).checked_div(rate).map(tokio::time::interval))
    }

    async fn next(&mut self) {
        if let Some(ticks) = &mut self.0 {
            ticks.tick().await;
        }
    }
}

async fn copy_minute(session: &Session, minute: u64) {
    let time = session.value(&format!("SELECT {}", at(minute))).await;
    let rows: String = (1..=ROWS_PER_MINUTE).map(|n| format!("{time},{},{n}\n", n % DEVICES)).collect();
    assert_eq!(session.copy_in("COPY t FROM STDIN (FORMAT csv)", rows).await.unwrap(), ROWS_PER_MINUTE);
}

/// Repeats a statement until it is enough; how often it ran.
async fn repeat(session: Session, enough: Arc<AtomicBool>, statement: impl Fn(u64) -> String) -> u64 {
    let (mut runs, mut pace) = (0, Pace::new());
    while !enough.load(Ordering::Relaxed) {
        session.rows(&statement(runs)).await;
        runs += 1;
        pace.next().await;
    }
    runs
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs a large load"]
async fn a_mixed_load_leaves_everything_as_large_as_it_was() {
    let seconds = knob("SERIATIM_LOAD_SECONDS", SECONDS);
    let cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t (time timestamptz NOT NULL, device integer, v double precision)").await;
    let hour = "SELECT create_distributed_hypertable('t', 'time', 'device', chunk_time_interval => interval '1 hour')";
    session.run(hour).await;
    session.run("ALTER TABLE t SET (timescaledb.compress, timescaledb.compress_segmentby = 'device')").await;
    session.run("CREATE TABLE newest (device integer PRIMARY KEY, runs bigint)").await;
    let (enough, written) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));

    let (writer, stop, now) = (cluster.connect().await, Arc::clone(&enough), Arc::clone(&written));
    let writing = tokio::spawn(async move {
        let mut pace = Pace::new();
        while !stop.load(Ordering::Relaxed) {
            let minute = now.load(Ordering::Relaxed);
            copy_minute(&writer, minute).await;
            now.store(minute + 1, Ordering::Relaxed);
            pace.next().await;
        }
    });
    let upsert = |run: u64| {
        let device = run % DEVICES;
        format!("INSERT INTO newest VALUES ({device}, 1) ON CONFLICT (device) DO UPDATE SET runs = newest.runs + 1")
    };
    let upserting = tokio::spawn(repeat(cluster.connect().await, Arc::clone(&enough), upsert));
    let now = Arc::clone(&written);
    let dashboard = move |_| {
        let since = at(now.load(Ordering::Relaxed).saturating_sub(60));
        format!(
            "SELECT device, time_bucket('5 minutes', time) AS b, avg(v), count(*) FROM t WHERE time >= {since} GROUP BY 1, 2"
        )
    };
    let looking = tokio::spawn(repeat(cluster.connect().await, Arc::clone(&enough), dashboard));

    let (mut samples, mut dropped) = (Vec::new(), 0);
    let mut ticks = tokio::time::interval(Duration::from_secs(seconds) / SAMPLES);
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(seconds) {
        ticks.tick().await;
        let minute = written.load(Ordering::Relaxed);
        if minute > KEPT {
            dropped = minute - KEPT;
            session.rows(&format!("SELECT drop_chunks('t', older_than => {})", at(dropped))).await;
        }
        let older = at(minute.saturating_sub(60));
        session
            .rows(&format!(
                "SELECT compress_chunk(c, if_not_compressed => true) FROM show_chunks('t', older_than => {older}) c"
            ))
            .await;
        samples.push(Sample::of(&cluster));
    }
    enough.store(true, Ordering::Relaxed);
    writing.await.unwrap();
    let (upserts, looks) = (upserting.await.unwrap(), looking.await.unwrap());

    let minutes = written.load(Ordering::Relaxed);
    let left = (minutes - dropped / 60 * 60) * ROWS_PER_MINUTE;
    assert_eq!(session.value("SELECT count(*) FROM t").await, left.to_string());
    assert_eq!(session.value("SELECT sum(runs) FROM newest").await, upserts.to_string());
    let (middle, end) =
        (Sample::max(&samples[SAMPLES as usize / 3..][..10]), Sample::max(&samples[samples.len() - 10..]));
    println!(
        "{seconds} s: {minutes} minutes of rows, {upserts} upserts, {looks} looks; half-way {middle:?}, at the end {end:?}"
    );
    assert!(end.memory_mib <= middle.memory_mib * 5 / 4 + 64, "memory grows: {samples:?}");
    assert!(end.files <= middle.files * 5 / 4 + 32, "open files grow: {samples:?}");
    assert!(end.log_mib <= middle.log_mib * 5 / 4 + 64, "logs grow: {samples:?}");
}
