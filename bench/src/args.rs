//! What the user may choose.

use crate::cluster::{Cluster, Mode};
use anyhow::{Context, Result, ensure};
use clap::Parser;
use clap::builder::ArgPredicate;
use std::path::PathBuf;

#[derive(Parser)]
pub struct ScaleOutArgs {
    /// Another seriatim, which is measured in the same way after each size.
    #[arg(long)]
    pub baseline: Option<PathBuf>,
    /// Sizes of the clusters. Each is compared with the smallest.
    #[arg(long, value_delimiter = ',', default_value = "3,6,12", value_parser = clap::value_parser!(u32).range(3..=32))]
    pub servers: Vec<u32>,
    /// Clients of each server.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..))]
    pub clients: u32,
    /// Requests of each client. Single rows are written and read ten times as often.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    pub requests: u32,
    /// Delay of each link between servers under load, in each direction.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=100))]
    pub delay_ms: u64,
    /// Only the workloads with this in their name.
    #[arg(long)]
    pub only: Option<String>,
    #[command(flatten)]
    pub place: PlaceArgs,
}

#[derive(Parser)]
pub struct ScansArgs {
    /// Readings of 100 devices.
    #[arg(long, default_value_t = 40_000_000, value_parser = clap::value_parser!(u32).range(1..=2_000_000_000))]
    pub rows: u32,
    #[command(flatten)]
    pub place: PlaceArgs,
}

#[derive(Parser)]
pub struct LargeArgs {
    /// Megabytes of CSV, which is never stored.
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    pub mb: u64,
    /// The budget of each process.
    #[arg(long, default_value = "1GiB")]
    pub memory: String,
    /// Data nodes, a process each beside the coordinator; else all in one process.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=16))]
    pub nodes: Option<u32>,
    #[command(flatten)]
    pub place: PlaceArgs,
}

#[derive(Parser)]
pub struct PgbenchArgs {
    /// Connections that write at the same time.
    #[arg(long, value_delimiter = ',', default_value = "4,16")]
    pub clients: Vec<u32>,
    /// Devices, counters and accounts: the fewer, the more often writers meet.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    pub rows: u32,
    /// Seconds for each script and number of clients.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    pub seconds: u64,
    /// Also this PostgreSQL, e.g. `host=127.0.0.1 port=5432 user=postgres`. Its tables `readings`, `devices`, `counters`, `queue`
    /// and `accounts` are dropped.
    #[arg(long)]
    pub against: Option<String>,
    #[command(flatten)]
    pub place: PlaceArgs,
}

#[derive(Parser)]
pub struct LinesArgs {
    /// Requests, each of 5,000 lines.
    #[arg(long, default_value_t = 600)]
    pub batches: usize,
    #[command(flatten)]
    pub place: PlaceArgs,
}

#[derive(Parser)]
pub struct AggregatesArgs {
    /// Days of data: each has 288 rows of each of 1,000 hosts.
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(5..))]
    pub days: u32,
    #[command(flatten)]
    pub place: PlaceArgs,
}

#[derive(Clone, Parser)]
pub struct PlaceArgs {
    /// The seriatim to start; else the one beside this program.
    #[arg(long)]
    pub seriatim: Option<PathBuf>,
    /// Directory for data and clusters; it should be on the disk to be measured.
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    pub scratch: PathBuf,
}

impl PlaceArgs {
    /// # Errors
    /// When it was not built.
    pub fn binary(&self) -> Result<PathBuf> {
        let beside = || std::env::current_exe().map(|own| own.with_file_name("seriatim"));
        let path = self.seriatim.clone().map_or_else(beside, Ok)?;
        ensure!(path.is_file(), "{} is missing: cargo build --release", path.display());
        path.canonicalize().with_context(|| path.display().to_string())
    }

    /// Every process gets the flags.
    pub async fn start_cluster(&self, mode: Mode, flags: &[&str]) -> Result<Cluster> {
        Cluster::start(&self.binary()?, &self.scratch, mode, false, flags, Vec::new()).await
    }
}

#[derive(Parser)]
pub struct ReplicasArgs {
    /// Hours of TSBS data that are loaded, and that a node then misses.
    #[arg(long, default_value_t = 17, value_parser = clap::value_parser!(u32).range(1..))]
    pub hours: u32,
    /// How often that is done with each replication factor.
    #[arg(long, default_value_t = 3)]
    pub rounds: usize,
    /// Size of the table that is backed up, moved and restored; the disk needs four times as much.
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u64).range(1..))]
    pub mib: u64,
    #[command(flatten)]
    pub place: PlaceArgs,
}

#[derive(Parser)]
pub struct ScaleArgs {
    /// Hours of data, one run for each; with 1,000 hosts: 1, 10 and 100 million rows.
    #[arg(long, value_delimiter = ',', default_value = "3,28,278")]
    pub hours: Vec<u32>,
    /// Rows of web events, one run for each, instead of TSBS.
    #[arg(long, value_delimiter = ',', value_name = "ROWS", conflicts_with_all = ["hours", "hosts", "chunk"])]
    pub events: Vec<u64>,
    /// Data nodes, a process each beside the coordinator: all hours with each number of them.
    #[arg(long, value_delimiter = ',', default_value = "2", value_parser = clap::value_parser!(u32).range(1..=16))]
    pub nodes: Vec<u32>,
    /// All in one process instead.
    #[arg(long, conflicts_with = "nodes")]
    pub embedded: bool,
    #[command(flatten)]
    pub devops: DevopsArgs,
    #[command(flatten)]
    pub run: ServerArgs,
}

impl ScaleArgs {
    pub fn modes(&self) -> Vec<Mode> {
        match self.embedded {
            true => vec![Mode::Embedded],
            false => self.nodes.iter().copied().map(Mode::Processes).collect(),
        }
    }
}

#[derive(Parser)]
pub struct TsbsArgs {
    /// Hours of data.
    #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u32).range(1..))]
    pub hours: u32,
    #[command(flatten)]
    pub devops: DevopsArgs,
    #[command(flatten)]
    pub comparison: ComparisonArgs,
}

#[derive(Parser)]
pub struct EventsArgs {
    #[arg(long, default_value_t = 3_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub rows: u64,
    #[command(flatten)]
    pub comparison: ComparisonArgs,
}

#[derive(Parser)]
pub struct LiveArgs {
    #[arg(long, default_value_t = 4_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub rows: u64,
    #[command(flatten)]
    pub comparison: ComparisonArgs,
}

#[derive(Parser)]
pub struct MetricsArgs {
    /// Series, one run for each number. A host has 250. With `--days`, the default is 20000.
    #[arg(long, value_delimiter = ',', default_value = "100000,1000000", value_parser = clap::value_parser!(u32).range(250..))]
    #[arg(default_value_if("days", ArgPredicate::IsPresent, "20000"))]
    pub series: Vec<u32>,
    /// Samples of all series together, but at least ten of each.
    #[arg(long, default_value_t = 6_000_000)]
    pub samples: u32,
    /// So many days of a sample a minute instead, on three servers, with panels over hours and days.
    #[arg(long, conflicts_with = "samples", value_parser = clap::value_parser!(u32).range(1..=3000))]
    pub days: Option<u32>,
    /// Another seriatim, which takes turns with this one.
    #[arg(long, requires = "days")]
    pub baseline: Option<PathBuf>,
    /// Keep the data of all servers in this directory, and use what an earlier run has left there.
    #[arg(long, requires = "days", value_name = "DIR")]
    pub keep: Option<PathBuf>,
    /// Seconds for which the servers take turns at each panel.
    #[arg(long, default_value_t = 3.0, requires = "days")]
    pub seconds: f64,
    /// Also the programs prometheus and victoria-metrics, which are looked for in PATH.
    #[arg(long)]
    pub peers: bool,
    #[command(flatten)]
    pub place: PlaceArgs,
}

/// The data of TSBS.
#[derive(Parser)]
pub struct DevopsArgs {
    /// Hosts that report every 10 seconds.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    pub hosts: u32,
    /// Width of a time slice.
    #[arg(long, default_value = "12 hours")]
    pub chunk: String,
}

/// Who is measured.
#[derive(Parser)]
pub struct ComparisonArgs {
    /// Data nodes, a process each beside the coordinator.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=16))]
    pub nodes: u32,
    /// All in one process instead.
    #[arg(long, conflicts_with = "nodes")]
    pub embedded: bool,
    #[command(flatten)]
    pub run: ServerArgs,
    #[command(flatten)]
    pub profile: ProfileArgs,
    /// Measure this server instead of processes of our own, e.g. `host=127.0.0.1 port=5433 user=postgres`.
    /// Its tables of the same names are dropped.
    #[arg(long)]
    pub against: Option<String>,
    /// The server of `--against` is a PostgreSQL without hypertables.
    #[arg(long, requires = "against")]
    pub plain_postgres: bool,
    /// Also DuckDB and ClickHouse, by their Python packages duckdb and chdb.
    #[arg(long)]
    pub peers: bool,
    /// Our own queries also over Arrow Flight, by the Python packages pyarrow and adbc-driver-flightsql.
    #[arg(long, conflicts_with = "against")]
    pub flight: bool,
    /// Our own processes a second time, with certificates and TLS between them.
    #[arg(long, conflicts_with_all = ["against", "embedded"])]
    pub tls: bool,
    /// Threads each peer may use.
    #[arg(long, default_value_t = 2)]
    pub peer_threads: u32,
    /// Another seriatim. The two take turns, and only their comparison is reported.
    #[arg(long, conflicts_with_all = ["against", "peers", "flight", "tls", "profile", "crash", "json"])]
    pub baseline: Option<PathBuf>,
    /// Seconds for which the two take turns at each query.
    #[arg(long, default_value_t = 3.0, requires = "baseline")]
    pub seconds: f64,
}

impl ComparisonArgs {
    pub fn mode(&self) -> Mode {
        if self.embedded { Mode::Embedded } else { Mode::Processes(self.nodes) }
    }
}

/// Where the time of our processes goes.
#[derive(Parser)]
pub struct ProfileArgs {
    /// After the timing, run each query type under `perf record` and write a flame graph for it and each process there.
    #[arg(long, value_name = "DIR", conflicts_with = "against")]
    pub profile: Option<PathBuf>,
    /// Only types whose median is above this.
    #[arg(long, default_value_t = 0.0, requires = "profile", value_name = "MS")]
    pub profile_above_ms: f64,
    /// For so long each.
    #[arg(long, default_value_t = 3, requires = "profile", value_parser = clap::value_parser!(u64).range(1..))]
    pub profile_seconds: u64,
}

/// A server of our own, and what is asked of it.
#[derive(Parser)]
pub struct ServerArgs {
    /// After the load, kill everything and measure how soon it answers again.
    #[arg(long)]
    pub crash: bool,
    /// Connections that load at the same time.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub clients: u32,
    /// Instances of each query type; the heavy types run a third of them, at least 3.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    pub instances: u32,
    /// For the data and for the values in the queries.
    #[arg(long, default_value_t = 42)]
    pub seed: u64,
    /// Where the numbers are written, for machines.
    #[arg(long)]
    pub json: Option<PathBuf>,
    #[command(flatten)]
    pub place: PlaceArgs,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Args, Command};

    #[test]
    fn every_number_of_nodes_is_a_run_of_its_own() {
        let parse = |text: &str| match Args::try_parse_from(text.split(' ')).map(|args| args.command) {
            Ok(Command::Scale(args)) => Some(args.modes()),
            _ => None,
        };
        assert_eq!(parse("bench scale"), Some(vec![Mode::Processes(2)]));
        assert_eq!(parse("bench scale --nodes 1,2,4"), Some([1, 2, 4].map(Mode::Processes).to_vec()));
        assert_eq!(parse("bench scale --embedded"), Some(vec![Mode::Embedded]));
        assert_eq!(parse("bench scale --embedded --nodes 1"), None);
    }

    #[test]
    fn days_of_metrics_have_fewer_series() {
        let series = |text: &str| match Args::try_parse_from(text.split(' ')).map(|args| args.command) {
            Ok(Command::Metrics(args)) => Some(args.series),
            _ => None,
        };
        assert_eq!(series("bench metrics"), Some(vec![100_000, 1_000_000]));
        assert_eq!(series("bench metrics --days 2"), Some(vec![20_000]));
        assert_eq!(series("bench metrics --days 2 --series 500 --keep data"), Some(vec![500]));
        assert_eq!(series("bench metrics --keep data"), None);
    }

    #[test]
    fn only_our_own_processes_are_profiled() {
        let parses = |text: &str| Args::try_parse_from(text.split(' ')).is_ok();
        assert!(parses("bench tsbs --profile out --profile-above-ms 20"));
        assert!(!parses("bench tsbs --profile out --against host=h"));
        assert!(!parses("bench tsbs --profile-above-ms 20"));
    }
}
