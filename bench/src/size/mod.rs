//! Billions of rows, and what an operator does with them.
//!
//! A `workload` is either `readings` or `samples`. It runs at a fiftieth of its size, and then at its full size on another cluster.
//! A `trial` is one such cluster, which goes through the `steps`. Its `state` lets a killed run continue, and `figures` prints it.

mod figures;
mod readings;
mod samples;
mod state;
mod steps;
mod trial;
mod workload;

use crate::args::PlaceArgs;
use crate::report::Machine;
use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum, value_parser};
use readings::Readings;
use samples::Samples;
use state::{State, Step};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use trial::Trial;
use workload::Workload;

const SMALL_PARTS: u64 = 50;
const SMALL_STEPS: [Step; 4] = [Step::Load, Step::Query, Step::Commit, Step::Restart];
/// The disk holds two replicas and a backup, and needs some room for compactions and moves.
const COPIES: f64 = 3.5;
/// This much is left for the logs, but at most half of the room.
const RESERVE_BYTES: f64 = 4e9;

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    Readings,
    Metrics,
}

#[derive(Parser)]
pub struct SizeArgs {
    /// The directory for data and progress, which is kept; else `seriatim-bench-size` in `--scratch`. The same command continues there.
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// The part to run; else both.
    #[arg(long)]
    only: Option<Part>,
    /// Readings. They are rounded up to whole weeks, and to at least two.
    #[arg(long, default_value_t = 2_000_000_000)]
    rows: u64,
    /// Sensors, each of which has 2,016 readings in a week.
    #[arg(long, default_value_t = 5000, value_parser = value_parser!(u64).range(1..=1_000_000))]
    sensors: u64,
    /// Series of metrics. They are rounded up to hosts of 250, and to at least two.
    #[arg(long, default_value_t = 10_000_000)]
    series: u64,
    /// Samples of each of those series.
    #[arg(long, default_value_t = 6, value_parser = value_parser!(u64).range(2..=10_000))]
    scrapes: u64,
    /// Connections that load at the same time.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u32).range(1..=64))]
    clients: u32,
    /// Seconds for which each query is repeated.
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
    /// Gigabytes that each part may plan with, if the disk has more.
    #[arg(long)]
    disk_gb: Option<f64>,
    /// Steps to leave out at the full size. Without `load`, an interrupted run goes on with the rows that it has.
    #[arg(long, value_delimiter = ',')]
    skip: Vec<Step>,
    /// Finished steps to repeat, for example with another binary.
    #[arg(long, value_delimiter = ',')]
    again: Vec<Step>,
    #[command(flatten)]
    place: PlaceArgs,
}

/// # Errors
/// A step has failed, or an answer is wrong. The figures so far are still printed, and the other part still runs.
pub async fn run(args: &SizeArgs) -> Result<()> {
    let is_final = |step: &Step| matches!(step, Step::Load | Step::Add | Step::Drop);
    ensure!(!args.again.iter().any(is_final), "load, add and drop cannot be repeated");
    let root = args.keep.clone().unwrap_or_else(|| args.place.scratch.join("seriatim-bench-size"));
    std::fs::create_dir_all(&root).with_context(|| root.display().to_string())?;
    let lock = File::create(root.join("lock"))?;
    ensure!(lock.try_lock().is_ok(), "another run is using {}", root.display());
    let Machine { cpu, cores, memory_gb, kernel } = Machine::here();
    println!("{cpu}, {cores} cores, {memory_gb} GB, {kernel}\nData and progress stay in {}.", root.display());
    let mut errors = Vec::new();
    if args.only != Some(Part::Metrics) {
        errors.extend(compare(args, Readings::new(args.rows, args.sensors), &root).await.err());
    }
    if args.only != Some(Part::Readings) {
        errors.extend(compare(args, Samples::new(args.series, args.scrapes), &root).await.err());
    }
    let failed = errors.iter().map(|error| format!("{error:#}")).collect::<Vec<_>>();
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    Ok(())
}

async fn compare<W: Workload>(args: &SizeArgs, wanted: W, root: &Path) -> Result<()> {
    let dir = root.join(format!("{}_{}_{}", W::TABLE, wanted.series_count(), wanted.periods_count()));
    let mut small = State::open(&dir.join("small"), wanted.units().div_ceil(SMALL_PARTS).max(2))?;
    advance(args, wanted, &mut small, SMALL_STEPS.to_vec()).await?;
    let room_bytes = free_bytes(root)?.min(args.disk_gb.unwrap_or(f64::INFINITY) * 1e9);
    let unit_bytes = small.figure(figures::ROW_BYTES) * small.figure(figures::ROWS) / small.units as f64;
    let fitting = ((room_bytes - RESERVE_BYTES).max(room_bytes / 2.0) / (COPIES * unit_bytes)) as u64;
    let mut full = State::open(&dir.join("full"), fitting.min(wanted.units()).max(small.units))?;
    figures::print_shortage(wanted, &full);
    let chosen = Step::value_variants().iter().copied().filter(|step| !args.skip.contains(step)).collect();
    let outcome = advance(args, wanted, &mut full, chosen).await;
    figures::print(wanted, &full, &small);
    outcome
}

/// Runs those of the steps that are not done yet.
async fn advance<W: Workload>(args: &SizeArgs, wanted: W, state: &mut State, mut chosen: Vec<Step>) -> Result<()> {
    state.done.retain(|step| !args.again.contains(step));
    chosen.retain(|step| !state.done.contains(step));
    if state.is_restoring {
        chosen.retain(|step| *step != Step::Restore);
        chosen.insert(0, Step::Restore);
    }
    if chosen.is_empty() {
        return Ok(());
    }
    let workload = wanted.resized(state.units);
    let mut trial = Trial::open(args, workload, state).await?;
    for step in chosen {
        let title = format!("{step:?}: {}, {} rows", W::TABLE, workload.rows_count());
        println!("\n{title}");
        trial.take(step).await.inspect_err(|error| println!("  failed: {error:#}")).context(title)?;
    }
    Ok(())
}

fn free_bytes(dir: &Path) -> Result<f64> {
    let table = String::from_utf8(Command::new("df").arg("-Pk").arg(dir).output().context("df")?.stdout)?;
    let kib = table.lines().nth(1).and_then(|line| line.split_whitespace().nth(3));
    Ok(kib.context("df does not show the free space")?.parse::<f64>()? * 1024.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    #[test]
    fn every_query_has_a_statement_and_an_answer() {
        fn check<W: Workload>(workload: W) {
            for name in [W::FIXED_QUERIES, W::OTHER_QUERIES, W::AGGREGATE_QUERIES].concat() {
                let (statement, rows) = workload.question(name, 1..2, &mut StdRng::seed_from_u64(42));
                assert!(statement.starts_with("SELECT") && !rows.is_empty(), "{name}");
            }
        }
        check(Readings::new(0, 3));
        check(Samples::new(0, 2));
    }

    /// It starts the `seriatim` that `cargo test --workspace` has built.
    #[tokio::test]
    #[ignore = "slow"]
    async fn a_run_continues_after_rows_that_it_has_not_noted() -> Result<()> {
        let (own, kept) = (std::env::current_exe()?, tempfile::tempdir()?);
        let flags = "size --rows 40000 --sensors 5 --series 1000 --scrapes 4 --seconds 0";
        let mut args = SizeArgs::parse_from(flags.split(' '));
        args.place.seriatim = own.ancestors().nth(2).map(|dir| dir.join("seriatim"));
        args.keep = Some(kept.path().to_owned());
        args.skip = Step::value_variants()[1..].to_vec();
        run(&args).await?;
        let dirs = ["readings_5_4/full", "prometheus_1000_4/full"].map(|dir| kept.path().join(dir));
        for dir in &dirs {
            let mut state = State::open(dir, 0)?;
            assert!(state.periods.pop().is_some());
            state.done.clear();
            state.save()?;
        }
        args.skip.clear();
        run(&args).await?;
        for dir in &dirs {
            assert_eq!(State::open(dir, 0)?.done, Step::value_variants());
        }
        Ok(())
    }
}
