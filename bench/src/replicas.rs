//! What replicas cost and how fast they are made: writes with one and with two, a node that catches up, chunks that move while
//! clients work, backup and restore.

use crate::args::{PlaceArgs, ReplicasArgs};
use crate::cluster::{Cluster, Mode};
use crate::commits;
use crate::load::{self, connect, value};
use crate::process::scratch_dir;
use crate::report::percentile;
use crate::workload::{Dialect, Workload, devops};
use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::SinkExt;
use rand::rngs::StdRng;
use rand::{RngCore, SeedableRng};
use std::io::Write;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio_postgres::Client;

const SAMPLE: Duration = Duration::from_secs(5);
const SETTLING_MAX: Duration = Duration::from_secs(3600);

/// Characters of six random bits each: a row rests in 1 KiB.
const PAYLOAD_CHARS: usize = 1365;
const CHUNK_MIB: u64 = 256;

/// Prints each figure when it has it.
///
/// # Errors
/// A server's, that of any client during the move, and when rows are missing anywhere.
pub async fn run(args: &ReplicasArgs) -> Result<()> {
    let csv = scratch_dir(&args.place.scratch)?;
    let workload = devops::generate(csv.path(), 1000, args.hours, 42, "12 hours", 1)?;
    println!("{}", workload.title);
    // In turn, so that what else the machine does hits both.
    for factor in [1, 2].repeat(args.rounds) {
        let mut cluster = args.place.start_cluster(Mode::Processes(2), &[]).await?;
        writes(&cluster, factor, &workload).await?;
        if factor > 1 {
            catch_up(&mut cluster, &workload).await?;
        }
    }
    bulk(&args.place, args.mib).await
}

async fn writes(cluster: &Cluster, factor: u32, workload: &Workload) -> Result<()> {
    let url = &cluster.url();
    let setup = format!(
        "SELECT seriatim.set_default_replication_factor({factor});
         CREATE TABLE a (time timestamptz NOT NULL, client integer, value float);
         SELECT create_distributed_hypertable('a', 'time', 'client')"
    );
    connect(url).await?.batch_execute(&setup).await?;
    let commits = commits::of_one_row_per_s(cluster.sql_addr(), 64, SAMPLE)?;
    let rows = load::load(url, Dialect::Timescale, workload, 2).await?.rows_per_s;
    println!("factor {factor}: COPY {rows} rows/s, {commits:.0} one-row commits/s by 64 clients");
    Ok(())
}

/// The node misses a second load into the same chunks.
async fn catch_up(cluster: &mut Cluster, workload: &Workload) -> Result<()> {
    let (client, table) = (connect(&cluster.url()).await?, workload.main());
    cluster.kill_process("dn2")?;
    for part in &table.parts {
        load::copy_file(&client, table.name, part).await?;
    }
    let started = Instant::now();
    cluster.start_node_again(1)?;
    until_no_replica(&client, "state <> 'in sync' OR NOT node_up").await?;
    println!("a node that missed {} rows: in sync {:.1?} after its start", table.rows, started.elapsed());
    Ok(())
}

async fn bulk(place: &PlaceArgs, mib: u64) -> Result<()> {
    let scratch = scratch_dir(&place.scratch)?;
    let folder = scratch.path().join("backups");
    let cluster = place.start_cluster(Mode::Processes(2), &[]).await?;
    let (url, client) = (cluster.url(), connect(&cluster.url()).await?);
    let setup = format!(
        "CREATE TABLE bulk (time bigint NOT NULL, payload text);
         SELECT create_distributed_hypertable('bulk', 'time', chunk_time_interval => {}, data_nodes => '{{dn1}}');
         ALTER TABLE bulk SET (timescaledb.compress)",
        CHUNK_MIB << 10
    );
    client.batch_execute(&setup).await?;
    fill(&client, 0..mib).await?;
    client.batch_execute("SELECT compress_chunk(c) FROM show_chunks('bulk') c").await?;
    println!("{} in chunks", value(&client, "SELECT pg_size_pretty(hypertable_size('bulk'))").await?);

    println!("writing and syncing as much: {:.1?}", disk_time(scratch.path(), mib)?);
    println!("backup: {:.1?}", cluster.time_command(&["backup"], &folder)?);
    let grown = mib + mib.div_ceil(100);
    fill(&client, mib..grown).await?;
    println!("backup after 1 % new rows: {:.1?}", cluster.time_command(&["backup"], &folder)?);

    let rest = async {
        tokio::time::sleep(2 * SAMPLE).await;
        Ok(())
    };
    let resting_ms = p99_ms(&url, grown << 10, rest).await?;
    let drain = async {
        client.batch_execute("SELECT attach_data_node('dn2', 'bulk')").await?;
        client.batch_execute("SELECT seriatim.drain_data_node('dn1')").await?;
        until_no_replica(&client, "node_name = 'dn1'").await
    };
    let started = Instant::now();
    let moving_ms = p99_ms(&url, grown << 10, drain).await?;
    println!(
        "move: {:.1?}, no error; p99 of 8 clients {moving_ms:.1} ms, before it {resting_ms:.1} ms",
        started.elapsed()
    );
    drop(cluster);

    let cluster = place.start_cluster(Mode::Processes(3), &[]).await?;
    println!("restore: {:.1?}", cluster.time_command(&["restore"], &folder)?);
    let rows = value(&connect(&cluster.url()).await?, "SELECT count(*) FROM bulk").await?;
    ensure!(rows == (grown << 10).to_string(), "{rows} rows were restored");
    Ok(())
}

/// 1,024 rows for each MiB.
async fn fill(client: &Client, mibs: std::ops::Range<u64>) -> Result<()> {
    const CHARS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let (mut rng, mut random) = (StdRng::seed_from_u64(mibs.start), [0; PAYLOAD_CHARS]);
    for mibs in mibs.collect::<Vec<_>>().chunks(32) {
        let mut sink = pin!(client.copy_in::<_, Bytes>("COPY bulk FROM STDIN WITH (FORMAT csv)").await?);
        for mib in mibs {
            let mut block = Vec::new();
            for time in mib << 10..(mib + 1) << 10 {
                rng.fill_bytes(&mut random);
                write!(block, "{time},")?;
                block.extend(random.iter().map(|byte| CHARS[usize::from(byte & 63)]));
                block.push(b'\n');
            }
            sink.send(block.into()).await?;
        }
        sink.finish().await?;
    }
    Ok(())
}

fn disk_time(dir: &Path, mib: u64) -> Result<Duration> {
    let (mut file, block, started) = (tempfile::tempfile_in(dir)?, vec![7; 1 << 20], Instant::now());
    (0..mib).try_for_each(|_| file.write_all(&block))?;
    file.sync_all()?;
    Ok(started.elapsed())
}

/// Of 8 clients that in turn insert a row into the newest chunk and read it, as long as `during` takes.
async fn p99_ms(url: &str, first_time: u64, during: impl Future<Output = Result<()>>) -> Result<f64> {
    let (over, mut tasks) = (Arc::new(AtomicBool::new(false)), JoinSet::new());
    for _ in 0..8 {
        let (client, over) = (connect(url).await?, Arc::clone(&over));
        tasks.spawn(async move {
            let mut times_ms = Vec::new();
            for time in (first_time..).take_while(|_| !over.load(Ordering::Relaxed)) {
                for statement in [
                    format!("INSERT INTO bulk VALUES ({time}, '')"),
                    format!("SELECT count(*) FROM bulk WHERE time = {time}"),
                ] {
                    let started = Instant::now();
                    client.batch_execute(&statement).await?;
                    times_ms.push(started.elapsed().as_secs_f64() * 1e3);
                }
            }
            anyhow::Ok(times_ms)
        });
    }
    during.await?;
    over.store(true, Ordering::Relaxed);
    let times_ms = tasks.join_all().await.into_iter().collect::<Result<Vec<_>>>()?.concat();
    Ok(percentile(&times_ms, 0.99))
}

pub async fn until_no_replica(client: &Client, condition: &str) -> Result<()> {
    let (query, started) =
        (format!("SELECT count(*) FROM seriatim_information.replicas WHERE {condition}"), Instant::now());
    while value(client, &query).await? != "0" {
        ensure!(started.elapsed() < SETTLING_MAX, "there are still replicas with {condition}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}
