//! Measures Seriatim from outside: `cargo run --release -p bench -- tsbs` generates the TSBS devops data, loads it and
//! times the 15 queries, `events` does the same with visits of a web shop; `--peers` adds DuckDB and ClickHouse on the same
//! files, in the same run. `scale` shows how cost grows with the rows, `commits` what a commit costs,
//! `pgbench` what writers that meet do, `replicas` what copies, moves and backups cost, `aggregates` what continuous aggregates cost and save; `ticks` times as-of
//! joins, `lines` ingest by line protocol, `import` that of files, `large` jobs larger than memory.
//! `scale-out` shows what more servers cost a request. `live` queries rows as they arrive, and `metrics` measures remote write and PromQL.
//! `growth` shows what more tables, chunks, roles and clients cost, and `lookups` what small queries cost. `changes` measures replication.
//! `folder` runs a benchmark from elsewhere, such as TPC-H. `rules` shows what rule files cost, and how soon alerts arrive.
//! `application` keeps weeks of readings, and asks for another series each time. `moving-in` imports from InfluxDB and Prometheus.
//! `positions` joins positions with fences, and searches vectors. `size` operates a cluster with billions of rows.
//! `everyday` times routines, triggers and the statements of ORMs beside PostgreSQL.
//! `tiers` measures chunks in a bucket, and `shortcuts` what each shortcut gains. `--baseline` compares two binaries.
//!
//! It is not a test, and it speaks what clients speak. Only `kernels` and `scans` call our vector loops directly.
//!
//! A run, top-down: `args` → `workload` writes CSV files and makes the statements → `cluster` starts processes of the release
//! binary → `load` copies the files → `timing` runs the statements → `profile` looks where their time goes and `flamegraph`
//! draws it → `peers` → `report`.

mod aggregates;
mod answers;
mod application;
mod args;
mod baseline;
mod changes;
mod cluster;
mod command;
mod commits;
mod dashboard;
mod everyday;
mod flamegraph;
mod folder;
mod growth;
mod http;
mod import;
mod kernels;
mod large;
mod lines;
mod load;
mod lookups;
mod metrics;
mod moving_in;
mod paired;
mod paragraphs;
mod peers;
mod pgbench;
mod positions;
mod process;
mod profile;
mod relay;
mod replicas;
mod report;
mod rules;
mod scale_out;
mod scans;
mod servers;
mod shortcuts;
mod side_by_side;
mod size;
mod tiers;
mod timing;
mod wire;
mod workload;

use anyhow::{Context, Result};
use args::{ComparisonArgs, EventsArgs, LiveArgs, ProfileArgs, ScaleArgs, ServerArgs, TsbsArgs};
use clap::Parser;
use cluster::{Cluster, Mode};
use command::{Args, Command};
use process::scratch_dir;
use report::{EngineResult, Machine, Report, Restart};
use std::path::Path;
use workload::{Dialect, Workload, devops, events};

#[tokio::main]
async fn main() -> Result<()> {
    match Args::parse().command {
        Command::Tsbs(args) => tsbs(args).await,
        Command::Events(args) => of_rows(args, events::generate).await,
        Command::Ticks(args) => of_rows(args, workload::ticks::generate).await,
        Command::Live(LiveArgs { rows, comparison }) => {
            of_rows(EventsArgs { rows, comparison }, workload::live::generate).await
        }
        Command::Application(args) => application::run(&args).await,
        Command::Size(args) => size::run(&args).await,
        Command::Folder(args) => folder::run(&args).await,
        Command::Tpch(args) => folder::tpch(args).await,
        Command::Shortcuts(args) => shortcuts::run(&args).await,
        Command::Metrics(args) => metrics::run(&args).await,
        Command::Rules(args) => rules::run(&args).await,
        Command::Positions(args) => positions::run(&args).await,
        Command::Lines(args) => lines::run(&args).await,
        Command::Import(args) => import::run(&args).await,
        Command::MovingIn(args) => moving_in::run(&args).await,
        Command::Kernels => {
            kernels::run();
            Ok(())
        }
        Command::Scans(args) => scans::run(&args).await,
        Command::Large(args) => large::run(&args).await,
        Command::Scale(args) => scale(args).await,
        Command::ScaleOut(args) => scale_out::run(&args).await,
        Command::Growth(args) => growth::run(&args).await,
        Command::Lookups(args) => lookups::run(&args).await,
        Command::Everyday(args) => everyday::run(&args).await,
        Command::Commits(args) => commits::run(&args).await,
        Command::Changes(args) => changes::run(&args).await,
        Command::Pgbench(args) => pgbench::run(&args).await,
        Command::Replicas(args) => replicas::run(&args).await,
        Command::Tiers(args) => tiers::run(&args).await,
        Command::Aggregates(args) => aggregates::run(&args).await,
    }
}

async fn tsbs(args: TsbsArgs) -> Result<()> {
    let TsbsArgs { hours, devops: made, comparison } = args;
    let scratch = scratch_dir(&comparison.run.place.scratch)?;
    let run = &comparison.run;
    let dir = scratch.path().join("csv");
    let workload = devops::generate(&dir, made.hosts, hours, run.seed, &made.chunk, run.instances)?;
    compare(&comparison, &workload, scratch.path()).await
}

async fn of_rows(args: EventsArgs, generate: fn(&Path, u64, u64, u32) -> Result<Workload>) -> Result<()> {
    let EventsArgs { rows, comparison } = args;
    let scratch = scratch_dir(&comparison.run.place.scratch)?;
    let workload = generate(&scratch.path().join("csv"), rows, comparison.run.seed, comparison.run.instances)?;
    compare(&comparison, &workload, scratch.path()).await
}

async fn compare(args: &ComparisonArgs, workload: &Workload, scratch: &Path) -> Result<()> {
    if args.profile.profile.is_some() {
        profile::ensure_perf()?;
    }
    announce(workload);
    if let Some(baseline) = &args.baseline {
        return baseline::run(args, baseline, workload).await;
    }
    let profile = Some(&args.profile);
    let mut engines = match &args.against {
        Some(url) => measure(Server::against(url, args.plain_postgres), &args.run, workload, None, false).await?,
        None => measure_ours(&args.run, args.mode(), workload, profile, args.flight, false).await?,
    };
    if args.tls {
        println!("with TLS");
        engines.extend(measure_ours(&args.run, args.mode(), workload, None, false, true).await?);
    }
    for peer in if args.peers { &peers::ALL[..] } else { &[] } {
        println!("{}", peer.name);
        match peers::measure(peer, args.peer_threads, workload, &scratch.join(peer.name)) {
            Ok(result) => engines.push(result),
            Err(why) => println!("{} is left out: {why:#}", peer.name),
        }
    }
    let report = report(&args.run, workload, engines);
    print!("\n{report}");
    write_json(args.run.json.as_deref(), &report)
}

/// One cluster and one set of data after the other.
async fn scale(args: ScaleArgs) -> Result<()> {
    let mut reports = Vec::new();
    let (run, made) = (&args.run, &args.devops);
    let devops = |dir: &Path, hours| devops::generate(dir, made.hosts, hours, run.seed, &made.chunk, run.instances);
    let events = |dir: &Path, rows| events::generate(dir, rows, run.seed, run.instances);
    for size in 0..if args.events.is_empty() { args.hours.len() } else { args.events.len() } {
        let scratch = scratch_dir(&run.place.scratch)?;
        let dir = scratch.path().join("csv");
        let workload = match args.events.get(size) {
            Some(rows) => events(&dir, *rows)?,
            None => devops(&dir, args.hours[size])?,
        };
        announce(&workload);
        for mode in args.modes() {
            println!("{mode}");
            let ours = measure_ours(run, mode, &workload, None, false, false).await?;
            reports.push(report(run, &workload, ours));
        }
    }
    print!("\n{}", report::growth(&reports));
    write_json(args.run.json.as_deref(), &reports)
}

fn announce(workload: &Workload) {
    println!("{}, {} MB of CSV", workload.title, workload.bytes() >> 20);
}

/// What is measured.
struct Server {
    url: String,
    /// When it is our own, which may be killed and looked into.
    cluster: Option<Cluster>,
    dialect: Dialect,
    layout: String,
}

impl Server {
    fn against(url: &str, plain_postgres: bool) -> Server {
        let dialect = if plain_postgres { Dialect::Postgres } else { Dialect::Timescale };
        Server { url: url.to_owned(), cluster: None, dialect, layout: "a server that was there".to_owned() }
    }
}

async fn measure_ours(
    run: &ServerArgs,
    mode: Mode,
    workload: &Workload,
    profile: Option<&ProfileArgs>,
    flight: bool,
    tls: bool,
) -> Result<Vec<EngineResult>> {
    let cluster = Cluster::start(&run.place.binary()?, &run.place.scratch, mode, tls, &[], Vec::new()).await?;
    let layout = if tls { format!("{mode}, TLS") } else { mode.to_string() };
    let url = cluster.url();
    measure(Server { url, cluster: Some(cluster), dialect: Dialect::Timescale, layout }, run, workload, profile, flight)
        .await
}

/// One result for each protocol.
async fn measure(
    server: Server,
    run: &ServerArgs,
    workload: &Workload,
    profile: Option<&ProfileArgs>,
    flight: bool,
) -> Result<Vec<EngineResult>> {
    let Server { mut url, mut cluster, dialect, layout } = server;
    let loaded = load::load(&url, dialect, workload, run.clients).await?;
    println!("loaded {} rows/s", loaded.rows_per_s);
    let peak_mib = cluster.as_ref().map_or_else(Vec::new, |cluster| cluster.peak_mib());
    let mut restart = None;
    if let (true, Some(cluster)) = (run.crash, &mut cluster) {
        let (log_bytes, seconds) = cluster.crash(&format!("SELECT count(*) FROM {}", workload.main().name)).await?;
        println!("killed with {} MB of log; answered after {seconds:.2} s", log_bytes >> 20);
        restart = Some(Restart { log_mb: log_bytes >> 20, seconds });
        url = cluster.url();
    }
    let settled = load::finish_load(&url, dialect, workload).await?;
    println!("{:.2} bytes/row", settled.bytes_per_row.unwrap_or(f64::NAN));
    let kinds = (workload.kinds)(dialect);
    let timings = timing::run(&url, &kinds).await?;
    if let (Some(profile), Some(cluster)) = (profile, &cluster) {
        profile::run(cluster, &kinds, &timings, profile).await?;
    }
    let over_flight = match (flight, &cluster) {
        (true, Some(cluster)) => {
            let with = |client| peers::over_flight(client, cluster.sql_addr(), &kinds, &layout);
            vec![with("pyarrow")?, with("ADBC")?]
        }
        _ => Vec::new(),
    };
    let ours = EngineResult {
        engine: if dialect == Dialect::Postgres { "postgres" } else { "seriatim" }.to_owned(),
        version: loaded.version,
        layout,
        fsync: loaded.fsync,
        rows_per_s: loaded.rows_per_s,
        compress_s: settled.compress_s,
        bytes_per_row: settled.bytes_per_row,
        peak_mib,
        restart,
        queries: timings,
        dashboard: match workload.live {
            Some(fleet) => dashboard::run(&url, fleet).await?,
            None => Vec::new(),
        },
    };
    Ok(std::iter::once(ours).chain(over_flight).collect())
}

fn report(run: &ServerArgs, workload: &Workload, engines: Vec<EngineResult>) -> Report {
    Report {
        machine: Machine::here(),
        title: workload.title.clone(),
        seed: run.seed,
        rows: workload.main().rows,
        engines,
    }
}

fn write_json(path: Option<&Path>, report: &impl serde::Serialize) -> Result<()> {
    let Some(path) = path else { return Ok(()) };
    std::fs::write(path, serde_json::to_string_pretty(report)?).with_context(|| path.display().to_string())
}
