//! Chunks that move, and nodes that come and go, under transactions that notice nothing.

use super::*;
use crate::cluster::Member;
use dice::Dice;
use std::sync::Arc;

/// To the other of two nodes.
pub(super) async fn move_over(session: &Session, table: &str) {
    let node = session
        .value(&format!("SELECT node_name FROM seriatim_information.replicas WHERE table_name = '{table}'"))
        .await;
    let other = if node == "dn1" { "dn2" } else { "dn1" };
    session.run(&format!("CALL timescaledb_experimental.move_chunk('{table}', '{node}', '{other}')")).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn nodes_come_and_go_under_the_bank_and_no_client_sees_an_error() {
    let mut cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    let bank = Arc::new(Bank::open(&session).await);
    let clients = Clients::start(&bank, &cluster.configs(), 4, 1, &Dice::from_environment());
    work(&bank, &clients, 20).await;
    for _ in 0..2 {
        move_over(&session, "counters").await;
    }
    cluster.add_node().await;
    for table in ["ledger", "lists"] {
        session
            .run(&format!("SELECT attach_data_node('dn3', '{table}'); SELECT set_replication_factor('{table}', 2)"))
            .await;
    }
    session.run("SELECT seriatim.set_default_replication_factor(2)").await;
    until_whole(&session).await;
    session.run("SELECT seriatim.drain_data_node('dn1')").await;
    work(&bank, &clients, 30).await;
    clients.stop().await;
    assert_eq!(bank.take_errors(), [""; 0]);
    session.run("SELECT delete_data_node('dn1')").await;
    cluster.kill(Member::Node(0));
    bank.verify_at_rest(&session, "in the end").await;
    until_whole(&session).await;
    verify_all(&session).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn open_transactions_follow_a_chunk_that_moves() {
    let cluster = Cluster::start_with(Shape::Processes, &BRISK).await;
    let [mover, writer, reader] = [cluster.connect().await, cluster.connect().await, cluster.connect().await];
    let all = "SELECT string_agg(k || v, ' ' ORDER BY k) FROM t";
    mover
        .run("CREATE TABLE t (k integer PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'c')")
        .await;
    reader.run(&format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {all}")).await;
    writer.run("BEGIN; UPDATE t SET v = 'x' WHERE k = 1; INSERT INTO t VALUES (4, 'd'), (5, 'e')").await;
    writer.run("SELECT * FROM t WHERE k = 3 FOR UPDATE; SAVEPOINT s; DELETE FROM t WHERE k IN (2, 4)").await;
    move_over(&mover, "t").await;
    assert_eq!(writer.value(all).await, "1x 3c 5e");
    assert_eq!(mover.code("SELECT * FROM t WHERE k = 3 FOR UPDATE NOWAIT").await, "55P03");
    writer.run("ROLLBACK TO s").await;
    assert_eq!(writer.value(all).await, "1x 2b 3c 4d 5e");
    move_over(&mover, "t").await;
    writer.run("COMMIT").await;
    assert_eq!(mover.value(all).await, "1x 2b 3c 4d 5e");
    assert_eq!(reader.value(all).await, "1a 2b 3c");
    assert_eq!(
        reader.code("INSERT INTO t VALUES (9, 'z'); COMMIT").await,
        "40001",
        "it read what has changed elsewhere"
    );

    // Who comes later to the new replica wins there.
    writer.run("BEGIN; INSERT INTO t VALUES (6, 'first')").await;
    move_over(&mover, "t").await;
    mover.run("INSERT INTO t VALUES (6, 'second')").await;
    assert_eq!(writer.code("COMMIT").await, "40001");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_new_node_gets_its_share_and_the_old_files_go() {
    let (mut cluster, session) = replicated(2, &["--rebalance-mib", "1"]).await;
    readings(&session, 100_000).await;
    session.run(COMPRESS).await;
    // It must not keep them.
    let prepared = session.client.prepare("SELECT count(*) FROM t").await.unwrap();
    session.client.query_one(&prepared, &[]).await.unwrap();
    cluster.add_node().await;
    session.run("SELECT attach_data_node('dn3', 't')").await;
    until(
        &session,
        "SELECT count(*) FROM seriatim_information.replicas GROUP BY node_name ORDER BY 1",
        &["1", "1", "2"],
    )
    .await;
    let files = |node| std::fs::read_dir(cluster.data_dir(Member::Node(node)).join("segments")).unwrap().count();
    let mut polling = Polling::for_seconds(20);
    while (0..3).map(files).sum::<usize>() != 4 {
        polling.pause(|| "the files of a replica that has left are still there".to_owned()).await;
    }
    assert_eq!(session.client.query_one(&prepared, &[]).await.unwrap().get::<_, i64>(0), 100_000);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_move_goes_on_without_its_statement_and_its_coordinator() {
    let mut cluster = Cluster::start_with(Shape::Processes, &["--copy-mib-per-second", "1"]).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t AS SELECT n, md5(n::text) FROM generate_series(1, 150000) n").await;
    let nodes = "SELECT node_name FROM seriatim_information.replicas";
    let from = session.value(nodes).await;
    let (caller, drain) = (cluster.connect().await, format!("SELECT seriatim.drain_data_node('{from}')"));
    let pid = caller.value("SELECT pg_backend_pid()").await;
    let cancel = async {
        let begun = "SELECT state, replaces FROM seriatim_information.replicas WHERE copied_bytes > 0";
        until(&session, begun, &[&format!("copying|{from}")]).await;
        session.run(&format!("SELECT pg_cancel_backend({pid})")).await;
    };
    assert_eq!(tokio::join!(caller.code(&drain), cancel).0, "57014");
    cluster.kill_and_restart(Member::Coordinator(0));
    let session = cluster.connect().await;
    until(&session, nodes, &[if from == "dn1" { "dn2" } else { "dn1" }]).await;
    assert_eq!(session.lines("SELECT count(*), sum(n) FROM t").await, ["150000|11250075000"]);
}
