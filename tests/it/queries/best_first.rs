//! Best-first scans read a few pages of a table of any size, sealed or not. The rows are numbered, so each answer is known.

use super::explain::{analyzed, scans, sum};
use crate::cluster::{Cluster, Session, Shape};

const PAGE_ROWS: u64 = 8192;

async fn rows_read(session: &Session, sql: &str) -> u64 {
    let plan = analyzed(session, sql).await;
    sum(&scans(&plan), |scan| &scan["Rows decoded"]) + sum(&scans(&plan), |scan| &scan["Rows in memory"]["count"])
}

/// Each query has one value, and reads at most two pages.
async fn check(session: &Session, last: u64) {
    let (middle, code) = (last / 2, 1_000_000 + last / 2);
    let minutes = "FROM items GROUP BY time_bucket('1 minute', time) ORDER BY time_bucket('1 minute', time)";
    let mut cases = vec![
        ("SELECT id FROM items ORDER BY due DESC NULLS LAST LIMIT 1".to_owned(), last),
        ("SELECT id FROM items ORDER BY due DESC, id LIMIT 1".to_owned(), 7),
        (format!("SELECT id FROM items WHERE code > '{code}' ORDER BY code LIMIT 1"), middle + 1),
        (
            format!(
                "SELECT id FROM items WHERE (due, id) < ({middle}, 0) ORDER BY due DESC NULLS LAST, id DESC LIMIT 1"
            ),
            middle - 1,
        ),
        ("SELECT max(id) FROM items WHERE (id + due) % 4 = 0".to_owned(), last - 1),
        ("SELECT min(code) FROM items WHERE id + due > 4".to_owned(), 1_000_003),
        (
            "SELECT id FROM items UNION ALL SELECT id FROM items WHERE due > 9 ORDER BY 1 DESC LIMIT 1 OFFSET 2"
                .to_owned(),
            last - 1,
        ),
        // A bucket that lacks rows would divide by zero.
        (format!("SELECT min(id) / (count(*) / 60) {minutes} DESC LIMIT 1 OFFSET 2"), last - 179),
        (format!("SELECT max(id) {minutes} LIMIT 1 OFFSET 2"), 179),
    ];
    for column in ["time", "id", "code", "token", "price", "amount", "level"] {
        cases.push((format!("SELECT id FROM items ORDER BY {column} LIMIT 1 OFFSET 3"), 3));
        cases.push((format!("SELECT id FROM items ORDER BY {column} DESC LIMIT 1 OFFSET 3"), last - 3));
    }
    for (sql, expected) in cases {
        assert_eq!(session.value(&sql).await, expected.to_string(), "{sql}");
        let read = rows_read(session, &sql).await;
        assert!(read <= 2 * PAGE_ROWS, "{sql} read {read} rows");
    }
}

async fn reads_few_pages(minutes_count: u64) {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (session, last) = (cluster.connect().await, minutes_count * 60 - 1);
    let load = format!(
        "CREATE TABLE items (time timestamptz NOT NULL, id int, due int, code text, token uuid, price numeric(12,2),
             amount numeric, level float);
         SELECT create_hypertable('items', 'time');
         ALTER TABLE items SET (timescaledb.compress);
         INSERT INTO items SELECT to_timestamp(n), n, nullif(n, 7), 1000000 + n, lpad(n::text, 32, '0')::uuid, n - 100, n - 100,
             n - 9000 FROM generate_series(0, {last}) n"
    );
    for sql in load.split(';') {
        session.run(sql).await;
    }
    check(&session, last).await;
    session.run("SELECT compress_chunk(c) FROM show_chunks('items') c").await;
    check(&session, last).await;

    session.run("BEGIN").await;
    session.run(&format!("DELETE FROM items WHERE id < {}", 2 * PAGE_ROWS + 5)).await;
    let next = "SELECT id FROM items ORDER BY id LIMIT 1";
    assert_eq!(session.value(next).await, (2 * PAGE_ROWS + 5).to_string());
    assert_eq!(rows_read(&session, next).await, PAGE_ROWS);
    assert_eq!(rows_read(&session, "SELECT sum(level) FROM items").await, last + 1 - 2 * PAGE_ROWS);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_first_rows_cost_two_pages() {
    reads_few_pages(500).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it loads 300,000 rows"]
async fn the_first_rows_cost_two_pages_of_ten_times_as_many() {
    reads_few_pages(5000).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_best_row_is_found_among_more_chunks_than_are_open_at_once() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE scores (time int NOT NULL, score int)").await;
    session.run("SELECT create_hypertable('scores', 'time', chunk_time_interval => 1)").await;
    session.run("INSERT INTO scores SELECT n, n * 37 % 101 FROM generate_series(0, 100) n").await;
    for (order, expected) in [("score", ["0", "1"]), ("score DESC", ["100", "99"]), ("time DESC", ["64", "27"])] {
        let sql = format!("SELECT score FROM scores ORDER BY {order} LIMIT 2");
        assert_eq!(session.lines(&sql).await, expected, "{sql}");
        assert!(rows_read(&session, &sql).await < 30, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn both_ends_of_a_key_and_the_newest_buckets_cost_a_page_each() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let load = "CREATE TABLE keys (id bigint PRIMARY KEY, twin int DEFAULT 0); INSERT INTO keys SELECT generate_series(1, 30000);
        CREATE TABLE ticks (time timestamptz NOT NULL); SELECT create_hypertable('ticks', 'time');
        INSERT INTO ticks SELECT to_timestamp(id) FROM keys ORDER BY id;
        CREATE MATERIALIZED VIEW seconds WITH (timescaledb.continuous, timescaledb.materialized_only = false) AS
            SELECT time_bucket('1 s', time) AS start, count(*) FROM ticks GROUP BY 1;
        INSERT INTO ticks VALUES (to_timestamp(90000)), (to_timestamp(90000))";
    for sql in load.split(';') {
        session.run(sql).await;
    }
    for (sql, expected) in [
        ("SELECT max(id) - min(id) FROM keys WHERE (id + twin) % 7 = 0", 29_988),
        ("SELECT count FROM seconds ORDER BY start DESC LIMIT 1", 2),
        ("SELECT count FROM seconds ORDER BY start DESC LIMIT 1 OFFSET 1", 1),
    ] {
        assert_eq!(session.number(sql).await, expected, "{sql}");
        let read = rows_read(&session, sql).await;
        assert!(read <= 2 * PAGE_ROWS, "{sql} read {read} rows");
    }
}
