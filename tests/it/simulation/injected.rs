//! Bugs that builds with failpoints can be told to have (`storage::failpoint::has_bug`), to prove that the simulation would find
//! them. Each lives in a process of its own. `SERIATIM_BUGS` can name some of them.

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

/// In which life, and how.
fn found(test: &str, bug: &str) -> Option<(u64, String)> {
    (1..=LIVES_MAX).find_map(|life| {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command
            .args(["--include-ignored", "--exact", test])
            .env("SERIATIM_BUG", bug)
            .env("SERIATIM_SEED", life.to_string());
        let output = command.env("SERIATIM_ROUNDS", "1").env("RUST_BACKTRACE", "0").output().unwrap();
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(said.contains("running 1 test"), "{said}");
        let why = said.lines().skip_while(|line| !line.contains("panicked at")).nth(1)?;
        Some((life, why.chars().take(160).collect()))
    })
}

fn all_are_found(test: &str, bugs: &[&str]) {
    let wanted = std::env::var("SERIATIM_BUGS").unwrap_or_else(|_| "all".to_owned());
    let known = [&["all"][..], &OF_REPLICAS, &OF_HINTS, &OF_AGGREGATES].concat();
    assert!(wanted.split(',').all(|bug| known.contains(&bug)), "SERIATIM_BUGS must name some of {known:?}");
    let is_missed =
        |bug: &&&str| found(test, bug).inspect(|(life, why)| println!("{bug}: life {life}: {why}")).is_none();
    let missed = bugs
        .iter()
        .filter(|bug| wanted == "all" || wanted.split(',').any(|one| one == **bug))
        .filter(is_missed)
        .collect::<Vec<_>>();
    assert!(missed.is_empty(), "not found within {LIVES_MAX} lives: {missed:?}");
}

#[test]
#[ignore = "slow: it runs the simulation again for each injected bug"]
fn bugs_of_replicas_are_found() {
    all_are_found("simulation::replicas_agree_and_lose_nothing", &OF_REPLICAS);
}

#[test]
#[ignore = "slow: it runs the simulation again for each injected bug"]
fn bugs_of_aggregates_are_found() {
    all_are_found("simulation::aggregates_equal_their_rows", &OF_AGGREGATES);
}

#[test]
#[ignore = "slow: it runs the simulation again for each injected bug"]
fn bugs_of_hints_are_found() {
    all_are_found("simulation::hints_are_complete_or_not_used", &OF_HINTS);
}
