//! The second copy of what is written while a node is away.

use super::servers::whole;
use super::*;
use crate::cluster::{Machines, Member};

/// Only hints can give a second copy.
const NO_REPLACEMENT: [&str; 2] = ["--replace-behind-after", "1h"];
const HINTED: &str =
    "SELECT DISTINCT node_name, hints_on FROM seriatim_information.replicas WHERE hints_on IS NOT NULL ORDER BY 2";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn nothing_is_lost_when_a_second_machine_dies_while_the_first_is_away() {
    let mut machines = Machines::on_loopback(&[BRISK, NO_REPLACEMENT].concat());
    let session = machines.start_founders().await;
    readings(&session, 100).await;
    session.run(COMPRESS).await;
    let sums = "SELECT time_bucket('1 day', time), sum(v) FROM t GROUP BY 1";
    session.run(&format!("CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS {sums}")).await;
    let lost = (0..3).find(|machine| machines.leads(*machine)).unwrap_or(0);
    let (away, third) = ((lost + 1) % 3, (lost + 2) % 3);
    let session = whole(&machines, third).await;

    // The first machine fails between a transaction's rows and its vote.
    session
        .run(&format!(
            "BEGIN; {}; SAVEPOINT s; DELETE FROM t; ROLLBACK TO s; DELETE FROM t WHERE v > 150",
            insert(101, 200)
        ))
        .await;
    machines.process(away).pause();
    session.run("COMMIT").await;
    machines.take(away).kill();
    session.run("DELETE FROM t WHERE v <= 20 OR v > 130").await;
    session.run("ALTER TABLE t ADD COLUMN w integer DEFAULT 1").await;
    for v in 121..=130 {
        session.run(&format!("UPDATE t SET w = 2 WHERE v = {v}")).await;
    }
    session.run("CALL refresh_continuous_aggregate('daily', NULL, NULL)").await;
    assert!(session.lines(HINTED).await.contains(&format!("dn{}|dn{}", away + 1, third + 1)));

    machines.take(lost).kill();
    std::fs::remove_dir_all(machines.data_dir(lost)).unwrap();
    machines.start(away);
    let session = machines.until(away, "SELECT count(*) > 0 FROM t, daily").await;
    let (totals, sum) = ("SELECT count(*), sum(v), sum(w), (SELECT sum FROM daily) FROM t", (21..=130).sum::<i64>());
    assert_eq!(session.lines(totals).await, [format!("110|{sum}|120|{sum}")]);
    for v in 121..=130 {
        assert_eq!(session.code(&insert(v, v)).await, "23505");
    }
    session.run("UPDATE t SET w = 0").await;

    machines.start(lost);
    let session = whole(&machines, lost).await;
    assert_eq!(session.lines(totals).await, [format!("110|{sum}|0|{sum}")]);
    verify_all(&session).await;
    until(&session, "SELECT seriatim_status() #>> '{replicas,hint_bytes}'", &["0"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn hints_end_with_their_chunk_and_at_their_limit() {
    let (mut cluster, session) = replicated(3, &[NO_REPLACEMENT, ["--hints-mib", "1"]].concat()).await;
    session.run("CREATE TABLE t (time timestamptz NOT NULL, pad text)").await;
    session.run("SELECT create_distributed_hypertable('t', 'time', data_nodes => '{dn1,dn2}')").await;
    let insert = "INSERT INTO t VALUES ('2024-01-05'), ('2024-02-05')";
    let counts = "SELECT s #>> '{replicas,chunks_hinted}', s #>> '{replicas,chunks_single_copy}' FROM (SELECT seriatim_status() s) x";
    session.run(insert).await;
    cluster.kill(Member::Node(0));
    session.run(insert).await;
    assert_eq!(session.lines(HINTED).await, ["dn1|dn3"]);
    assert_eq!(session.lines(counts).await, ["2|0"]);
    assert_eq!(session.code("SELECT seriatim.drain_data_node('dn3')").await, "55000");
    assert_eq!(session.code("SELECT delete_data_node('dn3')").await, "TS504");
    session.run("SELECT drop_chunks('t', older_than => timestamptz '2024-01-20')").await;
    assert_eq!(session.lines(counts).await, ["1|0"]);
    session.run("INSERT INTO t SELECT '2024-02-05', md5(n::text) FROM generate_series(1, 80000) n").await;
    until(&session, counts, &["0|1"]).await;

    // Hints with a gap must not pass for a copy.
    session.run("INSERT INTO t VALUES ('2024-02-05')").await;
    assert_eq!(session.lines(HINTED).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_new_chunk_gets_hints_when_only_one_of_its_nodes_is_up() {
    let (mut cluster, session) = replicated(3, &NO_REPLACEMENT).await;
    session.run("CREATE TABLE t (time timestamptz NOT NULL)").await;
    session.run("SELECT create_distributed_hypertable('t', 'time', data_nodes => '{dn1,dn2}')").await;
    cluster.kill(Member::Node(0));
    until(&session, "SELECT ping_data_node('dn1')", &["f"]).await;
    session.run("INSERT INTO t VALUES ('2024-01-05'), ('2024-01-06')").await;
    assert_eq!(session.lines(HINTED).await, ["dn1|dn3"]);
    cluster.kill(Member::Node(1));
    cluster.restart(Member::Node(0));
    until(&session, "SELECT state FROM seriatim_information.replicas WHERE node_name = 'dn1'", &["in sync"]).await;
    assert_eq!(session.number("SELECT count(*) FROM t").await, 2);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn only_replicas_that_are_behind_are_replaced_early_and_their_node_gets_its_share_back() {
    let (mut cluster, session) = replicated(3, &["--replace-behind-after", "200ms"]).await;
    readings(&session, 100).await;
    session.run("INSERT INTO t SELECT time - interval '1 year', device, v FROM t").await;
    let states = "SELECT state, count(*) FROM seriatim_information.replicas WHERE node_name = 'dn1' GROUP BY 1";
    assert_eq!(session.lines(states).await, ["in sync|4"]);
    cluster.kill(Member::Node(0));
    session.run(&insert(101, 110)).await;
    until(&session, states, &["in sync|2"]).await;
    cluster.kill(Member::Node(1));
    assert_eq!(session.number("SELECT count(*) FROM t WHERE time > '2024-01-01'").await, 110);
    cluster.restart(Member::Node(1));
    cluster.restart(Member::Node(0));
    until(&session, states, &["in sync|4"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_slot_is_lost_instead_of_skipping_rows_that_hints_lack() {
    let (mut cluster, session) = replicated(3, &NO_REPLACEMENT).await;
    session.run("CREATE TABLE t (time timestamptz NOT NULL); CREATE PUBLICATION p FOR TABLE t").await;
    session.run("SELECT create_distributed_hypertable('t', 'time', data_nodes => '{dn1,dn2}')").await;
    session.run("INSERT INTO t VALUES ('2024-01-05')").await;
    cluster.kill(Member::Node(0));
    until(&session, "SELECT ping_data_node('dn1')", &["f"]).await;
    session.run("SELECT pg_create_logical_replication_slot('early', 'pgoutput')").await;
    session.run("INSERT INTO t VALUES ('2024-01-06'), ('2024-01-07'); DELETE FROM t WHERE time = '2024-01-06'").await;
    session.run("SELECT pg_create_logical_replication_slot('late', 'pgoutput')").await;
    session.run("INSERT INTO t VALUES ('2024-01-08')").await;
    cluster.kill(Member::Node(1));
    cluster.restart(Member::Node(0));
    until(&session, "SELECT state FROM seriatim_information.replicas WHERE node_name = 'dn1'", &["in sync"]).await;
    let slots = "SELECT slot_name, wal_status FROM pg_replication_slots ORDER BY 1";
    assert_eq!(session.lines(slots).await, ["early|lost", "late|reserved"]);
}
