//! Comparisons with constants on sealed pages of every form: their answers, and what they read.

use crate::cluster::{Cluster, Session, Shape};

const ROWS: i64 = 20_000;
/// Each column is this function of `n`, and has a page of another form. All keep the order of `n`.
const COLUMNS: [&str; 11] = [
    "$n::smallint",
    "$n::int",
    "$n::int * 40000000",
    "$n::bigint * 1000",
    "$n::bigint * 100000000000000000",
    "$n::float8 / 100",
    "$n::float8 / 7",
    "($n * 0.01)::numeric(8, 2)",
    "($n * 12345678901.23)::numeric(18, 2)",
    "date '2024-01-01' + $n::int",
    "timestamptz '2024-01-01' + $n * interval '1 day'",
];
const N: &str = "CASE WHEN i < 8192 THEN i / 200 WHEN i % 9 > 0 AND i < 17000 THEN i * i % 101 - 50 END";

/// Runs in the first page, a few NULLs in the second, and mostly NULLs in the third.
fn n(i: i64) -> Option<i64> {
    if i < 8192 { Some(i / 200) } else { (i % 9 > 0 && i < 17_000).then_some(i * i % 101 - 50) }
}

async fn load(session: &Session) {
    let columns = COLUMNS.iter().enumerate().map(|(at, column)| format!("{} c{at}", column.replace('$', "")));
    let columns = columns.collect::<Vec<_>>().join(", ");
    let rows = format!("SELECT i, {columns} FROM (SELECT i, {N} n FROM generate_series(0, {ROWS} - 1) i) numbers");
    for sql in [
        &format!("CREATE TABLE t AS {rows} LIMIT 0"),
        "SELECT create_hypertable('t', 'i', chunk_time_interval => 100000)",
        "ALTER TABLE t SET (timescaledb.compress)",
        &format!("INSERT INTO t {rows}"),
        "SELECT compress_chunk(chunk) FROM show_chunks('t') chunk",
    ] {
        session.run(sql).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn ranges_are_exact_and_spare_the_pages_that_statistics_decide() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    load(&session).await;
    for (at, column) in COLUMNS.iter().enumerate() {
        for (low, high) in [(-50, 50), (7, 29), (-3, 0)] {
            let [min, max] = [low, high].map(|bound| column.replace("$n", &format!("({bound})")));
            for (condition, passing) in [
                (format!("c{at} > {min} AND c{at} <= {max}"), low + 1..high + 1),
                (format!("c{at} >= {min} AND c{at} < {max}"), low..high),
                (format!("c{at} BETWEEN {min} AND {max} AND (c{at} <> {min} OR i < 0)"), low + 1..high + 1),
            ] {
                let expected = (0..ROWS).filter(|i| n(*i).is_some_and(|n| passing.contains(&n))).sum::<i64>();
                let found = session.value(&format!("SELECT sum(i) FROM t WHERE {condition}")).await;
                assert_eq!(found, expected.to_string(), "{condition}");
            }
        }
    }

    let bytes = async |condition: &str| {
        let plan = session.value(&format!("EXPLAIN (ANALYZE, FORMAT JSON) SELECT sum(c1) FROM t {condition}")).await;
        plan.split_once("\"Bytes\"").unwrap().1.split_once('}').unwrap().0.replace(' ', "")
    };
    assert_eq!(bytes("WHERE i >= 0 AND i < 20000").await, bytes("").await);
}
