//! Settings and clauses have their effect, are refused, or give a warning.

use crate::cluster::{Cluster, Shape};

const RAISE: &str =
    "DO $$ BEGIN RAISE DEBUG 'm'; RAISE LOG 'm'; RAISE INFO 'm'; RAISE NOTICE 'm'; RAISE WARNING 'm'; END $$";

/// Expected values: PostgreSQL 15.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn client_min_messages_chooses_the_notices() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for (least, expected) in [
        ("debug1", "DEBUG LOG INFO NOTICE WARNING"),
        ("log", "LOG INFO NOTICE WARNING"),
        ("notice", "INFO NOTICE WARNING"),
        ("warning", "INFO WARNING"),
        ("error", "INFO"),
    ] {
        session.run(&format!("SET client_min_messages = {least}; {RAISE}")).await;
        let notices = session.take_notices();
        assert_eq!(notices.iter().map(|notice| notice.severity()).collect::<Vec<_>>().join(" "), expected, "{least}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_protection_that_is_not_implemented_is_refused() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for (sql, code) in [
        ("SET temp_file_limit = '1GB'", "0A000"),
        ("SELECT set_config('exit_on_error', 'on', false)", "0A000"),
        ("ALTER ROLE postgres SET transform_null_equals = on", "0A000"),
        ("SET temp_file_limit = -1; SET work_mem = '1GB'; SET enable_seqscan = off", ""),
        ("SELECT set_config('restrict_nonsystem_relation_kind', 'view, foreign-table', false)", ""),
    ] {
        assert_eq!(session.code(sql).await, code, "{sql}");
    }
}

/// Linux takes at most 127 probes, so its refusal shows that the setting reaches the socket.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn keepalive_settings_reach_the_socket() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("SET tcp_keepalives_idle = '1min'; SET tcp_keepalives_count = 3; SET tcp_user_timeout = '30s'").await;
    assert!(session.take_notices().is_empty());
    session.run("SET tcp_keepalives_count = 1000").await;
    let notices = session.take_notices();
    assert!(notices.len() == 1 && notices[0].message().contains("the system refuses"), "{notices:?}");
}

/// The runs are enough for the statement cache to take over.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_ignored_clause_warns_whenever_it_runs() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let warnings = || session.take_notices().iter().map(|notice| notice.message().to_owned()).collect::<Vec<_>>();
    session.run("CREATE TABLE t (a integer) TABLESPACE fast").await;
    assert_eq!(warnings(), ["TABLESPACE is ignored"]);
    let create = "CREATE TABLE u (a integer) TABLESPACE fast";
    let block = format!("DO $$ BEGIN EXECUTE '{create}'; END $$");
    for sql in [create, &block].repeat(5) {
        session.run(sql).await;
        assert_eq!(warnings(), ["TABLESPACE is ignored"], "{sql}");
        session.run("DROP TABLE u").await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_misspelled_setting_gives_a_warning() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for (name, expected) in [("seriatim.disable_shortcut", 1), ("seriatim.disable_shortcuts", 0), ("app.tenant", 0)] {
        for sql in ["SET ? = 'all'", "SELECT set_config('?', 'all', false)", "ALTER DATABASE postgres SET ? = 'all'"] {
            session.run(&sql.replace('?', name)).await;
            assert_eq!(session.take_notices().len(), expected, "{sql}: {name}");
        }
    }
}
