//! What loads cost when memory is short.

use crate::cluster::{Cluster, Shape, error_of};
use bytes::Bytes;
use futures::SinkExt;
use futures::future::join_all;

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

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs many loads"]
async fn many_loads_together_gather_little_input() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--memory", "1GiB", "--write-memory-mib", "16"]).await;
    let sessions = join_all((0..80).map(|_| cluster.connect())).await;
    sessions[0].run("CREATE TABLE t (body text)").await;
    let line = Bytes::from("x".repeat(50_000) + "\n");
    for format in ["text", "parquet"] {
        let (sql, before) = (format!("COPY t FROM STDIN (FORMAT {format}) WHERE false"), cluster.peak_memory_mib());
        let mut sinks = Vec::new();
        for session in &sessions {
            sinks.push(Box::pin(session.client.copy_in::<_, Bytes>(&sql).await.unwrap()));
        }
        for at in 0..120 * sinks.len() {
            sinks[at % sessions.len()].send(line.clone()).await.unwrap();
        }
        for ended in join_all(sinks.iter_mut().map(|sink| sink.as_mut().finish())).await {
            assert_eq!(ended.is_ok(), format == "text", "only the end shows that this is no Parquet file");
        }
        let grown_mib = cluster.peak_memory_mib() - before;
        assert!(grown_mib < 240, "{format}: {grown_mib} MiB for 480 MB of input");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it fills the budget"]
async fn unread_results_are_limited_and_leave_room_for_small_ones() {
    const LARGE: &str = "SELECT repeat('x', 200) || n FROM generate_series(1, 100000) n";
    let cluster = Cluster::start_with(Shape::Embedded, &["--memory", "256MiB"]).await;
    let session = cluster.connect().await;
    session.run("BEGIN").await;
    for number in 0..200 {
        let opening = format!("SAVEPOINT s; DECLARE c{number} CURSOR FOR {LARGE}; FETCH 1 FROM c{number}");
        if let Err(error) = session.try_rows(&opening).await {
            assert_eq!(error_of(&error).code().code(), "53200");
            session.run("ROLLBACK TO s").await;
            assert_eq!(session.rows("SELECT n FROM generate_series(1, 10) n").await.len(), 10);
            assert_eq!(session.rows("FETCH ALL c0").await.len(), 99_999);
            session.run("COMMIT").await;
            assert_eq!(session.rows(LARGE).await.len(), 100_000);
            return;
        }
    }
    panic!("no cursor was refused");
}
