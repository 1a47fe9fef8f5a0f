//! The runs.
//!
//! - `SERIATIM_ROUNDS=n` runs n seeds, and `SERIATIM_SEED` is the first. `SERIATIM_FAILURES` says after how many failures to stop.
//! - `SERIATIM_WORKLOAD`, `SERIATIM_SCENARIO` and `SERIATIM_BUGS` narrow the choice to some names, separated by commas.
//! - `SERIATIM_LOG=info` prints the log of all hosts, with the simulated time.

use crate::executor;
use crate::faults::Scenario;
use crate::workload::Workload;
use crate::world::{Counts, World};
use cluster::InjectedBug;
use dice::number;
use std::fmt::{self, Debug};
use std::ops::Range;
use std::process::Command;
use tracing_subscriber::fmt::format::Writer;

/// Each workload comes once. Eight times as many seeds in a row pair each with each scenario.
const SEEDS: u64 = 13;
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
    "commit sent",
    "compaction",
    "copy beside its original",
    "copy instead of its original",
    "DDL",
    "hold given up for a short disk",
    "hold given up for its age",
    "import listed with another",
    "late move refused",
    "late move to or from the tier",
    "long read of a dropped set",
    "move",
    "move back from the tier",
    "move to a tier directory",
    "node with an old directory",
    "past given up for a short disk",
    "read at a slot's snapshot",
    "read of own changes",
    "read of the past",
    "restore of a moment between backups",
    "retention refused for a wrong clock",
    "rollback of a failed statement",
    "rollback to a savepoint",
    "server joined",
    "server removed",
    "set adopted",
    "slot lost for its age",
    "upsert on the nodes",
    "window refused after a vacuum",
    "write to several tables",
    "write by key",
    "write by key declined",
    "write by key with its commit",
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

/// The bugs that appends find, each under the scenario that finds it soonest.
const BUGS: [(Scenario, &[InjectedBug]); 6] = {
    use InjectedBug::*;
    [
        (
            Scenario::Delays,
            &[
                SharedSync,
                LateCatalog,
                GrantWithoutUpdate,
                UnorderedUpdates,
                StaleChangeMaps,
                HorizonOfLeader,
                AnswerBeforeVisible,
                UnlockBeforeVisible,
                SweepUnreported,
                AnswerBeforeDurable,
                ShowBeforeTold,
                AbortRunning,
                SnapshotAboveOpen,
            ],
        ),
        (
            Scenario::Streams,
            &[
                UnlockAtLeaseEnd,
                AdvisorySurvives,
                GatewayAbortsLate,
                EndedLeaseCommits,
                SweepIgnoresDeciding,
                OutcomeIgnoresForgotten,
                JoinKeepsFormer,
            ],
        ),
        (Scenario::Gateways, &[SweepPreparedOnly]),
        (Scenario::Leaders, &[UnconfirmedLeader, TellBeforeDurable, AbortUndecided, PresumeCommit, ForgetUndone]),
        (
            Scenario::Nodes,
            &[NoBarrier, CommitWithoutVote, LostIsNo, AbortDecided, UpBeforeTold, ForgetDecision, ForgetPrepared],
        ),
        (Scenario::Routes, &[OwnNodeView]),
    ]
};

/// Bugs of `proto::failpoint::has_bug`, which any crate can have. Each needs a process of its own.
const NAMED_BUGS: &[(&str, Workload, Scenario)] = &[
    ("change-stays-on-primary", Workload::Updates, Scenario::Delays),
    ("missing-row-counts-as-changed", Workload::Updates, Scenario::Delays),
    ("upsert-forgets-stored-values", Workload::Updates, Scenario::Delays),
    ("rollback-not-logged", Workload::Updates, Scenario::Nodes),
    ("every-commit-asynchronous", Workload::Updates, Scenario::PowerCuts),
    ("export-without-sync", Workload::Asynchronous, Scenario::Nodes),
    ("truncate-shares-chunks", Workload::Definitions, Scenario::Delays),
    ("dropped-chunk-takes-rows", Workload::Definitions, Scenario::Delays),
    ("on-commit-outlives-rollback", Workload::Definitions, Scenario::Leaders),
    ("staged-rows-not-handed-over", Workload::Moves, Scenario::Delays),
    ("in-sync-without-last-round", Workload::Moves, Scenario::Delays),
    ("whole-batch-in-sync", Workload::Appends, Scenario::Nodes),
    ("server-joins-twice", Workload::Membership, Scenario::Leaders),
    ("late-table-misses-servers", Workload::Growth, Scenario::Delays),
    ("server-leaves-with-its-vote", Workload::Membership, Scenario::Delays),
    ("leader-keeps-its-vote", Workload::Membership, Scenario::Delays),
    ("any-clock-drops-rows", Workload::Clocks, Scenario::Delays),
    ("history-by-own-clock", Workload::Clocks, Scenario::Delays),
    ("history-fills-disk", Workload::History, Scenario::Delays),
    ("changed-chunk-not-backed-up", Workload::Backups, Scenario::Delays),
    ("removals-not-exported", Workload::Backups, Scenario::Delays),
    ("new-leader-forgets-holds", Workload::Backups, Scenario::Leaders),
    ("window-above-open-commit", Workload::Slots, Scenario::Delays),
    ("window-ignores-horizon", Workload::Slots, Scenario::Delays),
    ("dropped-chunk-not-held", Workload::Slots, Scenario::Delays),
    ("order-of-the-replica", Workload::Slots, Scenario::Delays),
    ("shared-position", Workload::Slots, Scenario::Delays),
    ("ordinal-stops-at-limit", Workload::Slots, Scenario::Delays),
    ("confirmation-rounded-up", Workload::Slots, Scenario::Delays),
    ("keepalive-shows-snapshot", Workload::Slots, Scenario::Delays),
    ("idle-hold-passes-unconfirmed", Workload::Slots, Scenario::Delays),
    ("window-without-sync", Workload::Slots, Scenario::PowerCuts),
    ("replica-behind-is-read", Workload::Slots, Scenario::Nodes),
    ("unknown-chunk-skipped", Workload::Slots, Scenario::Leaders),
    ("released-before-durable", Workload::Slots, Scenario::Leaders),
    ("new-leader-forgets-holds", Workload::Slots, Scenario::Leaders),
    ("numbers-not-reserved", Workload::Slots, Scenario::Leaders),
    ("sender-behind-confirmation", Workload::Slots, Scenario::Leaders),
    ("tier-readers-ignored", Workload::Tiers, Scenario::Delays),
    ("tier-absent-replica-ignored", Workload::Tiers, Scenario::Nodes),
    ("tier-replica-list-unchecked", Workload::Tiers, Scenario::Delays),
    ("tier-lower-version", Workload::Tiers, Scenario::Delays),
    ("tier-no-marker", Workload::Tiers, Scenario::Delays),
    ("tier-goal-unchecked", Workload::Tiers, Scenario::Delays),
    ("tier-unlisted-objects-deleted", Workload::Tiers, Scenario::Delays),
    ("tier-no-claims", Workload::Tiers, Scenario::Delays),
    ("tier-no-delay", Workload::Tiers, Scenario::Delays),
    ("tier-takeover-keeps-delays", Workload::Tiers, Scenario::Delays),
    ("tier-no-second-sweep", Workload::Tiers, Scenario::Delays),
    ("tier-backup-by-reference", Workload::Tiers, Scenario::Delays),
];

pub fn seeds(count: u64) -> Range<u64> {
    let first = number("SERIATIM_SEED").unwrap_or(0);
    first..first + number("SERIATIM_ROUNDS").unwrap_or(count)
}

fn is_chosen(variable: &str, choice: impl Debug) -> bool {
    let own = format!("{choice:?}");
    std::env::var(variable).ok().is_none_or(|names| names.split(',').any(|name| name == own.trim_matches('"')))
}

fn chosen<T: Debug + Copy>(variable: &str, all: &[T]) -> Vec<T> {
    let chosen = all.iter().copied().filter(|choice| is_chosen(variable, choice)).collect::<Vec<_>>();
    assert!(!chosen.is_empty(), "{variable} must name some of {all:?}");
    chosen
}

/// Returns what `report` makes of the world at the end.
///
/// # Errors
/// Which rule was broken.
fn run<T: Send + 'static>(
    seed: u64,
    workload: Workload,
    scenario: Scenario,
    bug: Option<InjectedBug>,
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

/// The first failure of a process that has the bug.
fn find_named(bug: &str, workload: Workload, scenario: Scenario) -> Option<String> {
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "tests::promises_hold_whatever_fails"])
        .envs([("SERIATIM_BUG", bug), ("SERIATIM_FAILURES", "1")])
        .env("SERIATIM_WORKLOAD", format!("{workload:?}"))
        .env("SERIATIM_SCENARIO", format!("{scenario:?}"))
        .env("SERIATIM_ROUNDS", seeds(SEEDS_PER_BUG_MAX).count().to_string())
        .output();
    String::from_utf8_lossy(&output.unwrap().stdout)
        .lines()
        .find(|line| line.contains("SERIATIM_SEED="))
        .map(str::to_owned)
}

#[test]
#[ignore = "slow: it runs the simulation again for each injected bug"]
fn every_injected_bug_is_found() {
    let mut outcomes = Vec::new();
    for (scenario, bugs) in BUGS {
        for bug in bugs.iter().copied().filter(|bug| is_chosen("SERIATIM_BUGS", bug)) {
            let failure = |seed| run(seed, Workload::Appends, scenario, Some(bug), |_| ()).err();
            outcomes.push((format!("{bug:?}"), seeds(SEEDS_PER_BUG_MAX).find_map(failure)));
        }
    }
    for &(bug, workload, scenario) in NAMED_BUGS.iter().filter(|(bug, ..)| is_chosen("SERIATIM_BUGS", bug)) {
        outcomes.push((bug.to_owned(), find_named(bug, workload, scenario)));
    }
    assert!(!outcomes.is_empty(), "SERIATIM_BUGS names no bug");
    outcomes.iter().for_each(|(bug, found)| println!("{bug}: {}", found.as_deref().unwrap_or("not found")));
    assert!(outcomes.iter().all(|(_, found)| found.is_some()), "a bug was not found");
}
