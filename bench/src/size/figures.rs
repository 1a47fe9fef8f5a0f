//! The report: all figures of both sizes, the targets, and what follows for the sizing of a cluster.

use super::state::{State, Step};
use super::workload::Workload;
use crate::report::{table_header, table_row};
use crate::servers::VOTERS;
use crate::side_by_side::{print_header, print_row};
use clap::ValueEnum;

// The names of the figures from which others are computed.
pub const ROWS: &str = "rows";
pub const SERIES: &str = "series";
pub const CHUNKS: &str = "chunks";
pub const ROW_BYTES: &str = "bytes for a row in one replica";
pub const LOAD: &str = "loading, s elapsed";
pub const ROW: &str = "a loaded row, µs";
pub const LAST_ROW: &str = "a row at the end of the load, µs";
pub const COMMIT: &str = "a commit of 250 rows, ms";
pub const RESTART_ONE: &str = "ready after a kill of one server, s elapsed";
pub const RESTART_ALL: &str = "ready after a kill of all servers, s elapsed";
pub const STARTED_MEMORY: &str = "memory of all servers after their restart, MiB";
pub const QUERIED_MEMORY: &str = "memory of all servers after those queries, MiB";
// The occasions on which queries are compared.
pub const LOADED: &str = "loaded";
pub const RESTORED: &str = "restored";

const GROWTH_MAX: f64 = 1.5;
/// The manual tells operators to allow this much of `--memory`.
const MEMORY_SHARE_MAX: f64 = 1.25;
const RESTART_S_MAX: f64 = 10.0;
const RESTORE_SHARE_MAX: f64 = 1.0 / 3.0;
const MIB: f64 = 1_048_576.0;

pub fn query_figure(occasion: &str, name: &str) -> String {
    format!("{occasion}: {name}, ms")
}

pub fn peak_figure(step: Step) -> String {
    format!("{step:?}: peak memory of a server, MiB")
}

pub fn print<W: Workload>(wanted: W, full: &State, small: &State) {
    let title = format!("{}, on three servers with {} GiB each and two replicas", W::TABLE, W::MEMORY_GIB);
    print_header(&title, &["full", "small"]);
    for (name, figure) in &full.figures {
        print_row(name, &[*figure, small.figure(name)]);
    }
    print_targets::<W>(full, small);
    print_sizing(full, small);
    print_shortage(wanted, full);
    let missing = Step::value_variants().iter().filter(|step| !full.done.contains(step)).collect::<Vec<_>>();
    if !missing.is_empty() {
        println!("\nThese steps are not finished: {missing:?}");
    }
}

pub fn print_shortage<W: Workload>(wanted: W, full: &State) {
    if full.units < wanted.units() {
        let taken = wanted.resized(full.units);
        let [wanted, taken] =
            [wanted, taken].map(|it| format!("{} rows of {} series", it.rows_count(), it.series_count()));
        println!("\nThe disk is too small for {wanted}. This run takes {taken}.");
    }
}

fn print_targets<W: Workload>(full: &State, small: &State) {
    let growth = |name: &str| full.figure(name) / small.figure(name);
    let (mut query_growth, mut after_restore) = (f64::NAN, f64::NAN);
    for name in W::FIXED_QUERIES {
        let loaded = query_figure(LOADED, name);
        query_growth = query_growth.max(growth(&loaded));
        after_restore = after_restore.max(full.figure(&query_figure(RESTORED, name)) / full.figure(&loaded));
    }
    let peak_mib = Step::value_variants().iter().map(|step| full.figure(&peak_figure(*step))).fold(f64::NAN, f64::max);
    println!("\n{}", table_header("target", ["measured", "at most", ""].iter()));
    for (name, figure, limit) in [
        ("the worst query of few series over a fixed span, full over small", query_growth, GROWTH_MAX),
        ("a commit, full over small", growth(COMMIT), GROWTH_MAX),
        ("a loaded row, full over small", growth(ROW), GROWTH_MAX),
        ("a row at the end of the load, full over small", growth(LAST_ROW), GROWTH_MAX),
        ("peak memory of a server over `--memory`", peak_mib / f64::from(W::MEMORY_GIB * 1024), MEMORY_SHARE_MAX),
        (RESTART_ONE, full.figure(RESTART_ONE), RESTART_S_MAX),
        (RESTART_ALL, full.figure(RESTART_ALL), RESTART_S_MAX),
        ("restore over load, elapsed", full.figure("restore, s elapsed") / full.figure(LOAD), RESTORE_SHARE_MAX),
        ("the worst query right after the restore, over the same before", after_restore, GROWTH_MAX),
    ] {
        let verdict = if figure <= limit { "met" } else { "**missed**" };
        let (figure, verdict) =
            if figure.is_nan() { ("-".to_owned(), "not measured") } else { (format!("{figure:.2}"), verdict) };
        println!("{}", table_row(name, [figure, format!("{limit:.2}"), verdict.to_owned()]));
    }
}

/// Memory is the difference between the sizes. They differ either in chunks or in series, and the other's rows are left out.
fn print_sizing(full: &State, small: &State) {
    let more = |name: &str| full.figure(name) - small.figure(name);
    let loading_mib = more(&peak_figure(Step::Load)) * VOTERS as f64;
    print_header("For sizing. Processor time and memory are those of all servers together.", &["full"]);
    for (name, figure) in [
        (ROW_BYTES, full.figure(ROW_BYTES)),
        (ROW, full.figure(ROW)),
        ("rows that a core loads in a second", 1e6 / full.figure(ROW)),
        ("memory for another chunk after a restart, KiB", more(STARTED_MEMORY) * 1024.0 / more(CHUNKS)),
        ("memory for another chunk after queries, KiB", more(QUERIED_MEMORY) * 1024.0 / more(CHUNKS)),
        ("memory for another series while loading, bytes", loading_mib * MIB / more(SERIES)),
        ("memory for another series after queries, bytes", more(QUERIED_MEMORY) * MIB / more(SERIES)),
    ] {
        if figure.is_finite() {
            print_row(name, &[figure]);
        }
    }
}
