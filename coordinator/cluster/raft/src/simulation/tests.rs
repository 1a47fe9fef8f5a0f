//! Raft alone, with proposals of its own: the promises hold, and each injected bug is found.

use super::proposer::Proposer;
use super::tally::{EVENTS, Tally};
use super::world::World;
use proto::failpoint::Bug;
use std::panic::{AssertUnwindSafe, catch_unwind};

const SEEDS: u64 = 400;
/// Within so many seeds each injected bug must show.
const SEEDS_PER_BUG: u64 = 400;
/// From this seed on, members come and go.
const CHANGING_FROM: u64 = 1_000_000;
const CHANGING_SEEDS: u64 = 45;

fn proposer(seed: u64) -> Proposer {
    if seed < CHANGING_FROM { Proposer::default() } else { Proposer::changing_members([1, 3, 5][seed as usize % 3]) }
}

/// # Errors
/// Which promise was broken.
fn run(seed: u64, bug: Option<Bug>, traced: bool) -> Result<World<Proposer>, String> {
    Bug::inject(bug);
    let mut world = World::new(seed, proposer(seed), traced);
    let ended = catch_unwind(AssertUnwindSafe(|| world.live()));
    ended.map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic without words");
        format!("seed {seed}: {text}")
    })?;
    Ok(world)
}

#[test]
#[ignore = "slow: it runs 400 seeds"]
fn promises_hold_whatever_fails() {
    let first = dice::number("SERIATIM_SEED").unwrap_or(0);
    let (mut tally, mut simulated_ms) = (Tally::default(), 0);
    for seed in first..first + SEEDS {
        let world = run(seed, None, false).unwrap_or_else(|broken| panic!("{broken}"));
        simulated_ms += world.now_ms;
        tally.add(&world.tally);
    }
    println!("{SEEDS} seeds, {} simulated seconds", simulated_ms / 1000);
    for &event in EVENTS {
        println!("{:>9} {event:?}", tally.of(event));
    }
    let never = EVENTS.iter().copied().filter(|event| tally.of(*event) == 0).collect::<Vec<_>>();
    assert!(first > 0 || never.is_empty(), "never happened: {never:?}");
}

#[test]
fn promises_hold_while_members_come_and_go() {
    let first = CHANGING_FROM + dice::number("SERIATIM_SEED").unwrap_or(0);
    let mut electorates = std::collections::BTreeSet::new();
    for seed in first..first + CHANGING_SEEDS {
        let world = run(seed, None, false).unwrap_or_else(|broken| panic!("{broken}"));
        electorates.extend(world.app.electorates);
    }
    assert!(first > CHANGING_FROM || electorates.len() == 31, "every subset of the five has voted at some time");
}

#[test]
#[cfg(debug_assertions)]
fn a_change_of_many_voters_at_once_is_found() {
    assert_found(Bug::RAFT_MEMBERS, CHANGING_FROM);
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 1000..1020 {
        let worlds = [(); 2].map(|()| run(seed, None, true).unwrap_or_else(|broken| panic!("{broken}")));
        let traces = [worlds[0].trace(), worlds[1].trace()];
        assert!(traces[0].len() > 10_000, "seed {seed} has something to tell");
        let differ = traces[0].lines().zip(traces[1].lines()).find(|(a, b)| a != b);
        assert_eq!(differ, None, "seed {seed}");
        assert!(traces[0] == traces[1], "seed {seed}: one trace is longer");
    }
}

#[test]
#[ignore = "slow: it runs the simulation again for each injected bug"]
fn every_injected_bug_is_found() {
    assert_found(Bug::RAFT, 0);
}

fn assert_found(bugs: &[Bug], first_seed: u64) {
    let find = |bug| (first_seed..first_seed + SEEDS_PER_BUG).find_map(|seed| run(seed, Some(bug), false).err());
    assert_eq!(Bug::missed(bugs, find), [], "not found within {SEEDS_PER_BUG} seeds");
}

#[test]
#[ignore = "by hand: it prints the trace of SERIATIM_RAFT_SEED"]
fn one_seed() {
    let seed = dice::number("SERIATIM_RAFT_SEED").expect("this test needs SERIATIM_RAFT_SEED");
    let mut world = World::new(seed, proposer(seed), true);
    let ended = catch_unwind(AssertUnwindSafe(|| world.live()));
    print!("{}", world.trace());
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
}
