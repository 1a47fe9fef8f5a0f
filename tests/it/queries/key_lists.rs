//! A key list costs the pages of its keys, however long it is and however large the table.

use super::indexes::until_built;
use crate::cluster::{Cluster, Session, Shape};

const PAGE_ROWS: u64 = 8192;

async fn rows_decoded(session: &Session, query: &str) -> u64 {
    let plan = session.lines(&format!("EXPLAIN ANALYZE {query}")).await;
    plan.iter()
        .filter_map(|line| line.split_once("Rows decoded: "))
        .map(|(_, count)| count.parse::<u64>().unwrap())
        .sum()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn key_lists_decode_the_same_pages_of_ten_times_the_rows() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE wanted AS SELECT generate_series(-1100, 2) AS id UNION ALL SELECT 5000000").await;
    let long = (-12_000..3).chain([5_000_000]).map(|id| id.to_string()).collect::<Vec<_>>().join(",");
    for count in [9_000, 90_000] {
        // The ids arrive in no order, and the codes do not follow them.
        let sql = format!(
            "CREATE TABLE t (id int, time int, code int, PRIMARY KEY (id, time)); CREATE INDEX by_code ON t (code);
            SELECT create_hypertable('t', 'time', chunk_time_interval => 10); ALTER TABLE t SET (timescaledb.compress);
            INSERT INTO t SELECT n * 7919 % {count}, 0, n FROM generate_series(0, {count} - 1) n"
        );
        session.run(&sql).await;
        session.run("SELECT compress_chunk(c) FROM show_chunks('t') c").await;
        until_built(&session, "by_code").await;
        for (condition, sum) in [
            (format!("id = ANY ('{{{long}}}')").as_str(), 3),
            ("id IN (SELECT id FROM wanted)", 3),
            ("id = (SELECT min(id) + 7 FROM t)", 7),
            ("id = ANY (ARRAY(SELECT id FROM wanted))", 3),
            ("id = 5 OR code = 1", 7924),
            ("id IN (5, 6, NULL, 7, 8) OR code = 1 AND time = 0 OR code = -1", 7945),
            ("(id, code) IN ((7919, 1), (4, -1))", 7919),
            ("(id, code) < (3, -1)", 3),
        ] {
            let query = format!("SELECT sum(id) FROM t WHERE {condition}");
            assert_eq!(session.number(&query).await, sum, "{condition:.80}");
            let decoded = rows_decoded(&session, &query).await;
            assert!((1..=2 * PAGE_ROWS).contains(&decoded), "{decoded} of {count} rows for {condition:.80}");
        }
        session.run("DROP TABLE t").await;
    }
}
