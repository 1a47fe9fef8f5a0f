//! Limits on sessions. Expected values: PostgreSQL 15.

use super::login;
use crate::cluster::{Cluster, Member, RawClient, Shape, error_of, member_dir, scratch_dir};

async fn refusal(cluster: &Cluster, role: &str) -> String {
    let error = error_of(&login(cluster, role).await.err().expect("the login is refused"));
    format!("{}: {}", error.code().code(), error.message())
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn connections_are_limited_for_all_but_superusers() {
    let dir = scratch_dir();
    let data_dir = member_dir(dir.path(), Member::Coordinator(0));
    std::fs::create_dir_all(&data_dir).unwrap();
    std::fs::write(data_dir.join("postgresql.conf"), "max_connections = 20\nsuperuser_reserved_connections = 16\n")
        .unwrap();
    let cluster = Cluster::start_in(dir, Shape::Embedded, &[]).await;
    let root = cluster.connect().await;
    root.run("CREATE ROLE one LOGIN CONNECTION LIMIT 1; CREATE ROLE app LOGIN; ALTER ROLE postgres CONNECTION LIMIT 0")
        .await;
    let _first = login(&cluster, "one").await.unwrap();
    assert_eq!(refusal(&cluster, "one").await, "53300: too many connections for role \"one\"");
    let _superusers = (cluster.connect().await, cluster.connect().await);
    assert!(refusal(&cluster, "app").await.starts_with("53300: remaining connection slots are reserved"));
    cluster.connect().await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn idle_sessions_are_shown_and_ended() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (root, other) = (cluster.connect().await, cluster.connect().await);
    root.run("CREATE TABLE t (id integer PRIMARY KEY)").await;
    // Each timeout is for its own state only.
    other.run("BEGIN; SET LOCAL idle_session_timeout = 1").await;
    let open = "SELECT state FROM pg_stat_activity WHERE xact_start IS NOT NULL AND pid <> pg_backend_pid()";
    assert_eq!(root.lines(open).await, ["idle in transaction"]);
    other.run("COMMIT; SET idle_in_transaction_session_timeout = 1").await;
    assert!(root.lines(open).await.is_empty());

    for (sql, code) in [
        ("SET idle_in_transaction_session_timeout = 20; BEGIN; INSERT INTO t VALUES (1)", "25P03"),
        ("SET idle_session_timeout = 20", "57P05"),
    ] {
        let (mut client, _) = RawClient::login(cluster.sql_addr(), "postgres", "postgres");
        client.query(sql);
        let last = client.read_to_end().pop().unwrap();
        assert_eq!((last.field('S').as_deref(), last.field('C').as_deref()), (Some("FATAL"), Some(code)), "{sql}");
    }
    other.run("INSERT INTO t VALUES (1)").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn idle_timeouts_do_not_end_a_backup_or_an_import() {
    let (dir, cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let session = cluster.connect().await;
    session.run("CREATE TABLE t AS SELECT 1 AS n; CREATE ROLE tool LOGIN SUPERUSER").await;
    session.run("ALTER ROLE tool SET idle_session_timeout = 1").await;
    session.run("ALTER ROLE tool SET idle_in_transaction_session_timeout = 1").await;
    let (file, place) = (dir.path().join("t.csv"), dir.path().join("backup"));
    std::fs::write(&file, "n\n2\n3\n").unwrap();
    let tool = [("PGUSER", "tool"), ("PGDATABASE", "postgres")];
    crate::backups::backup::run(&cluster, &tool, &["import", file.to_str().unwrap(), "--table", "t"]).unwrap();
    crate::backups::backup::run(&cluster, &tool, &["backup", place.to_str().unwrap()]).unwrap();
    assert_eq!(session.value("SELECT sum(n) FROM t").await, "6");
}
