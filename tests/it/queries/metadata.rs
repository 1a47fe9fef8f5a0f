//! Answers from metadata and last points equal those of reading every row, whatever has happened to the rows.

use crate::cluster::{Cluster, Session, Shape};

/// `{}` stands for one more condition.
const QUERIES: [&str; 14] = [
    "SELECT count(*) FROM t WHERE {}",
    "SELECT count(n), min(time), max(time), min(n), max(n) FROM t WHERE {}",
    "SELECT count(n), count(note) FROM t WHERE {}",
    "SELECT min(v), max(v) FROM t WHERE {}",
    "SELECT min(note), max(note) FROM t WHERE {}",
    "SELECT first(note, time), last(v, time), last(time, n), count(*) FROM t WHERE {}",
    "SELECT count(*), first(n, time), max(time) FROM t WHERE time > '2024-01-02' AND time < '2024-01-04' AND {}",
    "SELECT count(*), last(n, time) FROM t WHERE site = 'day 1' AND {}",
    "SELECT count(*) FROM t WHERE n >= 0 AND {}",
    "SELECT count(*) FROM t WHERE v < 5000 AND {}",
    "SELECT DISTINCT ON (device) * FROM t WHERE {} ORDER BY device, time DESC",
    "SELECT device, site, last(n, time) FROM t WHERE {} GROUP BY 1, 2 ORDER BY 1, 2",
    "SELECT device, first(n, time) FROM t WHERE time < '2024-01-03 05:00' AND {} GROUP BY 1 ORDER BY 1",
    "SELECT DISTINCT device FROM t WHERE time > '2024-01-02 05:00' AND {} ORDER BY 1",
];

const SEAL: &str = "SELECT count(compress_chunk(c)) FROM show_chunks('t') c";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn metadata_gives_the_answers_of_the_rows() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (session, old) = (cluster.connect().await, cluster.connect().await);
    session.run("CREATE TABLE t (time timestamptz NOT NULL, device text, site text, v float, n int, note text)").await;
    session
        .run("SELECT create_distributed_hypertable('t', 'time', 'device', chunk_time_interval => interval '1 day')")
        .await;
    session.run("ALTER TABLE t SET (timescaledb.compress, timescaledb.compress_segmentby = 'device')").await;
    // One device stops each day. Parquet leaves NaN out of statistics, shortens long texts, and writes a smallest 0 as -0.
    session.run(
        "INSERT INTO t SELECT timestamptz '2024-01-01' + i * interval '2 min', 'd' || i % (12 - i / 720), 'day ' || i / 720, \
         CASE WHEN i = 1000 THEN 'NaN' ELSE sqrt(i::float) END, nullif(i, 1500), repeat('x', 80) || i \
         FROM generate_series(0, 2879) i",
    ).await;
    compare(&session, "in memory").await;
    assert!(rows_from_metadata(&session).await > 0);
    old.run("BEGIN ISOLATION LEVEL REPEATABLE READ").await;
    assert_eq!(old.number("SELECT count(*) FROM t").await, 2880);
    session.run("INSERT INTO t VALUES ('2024-01-04 23:59', 'd1', NULL, 7, 9000, NULL)").await;
    session.run(SEAL).await;
    compare(&session, "sealed").await;
    assert_eq!(rows_from_metadata(&session).await, 2881);

    session.run("BEGIN").await;
    session.run("DELETE FROM t WHERE n < 5 OR n > 2870 OR (device = 'd3' AND n > 2000)").await;
    session.run("INSERT INTO t SELECT time + interval '1 s', device, site, v, -n FROM t WHERE n < 720").await;
    session.run("DELETE FROM t WHERE n < -700").await;
    compare(&session, "with changes of its own").await;
    session.run("COMMIT").await;
    compare(&session, "with removed rows").await;
    compare(&old, "at an old snapshot").await;
    old.run("COMMIT").await;

    session.run("ALTER TABLE t ADD COLUMN added int DEFAULT 7").await;
    assert_eq!(session.value("SELECT count(*) - count(added) + max(added) FROM t").await, "7");
    let allowed = session.number("SELECT sum((n BETWEEN 100 AND 2000)::int) FROM t").await;
    session
        .run(
            "CREATE ROLE reader; GRANT SELECT ON t TO reader; ALTER TABLE t ENABLE ROW LEVEL SECURITY; \
         CREATE POLICY middle ON t USING (n BETWEEN 100 AND 2000); SET ROLE reader",
        )
        .await;
    assert_eq!(session.number("SELECT count(*) FROM t").await, allowed);
    compare(&session, "under row security").await;
}

/// A volatile condition makes a query read every row.
async fn compare(session: &Session, state: &str) {
    for query in QUERIES {
        let expected = session.rows(&query.replace("{}", "random() < 2")).await;
        assert_eq!(session.rows(&query.replace("{}", "true")).await, expected, "{query}, {state}");
    }
}

async fn rows_from_metadata(session: &Session) -> u64 {
    let plan = session
        .lines("EXPLAIN ANALYZE SELECT count(*), min(time), last(v, time) FROM t WHERE time > '2020-01-01'")
        .await;
    plan.iter().filter_map(|line| line.trim().strip_prefix("Rows from metadata: ")?.parse::<u64>().ok()).sum()
}
