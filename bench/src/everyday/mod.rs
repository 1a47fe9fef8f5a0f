//! What applications do all day, in processor time over that of a PostgreSQL on this machine, which must give the same answers.
//!
//! `cases.txt` has the cases, and `tables.sql` their tables. `side` loads one server, and times a case on it.

mod cases;
mod side;

use crate::answers::difference;
use crate::args::PlaceArgs;
use crate::cluster::{Mode, until_idle};
use crate::process::scratch_dir;
use crate::report::{geometric_mean, table_header, table_row};
use crate::servers::{Servers, VOTERS};
use crate::side_by_side::print_cells;
use anyhow::{Context, Result, bail, ensure};
use cases::Case;
use clap::{Parser, ValueEnum, value_parser};
use side::Side;
use std::net::SocketAddr;

/// The summary counts the cases beyond this ratio.
const SLOW_RATIO: f64 = 10.0;

#[derive(Parser)]
pub struct EverydayArgs {
    /// Only the cases with one of these words in their name.
    words: Vec<String>,
    /// A PostgreSQL on this machine that trusts the role `postgres`, e.g. `127.0.0.1:5432`. Its role `bench_everyday` and its
    /// databases `bench_everyday_SIZE` are dropped.
    #[arg(long)]
    against: SocketAddr,
    /// Users in the tables, one database for each number. A user has ten order items.
    #[arg(long, value_delimiter = ',', default_value = "2000,20000", value_parser = value_parser!(u32).range(200..=50_000))]
    sizes: Vec<u32>,
    /// Our servers, one report for each.
    #[arg(long, value_delimiter = ',', default_value = "embedded,three")]
    servers: Vec<Layout>,
    #[command(flatten)]
    place: PlaceArgs,
}

#[derive(Clone, Copy, ValueEnum)]
enum Layout {
    Embedded,
    Three,
}

/// # Errors
/// A case has failed, or its answer differs from the peer's. The other cases still run.
pub async fn run(args: &EverydayArgs) -> Result<()> {
    ensure!(args.sizes.is_sorted_by(|small, large| small < large), "the sizes must grow");
    let mut cases = cases::all()?;
    cases.retain(|case| args.words.is_empty() || args.words.iter().any(|word| case.name().contains(word.as_str())));
    ensure!(!cases.is_empty(), "no case has one of these words in its name");
    let mut failed = Vec::new();
    for layout in &args.servers {
        failed.extend(match layout {
            Layout::Embedded => {
                let cluster = args.place.start_cluster(Mode::Embedded, &["--log=error", "--memory=1GiB"]).await?;
                compare(args, "Embedded", Side { addr: cluster.sql_addr(), ids: cluster.ids() }, &cases).await?
            }
            Layout::Three => {
                let dir = scratch_dir(&args.place.scratch)?;
                let servers = Servers::open(&args.place.binary()?, dir.path()).await?;
                let addr = servers.all[(servers.leader().await? + 1) % VOTERS].sql_addr;
                compare(args, "Three servers", Side { addr, ids: servers.ids() }, &cases).await?
            }
        });
    }
    ensure!(failed.is_empty(), "these cases failed:\n{}", failed.join("\n"));
    Ok(())
}

/// Prints each line when it has it, and returns the failures.
async fn compare(args: &EverydayArgs, title: &str, ours: Side, cases: &[Case]) -> Result<Vec<String>> {
    let (peer, mut failed) = (Side { addr: args.against, ids: Vec::new() }, Vec::new());
    let lacking = peer.load(&args.sizes).context("PostgreSQL")?;
    ours.load(&args.sizes).context("Seriatim")?;
    until_idle(&ours.ids).await?;
    for (index, group) in [(false, "without the cases that need an index"), (true, "the cases that need an index")] {
        if !cases.iter().any(|case| case.index == index) {
            continue;
        }
        let mut titles = args.sizes.iter().map(|size| format!("ratio at {size}")).collect::<Vec<_>>();
        titles.extend(["Seriatim, ms", "PostgreSQL, ms", "growth", "PostgreSQL's growth"].map(String::from));
        println!("\n{title}, {group}\n\n{}", table_header("processor time", titles.iter()));
        let mut measured = Vec::new();
        for case in cases.iter().filter(|case| case.index == index) {
            let name = case.name();
            if let Some(extension) = case.needs.as_deref().filter(|needed| lacking.iter().any(|it| it == needed)) {
                println!("| {name} | left out: PostgreSQL lacks {extension} |");
                continue;
            }
            match print_case(&ours, &peer, case, &args.sizes) {
                Ok(ratios) => measured.push((name, ratios)),
                Err(error) => {
                    println!("| {name} | failed |");
                    failed.push(format!("{title}, {name}: {error:#}"));
                }
            }
        }
        print_summary(&measured, args.sizes.len());
    }
    peer.clean(&args.sizes)?;
    Ok(failed)
}

/// Returns the ratio at each size.
fn print_case(ours: &Side, peer: &Side, case: &Case, sizes: &[u32]) -> Result<Vec<f64>> {
    let mut times_ms = Vec::new();
    for size in sizes {
        let ours = ours.measure(case, *size).context("Seriatim")?;
        let theirs = peer.measure(case, *size).context("PostgreSQL")?;
        if let Some(difference) = difference(&ours.answer, &theirs.answer) {
            bail!("the answers differ at size {size}: {difference}");
        }
        times_ms.push([ours.ms, theirs.ms]);
    }
    let ratios = times_ms.iter().map(|[ours, theirs]| ours / theirs).collect::<Vec<_>>();
    let (small, large) = (times_ms[0], times_ms[sizes.len() - 1]);
    print_cells(&case.name(), ratios.iter().copied().chain(large).chain([large[0] / small[0], large[1] / small[1]]));
    Ok(ratios)
}

/// `measured` has the name of each case, and its ratio at each size.
fn print_summary(measured: &[(String, Vec<f64>)], sizes_count: usize) {
    let last = sizes_count - 1;
    let Some((worst, _)) = measured.iter().max_by(|(_, a), (_, b)| a[last].total_cmp(&b[last])) else { return };
    let columns = (0..sizes_count).map(|at| measured.iter().map(move |(_, ratios)| ratios[at]));
    print_cells("**geometric mean**", columns.clone().filter_map(geometric_mean));
    let slow = columns.clone().map(|ratios| ratios.filter(|ratio| *ratio > SLOW_RATIO).count());
    println!("{}", table_row(&format!("**cases beyond {SLOW_RATIO} times, of {}**", measured.len()), slow));
    print_cells("**the worst**", columns.map(|ratios| ratios.fold(f64::NAN, f64::max)));
    println!("\nThe worst at the largest size is \"{worst}\".");
}
