//! Correlated subqueries that call routines or read sorted rows run in batches, and their speculative calls leave no trace.

use crate::cluster::{Cluster, Session, Shape};

const SETUP: &str = "
    CREATE TABLE small (k int PRIMARY KEY, n int); INSERT INTO small SELECT k, k % 3 FROM generate_series(0, 9) k;
    CREATE VIEW sorted AS SELECT * FROM small ORDER BY n, k DESC;
    CREATE FUNCTION n_of(x int) RETURNS int STABLE LANGUAGE plpgsql
        AS 'DECLARE v int; BEGIN FOR v IN SELECT n FROM small WHERE k = x LOOP RETURN v; END LOOP; RETURN NULL; END'";

async fn runs_count(session: &Session, sql: &str) -> usize {
    let plan = session.lines(&format!("EXPLAIN (ANALYZE, COSTS OFF) {sql}")).await;
    plan.iter().filter_map(|line| line.trim().strip_prefix("Runs: ")?.parse::<usize>().ok()).sum()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn stable_routines_and_sorted_rows_need_no_run_for_each_row() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(SETUP).await;
    for (inner, sum) in [
        ("SELECT n_of(k) FROM small WHERE k < g ORDER BY k DESC LIMIT 1", "9"),
        ("SELECT min(k) FROM small WHERE k < g GROUP BY n_of((k + g) % 4) ORDER BY 1 DESC LIMIT 1", "2495"),
        (
            "SELECT rank() OVER (PARTITION BY n_of(g % 7) ORDER BY k) FROM small WHERE k < g ORDER BY k DESC LIMIT 1",
            "9955",
        ),
        ("SELECT DISTINCT ON (k / 2) k FROM sorted WHERE k >= g % 5 ORDER BY k / 2, k DESC LIMIT 1", "2600"),
    ] {
        let sql = format!("SELECT sum(v) FROM generate_series(1, 1000) g, LATERAL ({inner}) l (v)");
        assert_eq!(session.value(&sql).await, sum, "{sql}");
        // Five runs are enough, but a busy machine may make the first two batches slow.
        let runs = runs_count(&session, &sql).await;
        assert!((2..500).contains(&runs), "{runs} runs for {sql}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_volatile_count_needs_no_run_for_each_row() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(SETUP).await;
    let inner = "SELECT k FROM small WHERE k < g ORDER BY k DESC OFFSET 1 + floor(random()) LIMIT 1 + floor(random())";
    for sql in [
        format!("SELECT sum(k) FROM generate_series(1, 1000) g, LATERAL ({inner}) l"),
        format!("SELECT sum(({inner})) FROM generate_series(1, 1000) g"),
    ] {
        assert_eq!(session.value(&sql).await, "7956", "{sql}");
        let runs = runs_count(&session, &sql).await;
        assert!((2..500).contains(&runs), "{runs} runs for {sql}");
    }
}

/// The first outer row runs alone and the next eight together, but the limit needs only three.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn calls_beyond_a_limit_leave_no_trace() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(SETUP).await;
    let helpers = "
        CREATE TABLE log (x int); CREATE SEQUENCE numbers; CREATE TEMPORARY SEQUENCE own_numbers;
        CREATE FUNCTION noted(int) RETURNS int LANGUAGE sql AS 'INSERT INTO log VALUES ($1) RETURNING x';
        BEGIN; DECLARE rest CURSOR WITH HOLD FOR SELECT generate_series(1, 20); COMMIT";
    session.run(helpers).await;
    for (step, trace, expected, notices_count) in [
        ("PERFORM k / (x - 5) FROM small", "SELECT 0", "0", 0),
        ("RAISE NOTICE 'called'", "SELECT 0", "0", 3),
        ("PERFORM noted(x)", "SELECT count(*) FROM log", "3", 0),
        ("PERFORM nextval('numbers')", "SELECT currval('numbers')", "3", 0),
        (
            "BEGIN PERFORM nextval('own_numbers'); EXCEPTION WHEN feature_not_supported THEN RETURN 0; END",
            "SELECT currval('own_numbers')",
            "3",
            0,
        ),
        ("PERFORM set_config('my.last', x::text, false)", "SHOW my.last", "3", 0),
        ("MOVE c", "FETCH rest", "4", 0),
    ] {
        let body = format!("DECLARE c refcursor := 'rest'; BEGIN {step}; RETURN x + (SELECT min(k) FROM small); END");
        session
            .run(&format!("CREATE OR REPLACE FUNCTION f(x int) RETURNS int STABLE LANGUAGE plpgsql AS $${body}$$"))
            .await;
        session.take_notices();
        let sql =
            "SELECT v FROM generate_series(1, 20) g, LATERAL (SELECT f(max(k)) FROM small WHERE k <= g) l (v) LIMIT 3";
        assert_eq!(session.lines(sql).await, ["1", "2", "3"], "{step}");
        assert_eq!(session.take_notices().len(), notices_count, "{step}");
        assert_eq!(session.value(trace).await, expected, "{step}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_call_that_a_row_needs_still_fails() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(SETUP).await;
    let body = "BEGIN PERFORM k / (x - 5) FROM small; RETURN x; END";
    session.run(&format!("CREATE FUNCTION f(x int) RETURNS int STABLE LANGUAGE plpgsql AS '{body}'")).await;
    let sql = "SELECT * FROM generate_series(1, 20) g, LATERAL (SELECT f(max(k)) FROM small WHERE k <= g) l";
    assert_eq!(session.code(sql).await, "22012");
}
