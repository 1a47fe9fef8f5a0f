//! A key list costs the pages of its keys, however long it is and however large the table.

use super::indexes::until_built;
use crate::cluster::{Cluster, Session, Shape, free_addrs};
use crate::http::Port;

const PAGE_ROWS: u64 = 8192;

pub(super) async fn rows_decoded(session: &Session, query: &str) -> u64 {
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

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_foreign_key_costs_little_more_if_its_keys_lie_in_ten_times_the_pages() {
    let port = Port(free_addrs(1)[0]);
    let flags = ["--http-addr", &port.0.to_string(), "--write-memory-mib", "16"];
    let cluster = Cluster::start_with(Shape::Embedded, &flags).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE parents (id int PRIMARY KEY); CREATE TABLE children (id int REFERENCES parents)").await;
    // The rows are too many to stay in memory.
    session.run("INSERT INTO parents SELECT generate_series(1, 600000)").await;
    until_built(&session, "parents_pkey").await;
    // Each has its first key, and a budget of allocations for a further page. A DELETE looks its keys up again for the check.
    let statements = [
        ("INSERT INTO children SELECT unnest('{", "}'::int[])", 1_usize, 18_u64),
        ("DELETE FROM parents WHERE id IN (", ")", 101, 40),
    ];
    for (start, end, first, budget) in statements {
        let mut least = [u64::MAX; 2];
        // Background work disturbs some rounds. No key comes twice, so the coordinator has none in its cache.
        for round in 0..24_usize {
            let side = round % 2;
            let keys = (first + round..).step_by([600, 6000][side]).take(100).map(|key| key.to_string());
            let sql = format!("{start}{}{end}", keys.collect::<Vec<_>>().join(","));
            let before = port.allocations();
            assert_eq!(session.run(&sql).await, 100);
            least[side] = least[side].min(port.allocations() - before);
        }
        let further_pages = (600_000 - 60_000) / PAGE_ROWS;
        assert!(least[1] <= least[0] + further_pages * budget, "{start}: {least:?} allocations");
    }
    assert_eq!(session.code("INSERT INTO children VALUES (300000), (306102), (599999)").await, "23503");
    assert_eq!(session.code("DELETE FROM parents WHERE id IN (5000, 306002, 599999)").await, "23503");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn bisection_finds_the_keys_in_pages_of_every_form() {
    // Pages of runs, of narrow and wide offsets, and of values that are too far apart for either. Each ends with NULLs.
    let forms = ["n", "n / 70", "n * 5 + n * n % 5", "n * 5000 + n * n % 4999", "n * 5000000 + n * n % 4999"];
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for form in forms {
        let rows = format!("SELECT n, CASE WHEN n < 30000 THEN {form} END id FROM generate_series(0::int8, 30100) n");
        let sql = format!(
            "CREATE TABLE t (time int, id bigint, n bigint); SELECT create_hypertable('t', 'time', chunk_time_interval => 10);
            ALTER TABLE t SET (timescaledb.compress, timescaledb.compress_orderby = 'id');
            INSERT INTO t SELECT 0, id, n FROM ({rows}) r"
        );
        session.run(&sql).await;
        session.run("SELECT compress_chunk(c) FROM show_chunks('t') c").await;
        // Few keys in each page, and many in the second.
        let wanted = "n % 997 = 0 OR n IN (8191, 8192, 29999) OR n BETWEEN 9000 AND 12000";
        let keys = session.lines(&format!("SELECT id FROM ({rows}) r WHERE id >= 0 AND ({wanted}) ORDER BY 1")).await;
        let (low, high) = (&keys[8], &keys[keys.len() - 3]);
        for condition in [
            format!("id = ANY ('{{{}}}')", keys.join(",")),
            format!("id BETWEEN {low} AND {high}"),
            format!("id >= {high}"),
        ] {
            let sum = |of: &str| format!("SELECT count(*), sum(n) FROM {of} WHERE {condition}");
            let expected = session.lines(&sum(&format!("({rows}) r"))).await;
            // The second scan finds the pages in the cache.
            for _ in 0..2 {
                assert_eq!(session.lines(&sum("t")).await, expected, "{condition:.40} for {form}");
            }
        }
        session.run("DROP TABLE t").await;
    }
}
