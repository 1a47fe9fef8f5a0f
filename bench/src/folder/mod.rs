//! Runs a benchmark from elsewhere, given as a folder of schema, data and queries, beside DuckDB and ClickHouse.
//!
//! One engine runs at a time. It loads the files, times each query, and then runs it once more for the answer.

mod files;
mod results;

use crate::answers::answer;
use crate::args::PlaceArgs;
use crate::baseline::{Pair, SIDES};
use crate::cluster::{Cluster, Mode, used_ms};
use crate::load::{connect, copy_file};
use crate::process::scratch_dir;
use crate::{paired, peers, timing};
use anyhow::{Context, Result, ensure};
use clap::Parser;
use files::{Folder, Query};
use results::{Engine, Measured, Results};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use tokio_postgres::Client;

#[derive(Parser)]
pub struct FolderArgs {
    /// The folder with schema.sql, data/TABLE.csv and queries/NAME.sql.
    dir: PathBuf,
    /// The engines to compare with, through their Python packages duckdb and chdb.
    #[arg(long, value_delimiter = ',', default_value = "duckdb,clickhouse", value_parser = ["duckdb", "clickhouse"])]
    peers: Vec<String>,
    /// Threads each peer may use.
    #[arg(long, default_value_t = 2)]
    peer_threads: u32,
    /// Only the queries with these names.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Timed runs of each query after the first.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    repeats: u32,
    /// Data nodes, a process each beside the coordinator.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=16))]
    nodes: u32,
    /// The pause after the load. Data nodes seal a plain table after 90 seconds without a write.
    #[arg(long, default_value_t = 100)]
    pause_seconds: u64,
    /// Another seriatim. The two take turns, and only their comparison is reported.
    #[arg(long, conflicts_with_all = ["peers", "repeats"])]
    baseline: Option<PathBuf>,
    /// Seconds for which the two take turns at each query.
    #[arg(long, default_value_t = 3.0, requires = "baseline")]
    seconds: f64,
    #[command(flatten)]
    place: PlaceArgs,
}

#[derive(Parser)]
#[command(mut_arg("peers", |peers| peers.default_value("duckdb")))]
#[command(mut_arg("dir", |dir| dir.help("Where the generated files are kept for later runs")))]
pub struct TpchArgs {
    /// The scale factor, from 0.01. At 1, the files take 1.1 GB.
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    #[command(flatten)]
    folder: FolderArgs,
}

/// # Errors
/// As [`run`], and when the generator fails.
pub async fn tpch(TpchArgs { scale, mut folder }: TpchArgs) -> Result<()> {
    folder.dir.push(format!("scale-{scale}"));
    if !folder.dir.join("schema.sql").exists() {
        let mut python = Command::new("python3");
        python.args(["-c", include_str!("tpch.py")]).arg(&folder.dir).arg(scale.to_string());
        ensure!(python.status().context("python3")?.success(), "the generator failed; it needs duckdb-extension-tpch");
    }
    run(&folder).await
}

/// # Errors
/// When an engine cannot load the folder. After the report, when we failed a query or the peers contradict our answer.
pub async fn run(args: &FolderArgs) -> Result<()> {
    let folder = Folder::read(&args.dir, "seriatim", &args.only)?;
    let binary = args.place.binary()?;
    if let Some(baseline) = &args.baseline {
        return compare_binaries(args, [baseline, &binary], &folder).await;
    }
    let scratch = || scratch_dir(&args.place.scratch);
    let mut peers = Vec::new();
    for peer in &args.peers {
        println!("{peer}");
        peers.push(measure_peer(args, peer, scratch()?.path()).with_context(|| peer.clone())?);
    }
    println!("seriatim");
    let cluster = args.place.start_cluster(Mode::Processes(args.nodes), &[]).await?;
    let client = connect(&cluster.url()).await?;
    load(&client, &folder).await?;
    tokio::time::sleep(Duration::from_secs(args.pause_seconds)).await;
    let mut ours = Engine { version: "Seriatim".to_owned(), queries: Vec::new() };
    for query in &folder.queries {
        ours.queries.push(measure(&cluster, &client, query, args.repeats).await.map_err(|error| format!("{error:#}")));
    }
    let results = Results { names: folder.queries.into_iter().map(|query| query.name).collect(), ours, peers };
    println!("\n{}", results.markdown());
    let wrong = results.wrong();
    ensure!(wrong.is_empty(), "these queries failed, or no peer gave the same answer: {}", wrong.join(", "));
    Ok(())
}

async fn compare_binaries(args: &FolderArgs, binaries: [&Path; 2], folder: &Folder) -> Result<()> {
    let pair = Pair::start(binaries, &args.place.scratch, Mode::Processes(args.nodes), &[]).await?;
    futures::try_join!(load(&pair.clients[0], folder), load(&pair.clients[1], folder))?;
    tokio::time::sleep(Duration::from_secs(args.pause_seconds)).await;
    paired::print_header(SIDES);
    let mut all = Vec::new();
    for Query { name, timed, checked } in &folder.queries {
        all.push(pair.compare(name, std::slice::from_ref(timed), checked, args.seconds).await?);
    }
    paired::print_mean(&all);
    Ok(())
}

fn measure_peer(args: &FolderArgs, peer: &str, scratch: &Path) -> Result<Engine> {
    let Folder { schema, files, queries } = Folder::read(&args.dir, peer, &args.only)?;
    peers::ordered(&json!({
        "engine": peer,
        "store": scratch.join(peer),
        "threads": args.peer_threads,
        "folder": { "schema": schema, "files": files, "queries": queries, "repeats": args.repeats },
    }))
}

async fn load(client: &Client, folder: &Folder) -> Result<()> {
    client.batch_execute(&folder.schema).await.context("the schema")?;
    for (table, path) in &folder.files {
        copy_file(client, table, path).await.with_context(|| path.display().to_string())?;
    }
    let statements = "SELECT format('SELECT compress_chunk(c) FROM show_chunks(%L) c', \
        format('%I.%I', hypertable_schema, hypertable_name)) \
        FROM timescaledb_information.hypertables WHERE compression_enabled";
    for statement in answer(client, statements).await?.into_iter().flatten().flatten() {
        client.batch_execute(&statement).await.context(statement)?;
    }
    Ok(())
}

async fn measure(cluster: &Cluster, client: &Client, query: &Query, repeats: u32) -> Result<Measured> {
    let (mut elapsed_ms, mut processor_ms) = (Vec::new(), Vec::new());
    for _ in 0..=repeats {
        let (before, started) = (used_ms(&cluster.ids())?, Instant::now());
        timing::fetch(client, &query.timed).await?;
        elapsed_ms.push(started.elapsed().as_secs_f64() * 1e3);
        processor_ms.push(used_ms(&cluster.ids())? - before);
    }
    Ok(Measured { elapsed_ms, processor_ms, answer: answer(client, &query.checked).await? })
}
