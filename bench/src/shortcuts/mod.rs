//! What each shortcut gains on the workloads that it exists for, which are in `workloads.txt`.
//!
//! Two clusters hold the same tables, and one has the shortcut disabled for its database. So the setting reaches every protocol, and
//! the sides share no cache and no background work.

mod clients;
mod workloads;

use crate::answers::answer;
use crate::args::PlaceArgs;
use crate::baseline::Pair;
use crate::cluster::Mode;
use crate::paired::{self, Comparison, Run};
use anyhow::{Context, Result, ensure};
use clap::Parser;
use clients::Sender;
use futures::future::try_join_all;
use tokio_postgres::error::SqlState;
use workloads::{Server, Workload};

/// A shortcut must reach this ratio in processor time or in elapsed time.
const GAIN_MIN: f64 = 1.1;
/// The workloads of this name disable nothing, and so show the error of the method.
const CONTROL: &str = "control";

#[derive(Parser)]
pub struct ShortcutsArgs {
    /// The shortcuts to measure; else all.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Seconds for the rounds of each workload.
    #[arg(long, default_value_t = 1.5)]
    seconds: f64,
    /// A statement without its shortcut is cancelled after so many seconds.
    #[arg(long, default_value_t = 3)]
    timeout_seconds: u32,
    /// Rows of the largest table.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(10_000..))]
    rows: u32,
    /// A file to read instead of the built-in workloads.txt.
    #[arg(long)]
    workloads: Option<std::path::PathBuf>,
    #[command(flatten)]
    place: PlaceArgs,
}

/// # Errors
/// When a shortcut has no workload. After the table, when a workload has failed or its answers differ.
pub async fn run(args: &ShortcutsArgs) -> Result<()> {
    let text = args.workloads.as_ref().map(std::fs::read_to_string).transpose().context("--workloads")?;
    let all = workloads::parse(text.as_deref().unwrap_or(include_str!("workloads.txt")), args.rows)?;
    let (binary, mut failed) = (args.place.binary()?, Vec::new());
    paired::print_header(["on", "off"]);
    for (server, mode) in [(Server::Embedded, Mode::Embedded), (Server::Cluster, Mode::Processes(2))] {
        let pair = Pair::start([&binary, &binary], &args.place.scratch, mode, &[]).await?;
        let known = known_shortcuts(&pair).await?;
        // A restore is no request that could be repeated. `bench size` times it.
        for name in known.iter().filter(|name| *name != "restored_segments").chain(&args.only) {
            ensure!(all.iter().any(|workload| workload.shortcut == *name), "the shortcut {name} has no workload");
        }
        for sql in include_str!("tables.sql").replace("{rows}", &args.rows.to_string()).split(";\n") {
            pair.execute(sql).await?;
        }
        let is_chosen = |name| args.only.is_empty() || args.only.contains(name);
        for workload in all.iter().filter(|workload| workload.server == server && is_chosen(&workload.shortcut)) {
            let name = format!("`{}`: {}", workload.shortcut, workload.title);
            if workload.shortcut != CONTROL && !known.contains(&workload.shortcut) {
                println!("| {name} | skipped: the server does not know this shortcut |");
                continue;
            }
            match measure(args, &pair, workload).await {
                Ok(comparison) => println!("| {name}{} | {comparison} |", verdict(&comparison)),
                Err(error) if error.is::<TooSlow>() => println!("| {name} | {error} |"),
                Err(error) => {
                    println!("| {name} | failed: {error:#} |");
                    failed.push(name);
                }
            }
        }
    }
    ensure!(failed.is_empty(), "these workloads failed: {}", failed.join("; "));
    Ok(())
}

/// The server lists them in the hint for an unknown name.
async fn known_shortcuts(pair: &Pair) -> Result<Vec<String>> {
    let error = pair.clients[0].batch_execute("SET seriatim.disable_shortcuts = '?'").await.err();
    let list = error.as_ref().and_then(|error| error.as_db_error()?.hint()?.strip_prefix("Available values: all, "));
    Ok(list
        .context("the server does not list its shortcuts")?
        .trim_end_matches('.')
        .split(", ")
        .map(String::from)
        .collect())
}

async fn measure(args: &ShortcutsArgs, pair: &Pair, workload: &Workload) -> Result<Comparison> {
    pair.execute("DROP TABLE IF EXISTS t, prometheus CASCADE").await?;
    for sql in workload.setup.split(";\n") {
        pair.execute(sql).await?;
    }
    // Both sides have a timeout, so that both pay for its timer.
    pair.execute(&format!("ALTER DATABASE postgres SET statement_timeout = '{}s'", args.timeout_seconds)).await?;
    let disabled = if workload.shortcut == CONTROL { "" } else { &workload.shortcut };
    let mut senders = [Vec::new(), Vec::new()];
    for (side, disabled) in ["", disabled].into_iter().enumerate() {
        let set = format!("ALTER DATABASE postgres SET seriatim.disable_shortcuts = '{disabled}'");
        pair.clients[side].batch_execute(&set).await?;
        for _ in 0..workload.clients.unwrap_or(1) {
            senders[side].push(Sender::open(&pair.clusters[side], workload, args.rows).await?);
        }
    }
    let (runs_max, mut on_ms) = (senders[0][0].runs_max(), 0);
    let work = async |run: Run| {
        let started = std::time::Instant::now();
        let sent = try_join_all(senders[run.side].iter_mut().map(|sender| sender.send(workload, run))).await;
        let code = sent.as_ref().err().and_then(|error| error.downcast_ref::<tokio_postgres::Error>()?.code());
        if run.side == 0 {
            on_ms = started.elapsed().as_millis();
        } else if code == Some(&SqlState::QUERY_CANCELED) {
            return Err(anyhow::Error::msg(TooSlow { on_ms, off_ms: started.elapsed().as_millis() }));
        }
        let mut rows = sent?.concat();
        if let Some(check) = workload.check.as_ref().filter(|_| run.is_checked) {
            rows.extend(answer(&pair.clients[run.side], check).await?);
        }
        Ok(rows)
    };
    paired::compare(&pair.ids, args.seconds, runs_max, work).await
}

fn verdict(Comparison { processor, elapsed }: &Comparison) -> &'static str {
    let reaches = |end: usize| processor.interval[end].max(elapsed.interval[end]) >= GAIN_MIN;
    match (reaches(0), reaches(1)) {
        (true, _) => "",
        (false, true) => " **(perhaps below a tenth)**",
        (false, false) => " **(below a tenth)**",
    }
}

/// The side without the shortcut has reached the timeout.
#[derive(Debug)]
struct TooSlow {
    on_ms: u128,
    off_ms: u128,
}

impl std::fmt::Display for TooSlow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "| | | {} | {} | cancelled while off", self.on_ms, self.off_ms)
    }
}
