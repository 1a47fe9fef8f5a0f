//! The randomized tests must find the bugs of their groups. They run unchanged, each time in a process of their own.

use crate::cluster::{Process, binary, connect, scratch_dir};
use proto::failpoint::Bug;
use std::collections::BTreeSet;
use std::process::Command;

/// Within so many each bug must show.
const LIVES_MAX: u64 = 40;

/// How the test fails with these seeds, if it does.
fn failure(test: &str, bug: Option<Bug>, first_seed: u64, rounds: u64) -> Option<String> {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--include-ignored", "--exact", test]).env("RUST_BACKTRACE", "0");
    command.env_remove("SERIATIM_BUG").envs(bug.map(|bug| ("SERIATIM_BUG", format!("{bug:?}"))));
    command.env("SERIATIM_SEED", first_seed.to_string()).env("SERIATIM_ROUNDS", rounds.to_string());
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("running 1 test"), "{said}");
    let why = said.lines().skip_while(|line| !line.contains("panicked at")).skip(1).collect::<Vec<_>>().join(" ");
    (!output.status.success()).then(|| why.chars().take(300).collect())
}

/// A life has `rounds` seeds.
fn all_are_found(test: &str, rounds: u64, bugs: &[Bug]) {
    let mut controls = BTreeSet::new();
    let missed = Bug::missed(bugs, |bug| {
        let mut first_seeds = (0..LIVES_MAX).map(|life| life * rounds + 1);
        let (seed, why) = first_seeds.find_map(|seed| Some((seed, failure(test, Some(bug), seed, rounds)?)))?;
        if controls.insert(seed) {
            assert_eq!(failure(test, None, seed, rounds), None, "{test} fails without {bug:?} too");
        }
        Some(format!("from seed {seed}: {why}"))
    });
    assert!(missed.is_empty(), "not found within {LIVES_MAX} lives: {missed:?}");
}

#[test]
#[ignore = "injected bugs"]
fn bugs_of_replicas_are_found() {
    all_are_found("simulation::replicas_agree_and_lose_nothing", 1, Bug::REPLICAS);
}

#[test]
#[ignore = "injected bugs"]
fn bugs_of_aggregates_are_found() {
    all_are_found("simulation::aggregates_equal_their_rows", 1, Bug::AGGREGATES);
}

#[test]
#[ignore = "injected bugs"]
fn bugs_of_hints_are_found() {
    all_are_found("simulation::hints_are_complete_or_not_used", 1, Bug::HINTS);
}

#[test]
#[ignore = "injected bugs"]
fn bugs_of_interleavings_are_found() {
    all_are_found("interleavings::random_interleavings_keep_their_guarantees", 200, Bug::INTERLEAVINGS);
}

#[test]
#[ignore = "injected bugs"]
fn bugs_of_failovers_are_found() {
    all_are_found("replicas::servers::any_one_of_three_machines_may_die", 1, Bug::FAILOVERS);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_panic_in_the_planner_fails_only_its_statement() {
    for bug in Bug::PANICS {
        let (dir, mut command) = (scratch_dir(), binary());
        command.args(["embedded", "--trust", "--sql-addr", "127.0.0.1:0", "--data-dir"]).arg(dir.path().join("data"));
        command.env("SERIATIM_BUG", format!("{bug:?}"));
        let server = Process::try_start(command, "sql listening on ", &dir.path().join("log")).unwrap();
        let mut config = tokio_postgres::Config::new();
        let session = connect(config.host("127.0.0.1").port(server.address().port()).user("postgres")).await.unwrap();
        session.run("CREATE TABLE t (n int)").await;
        session.run("BEGIN; INSERT INTO t VALUES (1); SAVEPOINT before").await;
        assert_eq!(session.code("SELECT n + 1 AS panics FROM t").await, "XX000");
        session.run("ROLLBACK TO before; COMMIT").await;
        assert_eq!(session.number("SELECT count(*) FROM t").await, 1);
    }
}
