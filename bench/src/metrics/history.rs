//! Days of samples on three servers, and panels that ask for another metric, host and time in each request.

use super::AFTERMATH;
use super::panels::{count_and_sum, is_close};
use super::peers::{self, Peer};
use super::samples::{HOST_SERIES, instance, requests};
use crate::args::MetricsArgs;
use crate::cluster::{peak_mib, until_idle, used_ms};
use crate::http::Connection;
use crate::load::{connect, value};
use crate::process::scratch_dir;
use crate::servers::Servers;
use crate::side_by_side::{mean_ms, print_header, print_row, print_rows, print_summary};
use anyhow::{Context, Result, ensure};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use tokio::sync::Mutex;

/// 2025-01-02 00:00 UTC. It is fixed, so that kept samples stay valid.
const END_S: u64 = 1_735_776_000;
const INTERVAL_S: u64 = 60;
/// The numbers of the metrics `node_other_…_total` that have five series on each host.
const METRICS: Range<u32> = 15..50;
const POINTS_MAX: u64 = 288;
/// This file marks a directory that has all its samples.
const LOADED: &str = "loaded";

const ONE_HOST: &str = r#"rate(METRIC{instance="HOST"}[WINDOW])"#;
const ALL_HOSTS: &str = "sum(rate(METRIC[WINDOW]))";
/// The name, the hours, and the expression. Without one, the panel asks for the hosts that have the metric.
const PANELS: [(&str, u64, Option<&str>); 7] = [
    ("rates of one host, an hour", 1, Some(ONE_HOST)),
    ("rates of one host, a day", 24, Some(ONE_HOST)),
    ("rates of one host, two days", 48, Some(ONE_HOST)),
    ("sum of all hosts' rates, an hour", 1, Some(ALL_HOSTS)),
    ("sum of all hosts' rates, a day", 24, Some(ALL_HOSTS)),
    ("sum of all hosts' rates, two days", 48, Some(ALL_HOSTS)),
    ("values of a label, two days", 48, None),
];

enum System {
    Ours(Servers),
    Peer(Peer),
}

struct History {
    hosts: usize,
    start_s: u64,
}

/// # Errors
/// A server's, and when samples are missing or answers differ.
pub async fn run(args: &MetricsArgs, series: u32, days: u32) -> Result<()> {
    let history = History { hosts: series as usize / HOST_SERIES, start_s: END_S - u64::from(days) * 86_400 };
    let scratch = scratch_dir(&args.place.scratch)?;
    let root = args.keep.as_deref().unwrap_or(scratch.path()).join(format!("metrics_{series}_{days}"));
    let (mut names, mut systems) = (Vec::new(), Vec::new());
    for (name, binary) in [("seriatim", Some(args.place.binary()?)), ("baseline", args.baseline.clone())] {
        let Some(binary) = binary else { continue };
        prepare(&root.join(name))?;
        systems.push(System::Ours(Servers::open(&binary, &root.join(name)).await?));
        names.push(name);
    }
    for (name, arguments) in peers::ALL.into_iter().filter(|_| args.peers) {
        prepare(&root.join(name))?;
        systems.push(System::Peer(Peer::start(name, arguments, &root.join(name)).await?));
        names.push(name);
    }
    print_header(&format!("{series} series over {days} days, {} samples", history.samples()), &names);
    let mut loads = Vec::new();
    for (name, system) in names.iter().zip(&systems) {
        loads.push(load(system, &root.join(name), &history).await.context(*name)?);
    }
    print_rows(["loading with its compaction, µs a sample", "bytes for a sample"], &loads);
    time_panels(&names, &systems, &history, args.seconds).await?;
    let mut finished = Vec::new();
    for (name, system) in names.iter().zip(&systems) {
        system.finish().await.context(*name)?;
        finished.push(system.bytes().await.context(*name)? / history.samples() as f64);
    }
    print_row("**with finished chunks:** bytes for a sample", &finished);
    time_panels(&names, &systems, &history, args.seconds).await?;
    print_row("peak memory of a process, MiB", &systems.iter().map(System::peak_mib).collect::<Vec<_>>());
    Ok(())
}

/// Removes what an interrupted load has left.
fn prepare(dir: &Path) -> Result<()> {
    if dir.exists() && !dir.join(LOADED).exists() {
        std::fs::remove_dir_all(dir)?;
    }
    std::fs::create_dir_all(dir).with_context(|| dir.display().to_string())
}

/// Returns the processor time in µs and the bytes, each for one sample. Kept samples have no time.
async fn load(system: &System, dir: &Path, history: &History) -> Result<[f64; 2]> {
    let (ids, is_kept, samples) = (system.ids(), dir.join(LOADED).exists(), history.samples());
    let before = used_ms(&ids)?;
    if !is_kept {
        let mut connection = Connection::open(system.addr()).await?;
        for body in requests(history.hosts, history.start_s..END_S, INTERVAL_S, HOST_SERIES / 2) {
            connection.remote_write(body).await?;
        }
        tokio::time::sleep(AFTERMATH).await;
    }
    match system {
        System::Ours(servers) => servers.until_settled().await?,
        System::Peer(_) => until_idle(&ids).await?,
    }
    let total_ms = if is_kept { f64::NAN } else { used_ms(&ids)? - before };
    if let System::Ours(servers) = system {
        let rows = value(&connect(&servers.all[0].url).await?, "SELECT count(*) FROM prometheus").await?;
        ensure!(rows == samples.to_string(), "{rows} of {samples} samples were stored");
    }
    std::fs::write(dir.join(LOADED), "")?;
    Ok([total_ms * 1e3 / samples as f64, system.bytes().await? / samples as f64])
}

async fn time_panels(names: &[&str], systems: &[System], history: &History, seconds: f64) -> Result<()> {
    let (ids, mut rng) = (systems.iter().map(System::ids).collect::<Vec<_>>(), StdRng::seed_from_u64(42));
    let (mut connections, mut rows) = (Vec::new(), Vec::new());
    for system in systems {
        connections.push(Mutex::new(Connection::open(system.addr()).await?));
    }
    for (name, hours, expression) in PANELS {
        let ask = async |side: usize, _: usize, target: &str| {
            let answer = connections[side].lock().await.get(target).await?;
            count_and_sum(&answer)
        };
        let difference = |side: usize, ours: &(u64, f64), theirs: &(u64, f64)| {
            // VictoriaMetrics computes rates differently.
            let is_same = ours.0 == theirs.0 && (names[side] == "victoria-metrics" || is_close(ours.1, theirs.1));
            (!is_same).then(|| format!("the series and their sum are {ours:?}, but {theirs:?} in {}", names[side]))
        };
        let row = mean_ms(&ids, seconds, || history.target(hours, expression, &mut rng), ask, difference).await?;
        print_row(&format!("{name}, ms"), &row);
        rows.push(row);
    }
    print_summary("panels", &rows);
    Ok(())
}

impl History {
    fn samples(&self) -> u64 {
        (self.hosts * HOST_SERIES) as u64 * (END_S - self.start_s) / INTERVAL_S
    }

    /// The path and parameters of a random request.
    fn target(&self, hours: u64, expression: Option<&str>, rng: &mut StdRng) -> String {
        let span_s = (hours * 3600).min(END_S - self.start_s);
        let start_s = rng.random_range(self.start_s..=END_S - span_s) / INTERVAL_S * INTERVAL_S;
        let (end_s, step_s) = (start_s + span_s, (span_s / POINTS_MAX).max(INTERVAL_S));
        let route = if expression.is_some() { "query_range?query" } else { "label/instance/values?match[]" };
        let text = expression
            .unwrap_or("METRIC")
            .replace("METRIC", &format!("node_other_{}_total", rng.random_range(METRICS)))
            .replace("HOST", &instance(rng.random_range(0..self.hosts)))
            .replace("WINDOW", &format!("{}s", step_s.max(5 * INTERVAL_S)));
        let text = form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
        format!("/api/v1/{route}={text}&start={start_s}&end={end_s}&step={step_s}")
    }
}

impl System {
    fn addr(&self) -> SocketAddr {
        match self {
            System::Ours(servers) => servers.all[0].http_addr,
            System::Peer(peer) => peer.addr,
        }
    }

    fn ids(&self) -> Vec<u32> {
        match self {
            System::Ours(servers) => servers.ids(),
            System::Peer(peer) => vec![peer.process.0.id()],
        }
    }

    /// Does now what our servers would do when the samples' chunks have ended.
    async fn finish(&self) -> Result<()> {
        let System::Ours(servers) = self else { return Ok(()) };
        let client = connect(&servers.all[0].url).await?;
        client.batch_execute("SELECT reorder_chunk(chunk) FROM show_chunks('prometheus') chunk").await?;
        servers.until_compacted().await
    }

    /// Of one replica, with its indexes. It is NaN for Prometheus, which still has many of the samples in its log.
    async fn bytes(&self) -> Result<f64> {
        match self {
            System::Ours(servers) => servers.table_bytes("prometheus").await,
            System::Peer(peer) => {
                let bytes = Connection::open(peer.addr).await?.gauge("vm_data_size_bytes{").await?;
                Ok(if bytes > 0.0 { bytes } else { f64::NAN })
            }
        }
    }

    fn peak_mib(&self) -> f64 {
        match self {
            System::Ours(servers) => servers.peak_mib(),
            System::Peer(peer) => peak_mib(peer.process.0.id()) as f64,
        }
    }
}
