//! How costs grow with the number of tables, chunks, roles and clients. Each case starts servers of its own, and prints rows of one table.
//!
//! `servers` has the cases with several servers, `clients` those with many clients, and `objects` those with a large catalog.

mod clients;
mod objects;
mod servers;

use crate::args::PlaceArgs;
use crate::cluster::{Cluster, Mode, used_ms};
use anyhow::{Result, ensure};
use clap::{Parser, ValueEnum, value_parser};
use std::time::{Duration, Instant};

#[derive(Parser)]
pub struct GrowthArgs {
    /// The cases to run; else all.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Case>,
    /// Lines in an agent's request.
    #[arg(long, default_value_t = 300, value_parser = value_parser!(u32).range(1..))]
    lines: u32,
    /// Replicas that fall behind, at least.
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(1..))]
    behind: u32,
    /// Chunks of the cluster that a fourth server joins.
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u32).range(6..))]
    join_chunks: u32,
    /// Large queries at once.
    #[arg(long, default_value_t = 200, value_parser = value_parser!(u32).range(1..))]
    queries: u32,
    /// Groups in each of them.
    #[arg(long, default_value_t = 200_000)]
    groups: u32,
    /// Writers of one row, which are compared with four.
    #[arg(long, default_value_t = 990, value_parser = value_parser!(u32).range(4..))]
    writers: u32,
    /// The smaller number of chunks. The larger one is ten times as much.
    #[arg(long, default_value_t = 5000, value_parser = value_parser!(u32).range(5..=50_000))]
    chunks: u32,
    /// The smaller number of tables.
    #[arg(long, default_value_t = 300)]
    tables: u32,
    /// The smaller number of roles.
    #[arg(long, default_value_t = 300)]
    roles: u32,
    /// Seconds for which a statement or a request is repeated.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// Seconds after which a wait for replicas, or for one of many statements at once, is given up.
    #[arg(long, default_value_t = 120, value_parser = value_parser!(u64).range(1..))]
    timeout: u64,
    #[command(flatten)]
    place: PlaceArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Case {
    Request,
    Restart,
    Join,
    Overload,
    Writers,
    Chunks,
    Tables,
    Roles,
}

/// # Errors
/// A case has failed. The others still run.
pub async fn run(args: &GrowthArgs) -> Result<()> {
    println!("| case | base | grown | ratio |\n|---|---:|---:|---:|");
    let mut failed = Vec::new();
    for case in if args.only.is_empty() { Case::value_variants() } else { &args.only[..] } {
        let outcome = match case {
            Case::Request => servers::request(args).await,
            Case::Restart => servers::restart(args).await,
            Case::Join => servers::join(args).await,
            Case::Overload => clients::overload(args).await,
            Case::Writers => clients::writers(args).await,
            Case::Chunks => objects::chunks(args).await,
            Case::Tables => objects::tables(args).await,
            Case::Roles => objects::roles(args).await,
        };
        failed.extend(outcome.err().map(|error| format!("{case:?}: {error:#}")));
    }
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    Ok(())
}

async fn start_embedded(args: &GrowthArgs, memory: &str) -> Result<Cluster> {
    args.place.start_cluster(Mode::Embedded, &["--log", "error", "--memory", memory]).await
}

/// The processor time for one call. The first two are not counted, because they fill caches.
async fn repeated_ms(args: &GrowthArgs, ids: &[u32], mut work: impl AsyncFnMut() -> Result<()>) -> Result<f64> {
    work().await?;
    work().await?;
    let (before, started, mut count) = (used_ms(ids)?, Instant::now(), 0.0);
    while started.elapsed() < Duration::from_secs(args.seconds) {
        work().await?;
        count += 1.0;
    }
    Ok((used_ms(ids)? - before) / count)
}

fn print_ratio(name: &str, base: f64, grown: f64) {
    println!("| {name} | {base:.2} | {grown:.2} | {:.2} |", grown / base);
}

fn print_value(name: &str, value: f64) {
    println!("| {name} | | {value:.1} | |");
}
