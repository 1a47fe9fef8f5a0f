//! Which replica a server reads.

use super::UNSETTLED;
use crate::cluster::{Machines, connect};

const RUNS: u64 = 20;

/// How many of the three servers read on their own node, once they know the statement.
async fn own_readers_count(machines: &Machines, sql: &str) -> usize {
    let mut count = 0;
    for machine in 0..3 {
        let session = connect(&machines.config(machine)).await.unwrap();
        let statement = session.client.prepare(sql).await.unwrap();
        let mut calls = 0;
        for _ in 0..2 {
            let before = machines.metric(machine, "node_calls_total");
            for _ in 0..RUNS {
                let row = session.client.query_one(&statement, &[&7_i32]).await.unwrap();
                assert_eq!(row.get::<_, i32>(0), -7, "{sql}");
            }
            calls = machines.metric(machine, "node_calls_total") - before;
        }
        count += usize::from(calls >= RUNS);
    }
    count
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn only_a_small_read_without_ctids_takes_the_replica_on_its_own_server() {
    let (machines, [leader, ..]) = Machines::three(&[]).await;
    let session = connect(&machines.config(leader)).await.unwrap();
    session.run("CREATE TABLE few (id integer, v integer); CREATE TABLE many (id integer, v integer)").await;
    session.run("INSERT INTO few SELECT id, -id FROM generate_series(1, 10) id").await;
    session.run("INSERT INTO many SELECT id, -id FROM generate_series(1, 40000) id").await;
    machines.until(leader, &format!("SELECT NOT EXISTS ({UNSETTLED})")).await;
    for (sql, wanted) in [
        ("SELECT v FROM few WHERE id = $1", 2),
        ("SELECT v, ctid::text FROM few WHERE id = $1", 1),
        ("SELECT min(v % ($1::integer + 1)) FROM many", 1),
    ] {
        assert_eq!(own_readers_count(&machines, sql).await, wanted, "{sql}");
    }
}
