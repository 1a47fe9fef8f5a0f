//! Putting chunks back from the history and from a backup. The model is `twin`, a plain table that never loses a row.

use super::backup::run;
use crate::changes::client::{Consumer, LINES, newest};
use crate::cluster::{Cluster, Session, Shape, scratch_dir};
use crate::replicas::until;
use proto::Lsn;

/// Ten chunks fall into each bucket, so that several drops share the history of one.
const TOTALS: &str = "SELECT time_bucket(100, n) AS bucket, count(*), sum(v), min(v)";

/// Retention has dropped the rows below 30.
async fn filled(cluster: &Cluster, key: &str) -> Session {
    let session = cluster.connect().await;
    let options = "WITH (timescaledb.continuous, timescaledb.materialized_only)";
    for statement in [
        format!("CREATE TABLE t (n integer NOT NULL {key}, v integer); CREATE TABLE twin (LIKE t)").as_str(),
        "SELECT create_distributed_hypertable('t', 'n', chunk_time_interval => 10, replication_factor => 2)",
        "CREATE FUNCTION present() RETURNS integer STABLE LANGUAGE sql AS 'SELECT 500'",
        "SELECT set_integer_now_func('t', 'present')",
        "INSERT INTO twin SELECT n, n FROM generate_series(0, 118, 2) n; INSERT INTO t TABLE twin",
        format!("CREATE MATERIALIZED VIEW totals {options} AS {TOTALS} FROM t GROUP BY 1").as_str(),
        format!("CREATE MATERIALIZED VIEW above {options} AS SELECT time_bucket(200, bucket), sum(sum) FROM totals GROUP BY 1").as_str(),
        "SELECT drop_chunks('t', 30)",
    ] {
        session.run(statement).await;
    }
    session
}

async fn check(session: &Session) {
    for (query, model) in [
        ("SELECT * FROM t ORDER BY 1, 2", "SELECT * FROM twin WHERE n >= 30 ORDER BY 1, 2"),
        ("SELECT * FROM totals ORDER BY 1", format!("{TOTALS} FROM twin GROUP BY 1 ORDER BY 1").as_str()),
        ("SELECT sum FROM above", "SELECT sum(v) FROM twin"),
    ] {
        assert_eq!(session.lines(query).await, session.lines(model).await, "{query}");
    }
}

async fn on_both(session: &Session, statement: &str) {
    for table in ["t", "twin"] {
        session.run(&statement.replace('#', table)).await;
    }
}

/// The call that undoes the drops from now on.
async fn undo(session: &Session, relation: &str, options: &str) -> String {
    format!("CALL seriatim.restore_chunks('{relation}', '{}'{options})", session.value("SELECT now()").await)
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn drops_are_undone_once_and_slots_send_each_row_once() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = filled(&cluster, "").await;
    session.run("SELECT pg_create_logical_replication_slot('s', 'test_decoding')").await;
    let call = undo(&session, "t", "").await;
    for end in [50, 110] {
        on_both(&session, "INSERT INTO # VALUES (42, 42)").await;
        session.run(&format!("SELECT drop_chunks('t', {end})")).await;
    }
    on_both(&session, "INSERT INTO # VALUES (43, -1)").await;
    session.run(&format!("BEGIN; {call}; ROLLBACK")).await;
    assert_eq!(session.number("SELECT count(*) FROM t").await, 6);
    for _ in 0..2 {
        session.run(&call).await;
        check(&session).await;
    }
    session.run("SELECT drop_chunks('t', 60)").await;
    session.run(&call).await;
    check(&session).await;

    let (end, mut consumer) = (newest(&session).await, Consumer::superuser(cluster.sql_addr()));
    consumer.start("s", Lsn(0), LINES);
    let lines = consumer.lines_until(end);
    assert_eq!(lines.iter().filter(|line| line.starts_with("table public.t:")).count(), 3, "{lines:?}");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_backup_fills_the_gaps_and_undoes_no_later_change() {
    let (dir, cluster) = (scratch_dir(), Cluster::start_with_bucket(Shape::Processes, &[]).await);
    let (place, session) = (dir.path().to_str().unwrap(), filled(&cluster, "PRIMARY KEY").await);
    session.run("SELECT tier_chunk(c) FROM show_chunks('t', 40) c").await;
    run(&cluster, &[], &["backup", place]).unwrap();
    for statement in [
        "SELECT add_retention_policy('t', 10, initial_start => '2200-01-01')",
        "SELECT drop_chunks('t', 60)",
        "INSERT INTO t VALUES (42, -5); UPDATE twin SET v = -5 WHERE n = 42",
        "CREATE FUNCTION skip_row() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'",
        "CREATE TRIGGER skips BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION skip_row()",
    ] {
        session.run(statement).await;
    }
    let whole = session.value("SELECT show_chunks('t', 80, 70)").await;
    session.run(&format!("CALL split_chunk('{whole}')")).await;
    on_both(&session, "ALTER TABLE # ADD added text DEFAULT 'x'; DELETE FROM # WHERE n = 72").await;

    let command = ["restore", place, "--table", "t", "--chunks"];
    let said = run(&cluster, &[], &command).unwrap();
    assert!(said.contains("3 chunks, 14 rows") && said.contains("(retention of t) is paused"), "{said}");
    check(&session).await;
    assert_eq!(session.lines("SELECT scheduled FROM timescaledb_information.jobs").await, ["f"]);
    until(&session, "SELECT count(*) FROM timescaledb_osm.tiered_chunks", &["1"]).await;
    session.run("DELETE FROM t WHERE n = 50").await;
    assert!(run(&cluster, &[], &command).unwrap().contains(" 0 chunks, 0 rows"));

    session.run("CREATE PUBLICATION p FOR TABLE t").await;
    session.run("TRUNCATE t").await;
    assert!(run(&cluster, &[], &command).unwrap_err().contains("cannot tell whether the subscribers"));
    run(&cluster, &[], &[&command[..], &["--publish", "true", "--newer-than", "100"][..]].concat()).unwrap();
    // The first bucket has outlived its rows.
    assert_eq!(session.lines("SELECT bucket, count FROM totals ORDER BY 1").await, ["0|49", "100|10"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_dropped_chunks_of_an_aggregate_come_back_with_their_history() {
    let (dir, cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), filled(&cluster, "").await);
    run(&cluster, &[], &["backup", place]).unwrap();
    let call = undo(&session, "totals", "").await;
    for is_from_backup in [false, true] {
        session.run("SELECT drop_chunks('totals', 1000)").await;
        assert!(session.lines("TABLE totals").await.is_empty());
        if is_from_backup {
            run(&cluster, &[], &["restore", place, "--table", "totals", "--chunks"]).unwrap();
        } else {
            session.run(&call).await;
        }
        check(&session).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn what_would_be_wrong_is_refused_and_leaves_no_trace() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = filled(&cluster, "").await;
    let (call, half) = (undo(&session, "t", "").await, undo(&session, "t", ", newer_than => 40").await);
    session.run("SELECT drop_chunks('t', 50)").await;
    session.run("CREATE ROLE stranger").await;
    assert_eq!(session.code(&half).await, "55000");
    for (before, code) in [
        ("BEGIN; ALTER TABLE t ADD CHECK (v <> 48)", "23514"),
        (
            "BEGIN; CREATE TABLE known (v integer PRIMARY KEY); INSERT INTO known SELECT v FROM t; ALTER TABLE t ADD FOREIGN KEY (v) REFERENCES known",
            "23503",
        ),
        ("BEGIN; SET LOCAL ROLE stranger", "42501"),
        ("BEGIN ISOLATION LEVEL REPEATABLE READ", "0A000"),
    ] {
        session.run(before).await;
        assert_eq!(session.code(&call).await, code, "{before}");
        session.run("ROLLBACK").await;
    }
    session.run(&call).await;
    check(&session).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn rows_do_not_return_without_the_values_that_ddl_has_computed() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session
        .run(
            "CREATE TYPE mood AS ENUM ('a', 'b'); CREATE TABLE t (n integer NOT NULL, v integer, m mood, s varchar(3))",
        )
        .await;
    session.run("SELECT create_hypertable('t', 'n', chunk_time_interval => 10)").await;
    session.run("INSERT INTO t VALUES (1, 1, 'a', 'x'), (11, 1, 'a', 'x')").await;
    session.run("ALTER TABLE t ALTER v TYPE integer USING v * 2").await;
    let call = undo(&session, "t", "").await;
    session.run("SELECT drop_chunks('t', 10)").await;
    for change in [
        "ALTER TABLE t ALTER v TYPE integer USING v * 1000",
        "ALTER TABLE t ADD x float8 DEFAULT random()",
        "ALTER TABLE t ADD x integer DEFAULT 7; ALTER TABLE t ALTER x TYPE bigint",
        "SELECT drop_chunks('t', 20); ALTER TABLE t ADD x integer DEFAULT 7",
        "ALTER TYPE mood RENAME VALUE 'a' TO 'c'; ALTER TYPE mood ADD VALUE 'a'",
    ] {
        session.run(&format!("BEGIN; {change}")).await;
        assert_eq!(session.code(&call).await, "55000", "{change}");
        session.run("ROLLBACK").await;
    }
    for change in [
        "ADD x serial",
        "DROP x",
        "ALTER s TYPE varchar(9)",
        "ADD y integer DEFAULT 7",
        "ADD z integer GENERATED ALWAYS AS (v + 1) STORED",
    ] {
        session.run(&format!("ALTER TABLE t {change}")).await;
    }
    session.run(&call).await;
    assert_eq!(session.lines("SELECT * FROM t ORDER BY n").await, ["1|2|a|x|7|3", "11|2|a|x|7|3"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn undoing_the_drop_of_late_rows_leaves_the_earlier_drop_to_undo() {
    let (dir, cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), filled(&cluster, "").await);
    for is_from_backup in [false, true] {
        let earlier = undo(&session, "t", "").await;
        session.run("SELECT drop_chunks('t', 50)").await;
        on_both(&session, "INSERT INTO # VALUES (33, 1), (43, 1)").await;
        run(&cluster, &[], &["backup", place]).unwrap();
        let (later, half) = (undo(&session, "t", "").await, undo(&session, "t", ", newer_than => 40").await);
        session.run("SELECT drop_chunks('t', 50)").await;
        assert_eq!(session.code(&half).await, "55000");
        for _ in 0..2 {
            if is_from_backup {
                run(&cluster, &[], &["restore", place, "--table", "t", "--chunks"]).unwrap();
            }
            session.run(&later).await;
            assert_eq!(session.lines("SELECT n FROM t WHERE n < 50 ORDER BY n").await, ["33", "43"]);
        }
        session.run(&earlier).await;
        check(&session).await;
    }
}
