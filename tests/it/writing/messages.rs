//! The messages and fsyncs of the usual statements, on three servers with two replicas, through one that does not lead.

use crate::cluster::{Machines, Polling};
use generators::connection::Connection;
use std::time::Instant;

/// Calls to data nodes other than votes and commits, requests to the leader, and fsyncs of all logs.
const COUNTERS: [&str; 3] = ["node_calls_total", "lease_frames_total", "log_syncs_total"];
/// The lowest count of so many runs is taken, because timers add to some of them.
const RUNS: usize = 12;
/// On a machine where all runs take so long, timers may add to every one of them.
const SLOW_RUN_MS: u64 = 30;
const INSERT: &str = "INSERT INTO t VALUES ($1, '2024-01-01', 1)";
const BY_KEY: &str = "WHERE sensor = $1 AND time = '2024-01-01'";
const INSERT_FEW_KEYS: &str = "INSERT INTO t VALUES ($1::int % 5, '2024-01-01', 1)";
const BY_FEW_KEYS: &str = "WHERE sensor = $1::int % 5 AND time = '2024-01-01'";

fn counts(machines: &Machines) -> [u64; 3] {
    COUNTERS.map(|name| (0..3).map(|machine| machines.metric(machine, name)).sum())
}

/// What a pipeline of `length` statements costs. Each has the next sensor, and is parsed anew unless it is alone.
fn cost(machines: &Machines, client: &mut Connection, sql: &str, length: usize) -> [u64; 3] {
    let (mut least, mut quickest_ms) = ([u64::MAX; 3], u64::MAX);
    for run in 0..RUNS {
        let (started, before) = (Instant::now(), counts(machines));
        for sensor in run * length..(run + 1) * length {
            if length > 1 || run == 0 {
                client.parse("", sql);
            }
            client.execute("", &[Some(sensor.to_string())]);
        }
        client.sync();
        let tags = client.receive().unwrap().tags;
        assert_eq!(tags.iter().filter(|tag| tag.ends_with(" 1")).count(), length, "{sql}");
        let after = counts(machines);
        quickest_ms = quickest_ms.min(started.elapsed().as_millis() as u64);
        least = [0, 1, 2].map(|at| least[at].min(after[at] - before[at]));
    }
    let ([calls, frames, syncs], by_timers) = (least, quickest_ms / SLOW_RUN_MS);
    [calls, frames.saturating_sub(by_timers), syncs.saturating_sub(3 * by_timers)]
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_few_rows_cost_a_few_messages() {
    let (machines, [_, follower, _]) = Machines::three(&["--trust"]).await;
    let mut client = Connection::open(&machines.sql_addr(follower).into(), "postgres").unwrap();
    client.run("CREATE TABLE t (sensor int, time timestamptz, v float8 CHECK (v > 0), PRIMARY KEY (sensor, time))");
    client.run("SELECT create_hypertable('t', 'time')");
    let mut excesses = Vec::new();
    for (sql, length, most) in [
        (INSERT.to_owned(), 1, [0, 1, 5]),
        (format!("SELECT v FROM t {BY_KEY}"), 1, [1, 1, 0]),
        (format!("UPDATE t SET v = v + 1 {BY_KEY}"), 1, [1, 2, 5]),
        (format!("UPDATE t SET v = v + 1 {BY_FEW_KEYS}"), 1, [1, 2, 5]),
        (format!("DELETE FROM t {BY_KEY}"), 1, [1, 2, 5]),
        (format!("{INSERT} RETURNING v"), 50, [2, 3, 5]),
        (format!("{INSERT} ON CONFLICT (sensor, time) DO UPDATE SET v = excluded.v"), 50, [2, 3, 5]),
        (format!("UPDATE t SET v = v + 1 {BY_KEY}"), 50, [4, 3, 5]),
        (format!("UPDATE t SET v = v + 1 {BY_FEW_KEYS}"), 50, [4, 3, 5]),
        (format!("{INSERT_FEW_KEYS} ON CONFLICT (sensor, time) DO UPDATE SET v = t.v + excluded.v"), 50, [4, 3, 5]),
        (format!("DELETE FROM t {BY_KEY}"), 50, [4, 3, 5]),
        (format!("{INSERT} ON CONFLICT DO NOTHING"), 50, [3, 3, 5]),
    ] {
        let counted = cost(&machines, &mut client, &sql, length);
        if counted.iter().zip(&most).any(|(counted, most)| counted > most) {
            excesses.push(format!("{length} of {sql}: {counted:?} instead of {most:?}"));
        }
    }
    assert!(excesses.is_empty(), "{COUNTERS:?}\n{}", excesses.join("\n"));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_server_without_a_vote_syncs_only_its_own_vote() {
    let (mut machines, _) = Machines::three(&["--trust"]).await;
    machines.start(3);
    let session = machines.until(0, "SELECT ping_data_node('dn4')").await;
    session.run("CREATE TABLE t (sensor int, time timestamptz NOT NULL)").await;
    session.run("SELECT create_hypertable('t', 'time', replication_factor => 2, data_nodes => '{dn1,dn4}')").await;
    // A voter that lags makes the node sync after all, so one commit without that is enough.
    let mut polling = Polling::for_seconds(60);
    loop {
        let before = machines.metric(3, "log_syncs_total");
        session.run("INSERT INTO t VALUES (1, '2024-01-01')").await;
        match machines.metric(3, "log_syncs_total") - before {
            1 => break,
            syncs => polling.pause(|| format!("{syncs} fsyncs")).await,
        }
    }
}
