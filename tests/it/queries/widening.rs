//! Queries for their first rows read about as much of a large table as of a small one, and no guess changes an answer.

use crate::cluster::{Cluster, Session, Shape};

/// Every second order has two items. Readings have one slice for each hour, and device 9 has stopped after the first.
async fn fill(session: &Session, orders: usize, hours: usize) {
    let sql = format!(
        "DROP TABLE IF EXISTS orders, items, readings;
         CREATE TABLE orders (id int PRIMARY KEY, day int); CREATE TABLE items (id int, part int, PRIMARY KEY (id, part));
         CREATE TABLE readings (time timestamptz NOT NULL, device int, value int);
         SELECT create_hypertable('readings', 'time', chunk_time_interval => interval '1 hour');
         INSERT INTO orders SELECT n, nullif(n / 7, 3) FROM generate_series(1, {orders}) n;
         INSERT INTO items SELECT n, p FROM generate_series(2, {orders}, 2) n, generate_series(1, 2) p;
         INSERT INTO readings SELECT to_timestamp(n * 1200), CASE n WHEN 0 THEN 9 ELSE n % 3 END, n FROM generate_series(0, 3 * {hours} - 1) n"
    );
    session.run(&sql).await;
    session.run("ANALYZE").await;
}

/// The sum of the numbers after `label`, in those lines of the plan that have `part`.
async fn counted(session: &Session, sql: &str, part: &str, label: &str) -> usize {
    let plan = session.lines(&format!("EXPLAIN (ANALYZE, COSTS OFF) {sql}")).await;
    let numbers = plan.iter().filter(|line| line.contains(part)).filter_map(|line| line.split_once(label));
    numbers.filter_map(|(_, rest)| rest.split([' ', ',']).next()?.parse::<usize>().ok()).sum()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn first_rows_cost_the_same_in_ten_times_the_table() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for factor in [1, 10] {
        fill(&session, 1200 * factor, 8 * factor).await;
        for (sql, chunks) in [
            ("SELECT max(time) FROM readings", 1),
            ("SELECT min(time), last(value, time) FROM readings WHERE device = 1", 2),
            ("SELECT * FROM readings WHERE time < to_timestamp(18000 - 1) ORDER BY time DESC LIMIT 2", 1),
            ("SELECT * FROM readings WHERE time < to_timestamp(9) ORDER BY time LIMIT 50", 1),
            ("SELECT time_bucket('5 min', time), sum(value) FROM readings GROUP BY 1 ORDER BY 1 DESC LIMIT 2", 1),
        ] {
            assert_eq!(counted(&session, sql, "Read: chunks", " of ").await, chunks, "{sql}");
            assert_eq!(counted(&session, sql, "", "Runs: ").await, chunks, "{sql}");
        }
        for sql in [
            "SELECT * FROM orders o JOIN items i USING (id) ORDER BY o.id DESC, part LIMIT 5",
            "SELECT o.id, count(part) FROM orders o LEFT JOIN items i USING (id) GROUP BY 1 ORDER BY 1 LIMIT 5",
            "SELECT * FROM items WHERE id IN (SELECT id FROM orders ORDER BY id LIMIT 10)",
        ] {
            let rows = counted(&session, sql, " on items", "rows=").await;
            assert!((1..=20).contains(&rows), "{rows} rows for {sql}");
        }
        let job = "SELECT * FROM (SELECT id FROM orders ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) job";
        assert_eq!(counted(&session, job, "DataNodeScan", "rows=").await, 9);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_newest_chunk_is_asked_first_if_a_bound_leaves_two() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    fill(&session, 2, 4).await;
    let sql =
        "SELECT value::bigint FROM readings WHERE device = 1 AND time < to_timestamp(7000) ORDER BY time DESC LIMIT 1";
    assert_eq!(session.number(sql).await, 4);
    assert_eq!(counted(&session, sql, "Read: chunks", " of ").await, 1);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_guess_that_is_too_small_changes_no_answer() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    fill(&session, 1000, 40).await;
    session.run("DELETE FROM items WHERE id > 880").await;
    for (sql, limit) in [
        ("SELECT * FROM readings WHERE device = {} ORDER BY time DESC", 3),
        // A bucket of the first guess has three of its six rows.
        (
            "SELECT time_bucket('2 h', time), 9 / (count(*) - 3) FROM readings WHERE value > -{} GROUP BY 1 ORDER BY 1",
            1,
        ),
        ("SELECT time_bucket('3 h', time), sum(value) FROM readings WHERE value > -{} GROUP BY 1 ORDER BY 1", 3),
        ("SELECT o.id FROM orders o JOIN items i USING (id) WHERE day > {} ORDER BY 1 DESC", 3),
        ("SELECT day, i.* FROM orders JOIN items i USING (id) WHERE id > {} ORDER BY 1 DESC, 3, 2", 3),
        ("SELECT day, count(*) FROM orders JOIN items USING (id) WHERE id > {} GROUP BY 1 ORDER BY 1 DESC", 2),
        ("SELECT value, day FROM readings JOIN orders ON id = value WHERE value > {} ORDER BY time DESC", 4),
    ] {
        let limited = format!("{sql} LIMIT {limit}");
        assert!(counted(&session, &limited.replace("{}", "1"), "", "Runs: ").await > 1, "{sql}");
        // Later runs take cached plans.
        for value in ["1", "2", "9", "5000"] {
            let mut expected = session.lines(&sql.replace("{}", value)).await;
            expected.truncate(limit);
            assert_eq!(session.lines(&limited.replace("{}", value)).await, expected, "{sql} with {value}");
        }
    }
    for (device, expected) in [(1, 119), (9, 0), (7, -1), (2, 121)] {
        let sql = format!(
            "SELECT coalesce(first(value, time) + last(value, time), -1)::int8 FROM readings WHERE device = {device}"
        );
        assert_eq!(session.number(&sql).await, expected);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn skip_locked_looks_further_and_locks_only_what_it_returns() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (holder, worker, other) = (cluster.connect().await, cluster.connect().await, cluster.connect().await);
    holder.run("CREATE TABLE jobs AS SELECT n::int8 AS id, n / 3 AS rank FROM generate_series(0, 89) n").await;
    for held in [9, 75] {
        holder.run(&format!("BEGIN; SELECT FROM jobs WHERE id > 0 AND id < {held} + 3 FOR UPDATE")).await;
        let take = "SELECT id FROM jobs ORDER BY rank LIMIT 4 FOR UPDATE SKIP LOCKED";
        for sql in [take.to_owned(), format!("SELECT * FROM ({take}) taken")] {
            worker.run("BEGIN").await;
            let mut taken = worker.lines(&sql).await;
            taken.sort();
            assert_eq!(taken, [0, held + 3, held + 4, held + 5].map(|id| id.to_string()), "{sql}");
            other.run(&format!("SELECT FROM jobs WHERE id > {held} + 5 FOR UPDATE NOWAIT")).await;
            assert_eq!(other.code("SELECT FROM jobs WHERE id = 0 FOR UPDATE NOWAIT").await, "55P03");
            worker.run("ROLLBACK").await;
        }
        holder.run("ROLLBACK").await;
    }
    // Sessions share a cached plan, and each gets its own locks.
    let take =
        "DELETE FROM jobs WHERE id = (SELECT id FROM jobs ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING id";
    for round in 0..3 {
        for (number, session) in (0..).zip([&holder, &worker, &other]) {
            session.run("BEGIN").await;
            assert_eq!(session.number(take).await, 3 * round + number);
        }
        for session in [&holder, &worker, &other] {
            session.run("COMMIT").await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_time_from_a_subquery_excludes_chunks_before_they_are_listed() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    fill(&session, 2, 130).await;
    let sql = "SELECT value FROM readings
        WHERE time BETWEEN (SELECT max(time) FROM readings WHERE device = {}) - interval '30 min'
            AND (SELECT max(time) FROM readings WHERE value >= 0) AND value < 389 ORDER BY 1 DESC";
    assert_eq!(counted(&session, &sql.replace("{}", "2"), "Read: chunks", " of ").await, 1);
    for (device, first) in [("1", 387), ("2", 388), ("7", 389), ("9", 0), ("0", 386)] {
        let expected = (first..389).rev().map(|value| value.to_string()).collect::<Vec<_>>();
        assert_eq!(session.lines(&sql.replace("{}", device)).await, expected);
    }
    assert_eq!(session.code("SELECT * FROM readings WHERE time = (SELECT time FROM readings)").await, "21000");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn range_partitions_are_tried_from_one_end_unless_there_is_a_default() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE parts (id bigint) PARTITION BY RANGE (id)").await;
    for n in [3, 0, 4, 1, 2] {
        session.run(&format!("CREATE TABLE part{n} PARTITION OF parts FOR VALUES FROM ({n}0) TO ({n}9)")).await;
    }
    session.run("INSERT INTO parts SELECT generate_series(0, 48, 2)").await;
    let last = "SELECT id FROM parts ORDER BY id DESC LIMIT 1";
    assert_eq!(counted(&session, last, "Read: chunks", " of ").await, 1);
    for _ in 0..3 {
        assert_eq!(session.number(last).await, 48);
        assert_eq!(session.number(&format!("{last} OFFSET 7")).await, 34);
        assert_eq!(session.number("SELECT min(id) * max(id) FROM parts WHERE id % 30 > 20").await, 22 * 28);
    }
    session.run("CREATE TABLE others PARTITION OF parts DEFAULT; INSERT INTO parts VALUES (19)").await;
    assert_eq!(session.number(last).await, 48);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn ties_are_found_without_ranking_all_rows() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    fill(&session, 1000, 1).await;
    for (order, limit, expected) in [("day", 1, 6), ("day", 7, 13), ("day DESC", 7, 7), ("id / 50", 2, 49)] {
        let sql = format!("SELECT id FROM orders ORDER BY {order} FETCH FIRST {limit} ROWS WITH TIES");
        assert!((1..100).contains(&counted(&session, &sql, "WindowAgg", "rows=").await), "{sql}");
        for _ in 0..3 {
            assert_eq!(session.lines(&sql).await.len(), expected, "{sql}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn no_batch_pairs_its_rows_with_most_of_a_large_table() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE numbers AS SELECT generate_series(1, 120000) AS id").await;
    let sql = "SELECT (SELECT count(*) FROM numbers WHERE id > n) FROM generate_series(1, 9) n";
    assert_eq!(counted(&session, sql, "", "Runs: ").await, 9);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn no_guess_is_tried_whose_rows_would_all_tie() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    fill(&session, 6000, 1).await;
    session.run("CREATE TABLE tickets AS SELECT id, id % 2 AS state FROM orders; ANALYZE").await;
    let sql = "SELECT * FROM tickets JOIN orders USING (id) ORDER BY state, day LIMIT 5";
    assert_eq!(counted(&session, sql, "", "Runs: ").await, 0);
}
