//! Short statements that grow while they are bound, planned or computed. The generator is in `tests/generators`.

use crate::cluster::{Cluster, Shape};
use generators::budget::Budget;
use generators::nesting::{Clients, DEPTH_MAX, each_in_itself, mixed, nested};
use std::iter::repeat_n;

const PEAK_MIB_MAX: u64 = 768;
const ROLE_LIMIT: &str = "SET seriatim.query_memory_limit = '64MB'";

/// Each statement comes with the words that name it in a failure.
async fn search(statements: impl Iterator<Item = (String, String)>) {
    let cluster = Cluster::start_with(Shape::Embedded, &["--memory", "512MiB"]).await;
    let mut clients = Clients::open(&cluster.sql_addr().into());
    for (name, sql) in statements {
        assert_eq!(tokio::task::block_in_place(|| clients.check(&sql)), Ok(()), "{name}: {sql}");
        assert!(cluster.peak_memory_mib() < PEAK_MIB_MAX, "{name}: {} MiB for {sql}", cluster.peak_memory_mib());
        tokio::task::yield_now().await;
    }
}

fn at_depth(depth: usize) -> impl Iterator<Item = (String, String)> {
    each_in_itself(depth).into_iter().map(move |sql| (format!("depth {depth}"), sql))
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn some_kinds_nested_in_themselves_stay_in_bounds() {
    search(at_depth(1).chain(at_depth(DEPTH_MAX).step_by(16))).await;
}

/// The lesser depths find statements that are just small enough to reach the optimizer.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn every_kind_nested_in_itself_stays_in_bounds() {
    search([12, 19, DEPTH_MAX].into_iter().flat_map(at_depth)).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn random_nestings_stay_in_bounds() {
    search(Budget::from_environment(30).seeds().map(|seed| (format!("SERIATIM_SEED={seed}"), mixed(seed)))).await;
}

/// The answers are PostgreSQL's.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn deep_row_comparisons_and_conditionals_are_answered() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for (kind, innermost, expected) in [
        ("((@, 1) < (true, 2))", "i > 1", ["true", "true", "none"]),
        ("((@, 2) < (true, 2))", "i > 1", ["false", "true", "none"]),
        ("((true, i) >= (@, 2))", "i > 1", ["false", "true", "none"]),
        ("nullif(@, 2)", "i::float8", ["1", "none", "none"]),
        ("CASE WHEN @ > 1 THEN i END", "i", ["none", "2", "none"]),
        ("((@) IN (SELECT true))", "i > 1", ["false", "true", "none"]),
        ("coalesce(@, 7)", "i", ["1", "2", "7"]),
    ] {
        let value = nested(innermost, repeat_n(kind, 24));
        let rows =
            session.rows(&format!("SELECT ({value})::text FROM (VALUES (1), (2), (NULL)) t (i) ORDER BY t.i")).await;
        assert_eq!(rows.iter().map(|row| row[0].as_deref().unwrap_or("none")).collect::<Vec<_>>(), expected, "{kind}");
    }
}

/// The text has 11 levels, and the plan has twice as many.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_operand_that_moves_into_its_subquery_counts_as_a_level() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t (i integer, b boolean); INSERT INTO t VALUES (1, true), (2, false)").await;
    let kind = "(EXISTS (SELECT WHERE NOT (@ AND b) OR i = 1) > ALL (SELECT b FROM t))";
    let sql = |depth| format!("SELECT {} FROM t", nested("i > 0", repeat_n(kind, depth)));
    assert_eq!(session.value(&format!("{} LIMIT 1", sql(3))).await, "f");
    assert_eq!(session.code(&sql(11)).await, "54001");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_view_counts_wherever_it_is_read() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(ROLE_LIMIT).await;
    session.run(&format!("CREATE VIEW v AS SELECT i IN (0{}) FROM generate_series(1, 2) i", ", 1".repeat(1000))).await;
    assert_eq!(session.code(&["SELECT * FROM v"; 90].join(" UNION ALL ")).await, "53200");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn values_that_outgrow_their_text_end_at_the_limit_of_the_role() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(ROLE_LIMIT).await;
    let multirange =
        |ranges: &str| format!("SELECT isempty(('{{' || repeat('{ranges}', 20000) || '[1,2)}}')::nummultirange)");
    assert_eq!(session.value(&multirange("[1e131000,),")).await, "f");
    let constants = (0..200).map(|n| format!("repeat('x', 1000000 + {n})")).collect::<Vec<_>>();
    for sql in [
        multirange("[1e131000,),[2e131000,),"),
        format!("SELECT length({}::text)", nested("'a b'", repeat_n("ROW(@)", 34))),
        format!("SELECT {}", constants.join(", ")),
    ] {
        assert_eq!(session.code(&sql).await, "53200", "{}", &sql[..50]);
    }
    assert!(cluster.peak_memory_mib() < PEAK_MIB_MAX, "{} MiB", cluster.peak_memory_mib());
}

/// The answers are PostgreSQL's.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn nested_calls_hold_no_copies_of_a_long_constant() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--memory", "512MiB"]).await;
    let session = cluster.connect().await;
    session.run("CREATE FUNCTION same(x text, int) RETURNS text LANGUAGE plpgsql AS 'BEGIN RETURN x; END'").await;
    let rows = "FROM generate_series(1, 1) i";
    for kind in ["replace(@, i::text, '')", "rtrim(@, i::text)", "same(@, i)"] {
        let value = nested("repeat('x', 10000000)", repeat_n(kind, 80));
        assert_eq!(session.value(&format!("SELECT left({value}, 1) {rows}")).await, "x", "{kind}");
        assert!(cluster.peak_memory_mib() < PEAK_MIB_MAX, "{} MiB for {kind}", cluster.peak_memory_mib());
    }
    // Calls that differ only at the end of a constant are not taken for each other.
    let [a, b] = ["a", "b"].map(|end| format!("right(i || '{}{end}', 1)", "x".repeat(5000)));
    let sql = format!("SELECT {a}, {b}, max({a}), max({b}) {rows} GROUP BY 1, 2");
    assert_eq!(session.rows(&sql).await, [["a", "b", "a", "b"].map(|end| Some(end.to_owned()))]);
}

/// Compiling all the patterns takes many minutes.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_timeout_stops_the_check_of_a_rule_file() {
    let rules = (0..3000).map(|n| serde_json::json!({"alert": "a", "expr": format!(r#"up{{a=~"\\pL{{200}}{n}"}}"#)}));
    let file = serde_json::json!({"groups": [{"name": "g", "rules": rules.collect::<Vec<_>>()}]});
    search(std::iter::once(("rules".to_owned(), format!("SELECT seriatim.load_rules('f', '{file}')")))).await;
}
