//! Statements of several sessions that meet: the random ones of `generators::interleavings`, and the scripts of
//! `tests/interleavings`. `script` reads those, and `runner` runs their cases. `docs/develop/testing.md` describes the format.
//!
//! Expected results come from PostgreSQL 15, except those of `ts_*.txt`, which follow from the manual. A failing case does not
//! end its script: the failures of all scripts are shown together.

mod runner;
mod script;
mod specs;

use crate::cluster::{Cluster, Machines, Shape, postgres_server};
use generators::budget::Budget;
use generators::connection::Server;
use generators::interleavings::Search;
use script::Script;
use std::sync::Mutex;

/// Cases have their own databases but share roles, so only those of different scripts run at the same time.
const SCRIPTS_AT_ONCE: usize = 3;
const LANES_COUNT: usize = 4;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn random_interleavings_keep_their_guarantees() {
    search(None, 31).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn random_interleavings_answer_as_on_postgres() {
    search(Some(postgres_server()), 95).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: the gate runs it on a cluster of another shape"]
async fn interleavings_on_three_servers() {
    report(&on_three_servers(|servers| check(&Script::chosen(), &servers)).await);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn interleavings_embedded() {
    let cluster = Cluster::start(Shape::Embedded).await;
    report(&check(&Script::chosen(), &[cluster.sql_addr().into()]));
}

/// The expected results are PostgreSQL's own.
#[test]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
fn interleavings_on_postgres() {
    let scripts = Script::chosen().into_iter().filter(Script::is_for_postgres).collect::<Vec<_>>();
    let servers = [postgres_server()];
    if std::env::var("SERIATIM_RECORD").is_ok_and(|value| value == "1") {
        scripts.iter().for_each(|script| runner::record(script, &servers));
    } else {
        report(&check(&scripts, &servers));
    }
}

/// The leader is the last server. They have stopped on return, because a panic would print their logs, which say little about a wrong
/// result. One server commits its writes as groups.
async fn on_three_servers<T>(work: impl FnOnce(Vec<Server>) -> T) -> T {
    let (machines, [leader, here, there]) =
        Machines::three_with(&["--trust"], &[(proto::test_mode::GROUPS_VARIABLE, "1")]).await;
    work([here, there, leader].map(|machine| Server::from(machines.sql_addr(machine))).to_vec())
}

async fn search(postgres: Option<Server>, seeds_count: u64) {
    let budget = Budget::from_environment(seeds_count);
    // Shrinking would take longer than finding an injected bug.
    let shrinks = std::env::var_os("SERIATIM_BUG").is_none();
    let report =
        on_three_servers(|servers| Search { servers, postgres, lanes_count: LANES_COUNT, budget, shrinks }.run()).await;
    println!("{report}");
    if let Some(seed) = report.failed_seeds.first() {
        panic!("the interleaving of SERIATIM_SEED={seed} has failed; its script is above");
    }
    assert!(!report.excuses_too_many(), "too many differences from PostgreSQL were excused; their counts are above");
}

/// Describes each case that fails.
fn check(scripts: &[Script], servers: &[Server]) -> Vec<String> {
    let queue = Mutex::new(scripts.iter());
    let next = || queue.lock().unwrap().next();
    let work = || std::iter::from_fn(next).flat_map(|script| runner::check(script, servers)).collect::<Vec<_>>();
    std::thread::scope(|scope| {
        let workers = [work; SCRIPTS_AT_ONCE].map(|work| scope.spawn(work));
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    })
}

fn report(failures: &[String]) {
    assert!(failures.is_empty(), "{} cases failed\n\n{}", failures.len(), failures.join("\n\n"));
}
