//! Bugs that builds with failpoints can be told to have (`proto::failpoint::has_bug`), to prove that the randomized tests would
//! find them. Those run unchanged, each time in a process of their own. `SERIATIM_BUGS` can name some of them.

use std::collections::BTreeSet;
use std::process::Command;

/// Within so many each bug must show.
const LIVES_MAX: u64 = 40;

const OF_REPLICAS: [&str; 9] = [
    "lacking-replica-not-marked",
    "marked-one-commit-late",
    "staged-rows-not-handed-over",
    "in-sync-without-barrier",
    "in-sync-without-last-round",
    "replica-behind-is-read",
    "horizon-ignored",
    "removals-not-exported",
    "garbage-forgotten",
];

const OF_HINTS: [&str; 12] = [
    "hints-not-written",
    "only-first-commit-hinted",
    "removals-not-hinted",
    "hinted-commit-in-one-round",
    "hints-not-in-record",
    "hints-replayed-untold",
    "hints-replayed-from-start",
    "hints-ended-for-lost-source",
    "hints-kept-with-a-gap",
    "hints-kept-on-new-disk",
    "hints-never-ended",
    "move-leaves-one-copy",
];

const OF_AGGREGATES: [&str; 10] = [
    "unknown-chunk-is-unchanged",
    "cells-for-buckets",
    "removals-unmarked",
    "own-rows-missed",
    "refresh-point-is-newest",
    "refresh-point-without-partials",
    "late-rows-dropped",
    "refresh-without-sync",
    "series-of-removals-missed",
    "stale-spans-by-series",
];

/// Each of these has lost data in a release.
const OF_INTERLEAVINGS: [&str; 5] = [
    "with-parts-rerun-alone",
    "implicit-transaction-looks-anew",
    "truncate-shares-chunks",
    "key-outlives-attempt",
    "definitions-unchecked",
];

/// So has this one, which needs a failover.
const OF_FAILOVERS: [&str; 1] = ["on-commit-outlives-rollback"];

/// How the test fails with these seeds, if it does.
fn failure(test: &str, bug: &str, first_seed: u64, rounds: u64) -> Option<String> {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--include-ignored", "--exact", test]).env("SERIATIM_BUG", bug).env("RUST_BACKTRACE", "0");
    command.env("SERIATIM_SEED", first_seed.to_string()).env("SERIATIM_ROUNDS", rounds.to_string());
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("running 1 test"), "{said}");
    let why = said.lines().skip_while(|line| !line.contains("panicked at")).skip(1).collect::<Vec<_>>().join(" ");
    (!output.status.success()).then(|| why.chars().take(300).collect())
}

/// The first seed of the life in which the test fails, and how. A life has `rounds` seeds.
fn found(test: &str, rounds: u64, bug: &str) -> Option<(u64, String)> {
    let mut first_seeds = (0..LIVES_MAX).map(|life| life * rounds + 1);
    first_seeds.find_map(|first_seed| Some((first_seed, failure(test, bug, first_seed, rounds)?)))
}

fn all_are_found(test: &str, rounds: u64, bugs: &[&str]) {
    let wanted = std::env::var("SERIATIM_BUGS").unwrap_or_else(|_| "all".to_owned());
    let known = [&["all"][..], &OF_REPLICAS, &OF_HINTS, &OF_AGGREGATES, &OF_INTERLEAVINGS, &OF_FAILOVERS].concat();
    assert!(wanted.split(',').all(|bug| known.contains(&bug)), "SERIATIM_BUGS must name some of {known:?}");
    let (mut missed, mut controls) = (Vec::new(), BTreeSet::new());
    for bug in bugs.iter().filter(|bug| wanted == "all" || wanted.split(',').any(|one| one == **bug)) {
        let Some((first_seed, why)) = found(test, rounds, bug) else {
            missed.push(bug);
            continue;
        };
        println!("{bug}: from seed {first_seed}: {why}");
        if controls.insert(first_seed) {
            assert_eq!(failure(test, "", first_seed, rounds), None, "{test} fails without {bug} too");
        }
    }
    assert!(missed.is_empty(), "not found within {LIVES_MAX} lives: {missed:?}");
}

#[test]
#[ignore = "injected bugs"]
fn bugs_of_replicas_are_found() {
    all_are_found("simulation::replicas_agree_and_lose_nothing", 1, &OF_REPLICAS);
}

#[test]
#[ignore = "injected bugs"]
fn bugs_of_aggregates_are_found() {
    all_are_found("simulation::aggregates_equal_their_rows", 1, &OF_AGGREGATES);
}

#[test]
#[ignore = "injected bugs"]
fn bugs_of_hints_are_found() {
    all_are_found("simulation::hints_are_complete_or_not_used", 1, &OF_HINTS);
}

#[test]
#[ignore = "injected bugs"]
fn bugs_of_interleavings_are_found() {
    all_are_found("interleavings::random_interleavings_keep_their_guarantees", 500, &OF_INTERLEAVINGS);
}

#[test]
#[ignore = "injected bugs"]
fn bugs_of_failovers_are_found() {
    all_are_found("replicas::servers::any_one_of_three_machines_may_die", 1, &OF_FAILOVERS);
}
