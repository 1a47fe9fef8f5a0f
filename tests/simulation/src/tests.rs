//! The runs.
//!
//! - `SERIATIM_ROUNDS=n` runs n seeds of each scenario, and `SERIATIM_SEED` is the first.
//! - `SERIATIM_SCENARIO` and `SERIATIM_BUG` pick scenarios and bugs by name, separated by commas.
//! - `SERIATIM_LOG=info` prints the log of all hosts, with the simulated time.

use crate::executor;
use crate::faults::Scenario;
use crate::world::{Counts, World};
use cluster::txn::InjectedBug;
use std::fmt::{self, Debug};
use std::ops::Range;
use tracing_subscriber::fmt::format::Writer;

const SEEDS: u64 = 2;
/// Most bugs show within the first two.
const SEEDS_PER_BUG_MAX: u64 = 100;

/// A run of all scenarios that lacks one of these says nothing about it.
const EXPECTED: [&str; 10] = [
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

/// Each bug, under the scenario that finds it soonest.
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
        (Scenario::Leaders, &[NoLeaderLease, TellBeforeDurable, AbortUndecided, PresumeCommit, ForgetUndone]),
        (
            Scenario::Nodes,
            &[NoBarrier, CommitWithoutVote, LostIsNo, AbortDecided, UpBeforeTold, ForgetDecision, ForgetPrepared],
        ),
        (Scenario::Routes, &[OwnNodeView]),
    ]
};

fn seeds(count: u64) -> Range<u64> {
    let number = |name: &str| std::env::var(name).ok().map(|number| number.parse::<u64>().unwrap());
    let first = number("SERIATIM_SEED").unwrap_or(0);
    first..first + number("SERIATIM_ROUNDS").unwrap_or(count)
}

fn is_chosen(variable: &str, choice: impl Debug) -> bool {
    std::env::var(variable).ok().is_none_or(|names| names.split(',').any(|name| name == format!("{choice:?}")))
}

/// Returns the counts, and the whole history as text.
///
/// # Errors
/// Which rule was broken.
fn run(scenario: Scenario, seed: u64, bug: Option<InjectedBug>) -> Result<(Counts, String), String> {
    let _log = std::env::var("SERIATIM_LOG").ok().map(|filter| {
        let stamp: fn(&mut Writer<'_>) -> fmt::Result =
            |line| write!(line, "{:.4?} {:?}", executor::now(), executor::host());
        let log =
            tracing_subscriber::fmt().with_env_filter(filter).with_timer(stamp).with_target(false).with_ansi(false);
        tracing::subscriber::set_default(log.with_test_writer().finish())
    });
    let bugs = Vec::from_iter(bug.into_iter().chain(seed.is_multiple_of(2).then_some(InjectedBug::ShortMemory)));
    let (sender, result) = std::sync::mpsc::channel();
    let ended = executor::run(seed ^ ((scenario as u64) << 56), async move {
        let world = World::new();
        world.live(scenario, bugs).await;
        sender
            .send((world.counts.lock().clone(), format!("{:?} {:?}", executor::now(), world.history.lock())))
            .unwrap();
    });
    ended.map_err(|broken| format!("SERIATIM_SCENARIO={scenario:?} SERIATIM_SEED={seed} {broken}"))?;
    Ok(result.recv().unwrap())
}

#[test]
fn promises_hold_whatever_fails() {
    let (mut sums, mut failures_count, mut runs_count) = (Counts::new(), 0, 0);
    for seed in seeds(SEEDS) {
        for scenario in Scenario::ALL.into_iter().filter(|scenario| is_chosen("SERIATIM_SCENARIO", scenario)) {
            runs_count += 1;
            match run(scenario, seed, None) {
                Ok((counts, _)) => {
                    counts.into_iter().for_each(|(event, count)| *sums.entry(event).or_default() += count)
                }
                Err(broken) => {
                    println!("{broken}");
                    failures_count += 1;
                }
            }
        }
    }
    println!("{runs_count} runs: {sums:#?}");
    assert_eq!(failures_count, 0, "runs have failed");
    if runs_count >= SEEDS * Scenario::ALL.len() as u64 && std::env::var_os("SERIATIM_SCENARIO").is_none() {
        assert_eq!(EXPECTED.into_iter().find(|event| !sums.contains_key(*event)), None, "it has never happened");
    }
}

#[test]
fn the_same_seed_gives_the_same_history() {
    for seed in seeds(1) {
        let [first, second] = [(); 2].map(|()| run(Scenario::Everything, seed, None).unwrap());
        assert!(first == second, "seed {seed}: {:?}, and then {:?}", first.0, second.0);
    }
}

#[test]
#[ignore = "slow: it runs the simulation again for each injected bug"]
fn every_injected_bug_is_found() {
    let mut missed = Vec::new();
    for (scenario, bugs) in BUGS {
        for bug in bugs.iter().copied().filter(|bug| is_chosen("SERIATIM_BUG", bug)) {
            match seeds(SEEDS_PER_BUG_MAX).find_map(|seed| run(scenario, seed, Some(bug)).err()) {
                Some(broken) => println!("{bug:?}: {broken:.200}"),
                None => missed.push(bug),
            }
        }
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}
