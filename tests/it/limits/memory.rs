//! What loads cost when memory is short.

use crate::cluster::{Cluster, Shape};

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_backfill_in_random_order_logs_little_more_than_one_in_order() {
    let cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    let mut logged = Vec::new();
    for (table, time) in [("ordered", "n"), ("scattered", "n * 7919 % 80000")] {
        let before = cluster.log_bytes();
        session.run(&format!("CREATE TABLE {table} (time bigint NOT NULL, n bigint)")).await;
        session.run(&format!("SELECT create_hypertable('{table}', 'time', chunk_time_interval => 200)")).await;
        session.run(&format!("INSERT INTO {table} SELECT {time}, n FROM generate_series(0, 79999) n")).await;
        logged.push(cluster.log_bytes() - before);
        assert_eq!(session.value(&format!("SELECT sum(time + n) FROM {table}")).await, "6399920000");
    }
    assert!(logged[1] < logged[0] * 3 / 2, "{logged:?}");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_transaction_larger_than_write_memory_keeps_its_keys_savepoints_and_replicas() {
    let mut cluster = Cluster::start_with(Shape::Embedded, &["--write-memory-mib", "64"]).await;
    let session = cluster.connect().await;
    let insert =
        |from, to| format!("INSERT INTO t SELECT n, 0, repeat('x', 10000) FROM generate_series({from}, {to}) n");
    session.run("SELECT seriatim.set_default_replication_factor(2)").await;
    session.run("CREATE TABLE t (id int PRIMARY KEY, n int, note text)").await;
    session.run("BEGIN ISOLATION LEVEL REPEATABLE READ").await;
    session.run(&insert(1, 3)).await;
    session.run("DECLARE early CURSOR FOR SELECT id FROM t ORDER BY id FOR UPDATE").await;
    session.run(&insert(4, 4000)).await;
    session.run("SAVEPOINT loaded").await;
    session.run(&insert(4001, 5000)).await;
    assert_eq!(session.code(&insert(7, 7)).await, "23505");
    session.run("ROLLBACK TO loaded").await;
    assert_eq!(session.run("UPDATE t SET n = 1 WHERE id % 2 = 0").await, 2000);
    // The cursor skips the updated row, although its rows have moved to disk since it locked them.
    assert_eq!(session.lines("FETCH ALL early").await, ["1", "3"]);
    session.run("COMMIT").await;
    for member in cluster.members() {
        cluster.kill_and_restart(member);
    }
    let session = cluster.connect_after_recovery().await;
    assert_eq!(session.value("SELECT count(*) || ' ' || sum(id * n) FROM t").await, "4000 4002000");
    // Both replicas must find each row.
    assert_eq!(session.run("DELETE FROM t").await, 4000);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs a large load"]
async fn a_load_larger_than_the_budget_stays_within_it() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--memory", "512MiB"]).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE wide (n bigint, body text)").await;
    for _ in 0..50 {
        session.run("INSERT INTO wide SELECT n, n || repeat('x', 12000) FROM generate_series(1, 1000) n").await;
    }
    assert_eq!(session.value("SELECT count(*) FROM wide").await, "50000");
    assert!(cluster.peak_memory_mib() <= 640, "{} MiB", cluster.peak_memory_mib());
}
