//! Nodes that die, stop, fill up or lose their disks, while others have their rows.

use super::*;
use crate::cluster::{Member, member_dir, scratch_dir};
use crate::failures::full_disk::SmallDisk;
use dice::Dice;
use std::sync::Arc;

const STATES: &str = "SELECT DISTINCT node_name, state FROM seriatim_information.replicas ORDER BY 1, 2";
const SUM: &str = "SELECT count(*), sum(v) FROM t";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for many restarts or elections"]
async fn the_bank_goes_on_without_any_one_node() {
    let (dice, (mut cluster, session)) = (Dice::from_environment(), replicated(3, &[]).await);
    let bank = Arc::new(Bank::open(&session).await);
    let clients = Clients::start(&bank, &cluster.configs(), 4, 1, &dice);
    for round in 0..6 {
        let node = Member::Node(dice.below(3));
        work(&bank, &clients, 20).await;
        if round % 3 == 1 {
            cluster.pause(node, true);
            work(&bank, &clients, 30).await;
            cluster.pause(node, false);
        } else {
            cluster.kill(node);
            work(&bank, &clients, 30).await;
            if round % 3 == 2 {
                std::fs::remove_dir_all(cluster.data_dir(node)).unwrap();
            }
            cluster.restart(node);
        }
        until_whole(&session).await;
    }
    clients.stop().await;
    println!("{} commits; errors: {:#?}", bank.count(Fate::Committed), bank.take_errors());
    bank.verify_at_rest(&session, "in the end").await;
    bank.check_order();
    verify_all(&session).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_node_that_was_away_gets_only_what_it_has_missed() {
    let (mut cluster, session) = replicated(2, &[]).await;
    readings(&session, 10_000).await;
    session.run(COMPRESS).await;
    session.run("CREATE TABLE untouched AS SELECT 1 AS n").await;
    let dir = cluster.data_dir(Member::Node(0)).join("segments");
    let files = std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().path()).collect::<Vec<_>>();
    cluster.kill(Member::Node(0));
    assert_eq!(session.lines(SUM).await, ["10000|50005000"], "the first query finds the node gone");
    session.run("DELETE FROM t WHERE v <= 10; UPDATE t SET v = 0 WHERE v = 100").await;
    session.run(&insert(10_001, 10_002)).await;
    let behind = "SELECT DISTINCT table_name, node_name FROM seriatim_information.replicas WHERE state = 'behind'";
    assert_eq!(session.lines(behind).await, ["t|dn1"]);
    let status = "SELECT DISTINCT num_replicas, replica_nodes, non_replica_nodes FROM timescaledb_experimental.chunk_replication_status";
    assert_eq!(session.lines(status).await, ["1|{dn2}|{dn1}"]);

    cluster.restart(Member::Node(0));
    until_whole(&session).await;
    assert!(files.len() == 2 && files.iter().all(|file| file.exists()), "{files:?}");
    cluster.kill(Member::Node(1));
    assert_eq!(session.lines(SUM).await, [format!("9992|{}", 50_005_000 - 55 - 100 + 20_003)]);
    assert_eq!(session.code(&insert(10_002, 10_002)).await, "23505");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_open_transaction_outlives_one_node_but_not_both() {
    let (mut cluster, session) = replicated(2, &[]).await;
    let other = cluster.connect().await;
    readings(&session, 100).await;
    session.run(&format!("BEGIN; DELETE FROM t WHERE v > 10; SAVEPOINT s; {}", insert(201, 300))).await;
    cluster.kill_and_restart(Member::Node(0));
    session.run(&format!("ROLLBACK TO s; {}", insert(11, 20))).await;
    assert_eq!(session.lines(SUM).await, ["20|210"]);
    session.run("COMMIT").await;
    until_whole(&session).await;
    verify_all(&session).await;

    session.run(&format!("BEGIN; {}; {SUM}", insert(21, 40))).await;
    for node in [Member::Node(0), Member::Node(1)] {
        cluster.kill_and_restart(node);
    }
    until(&other, "SELECT ping_data_node('dn1') AND ping_data_node('dn2')", &["t"]).await;
    assert!(["40001", "08006"].contains(&session.code("COMMIT").await.as_str()));
    assert_eq!(other.lines(STATES).await, ["dn1|in sync", "dn2|in sync"]);
    assert_eq!(other.lines(SUM).await, ["20|210"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_replica_that_is_behind_is_not_read_until_somebody_accepts_the_loss() {
    let (mut cluster, session) = replicated(2, &[]).await;
    session.run("CREATE TABLE t AS SELECT 1 AS v").await;
    cluster.kill(Member::Node(0));
    session.run("INSERT INTO t VALUES (2)").await;
    cluster.kill(Member::Node(1));
    std::fs::remove_dir_all(cluster.data_dir(Member::Node(1))).unwrap();
    // The mark is in the log.
    cluster.kill(Member::Coordinator(0));
    cluster.members().into_iter().rev().for_each(|member| cluster.restart(member));
    let session = cluster.connect().await;
    until(&session, "SELECT ping_data_node('dn1')", &["t"]).await;
    for statement in [SUM, "INSERT INTO t VALUES (3)"] {
        assert_eq!(session.code(statement).await, "08006");
    }
    assert_eq!(session.code("SELECT delete_data_node('dn2', force => true)").await, "TS170");
    assert_eq!(session.code("SELECT seriatim.restore_stale_chunk('t')").await, "55000");
    assert_eq!(session.value("SELECT seriatim.restore_stale_chunk('t', accept_data_loss => true)").await, "dn1");
    assert_eq!(session.lines(SUM).await, ["1|1"]);
    until_whole(&session).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_empty_directory_that_nobody_has_noticed_answers_nothing() {
    for (first, node) in [(SUM, 0), (SUM, 1), ("UPDATE t SET pad = NULL", 0), (&insert(0, 0), 1)] {
        let mut cluster = Cluster::start_with(Shape::Processes, &["--node-check-interval", "60s"]).await;
        let session = cluster.connect().await;
        session.run("SELECT seriatim.set_default_replication_factor(2)").await;
        readings(&session, 100).await;
        cluster.kill(Member::Node(node));
        std::fs::remove_dir_all(cluster.data_dir(Member::Node(node))).unwrap();
        cluster.restart(Member::Node(node));
        session.run(first).await;
        assert_eq!(session.lines(&format!("{SUM} WHERE v > 0")).await, ["100|5050"]);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_replicas_of_a_node_that_stays_away_are_made_anew() {
    let (mut cluster, session) = replicated(3, &["--replace-after", "1s"]).await;
    readings(&session, 1000).await;
    cluster.kill(Member::Node(1));
    until(&session, STATES, &["dn1|in sync", "dn3|in sync"]).await;
    session.run("SELECT delete_data_node('dn2')").await;
    cluster.kill(Member::Node(0));
    assert_eq!(session.lines(SUM).await, ["1000|500500"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it mounts a file system"]
async fn a_full_disk_stops_no_writer() {
    let dir = scratch_dir();
    let disk = SmallDisk::mount(member_dir(dir.path(), Member::Node(0)), 32);
    let cluster = Cluster::start_in(dir, Shape::Processes, &BRISK).await;
    let session = cluster.connect().await;
    session.run("SELECT seriatim.set_default_replication_factor(2)").await;
    readings(&session, 1000).await;
    disk.fill();
    session.run(&insert(1001, 50_000)).await;
    until(
        &session,
        "SELECT DISTINCT node_name FROM seriatim_information.replicas WHERE last_error IS NOT NULL",
        &["dn1"],
    )
    .await;
    assert_eq!(session.lines(SUM).await, ["50000|1250025000"]);
    disk.make_room();
    until_whole(&session).await;
    verify_all(&session).await;
}
