//! What was cached under one value of a setting is not used under another. The expected values are PostgreSQL's.

use super::RUNS;
use crate::cluster::{Cluster, Shape};
use crate::http::started;

/// A setting, its new value, an expression, and the value of that afterwards.
const CHANGES: [[&str; 4]; 6] = [
    ["TimeZone", "Asia/Tokyo", "time::text", "2020-01-02 09:00:00+09"],
    ["DateStyle", "ISO, DMY", "(time::date - '01/02/2020'::date)::text", "-30"],
    ["IntervalStyle", "iso_8601", "(id * interval '1 day')::text", "P1D"],
    ["extra_float_digits", "-12", "(id / 3::float)::text", "0.333"],
    ["bytea_output", "escape", "id::text::bytea::text", "1"],
    ["search_path", "other", "place()", "other"],
];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_repeated_statement_follows_each_setting() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let tables = "CREATE TABLE t (id integer PRIMARY KEY, time timestamptz, shown text); INSERT INTO t VALUES (1, '2020-01-02 00:00+00');
        CREATE FUNCTION place() RETURNS text LANGUAGE sql AS $$ SELECT 'public' $$;
        CREATE SCHEMA other; CREATE FUNCTION other.place() RETURNS text LANGUAGE sql AS $$ SELECT 'other' $$";
    session.run(tables).await;
    for [name, value, expression, expected] in CHANGES {
        let update = format!("UPDATE public.t SET shown = {expression} WHERE id = 1 RETURNING shown");
        session.run(&format!("CREATE OR REPLACE FUNCTION routine() RETURNS text LANGUAGE sql AS $$ {update} $$")).await;
        for sql in [&format!("SELECT {expression} FROM public.t WHERE id = 1"), &update, "SELECT public.routine()"] {
            for _ in 0..RUNS {
                assert_ne!(session.value(sql).await, expected, "{sql}");
            }
            session.run(&format!("SET {name} = '{value}'")).await;
            assert_eq!(session.value(sql).await, expected, "{name}: {sql}");
            session.run("RESET ALL").await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_prepared_write_is_planned_once_after_a_change() {
    let (_cluster, session, port) = started().await;
    session.run("CREATE TABLE t AS SELECT 1 AS v").await;
    let update = "UPDATE t SET v = v + 1 FROM (SELECT 1) a CROSS JOIN (SELECT 1) b";
    let locking = "SELECT v FROM t CROSS JOIN (SELECT 1) a FOR UPDATE OF t";
    for sql in [update, &format!("WITH w AS ({update}) SELECT 1"), locking] {
        let statement = session.client.prepare(sql).await.unwrap();
        let is_bound_again = async || {
            let before = port.metric("seriatim_bindings_total");
            session.client.execute(&statement, &[]).await.unwrap();
            port.metric("seriatim_bindings_total") > before
        };
        for change in ["SET row_security = off", "ALTER TABLE t ADD extra integer"] {
            session.run(change).await;
            for run in 0..RUNS {
                assert_eq!(is_bound_again().await, run == 0, "run {run} after {change}: {sql}");
            }
        }
        session.run("RESET ALL; ALTER TABLE t DROP extra").await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_schema_with_a_comma_is_not_taken_for_two() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let tables = r#"CREATE SCHEMA a; CREATE TABLE a.t (v integer); CREATE SCHEMA "a,b"; CREATE TABLE "a,b".t (v text)"#;
    session.run(tables).await;
    for (path, expected) in [("a, b", "int4"), (r#""a,b""#, "text")] {
        session.run(&format!("SET search_path = {path}")).await;
        for _ in 0..RUNS {
            let statement = session.client.prepare("SELECT v FROM t WHERE v = $1").await.unwrap();
            assert_eq!(statement.params()[0].name(), expected);
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_prepared_query_keeps_its_dates_even_if_it_came_from_the_cache() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for (written, later, expected) in [("MDY", "DMY", "2020-01-03"), ("DMY", "MDY", "2020-02-02")].repeat(RUNS) {
        session.run(&format!("SET DateStyle = {written}")).await;
        let statement = session.client.prepare("SELECT ('01/02/2020'::date + $1::integer)::text").await.unwrap();
        session.run(&format!("SET DateStyle = {later}")).await;
        assert_eq!(session.client.query_one(&statement, &[&1]).await.unwrap().get::<_, &str>(0), expected);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_prepared_query_keeps_its_kind_of_extract() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t AS SELECT timestamptz 'infinity' AS time").await;
    session.run("PREPARE seconds AS SELECT extract(epoch FROM time) FROM t").await;
    for change in ["seriatim.decimal_extract = on", "TimeZone = 'Asia/Tokyo'"] {
        session.run(&format!("SET {change}")).await;
        assert_eq!(session.value("EXECUTE seconds").await, "Infinity");
    }
}
