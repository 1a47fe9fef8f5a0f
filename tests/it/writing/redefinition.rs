//! Writers that meet a change of their table's definition. What is committed in the end keeps every value and obeys every rule.

use crate::cluster::{Server, Session};
use crate::writing::locks::{begun, until_one_waits};

const FRESH: &str = "DROP TABLE IF EXISTS t; CREATE TABLE t (id integer PRIMARY KEY, n integer)";

async fn two() -> (Server, Session, Session) {
    let server = Server::start().await;
    let (a, b) = (server.connect().await, server.connect().await);
    (server, a, b)
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_statement_that_runs_again_keeps_a_column_that_was_added_meanwhile() {
    let (_server, a, mut b) = two().await;
    for statement in [
        "UPDATE t SET n = n + 1 WHERE n >= 0",
        "INSERT INTO t VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET n = t.n + 1",
        "MERGE INTO t USING (SELECT 1 AS id) AS s ON t.id = s.id WHEN MATCHED THEN UPDATE SET n = n + 1",
    ] {
        a.run(&format!("{FRESH}; INSERT INTO t VALUES (1, 0)")).await;
        a.run("BEGIN; ALTER TABLE t ADD COLUMN added integer; UPDATE t SET n = 10, added = 7").await;
        let waiting = begun(b, statement);
        until_one_waits(&a).await;
        a.run("COMMIT").await;
        let (back, code) = waiting.await.unwrap();
        assert_eq!((code.as_str(), a.value("SELECT * FROM t").await.as_str()), ("", "1|11|7"), "{statement}");
        b = back;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn who_has_waited_for_a_table_writes_by_its_new_rules() {
    let (_server, a, mut b) = two().await;
    for (change, expected) in [("ADD CHECK (n IS NOT NULL)", "23514"), ("ALTER n SET NOT NULL", "23502")] {
        for way in ["INSERT", "pipeline", "COPY"] {
            a.run(&format!("{FRESH}; INSERT INTO t VALUES (1, 0)")).await;
            let insert = b.client.prepare("INSERT INTO t VALUES ($1, NULL)").await.unwrap();
            a.run(&format!("BEGIN; ALTER TABLE t {change}")).await;
            let waiting = tokio::spawn(async move {
                let done = async {
                    match way {
                        "INSERT" => b.client.batch_execute("INSERT INTO t VALUES (2, NULL)").await,
                        "pipeline" => b.client.execute(&insert, &[&2]).await.map(drop),
                        _ => b.copy_in("COPY t FROM STDIN", "2\t\\N\n").await.map(drop),
                    }
                };
                let code = done.await.err().map(|error| error.code().unwrap().code().to_owned());
                (b, code)
            });
            until_one_waits(&a).await;
            a.run("COMMIT").await;
            let (back, code) = waiting.await.unwrap();
            assert_eq!(code.as_deref(), Some(expected), "{way} behind {change}");
            b = back;
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_first_rows_of_a_table_get_the_default_of_a_column_that_is_added_meanwhile() {
    let (_server, a, b) = two().await;
    a.run(FRESH).await;
    a.run("BEGIN; INSERT INTO t VALUES (1, 0)").await;
    let waiting = begun(b, "ALTER TABLE t ADD COLUMN added integer NOT NULL DEFAULT 7");
    tokio::select! {
        () = until_one_waits(&a) => {}
        () = async { while !waiting.is_finished() { tokio::task::yield_now().await } } => {}
    }
    a.run("COMMIT").await;
    assert_eq!(waiting.await.unwrap().1, "");
    assert_eq!(a.value("SELECT * FROM t").await, "1|0|7");
}

/// PostgreSQL goes by the newest definition and rows, where we fail with `40001`.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_transaction_that_keeps_its_snapshot_breaks_no_rule_and_loses_no_row() {
    let (_server, a, b) = two().await;
    let (check, negative) = ("ALTER TABLE t ADD CHECK (n >= 0)", "INSERT INTO t VALUES (2, -1)");
    for (other, own, may_fail, rows) in [
        (check, negative, true, "1"),
        (negative, check, true, "2"),
        (negative, "ALTER TABLE t ALTER n TYPE bigint", true, "2"),
        ("ALTER TABLE t ADD COLUMN added integer", negative, false, "2"),
    ] {
        a.run(&format!("{FRESH}; INSERT INTO t VALUES (1, 0)")).await;
        b.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await;
        a.run(other).await;
        let code = b.code(&format!("{own}; COMMIT")).await;
        b.run("ROLLBACK").await;
        match (may_fail, own.contains("TYPE")) {
            (true, false) => assert!(["40001", "23514"].contains(&code.as_str()), "{own}: {code}"),
            (true, true) => assert!(["40001", ""].contains(&code.as_str()), "{own}: {code}"),
            (false, _) => assert_eq!(code, "", "{own}"),
        }
        assert_eq!(a.value("SELECT count(*) FROM t").await, rows, "{own}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_prepared_query_locks_rows_by_a_column_that_has_another_type_now() {
    let (_server, a, b) = two().await;
    a.run(&format!("{FRESH}; INSERT INTO t VALUES (1, 5)")).await;
    let locking = b.client.prepare("SELECT id FROM t WHERE n > 5 FOR UPDATE").await.unwrap();
    a.run("ALTER TABLE t ALTER n TYPE float8 USING n + 0.5").await;
    assert_eq!(b.client.query(&locking, &[]).await.unwrap().len(), 1);
}

/// dbt does this when it rebuilds two models at once.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn two_drops_that_cascade_to_one_view_both_succeed() {
    let (_server, a, b) = two().await;
    a.run("CREATE TABLE t (x integer); CREATE TABLE u (y integer); CREATE VIEW both_tables AS SELECT * FROM t, u")
        .await;
    a.run("BEGIN; DROP TABLE t CASCADE").await;
    let waiting = begun(b, "DROP TABLE u CASCADE");
    until_one_waits(&a).await;
    a.run("COMMIT").await;
    assert_eq!(waiting.await.unwrap().1, "");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_unnamed_statement_that_waits_for_a_new_column_succeeds() {
    let server = Server::start().await;
    let (a, b) = (server.connect().await, server.connect().await);
    a.run("CREATE TABLE t (id integer, n integer)").await;
    a.run("BEGIN; ALTER TABLE t ADD added integer").await;
    let commit = async {
        while a.number("SELECT count(*) FROM pg_locks WHERE NOT granted").await == 0 {}
        a.run("COMMIT").await;
    };
    let insert = "INSERT INTO t (id, n) VALUES ($1, 2) RETURNING *, 3 AS last";
    let (rows, ()) = tokio::join!(b.client.query_typed(insert, &[(&1_i32, tokio_postgres::types::Type::INT4)]), commit);
    let row = rows.unwrap().remove(0);
    assert_eq!(["id", "n", "last"].map(|name| row.get::<_, i32>(name)), [1, 2, 3]);
    assert_eq!(a.number("SELECT count(*) FROM t").await, 1);
}
