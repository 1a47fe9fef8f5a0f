//! What an operator sees: `seriatim status` and the metrics while servers fail. `sessions` has the views of statements and
//! waits, `load` what statements cost, and `spreading` the advice to add a space column.

mod load;
mod sessions;
mod spreading;

use crate::cluster::{Machines, binary};
use serde_json::Value;
use std::process::Output;

const EXAMPLES: [&str; 2] =
    [include_str!("../../../docs/examples/alerts.yml"), include_str!("../../../docs/examples/grafana-cluster.json")];

fn client(arguments: &[&str]) -> Output {
    binary().env("PGPASSWORD", Machines::PASSWORD).args(arguments).output().unwrap()
}

/// Asks all three servers. The exit code must be that of the report's health.
fn status(machines: &Machines) -> Value {
    let all = [0, 1, 2].map(|machine| machines.sql_addr(machine).to_string()).join(",");
    let output = client(&["status", "--sql-addr", &all, "--json", "--backup-age-max", "1h"]);
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let health = ["healthy", "warning", "critical", "unknown"][output.status.code().unwrap() as usize];
    assert_eq!(report["health"], health, "{report}");
    report
}

/// Without those about disks, which depend on the machine.
fn problems(report: &Value) -> Vec<&str> {
    let messages = report["problems"].as_array().unwrap().iter().map(|problem| problem["message"].as_str().unwrap());
    messages.filter(|message| !message.contains("the disk")).collect()
}

fn metrics(machines: &Machines, machine: usize) -> String {
    machines.http_get(machine, "/metrics")
}

/// The first sample of a metric.
fn sample(metrics: &str, name: &str) -> Option<f64> {
    let rest = metrics.lines().find_map(|line| line.strip_prefix(name).filter(|rest| rest.starts_with([' ', '{'])))?;
    rest.rsplit(' ').next()?.parse().ok()
}

/// A rule that asks for a metric that does not exist never fires, and nobody notices.
fn check_examples(metrics: &str) {
    let words = EXAMPLES.iter().flat_map(|text| text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_'));
    for name in words.filter(|word| word.starts_with("seriatim_") && *word != "seriatim_information") {
        assert!(sample(metrics, name).is_some(), "{name} is no metric");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn status_and_metrics_follow_a_cluster_from_health_to_the_loss_of_all_servers() {
    let mut machines = Machines::on_loopback(&["--election-timeout", "3s"]);
    machines.start_founders().await;
    machines.until(0, "SELECT slot_name = 's' FROM pg_create_logical_replication_slot('s', 'pgoutput')").await;
    let leader = (0..3).find(|machine| machines.leads(*machine)).unwrap();
    let (first, second) = ((leader + 1) % 3, (leader + 2) % 3);
    let session = machines.until(leader, "SELECT seriatim_status()::text NOT LIKE '%\"up\":false%'").await;
    let insert = "INSERT INTO t SELECT '2024-01-01', n FROM generate_series(1, 50) n";
    session.run("CREATE TABLE t (time timestamptz NOT NULL, n int); SELECT create_hypertable('t', 'time', 'n')").await;
    session.run(insert).await;
    assert_eq!(problems(&status(&machines)), ["there is no backup"]);

    let (address, folder) = (machines.sql_addr(first), machines.dir.path().join("backup"));
    let (host, port) = (address.ip().to_string(), address.port().to_string());
    let output = client(&["backup", folder.to_str().unwrap(), "-h", &host, "-p", &port]);
    assert!(output.status.success(), "{output:?}");
    session.run(&format!("BEGIN; {insert}")).await;
    let pid = session.value("SELECT pg_backend_pid()").await;
    machines.until(leader, &format!("SELECT seriatim_status() #>> '{{oldest_transaction,pid}}' = '{pid}'")).await;
    let report = status(&machines);
    assert_eq!(problems(&report), [""; 0]);
    assert_eq!(report["leader"], leader + 1);
    assert_eq!(report["members"][first]["version"], env!("SERIATIM_BUILD"));
    assert!(report["nodes"][first]["disk_free_bytes"].as_u64().unwrap() > 0, "{report}");
    let text = String::from_utf8(client(&["status", "-h", &host, "-p", &port]).stdout).unwrap();
    assert!(text.contains(&format!("(pid {pid})")) && text.contains("follower"), "{text}");
    check_examples(&metrics(&machines, leader));
    session.run("COMMIT").await;

    session.run("CREATE PROCEDURE fails(id int, config jsonb) LANGUAGE plpgsql AS 'BEGIN RAISE ''no''; END'").await;
    let job = session.value("SELECT add_job('fails', '1 hour')").await;
    machines.take(first).kill();
    let noticed = format!(
        "SELECT s #>> '{{members,{first},up}}' = 'false' AND s #>> '{{nodes,{first},up}}' = 'false' \
         AND s #>> '{{failing_jobs,0,sqlstate}}' = 'P0001' FROM (SELECT seriatim_status() AS s) AS status"
    );
    machines.until(leader, &noticed).await.run(insert).await;
    let found = problems(&status(&machines)).join("\n");
    for part in [
        format!("member {} is down", first + 1),
        format!("job {job} failed (call of fails)"),
        "too few replicas".to_owned(),
    ] {
        assert!(found.contains(&part), "{found}");
    }
    let (of_leader, of_follower) = (metrics(&machines, leader), metrics(&machines, second));
    for name in
        ["chunks_under_replicated", "replicas_behind", "replica_behind_seconds", "jobs_failing", "node_log_bytes"]
    {
        let name = format!("seriatim_{name}");
        assert!(sample(&of_leader, &name).unwrap() > 0.0, "{name}");
        assert_eq!(sample(&of_follower, &name), None, "a follower does not know {name}");
    }
    let both = format!("{address},{}", machines.sql_addr(second));
    assert!(client(&["sql", "--sql-addr", &both, "-c", "SELECT 1"]).status.success(), "the second server answers");

    machines.take(leader).kill();
    let missing = format!("cannot reach members {} and {}", leader.min(first) + 1, leader.max(first) + 1);
    let report = (0..10).map(|_| status(&machines)).find(|report| problems(report)[0].contains(&missing));
    assert_eq!(report.expect("the survivor names the others")["health"], "critical");
    machines.take(second).kill();
    assert_eq!(status(&machines)["health"], "unknown");
}

#[test]
fn h_without_a_host_prints_the_help() {
    for line in ["-h", "node -h", "sql -h", "status -h --json", "backup -h"] {
        let output = client(&line.split(' ').collect::<Vec<_>>());
        assert!(output.status.success() && String::from_utf8_lossy(&output.stdout).contains("Usage:"), "{output:?}");
    }
}
