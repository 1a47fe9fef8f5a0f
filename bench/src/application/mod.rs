//! An application that keeps weeks of readings, and asks for another sensor each time.
//!
//! `data` makes the rows and `queries` the statements. A `side` is one of the systems that are compared, and `traffic` has the clients
//! that keep a rate. A run leaves the rows as they were loaded, so that the next one can use them. `orders` and `skewed` are shapes
//! with tables and statements of their own.

pub mod data;
mod orders;
pub mod queries;
pub mod side;
mod skewed;
mod traffic;

use crate::answers::{Row, difference};
use crate::args::PlaceArgs;
use crate::cluster::{read_bytes, used_ms};
use crate::process::scratch_dir;
use crate::report::percentile;
use crate::servers::Servers;
use crate::side_by_side::{mean_ms, print_header, print_row, print_rows, print_summary};
use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum, value_parser};
use data::{Dataset, SLOTS_MAX, Shape};
use queries::{ALL_SERIES, FEW_SERIES, OTHERS, Parameters, SPAN, SPAN_READINGS};
use rand::SeedableRng;
use rand::rngs::StdRng;
use side::Side;
use std::path::PathBuf;

#[derive(Parser)]
pub struct ApplicationArgs {
    /// The shapes to run; else all.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Shape>,
    /// Series that report at a time, instead of the shape's number.
    #[arg(long, value_parser = value_parser!(u64).range(1..=SLOTS_MAX))]
    series: Option<u64>,
    /// Days of history, instead of the shape's number.
    #[arg(long, value_parser = value_parser!(u64).range(1..=10_000))]
    days: Option<u64>,
    /// Also this TimescaleDB on the same machine, e.g. `host=127.0.0.1 port=5432 user=postgres`. Its schemas of names like
    /// `bench_fleet_5000_28` are dropped.
    #[arg(long)]
    against: Option<String>,
    /// Another seriatim, which takes turns with this one.
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// Keep our servers' data in this directory and TimescaleDB's in its database, and use what an earlier run has left there.
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// Seconds for which the systems take turns at each query.
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
    /// Seconds for which panels and new rows arrive, first alone and then beside scans; 0 leaves that out.
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u32).range(..=3600))]
    traffic_seconds: u32,
    /// How often our servers are restarted for a query without caches; 0 leaves that out.
    #[arg(long, default_value_t = 5)]
    restarts: usize,
    #[command(flatten)]
    place: PlaceArgs,
}

/// Prints each line of a shape's table when it has it.
///
/// # Errors
/// A statement has failed, or answers differ. The other shapes still run.
pub async fn run(args: &ApplicationArgs) -> Result<()> {
    let mut failed = Vec::new();
    for shape in if args.only.is_empty() { Shape::value_variants() } else { &args.only[..] } {
        let outcome = measure(args, Dataset::new(*shape, args.series, args.days)).await;
        failed.extend(outcome.err().map(|error| format!("{shape:?}: {error:#}")));
    }
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    Ok(())
}

async fn measure(args: &ApplicationArgs, data: Dataset) -> Result<()> {
    let scratch = scratch_dir(&args.place.scratch)?;
    let root = args.keep.as_deref().unwrap_or(scratch.path());
    let mut sides = vec![Side::ours("seriatim", data, &args.place.binary()?, root).await?];
    if let Some(binary) = &args.baseline {
        sides.push(Side::ours("baseline", data, binary, root).await?);
    }
    if let Some(url) = &args.against {
        sides.push(Side::timescale(data, url).await?);
    }
    match data.shape {
        Shape::Orders => orders::measure(args, &mut sides).await?,
        Shape::Skewed => skewed::measure(args, &mut sides).await?,
        Shape::Dense | Shape::Fleet | Shape::Churn => measure_readings(args, &mut sides).await?,
    }
    for side in sides.iter().filter(|side| side.servers.is_none() && args.keep.is_none()) {
        side.drop_schema().await?;
    }
    Ok(())
}

async fn measure_readings(args: &ApplicationArgs, sides: &mut [Side]) -> Result<()> {
    let data = sides[0].data;
    let Dataset { shape, slots, days } = data;
    let title = format!("{shape:?}: {slots} series at a time over {days} days, {} rows", data.rows_count());
    print_header(&title, &sides.iter().map(|side| side.name).collect::<Vec<_>>());
    print_rows(
        ["loading with its compaction, µs a row", "bytes for a row"],
        &on_each(sides, async |side: &mut Side| side.load(args.keep.is_some()).await).await?,
    );
    let mut rng = StdRng::seed_from_u64(42);
    let few_series = FEW_SERIES.map(|(name, _, text)| (name, text));
    print_summary("few series", &time(sides, &few_series, args.seconds, &mut rng).await?);
    print_summary("all series", &time(sides, &ALL_SERIES, args.seconds, &mut rng).await?);
    for (scanners, label) in [(0, "40 panels and 5,000 rows a second"), (2, "the same beside two scans")] {
        if args.traffic_seconds > 0 {
            let names = traffic::FIGURES.map(|figure| format!("{label}: {figure}"));
            let work = async |side: &mut Side| traffic::run(side, scanners, args.traffic_seconds).await;
            print_rows(names.each_ref().map(String::as_str), &on_each(sides, work).await?);
        }
    }
    time(sides, &OTHERS, args.seconds, &mut rng).await?;
    let peaks_mib = sides.iter().map(|side| side.servers.as_ref().map_or(f64::NAN, Servers::peak_mib));
    print_row("peak memory of a server, MiB", &peaks_mib.collect::<Vec<_>>());
    print_rows(
        ["288 readings without caches, KiB read", "288 readings without caches, ms"],
        &on_each(sides, async |side: &mut Side| without_caches(side, args.restarts).await).await?,
    );
    Ok(())
}

/// One side works at a time, so that it has the machine to itself.
async fn on_each<T>(sides: &mut [Side], work: impl AsyncFn(&mut Side) -> Result<T>) -> Result<Vec<T>> {
    let mut figures = Vec::new();
    for side in sides {
        let name = side.name;
        figures.push(work(side).await.context(name)?);
    }
    Ok(figures)
}

/// Prints and returns a row of processor times for each statement.
async fn time(sides: &[Side], statements: &[(&str, &str)], seconds: f64, rng: &mut StdRng) -> Result<Vec<Vec<f64>>> {
    let (ids, mut rows) = (sides.iter().map(|side| side.ids.clone()).collect::<Vec<_>>(), Vec::new());
    for (name, text) in statements {
        let next = || Parameters::random(sides[0].data, rng).fill(text);
        let ask = async |side: usize, round: usize, statement: &str| {
            sides[side].ask(round, statement).await.context(sides[side].name)
        };
        let compare = |side: usize, ours: &Vec<Row>, theirs: &Vec<Row>| {
            difference(ours, theirs).map(|difference| format!("{difference} in {}", sides[side].name))
        };
        let row = mean_ms(&ids, seconds, next, ask, compare).await?;
        print_row(&format!("{name}, ms"), &row);
        rows.push(row);
    }
    Ok(rows)
}

/// The medians of the KiB that all servers read, and of their processor time in ms, for the first query of `readings` after a restart.
async fn without_caches(side: &mut Side, restarts: usize) -> Result<[f64; 2]> {
    if side.servers.is_none() || restarts == 0 {
        return Ok([f64::NAN; 2]);
    }
    let (data, mut rng) = (side.data, StdRng::seed_from_u64(42));
    let (mut reads_kib, mut times_ms) = (Vec::new(), Vec::new());
    while reads_kib.len() < restarts {
        let (parameters, round) = (Parameters::random(data, &mut rng), reads_kib.len());
        let life_s = &parameters.series.life_s;
        if life_s.end - life_s.start < SPAN_READINGS * data.shape.interval_s() {
            continue;
        }
        side.restart().await?;
        // This query pays for what any first query would.
        side.ask(round, &parameters.fill("SELECT * FROM sensors WHERE id = {sensor}")).await?;
        side.until_compacted().await?;
        let read = || side.ids.iter().map(|id| read_bytes(*id)).sum::<Result<u64>>();
        let (before_bytes, before_ms) = (read()?, used_ms(&side.ids)?);
        side.ask(round, &parameters.fill(SPAN)).await?;
        reads_kib.push((read()? - before_bytes) as f64 / 1024.0);
        times_ms.push(used_ms(&side.ids)? - before_ms);
    }
    Ok([percentile(&reads_kib, 0.5), percentile(&times_ms, 0.5)])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It starts the `seriatim` that `cargo test --workspace` has built.
    #[tokio::test]
    #[ignore = "slow"]
    async fn a_small_run_leaves_its_data_to_the_next() -> Result<()> {
        let (own, kept) = (std::env::current_exe()?, tempfile::tempdir()?);
        let flags =
            "application --only churn,orders,skewed --series 10 --days 8 --seconds 0 --traffic-seconds 1 --restarts 1";
        let mut args = ApplicationArgs::parse_from(flags.split(' '));
        args.place.seriatim = own.ancestors().nth(2).map(|dir| dir.join("seriatim"));
        args.keep = Some(kept.path().to_owned());
        run(&args).await?;
        let data = Dataset::new(Shape::Churn, args.series, args.days);
        let side = Side::ours("seriatim", data, &args.place.binary()?, kept.path()).await?;
        let [load_us, _] = side.load(true).await?;
        assert!(load_us.is_nan(), "the rows were loaded again");
        Ok(())
    }
}
