//! Statements that are long, or that grow while they are planned: each is answered, refused or stopped, and the server lives.

use crate::cluster::{Cluster, Session, Shape, until_true};

fn list(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}

async fn table(cluster: &Cluster) -> Session {
    let session = cluster.connect().await;
    session.run("CREATE TABLE t (time integer NOT NULL, a integer, s text, n numeric(8,2))").await;
    session.run("SELECT create_distributed_hypertable('t', 'time', 'a', chunk_time_interval => 1000)").await;
    session.run("INSERT INTO t SELECT g, g, 'k' || g, g FROM generate_series(0, 2999) g").await;
    session.run("INSERT INTO t VALUES (0, NULL, NULL, NULL)").await;
    session
}

/// The danger: a list that stays a list is compared with itself, item by item, for minutes.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn long_lists_become_sets_and_match_what_short_ones_match() {
    let cluster = Cluster::start(Shape::Processes).await;
    let session = table(&cluster).await;
    // Every third of the 3,000 rows.
    let thirds = list(5000, |at| (3 * at).to_string());
    let plan = session.lines(&format!("EXPLAIN SELECT * FROM t WHERE a IN ({thirds})")).await.join("\n");
    assert!(plan.contains("in_set_of_5000"), "{}", &plan[..plan.len().min(500)]);
    let cases = [
        (format!("a IN ({thirds})"), 1000),
        (format!("a NOT IN ({thirds})"), 2000),
        (format!("a NOT IN ({thirds}, NULL)"), 0),
        (format!("(a IN ({thirds}, NULL)) IS NULL"), 2001),
        (format!("n IN ({thirds}, 1.001)"), 1000),
        (format!("a = ANY ('{{{thirds}}}')"), 1000),
        (format!("a <> ALL ('{{{thirds}}}'::bigint[])"), 2000),
        (format!("a IN ({thirds}) AND a IN ({})", list(5000, |at| (2 * at).to_string())), 500),
        (format!("s IN ({})", list(5000, |at| format!("'k{}'", 3 * at))), 1000),
    ];
    for (condition, count) in cases {
        let sql = format!("SELECT count(*) FROM t WHERE {condition}");
        assert_eq!(session.number(&sql).await, count, "{}", &condition[..30]);
    }
    let prepared = session.client.prepare("SELECT count(*) FROM t WHERE a = ANY ($1)").await.unwrap();
    // A plan that is used again must not keep the first array.
    for step in [3, 2, 5, 3, 10] {
        let values = (0..5000).map(|at| step * at).collect::<Vec<i32>>();
        let row = session.client.query_one(&prepared, &[&values]).await.unwrap();
        assert_eq!(row.get::<_, i64>(0), i64::from(3000 / step));
    }
    let first_chunks = list(600, |at| at.to_string());
    let plan = session.lines(&format!("EXPLAIN ANALYZE SELECT * FROM t WHERE time IN ({first_chunks})")).await;
    assert!(plan.iter().any(|line| line.contains("Chunks excluded during planning: 4")), "{plan:#?}");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn statements_that_would_take_all_memory_are_refused() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--query-memory-mib", "64"]).await;
    let session = table(&cluster).await;
    let doubled = list(30, |at| format!("w{} AS (SELECT a FROM w{at} UNION ALL SELECT a FROM w{at})", at + 1));
    let cases = [
        (format!("SELECT 1 FROM t WHERE a IN ({})", list(1_000_000, |_| "1".to_owned())), "53200"),
        (format!("INSERT INTO t VALUES {}", list(400_000, |_| "(1,1)".to_owned())), "53200"),
        ("SELECT 1 FROM t WHERE a = ANY ('{".to_owned() + &"1,".repeat(1_000_000) + "1}')", "53200"),
        ("DO $$ BEGIN EXECUTE 'SELECT 1 IN (' || repeat('1,', 1000000) || '1)'; END $$".to_owned(), "53200"),
        (format!("SELECT {}a{} FROM t", "(".repeat(30), " BETWEEN 1 AND 2)::integer".repeat(30)), "53200"),
        (format!("SELECT {}n{} FROM t", "coalesce(n, ".repeat(30), ", 1.5)".repeat(30)), "53200"),
        (format!("SELECT 1 FROM t GROUP BY CUBE ({})", list(30, |at| format!("a + {at}"))), "54011"),
        (format!("WITH w0 AS (SELECT a FROM t), {doubled} SELECT * FROM w30"), "53200"),
        (format!("SELECT {} FROM t", list(4000, |_| "a".to_owned())), "54011"),
    ];
    for (sql, code) in cases {
        assert_eq!(session.error(&sql).await.code().code(), code, "{}", &sql[..50]);
    }
    assert!(cluster.peak_memory_mib() < 512, "{} MiB", cluster.peak_memory_mib());
    // Nothing stays reserved: this takes most of the budget.
    session.run(&format!("INSERT INTO t VALUES {}", list(250_000, |_| "(1,1)".to_owned()))).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_case_has_a_thousand_branches() {
    let cluster = Cluster::start(Shape::Processes).await;
    let session = table(&cluster).await;
    let branches = |branch: fn(usize) -> String| (0..1000).map(branch).collect::<String>();
    let doubled = 999 * 1000;
    let cases = [
        (format!("sum(CASE a {} END)", branches(|at| format!("WHEN {at} THEN {} ", 2 * at))), doubled),
        (
            format!("sum(CASE {} END)", branches(|at| format!("WHEN a >= {at} AND a < {at} + 1 THEN a + {at} "))),
            doubled,
        ),
        (format!("sum(CASE {} ELSE (SELECT 1) END)", branches(|at| format!("WHEN s = 'k{at}' THEN 0 "))), 2001),
        (
            format!("count(*) FILTER (WHERE CASE {} END)", branches(|at| format!("WHEN a = {at} THEN {} ", at == 900))),
            1,
        ),
    ];
    for (value, expected) in cases {
        assert_eq!(session.number(&format!("SELECT {value} FROM t")).await, expected, "{}", &value[..60]);
    }
}

/// Planning this to its end takes many minutes, which is longer than a test may take.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn a_timeout_stops_planning() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = table(&cluster).await;
    session.run("SET statement_timeout = '200ms'").await;
    let sql = format!("EXPLAIN SELECT 1 FROM {}", list(3000, |at| format!("t t{at}")));
    assert_eq!(session.error(&sql).await.message(), "canceling statement due to statement timeout");
    session.run("RESET statement_timeout").await;
    assert_eq!(session.number("SELECT count(*) FROM t").await, 3001);
}

/// The danger: a pool whose connections have each prepared a bulk INSERT keeps all others out.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn idle_prepared_statements_hold_none_of_the_budget() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--query-memory-mib", "64"]).await;
    let session = table(&cluster).await;
    // Each needs more than a third of the budget, for its comments.
    let sql = format!("SELECT 1 {}", "/**/".repeat(900_000));
    let mut prepared = Vec::new();
    for _ in 0..3 {
        prepared.push(session.client.prepare(&sql).await.unwrap());
    }
    assert_eq!(session.client.query_one(&prepared[0], &[]).await.unwrap().get::<_, i32>(0), 1);
}

/// The danger: the call goes on for many minutes, on a thread that other roles need.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_search_for_similar_words_ends_with_its_statement() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let words = "SELECT string_agg(md5(n::text), ' ') AS a, string_agg(md5((-n)::text), ' ') AS b";
    session.run(&format!("CREATE EXTENSION pg_trgm; CREATE TABLE t AS {words} FROM generate_series(1, 6000) n")).await;
    session.run("SET statement_timeout = '1s'").await;
    assert_eq!(session.code("SELECT word_similarity(a, b) FROM t").await, "57014");
    session.run("RESET statement_timeout").await;
    until_true("the server rests", async || {
        let before = cluster.processor_time();
        session.run("SELECT pg_sleep(0.3)").await;
        cluster.processor_time() - before < std::time::Duration::from_millis(60)
    })
    .await;
}
