//! The runs.
//!
//! - `SERIATIM_ROUNDS=n` runs n seeds, and `SERIATIM_SEED` is the first. `SERIATIM_FAILURES` says after how many failures to stop.
//! - `SERIATIM_WORKLOAD`, `SERIATIM_SCENARIO` and `SERIATIM_BUGS` narrow the choice to some names, separated by commas.
//! - `SERIATIM_LOG=info` prints the log of all hosts, with the simulated time.

use crate::executor;
use crate::faults::Scenario;
use crate::workload::Workload;
use crate::world::{Counts, World};
use dice::number;
use proto::failpoint::Bug;
use std::fmt::{self, Debug};
use std::ops::Range;
use tracing_subscriber::fmt::format::Writer;

/// Each workload comes once. Eight times as many seeds in a row pair each with each scenario.
const SEEDS: u64 = 15;
/// Most bugs show within the first few.
const SEEDS_PER_BUG_MAX: u64 = 300;

/// So many seeds are certain to have all of `EXPECTED`, without which they would say nothing about it.
const SEEDS_FOR_ALL_EVENTS: u64 = 400;
const EXPECTED: &[&str] = &[
    "asynchronous commit lost",
    "backup of a chunk tried again",
    "backup of a chunk's increment",
    "backup of a dropped chunk",
    "change of voters",
    "changes of a dropped chunk",
    "chunks from before and after a space column",
    "commit sent",
    "compaction",
    "copy beside its original",
    "copy from node to node",
    "copy instead of its original",
    "DDL",
    "decision applied without an fsync",
    "deleted value found before its purge",
    "finished chunk",
    "group",
    "group left by a member",
    "hold given up for a short disk",
    "hold given up for its age",
    "import listed with another",
    "late move refused",
    "late move to or from the tier",
    "lock left to the commit",
    "long read of a dropped set",
    "move",
    "move back from the tier",
    "move to a tier directory",
    "node with an old directory",
    "past given up for a short disk",
    "read at a slot's snapshot",
    "read of own changes",
    "read of the past",
    "restore begun again",
    "restore of a moment between backups",
    "restore without a replica",
    "retention refused for a wrong clock",
    "rollback of a failed statement",
    "rollback to a savepoint",
    "server joined",
    "server removed",
    "set adopted",
    "slot lost for its age",
    "upsert on the nodes",
    "vacuum",
    "vacuum that leaves something",
    "window in Backups",
    "window in History",
    "window in Moves",
    "window in Slots",
    "window in Tiers",
    "window in Updates",
    "window refused after a vacuum",
    "write to several tables",
    "write by key",
    "write by key declined",
    "write by key with its commit",
    "zone failed",
    "commit",
    "commit that outlived its lease",
    "one-round commit",
    "read",
    "leader beside a deposed one",
    "round of a catch-up",
    "vote in doubt after a restart",
    "error 08007",
    "error 23505",
    "error 40001",
];

pub fn seeds(count: u64) -> Range<u64> {
    let first = number("SERIATIM_SEED").unwrap_or(0);
    first..first + number("SERIATIM_ROUNDS").unwrap_or(count)
}

fn chosen<T: Debug + Copy>(variable: &str, all: &[T]) -> Vec<T> {
    let Ok(names) = std::env::var(variable) else { return all.to_vec() };
    let is_named = |choice: &T| names.split(',').any(|name| name == format!("{choice:?}"));
    let chosen = all.iter().copied().filter(is_named).collect::<Vec<_>>();
    assert!(!chosen.is_empty(), "{variable} must name some of {all:?}");
    chosen
}

fn named<T: Debug + Copy>(name: &str, all: &[T]) -> T {
    let found = all.iter().find(|choice| format!("{choice:?}") == name);
    *found.unwrap_or_else(|| panic!("{name} is none of {all:?}"))
}

fn injected_bugs() -> Vec<(Bug, Workload, Scenario)> {
    Bug::SIMULATED
        .iter()
        .map(|&(bug, workload, scenario)| (bug, named(workload, &Workload::ALL), named(scenario, &Scenario::ALL)))
        .collect()
}

/// Returns what `report` makes of the world at the end.
///
/// # Errors
/// Which rule was broken.
fn run<T: Send + 'static>(
    seed: u64,
    workload: Workload,
    scenario: Scenario,
    bug: Option<Bug>,
    report: fn(&World) -> T,
) -> Result<T, String> {
    let _log = std::env::var("SERIATIM_LOG").ok().map(|filter| {
        let stamp: fn(&mut Writer<'_>) -> fmt::Result =
            |line| write!(line, "{:.4?} {:?}", executor::now(), executor::host());
        let log =
            tracing_subscriber::fmt().with_env_filter(filter).with_timer(stamp).with_target(false).with_ansi(false);
        tracing::subscriber::set_default(log.with_test_writer().finish())
    });
    let ended = executor::run(seed, async move {
        let world = World::new(workload);
        crate::run::run(&world, scenario, bug).await;
        report(&world)
    });
    ended.map_err(|broken| {
        format!("SERIATIM_WORKLOAD={workload:?} SERIATIM_SCENARIO={scenario:?} SERIATIM_SEED={seed} {broken:.300}")
    })
}

/// Runs the seeds, and prints their failures and counts.
fn search(seeds: Range<u64>) -> Counts {
    let (workloads, scenarios) =
        (chosen("SERIATIM_WORKLOAD", &Workload::ALL), chosen("SERIATIM_SCENARIO", &Scenario::ALL));
    let (mut sums, mut failures_count) = (Counts::new(), 0);
    for seed in seeds.clone() {
        let (round, place) = (seed as usize / workloads.len(), seed as usize % workloads.len());
        let scenario = scenarios[(round + place) % scenarios.len()];
        match run(seed, workloads[place], scenario, None, |world| world.counts.lock().clone()) {
            Ok(counts) => counts.into_iter().for_each(|(event, count)| *sums.entry(event).or_default() += count),
            Err(broken) => {
                println!("{broken}");
                failures_count += 1;
                assert!(Some(failures_count) != number("SERIATIM_FAILURES"), "too many runs have failed");
            }
        }
    }
    println!("{failures_count} failures in the seeds {seeds:?}: {sums:#?}");
    assert_eq!(failures_count, 0, "runs have failed");
    sums
}

#[test]
fn promises_hold_whatever_fails() {
    search(seeds(SEEDS));
}

/// A seed of the search means another workload once one is added, so these runs name theirs.
#[test]
fn runs_that_once_misled_the_checks_pass() {
    for (seed, workload, scenario) in [
        // A server that is removed before it learns its number joins again with another one.
        (202_757, Workload::Membership, Scenario::Routes),
        (205_017, Workload::Everything, Scenario::Everything),
        // A declined one-round commit goes on in two phases, with another sequence.
        (205_020, Workload::Everything, Scenario::Nodes),
    ] {
        assert_eq!(run(seed, workload, scenario, None, |_| ()), Ok(()));
    }
}

#[test]
#[ignore = "slow: it runs hundreds of seeds"]
fn the_runs_reach_their_rare_events() {
    let sums = search(0..SEEDS_FOR_ALL_EVENTS);
    assert_eq!(EXPECTED.iter().find(|event| !sums.contains_key(**event)), None, "it has never happened");
}

#[test]
#[ignore = "slow"]
fn the_same_seed_gives_the_same_history() {
    let report =
        |world: &World| (world.counts.lock().clone(), format!("{:?}", (executor::now(), &world.history, &world.model)));
    for seed in seeds(1) {
        let [first, second] =
            [(); 2].map(|()| run(seed, Workload::Everything, Scenario::Everything, None, report).unwrap());
        assert!(first == second, "SERIATIM_SEED={seed}: {:?}, and then {:?}", first.0, second.0);
    }
}

#[test]
fn every_bug_has_a_workload() {
    let injected = injected_bugs();
    for bug in Bug::CLUSTER {
        assert!(injected.iter().any(|(other, ..)| other == bug), "declare {bug:?} with a workload and a scenario");
    }
}

#[test]
#[ignore = "slow: it runs the simulation again for each injected bug"]
fn every_injected_bug_is_found() {
    let missed = injected_bugs().into_iter().flat_map(|(bug, workload, scenario)| {
        let failure = |seed, bug| run(seed, workload, scenario, Some(bug), |_| ()).err();
        Bug::missed(&[bug], |bug| seeds(SEEDS_PER_BUG_MAX).find_map(|seed| failure(seed, bug)))
    });
    assert_eq!(missed.collect::<Vec<_>>(), [], "these bugs were not found");
}
