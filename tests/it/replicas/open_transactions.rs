//! A change of replicas is invisible to an open transaction, or ends it with `40001`.

use super::moves::move_over;
use super::*;
use crate::cluster::Member;

const ACCOUNTS: &str = "CREATE TABLE t (id int PRIMARY KEY, n int, pad text); INSERT INTO t VALUES (1, 100), (2, 100)";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn prepared_queries_see_their_own_changes_on_a_node_that_has_returned() {
    let (mut cluster, session) = replicated(2, &[]).await;
    let writer = cluster.connect().await;
    // Their first replicas are on different nodes.
    session
        .run("CREATE TABLE t (time int NOT NULL); SELECT create_hypertable('t', 'time', chunk_time_interval => 10)")
        .await;
    session.run("INSERT INTO t VALUES (1), (11)").await;
    cluster.kill(Member::Node(0));
    until(&session, "SELECT ping_data_node('dn1')", &["f"]).await;
    writer.run("BEGIN; INSERT INTO t VALUES (2), (12); DELETE FROM t WHERE time IN (1, 11)").await;
    let sum = writer.client.prepare("SELECT sum(time) FROM t").await.unwrap();
    assert_eq!(writer.client.query_one(&sum, &[]).await.unwrap().get::<_, i64>(0), 14);
    cluster.restart(Member::Node(0));
    until_whole(&session).await;
    session.run("CREATE TABLE unrelated (n int)").await;
    assert_eq!(writer.client.query_one(&sum, &[]).await.unwrap().get::<_, i64>(0), 14);
    writer.run("COMMIT").await;
    verify_all(&session).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn every_kind_of_statement_sees_its_own_changes_after_a_move() {
    let cluster = Cluster::start_with(Shape::Embedded, &BRISK).await;
    let [mover, writer] = [cluster.connect().await, cluster.connect().await];
    mover.run(ACCOUNTS).await;
    writer.run("BEGIN; INSERT INTO t VALUES (3, 7); DELETE FROM t WHERE id = 1").await;
    for (statement, expected) in [
        ("SELECT sum(n) FROM t", "107"),
        ("UPDATE t SET pad = 'x' WHERE id = 3 RETURNING n", "7"),
        ("WITH changed AS (UPDATE t SET pad = 'y' RETURNING n) SELECT sum(n) FROM changed", "107"),
    ] {
        // The later runs have a cached plan.
        for _ in 0..2 {
            assert_eq!(writer.value(statement).await, expected);
        }
        move_over(&mover, "t").await;
        assert_eq!(writer.value(statement).await, expected, "{statement}");
    }
    writer.run("SAVEPOINT s; UPDATE t SET n = n + 1").await;
    move_over(&mover, "t").await;
    assert_eq!(writer.value("SELECT sum(n) FROM t").await, "109");
    writer.run("ROLLBACK TO s").await;
    assert_eq!(writer.value("SELECT sum(n) FROM t").await, "107");
    writer.run("COMMIT").await;
    assert_eq!(mover.lines("SELECT id, n FROM t ORDER BY id").await, ["2|100", "3|7"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn two_transactions_never_both_commit_with_the_same_row_after_a_move() {
    let cluster = Cluster::start_with(Shape::Embedded, &BRISK).await;
    let [other, holder] = [cluster.connect().await, cluster.connect().await];
    other.run(ACCOUNTS).await;
    let lock = "SELECT n FROM t WHERE id = 1 FOR UPDATE NOWAIT";
    let upsert = "INSERT INTO t VALUES (5, 1) ON CONFLICT (id) DO UPDATE SET n = excluded.n";
    for (first, second) in [
        (lock, lock),
        ("SELECT n FROM t WHERE id = 1 FOR SHARE", lock),
        ("UPDATE t SET n = 0 WHERE id = 1", lock),
        (upsert, upsert),
    ] {
        holder.run(&format!("BEGIN; {first}")).await;
        move_over(&other, "t").await;
        other.run(&format!("BEGIN; {second}; COMMIT")).await;
        assert_eq!(holder.code("COMMIT").await, "40001", "{first}");
    }

    // Rows that are only added hold nothing that another could take.
    holder.run("BEGIN; INSERT INTO t VALUES (6, 1)").await;
    move_over(&other, "t").await;
    other.run("INSERT INTO t VALUES (7, 1)").await;
    holder.run("COMMIT").await;
    assert_eq!(other.lines("SELECT id, n FROM t ORDER BY id").await, ["1|100", "2|100", "5|1", "6|1", "7|1"]);
}
