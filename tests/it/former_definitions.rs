//! Indexes, aggregates and columns that release `d63bcdb` has made, before and after the upgrade is finalized.
//! `tests/compat/d63bcdb/definitions.sql` has their statements.

use crate::cluster::{Cluster, Session, Shape};
use crate::compat::{PASSWORD, unpack};

const FINALIZE: &str = "SELECT seriatim.finalize_upgrade()";

async fn opened() -> (Cluster, Session) {
    let cluster = Cluster::adopt(Shape::Embedded, unpack("d63bcdb", "definitions"), &[], &[], PASSWORD).await;
    let session = cluster.connect_after_recovery().await;
    (cluster, session)
}

async fn fails(session: &Session, code: &str, statement: &str) {
    assert_eq!(session.error(statement).await.code().code(), code, "{statement}");
}

async fn check_keys(session: &Session) {
    // Both rows of `towns` would get one key, so its index cannot be rebuilt.
    for row in
        ["words VALUES ('MAßE')", "ascii VALUES ('masse')", "parted VALUES ('maße', 1)", "towns VALUES ('İzmir')"]
    {
        fails(session, "23505", &format!("INSERT INTO {row}")).await;
    }
    fails(session, "23505", "INSERT INTO shouted VALUES ('ß')").await;
    assert_eq!(session.lines("SELECT upper(w), count(*) FROM events GROUP BY 1").await, ["MAßE|48"]);
    session.run("CALL refresh_continuous_aggregate('daily', NULL, NULL)").await;
    assert_eq!(session.lines("SELECT DISTINCT upper FROM daily").await, ["MAßE"]);
    // A row still belongs to the partition that it is in.
    session.run("UPDATE german SET name = name").await;
    let upsert = "INSERT INTO words VALUES ('maße', 9) ON CONFLICT (upper(w)) DO UPDATE SET n = words.n RETURNING n";
    assert_eq!(session.lines(upsert).await, ["1"]);
    assert_eq!(session.lines("SELECT n FROM words WHERE upper(w) = 'MAßE'").await, ["1"]);
    assert_eq!(session.lines("SELECT n FROM words WHERE lower(w) = 'οδοσ'").await, ["2"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn keys_that_change_case_refuse_duplicates_and_are_rebuilt() {
    let (_cluster, session) = opened().await;
    check_keys(&session).await;
    session.run(FINALIZE).await;
    check_keys(&session).await;
    for row in ["words VALUES ('Masse')", "ascii VALUES ('Maße')", "parted VALUES ('Masse', 1)"] {
        session.run(&format!("INSERT INTO {row}")).await;
    }
    session.run("DELETE FROM towns WHERE name = 'izmir'").await;
    session.run(FINALIZE).await;
    fails(&session, "23505", "INSERT INTO towns VALUES ('izmir')").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_domain_of_a_column_is_known_by_its_checks() {
    let (_cluster, session) = opened().await;
    session.run("CREATE TABLE u AS SELECT * FROM t; CREATE TABLE l (LIKE t); CREATE TABLE w (LIKE v)").await;
    session.run("ALTER TABLE t ALTER b DROP DEFAULT, ALTER b DROP NOT NULL").await;
    for table in ["t", "u", "l", "w"] {
        assert_eq!(session.lines(&format!("INSERT INTO {table} DEFAULT VALUES RETURNING a, b")).await, ["1|1"]);
        fails(&session, "23514", &format!("UPDATE {table} SET b = 100")).await;
        fails(&session, "23502", &format!("UPDATE {table} SET b = NULL")).await;
    }
    fails(&session, "23514", "UPDATE u SET c = '{0}'").await;
    session.run("UPDATE u SET id = 0, a = 100").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_domain_changes_only_when_no_column_has_copies_of_its_checks() {
    let ((_cluster, session), alter) = (opened().await, "ALTER DOMAIN small DROP CONSTRAINT small_check");
    fails(&session, "55000", alter).await;
    session.run("DROP VIEW v; ALTER TABLE t ALTER b TYPE small").await;
    fails(&session, "23514", "INSERT INTO t (b) VALUES (100)").await;
    session.run(&format!("{alter}; ALTER DOMAIN small SET DEFAULT 100")).await;
    assert_eq!(session.lines("INSERT INTO t DEFAULT VALUES RETURNING b, pg_typeof(b)").await, ["100|small"]);
    fails(&session, "23514", "UPDATE t SET id = 0").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_column_for_arrays_of_intervals_takes_rows() {
    let (_cluster, session) = opened().await;
    assert_eq!(session.lines("INSERT INTO waits VALUES ('{1 day}'); TABLE waits").await, [r#"{"1 day"}"#]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_aggregate_over_arrays_of_padded_texts_keeps_its_partials() {
    let (_cluster, session) = opened().await;
    assert_eq!(session.lines("SELECT tags, max, first FROM by_tags").await, ["{a,b}|{a,b}|7"]);
}
