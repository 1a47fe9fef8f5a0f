//! Snapshots other than a transaction's own: those of the past, exported ones, and those of another database.

use crate::cluster::{Cluster, Member, Server, Shape, connect};
use std::path::Path;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn rows_of_the_past_come_back_after_a_restart_under_todays_privileges() {
    let mut cluster = Cluster::start_with(Shape::Embedded, &["--history", "1h"]).await;
    let session = cluster.connect().await;
    session
        .run(
            "CREATE ROLE app; CREATE TABLE t (id int PRIMARY KEY, secret text); CREATE TYPE digit AS ENUM ('7');
            CREATE TABLE gone AS SELECT '7'::digit AS a",
        )
        .await;
    session.run("INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'c'); GRANT SELECT ON t, gone TO app").await;
    let time = session.value("SELECT now()").await;
    session.run("DELETE FROM t WHERE id > 1; DROP TABLE gone; DROP TYPE digit; REVOKE SELECT ON t FROM app").await;
    cluster.terminate(Member::Coordinator(0));
    cluster.restart(Member::Coordinator(0));

    let (session, then) = (cluster.connect_after_recovery().await, format!("FOR SYSTEM_TIME AS OF '{time}'"));
    assert_eq!(session.lines(&format!("BEGIN AS OF SYSTEM TIME '{time}'; SELECT a FROM gone")).await, ["7"]);
    session.run("COMMIT").await;
    session.run(&format!("CREATE TABLE gone AS SELECT * FROM gone {then}; GRANT SELECT ON gone TO app")).await;
    assert_eq!(session.lines("SELECT a, pg_typeof(a) FROM gone").await, ["7|text"]);
    session.run("BEGIN; INSERT INTO t VALUES (4, 'd')").await;
    assert_eq!(
        session.run(&format!("INSERT INTO t SELECT * FROM t {then} WHERE id NOT IN (SELECT id FROM t)")).await,
        2
    );
    let ids = format!("SELECT id FROM t {then} AS old ORDER BY old.id");
    assert_eq!(session.lines(&ids).await, ["1", "2", "3"]);
    session.run("COMMIT").await;
    assert_eq!(session.code("SELECT * FROM t FOR SYSTEM_TIME AS OF '-2 hours'").await, "72000");
    assert_eq!(session.code(&format!("CREATE VIEW v AS {ids}")).await, "0A000");

    let app = cluster.connect().await;
    app.run("SET ROLE app").await;
    assert_eq!(app.code(&ids).await, "42501");
    assert_eq!(app.code(&format!("SELECT * FROM gone {then}")).await, "42501");
    session.run("GRANT SELECT (id) ON t TO app; ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (id <> 2)").await;
    assert_eq!(app.code(&format!("SELECT secret FROM t {then}")).await, "42501");
    // The later runs come from the caches.
    for _ in 0..4 {
        assert_eq!(app.lines(&ids).await, ["1", "3"]);
    }
    session.run("ALTER TABLE t ADD shown bool; ALTER POLICY p ON t USING (shown)").await;
    assert_eq!(app.code(&ids).await, "42501");

    session.run("CREATE SCHEMA closed; CREATE TABLE closed.own (a int); ALTER TABLE closed.own OWNER TO app").await;
    let own = format!("SELECT * FROM closed.own FOR SYSTEM_TIME AS OF '{}'", session.value("SELECT now()").await);
    session.run("DROP TABLE closed.own").await;
    assert_eq!(app.code(&own).await, "42501");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_imported_snapshot_shows_what_its_exporter_saw() {
    let server = Server::start().await;
    let (exporter, importer) = (server.connect().await, server.connect().await);
    exporter.run("CREATE TABLE t AS SELECT 1 AS a").await;
    exporter.run("BEGIN; INSERT INTO t VALUES (2)").await;
    let import = format!("SET TRANSACTION SNAPSHOT '{}'", exporter.value("SELECT pg_export_snapshot()").await);
    importer.run("UPDATE t SET a = 3").await;
    let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ";
    for (sql, code) in [
        (format!("BEGIN; {import}"), "0A000"),
        (format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {import}"), "0A000"),
        (format!("{begin}; SELECT 1; {import}"), "25001"),
        (format!("{begin}; {import}; DELETE FROM t"), "40001"),
        (format!("{begin}; SAVEPOINT s; SELECT pg_export_snapshot()"), "25001"),
    ] {
        assert_eq!(importer.code(&sql).await, code, "{sql}");
        importer.run("ROLLBACK").await;
    }
    importer.run(&format!("{begin}; {import}")).await;
    exporter.run("COMMIT").await;
    assert_eq!(importer.lines("SELECT a FROM t").await, ["1"]);
    assert_eq!(exporter.code(&format!("{begin}; {import}")).await, "22023");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_worker_of_pg_restore_can_load_a_new_hypertable() {
    let server = Server::start().await;
    let session = server.connect().await;
    session.run("CREATE TABLE t (time timestamptz NOT NULL); SELECT create_hypertable('t', 'time')").await;
    session.run("BEGIN; TRUNCATE TABLE ONLY t; INSERT INTO t VALUES ('2024-01-01'); COMMIT").await;
    assert_eq!(session.number("SELECT count(*) FROM t").await, 1);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_namesake_of_a_deleted_node_does_not_show_the_past_as_empty() {
    let mut cluster = Cluster::start_with(Shape::Processes, &["--history", "1h"]).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t (time timestamptz NOT NULL)").await;
    session.run("SELECT create_distributed_hypertable('t', 'time', data_nodes => '{dn2}')").await;
    session.run("INSERT INTO t VALUES ('2024-01-01')").await;
    let time = session.value("SELECT now()").await;
    session.run("DROP TABLE t").await;
    session.run("SELECT delete_data_node('dn2')").await;
    cluster.kill(Member::Node(1));
    std::fs::remove_dir_all(cluster.data_dir(Member::Node(1))).unwrap();
    cluster.restart(Member::Node(1));
    let port = cluster.bare_nodes()[1].port();
    session.run(&format!("SELECT add_data_node('dn2', host => '127.0.0.1', port => {port})")).await;
    assert_eq!(session.code(&format!("SELECT * FROM t FOR SYSTEM_TIME AS OF '{time}'")).await, "72000");
}

fn segments_count(dir: &Path) -> usize {
    let paths = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.map(|path| usize::from(path.extension().is_some_and(|it| it == "parquet")) + segments_count(&path)).sum()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_snapshot_keeps_only_the_dropped_chunks_of_its_own_database() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--node-check-interval", "50ms", "--history", "0s"]).await;
    let (own, reader) = (cluster.connect().await, cluster.connect().await);
    own.run("CREATE DATABASE other").await;
    let other = connect(&cluster.config("other")).await.unwrap();
    for session in [&own, &other] {
        session.run("CREATE TABLE t (time timestamptz NOT NULL); SELECT create_hypertable('t', 'time')").await;
        session.run("INSERT INTO t VALUES ('2024-01-01'); ALTER TABLE t SET (timescaledb.compress)").await;
        session.run("SELECT compress_chunk(c) FROM show_chunks('t') c").await;
    }
    let dir = cluster.data_dir(Member::Coordinator(0));
    assert_eq!(segments_count(&dir), 2);
    reader.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await;
    for session in [&own, &other] {
        session.run("SELECT drop_chunks('t', timestamptz '2025-01-01')").await;
    }
    for _ in (0..600).take_while(|_| segments_count(&dir) == 2) {
        own.run("SELECT pg_sleep(0.05)").await;
    }
    assert_eq!(segments_count(&dir), 1);
    assert_eq!(reader.number("SELECT count(*) FROM t").await, 1);
}
