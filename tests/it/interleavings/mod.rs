//! The scripts of `tests/interleavings`, in which the statements of several sessions meet in a fixed order. `script` reads them,
//! `runner` runs their cases, and `connection` is one session. `docs/contributing.md` describes the format.
//!
//! Expected results come from PostgreSQL 15, except those of `ts_*.txt`, which follow from the manual. A failing case does not
//! end its script: the failures of all scripts are shown together.

mod connection;
mod runner;
mod script;

use crate::cluster::{Cluster, Machines, Shape, postgres};
use futures::StreamExt;
use runner::Runner;
use script::Script;
use tokio_postgres::Config;

/// Cases have their own databases but share roles, so only those of different scripts run at the same time.
const SCRIPTS_AT_ONCE: usize = 3;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn interleavings_on_three_servers() {
    let (machines, [leader, here, there]) = Machines::three(&["--trust"]).await;
    let servers = [here, there, leader].map(|machine| machines.config(machine));
    let failures = check(&Script::chosen(), &servers).await;
    // A panic would print the servers' logs, which say little about a wrong result.
    drop(machines);
    report(&failures);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: the gate runs it on a cluster of another shape"]
async fn interleavings_embedded() {
    let cluster = Cluster::start(Shape::Embedded).await;
    report(&check(&Script::chosen(), &[cluster.config("postgres")]).await);
}

/// The expected results are PostgreSQL's own.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL: set SERIATIM_REFERENCE"]
async fn interleavings_on_postgres() {
    let config = postgres();
    let scripts = Script::chosen().into_iter().filter(Script::is_for_postgres).collect::<Vec<_>>();
    let servers = [config];
    if std::env::var("SERIATIM_RECORD").is_ok_and(|value| value == "1") {
        for script in &scripts {
            Runner::new(&servers).await.record(script).await;
        }
    } else {
        report(&check(&scripts, &servers).await);
    }
}

/// Describes each case that fails.
async fn check(scripts: &[Script], servers: &[Config]) -> Vec<String> {
    let runs = scripts.iter().map(|script| async move { Runner::new(servers).await.check(script).await });
    let mut failures = futures::stream::iter(runs).buffer_unordered(SCRIPTS_AT_ONCE).collect::<Vec<_>>().await;
    failures.sort();
    failures.concat()
}

fn report(failures: &[String]) {
    assert!(failures.is_empty(), "{} cases failed\n\n{}", failures.len(), failures.join("\n\n"));
}
