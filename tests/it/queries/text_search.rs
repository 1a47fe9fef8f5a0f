//! Text search: its index against the plain scan, random texts and queries against PostgreSQL, and its limits.

use super::indexes::{plan_has, until_built};
use crate::cluster::{Cluster, Shape, connect, postgres};
use dice::Dice;
use generators::budget::Budget;
use generators::text_search::{expression, query};

/// Two pages. Most lines repeat, so that a debug build indexes them quickly.
const LOGS: &str = "CREATE TABLE logs (time timestamptz NOT NULL, n int, line varchar(80),
        words tsvector GENERATED ALWAYS AS (to_tsvector('simple', line)) STORED);
    SELECT create_hypertable('logs', 'time'); ALTER TABLE logs SET (timescaledb.compress);
    INSERT INTO logs SELECT timestamptz '2024-01-01' + n * interval '1 s', n, CASE n % 100 WHEN 1 THEN '' WHEN 0 THEN
        (ARRAY['Pumps stopped', 'the valve stops', 'fail-safe valve', 'pump at 10.0.0.1'])[n / 2800 + 1] END
        FROM generate_series(0, 9799) n;
    CREATE INDEX by_line ON logs USING gin (to_tsvector('english', coalesce(line, '')));
    CREATE INDEX by_words ON logs USING gin (words)";
const INDEXED: [&str; 3] = ["words", "to_tsvector('english', line)", "to_tsvector('english', coalesce(line, ''))"];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_index_of_lexemes_skips_pages_and_changes_no_answer() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (session, plain) = (cluster.connect().await, cluster.connect().await);
    session.run(LOGS).await;
    session.run("SELECT count(compress_chunk(c)) FROM show_chunks('logs') c").await;
    until_built(&session, "by_line").await;
    until_built(&session, "by_words").await;
    for vector in INDEXED.into_iter().chain(["to_tsvector(line)"]) {
        for sql in [
            format!("SELECT n FROM logs WHERE {vector} @@ websearch_to_tsquery('10.0.0.1 -valve')"),
            format!("SELECT ts_rank({vector}, q) FROM logs, to_tsquery('10.0.0.1') q WHERE q @@ {vector}"),
        ] {
            assert!(plan_has(&session, &sql, "by indexes").await, "{sql}");
        }
    }
    plain.run("SET seriatim.disable_shortcuts = scan_predicates").await;
    let others = [
        "to_tsvector('simple', line)",
        "to_tsvector('english', nullif(line, '') || ' pumps')",
        "coalesce(words, 'safe')",
    ];
    for seed in Budget::from_environment(1).seeds() {
        println!("SERIATIM_SEED={seed}");
        let dice = Dice::for_purpose(seed, "lexemes");
        for _ in 0..30 {
            let vector = dice.pick(&[INDEXED, others].concat());
            let query = query(&dice, &["pump", "pumps", "stop", "valv", "val:*", "safe", "10.0.0.1", "none"], 2);
            let sql = format!("SELECT count(*), sum(n) FROM logs WHERE {vector} @@ '{query}'");
            assert_eq!(session.lines(&sql).await, plain.lines(&sql).await, "{sql}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL: set SERIATIM_REFERENCE"]
async fn random_texts_and_queries_agree_with_postgres() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (ours, theirs) = (cluster.connect().await, connect(&postgres()).await.unwrap());
    for seed in Budget::from_environment(1).seeds() {
        println!("SERIATIM_SEED={seed}");
        let dice = Dice::for_purpose(seed, "text search");
        for _ in 0..400 {
            let sql = format!("SELECT {}", expression(&dice));
            assert_eq!(ours.rows(&sql).await, theirs.rows(&sql).await, "{sql}");
        }
    }
    let row = "SELECT 'a:1,3B b'::tsvector, '!a:*AB <2> (b | c & d)'::tsquery, 'simple'::regconfig, '$.a[1]'::jsonpath";
    let copy = format!("COPY ({row}) TO STDOUT (FORMAT binary)");
    let bytes = theirs.copy_out(&copy).await;
    assert_eq!(ours.copy_out(&copy).await, bytes);
    ours.run("CREATE TABLE copied (v tsvector, q tsquery, c regconfig, p jsonpath)").await;
    ours.copy_in("COPY copied FROM STDIN (FORMAT binary)", bytes).await.unwrap();
    assert_eq!(ours.rows("TABLE copied").await, theirs.rows(row).await);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn deep_queries_are_refused_and_unknown_functions_are_reported() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE deep AS SELECT phraseto_tsquery('simple', repeat('a ', 1001)) AS q").await;
    session
        .copy_in("COPY deep FROM STDIN (FORMAT binary)", session.copy_out("COPY deep TO STDOUT (FORMAT binary)").await)
        .await
        .unwrap();
    assert_eq!(session.lines("SELECT 'a:1'::tsvector @@ q FROM deep").await, ["f", "f"]);
    for value in ["q && q", "(repeat('(', 100000) || 'a')::tsquery", "(repeat('1+', 100000) || '1')::jsonpath"] {
        assert_eq!(session.code(&format!("SELECT {value} FROM deep")).await, "54001", "{value}");
    }
    session.take_notices();
    session.run("CREATE INDEX ON deep (nothing(q))").await;
    let first = &session.take_notices()[0];
    assert_eq!((first.severity(), first.message()), ("WARNING", "function nothing(tsquery) does not exist"));
}
