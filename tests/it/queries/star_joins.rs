//! Plans of reports over facts and their dimensions. The model of an answer is the same query with its joins as they were written.

use crate::cluster::{Cluster, Session, Shape};

const TABLES: [&str; 6] = [
    // The calendar has 40 years of 400 days, and the sales have two of them.
    "CREATE TABLE days AS SELECT n AS day, n / 8 AS week, n / 400 AS year, 'q' || n / 100 AS quarter, n % 8 AS weekday
        FROM generate_series(0, 15999) n",
    "CREATE TABLE items AS SELECT n AS item, n % 100 AS kind, (nullif(n % 4, 0) / 4.0)::numeric(7,2) AS price
        FROM generate_series(0, 299) n",
    "CREATE TABLE sales (day integer NOT NULL, item integer, ticket integer, amount integer)",
    "SELECT create_distributed_hypertable('sales', 'day', 'item', chunk_time_interval => 200)",
    "INSERT INTO sales SELECT 8000 + n / 15, nullif(n % 293, 5), n / 3, n % 7 FROM generate_series(0, 11999) n",
    "CREATE TABLE stock AS SELECT 8000 + n % 100 * 8 AS day FROM generate_series(0, 999) n",
];

async fn loaded() -> (Cluster, Session) {
    let cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    for statement in TABLES {
        session.run(statement).await;
    }
    (cluster, session)
}

/// There are 144 on each day.
async fn with_visits() -> (Cluster, Session) {
    let (cluster, session) = loaded().await;
    for statement in [
        "CREATE TABLE visits (at timestamp NOT NULL, id integer, shop integer, state text, coupon integer, paid numeric(7,2))",
        "SELECT create_distributed_hypertable('visits', 'at', 'id', chunk_time_interval => interval '30 days')",
        "INSERT INTO visits SELECT timestamp '2025-01-01' + n * interval '10 minutes', n, nullif(n % 53, 7),
            CASE WHEN n % 11 = 0 THEN 'open' ELSE 'done' END, CASE WHEN n % 7 = 0 THEN n END, n % 97 * 0.25
            FROM generate_series(0, 11999) n",
    ] {
        session.run(statement).await;
    }
    (cluster, session)
}

/// The numbers of rows in a line of a plan: the estimated one, and then the actual one.
fn rows(line: &str) -> Vec<f64> {
    line.split(" rows=").skip(1).map(|rest| rest.split(' ').next().unwrap().parse().unwrap()).collect()
}

/// The most rows that an operator with this in its title has given.
async fn rows_max(session: &Session, query: &str, title: &str) -> f64 {
    let plan = session.lines(&format!("EXPLAIN ANALYZE {query}")).await;
    let lines = plan.iter().filter(|line| line.contains(title));
    lines.filter_map(|line| rows(line).get(1).copied()).reduce(f64::max).unwrap()
}

async fn assert_same_answer(session: &Session, query: &str) {
    let answer = session.lines(query).await;
    session
        .run(
            "SET seriatim.disable_shortcuts = 'join_order, join_restrictions, eager_aggregation, own_joins, \
        optimizer_rules, runtime_filters, shared_subplans'",
        )
        .await;
    assert_eq!(answer, session.lines(query).await, "{query}");
    session.run("RESET seriatim.disable_shortcuts").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn estimates_know_which_part_of_a_calendar_the_facts_cover() {
    let (_cluster, session) = with_visits().await;
    for query in [
        "SELECT amount FROM sales JOIN days USING (day) WHERE year = 20",
        "SELECT amount FROM sales JOIN days USING (day) WHERE year >= 21",
        "SELECT amount FROM sales JOIN days USING (day) WHERE weekday = 3",
        "SELECT amount FROM sales JOIN days USING (day) WHERE quarter = 'q81' AND year = 20",
        "SELECT amount FROM sales JOIN days USING (day) WHERE year = (SELECT max(kind) - 79 FROM items)",
        "SELECT week, sum(amount) FROM sales JOIN days USING (day) GROUP BY year, week",
        "SELECT day FROM stock JOIN days USING (day) WHERE week BETWEEN 1010 AND 1029",
        "SELECT item FROM items WHERE price BETWEEN 0.20 AND 0.80",
        "SELECT item FROM items WHERE price IS NULL",
        "SELECT at FROM visits WHERE coupon IS NOT NULL",
        "SELECT at FROM visits WHERE state <> 'done'",
        "SELECT at FROM visits WHERE extract(year FROM at) = 2025 AND extract(dow FROM at) = 3",
        "SELECT date_trunc('week', at)::date, count(*) FROM visits GROUP BY 1",
        "SELECT price FROM sales s JOIN items i ON i.item = coalesce(s.item, amount)",
        "SELECT amount FROM sales WHERE day >= 8700 AND ticket >= 3500",
    ] {
        let actual = session.number(&format!("SELECT count(*) FROM ({query}) q")).await as f64;
        let estimate = rows(&session.lines(&format!("EXPLAIN {query}")).await[0])[0];
        assert!((0.6..1.6).contains(&(estimate / actual)), "{query}: {estimate} for {actual} rows");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn aggregates_over_few_window_partitions_need_no_sort() {
    let (_cluster, session) = with_visits().await;
    for (calls, window, is_join) in [
        ("avg(paid) OVER w, count(*) OVER w, paid / sum(paid) OVER w", "PARTITION BY shop", true),
        ("max(at) OVER w, stddev(coupon) FILTER (WHERE paid > 3) OVER w", "PARTITION BY state, shop", true),
        ("sum(paid) OVER w", "PARTITION BY shop ORDER BY at", false),
        ("sum(paid) OVER w", "PARTITION BY id", false),
    ] {
        let query = format!("SELECT id, {calls} FROM visits WINDOW w AS ({window}) ORDER BY id LIMIT 200");
        let plan = session.lines(&format!("EXPLAIN {query}")).await.join("\n");
        assert_eq!(plan.contains("WindowAgg"), !is_join, "{plan}");
        assert_same_answer(&session, &query).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_most_selective_of_twenty_tables_is_joined_first() {
    let (_cluster, session) = loaded().await;
    session.run("SET seriatim.disable_shortcuts = 'runtime_filters, eager_aggregation'").await;
    let joins = (1..19).map(|n| format!(" JOIN items i{n} ON i{n}.item = amount + {n}")).collect::<String>();
    let query =
        format!("SELECT count(*), sum(ticket) FROM sales s{joins} JOIN items i ON i.item = s.item WHERE i.kind = 7");
    assert!(rows_max(&session, &query, "Join").await <= 300.0);
    assert_same_answer(&session, &query).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn restrictions_cross_aggregates_windows_and_semi_joins() {
    let (_cluster, session) = loaded().await;
    // Without the restriction, each of these operators gives thousands of rows. No runtime filter passes a cast or a bucket.
    for (title, rest) in [
        ("Aggregate", "JOIN (SELECT time_bucket(2, ticket) k, sum(amount) FROM sales GROUP BY 1) s ON k = item"),
        ("Aggregate", "LEFT JOIN (SELECT ticket::bigint k, count(*) FROM sales GROUP BY 1) s ON k = item"),
        (
            "Window",
            "JOIN (SELECT k, rank() OVER (PARTITION BY k ORDER BY amount) FROM (SELECT ticket::bigint k, amount FROM sales) s) s ON k = item",
        ),
        (
            "Join",
            "WHERE item IN (SELECT a.ticket::bigint FROM sales a JOIN sales b ON a.ticket = b.ticket AND a.item <> b.item)",
        ),
    ] {
        let query = format!(
            "SELECT q::text FROM (SELECT * FROM (SELECT item FROM items WHERE kind = 8) i {rest}) q ORDER BY 1"
        );
        assert!(rows_max(&session, &query, title).await < 50.0, "{query}");
        assert_same_answer(&session, &query).await;
    }
    // The keys of the weeks reach the calendar, although that is broadcast.
    let weekly = "SELECT * FROM (SELECT item + 1000 AS week FROM items WHERE item < 2 ORDER BY 1 LIMIT 2) w
        LEFT JOIN (SELECT week, sum(100 / (amount + 1)) FROM sales JOIN days USING (day) GROUP BY 1) s USING (week) ORDER BY 1";
    assert_eq!(rows_max(&session, weekly, "Aggregate").await, 2.0);
    // In these, rows with other keys matter.
    for rest in [
        "RIGHT JOIN (SELECT ticket::bigint k, count(*) n FROM sales GROUP BY 1) s ON k = item",
        "JOIN (SELECT ticket::bigint k, rank() OVER (PARTITION BY amount ORDER BY ticket) n FROM sales) s ON k = item",
        "JOIN (SELECT ticket::bigint k, count(*) n FROM sales GROUP BY 1 ORDER BY 1 LIMIT 150) s ON k = item",
        "JOIN (SELECT coalesce(ticket, 8) k, count(*) n FROM sales GROUP BY ROLLUP (ticket)) s ON k = item",
        "JOIN (SELECT coalesce(ticket, 8) k, count(*) n FROM items i LEFT JOIN sales USING (item) GROUP BY 1) s ON k = item",
        "CROSS JOIN (SELECT 1 n) s WHERE item * 9 NOT IN (SELECT item::bigint FROM sales GROUP BY 1 HAVING count(*) > 1)",
    ] {
        let query = format!("SELECT count(*), sum(n) FROM (SELECT item FROM items WHERE kind = 8) i {rest}");
        assert_same_answer(&session, &query).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn wide_keys_are_joined_with_the_groups() {
    let (_cluster, session) = loaded().await;
    session.run("CREATE TABLE tickets AS SELECT n AS ticket, repeat(md5(n::text), 20) AS buyer FROM generate_series(1, 3999) n").await;
    // Only the rows without a match would divide by zero.
    let query = "SELECT buyer, sum(9000 / s.ticket), avg(amount) FROM sales s JOIN tickets USING (ticket) GROUP BY 1 ORDER BY 1";
    assert!(rows_max(&session, query, "Hash Join").await < 4_000.0);
    assert_same_answer(&session, query).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn shortcuts_are_declined_where_they_cost_more() {
    let (_cluster, session) = loaded().await;
    let query = "EXPLAIN SELECT day FROM days WHERE day IN (SELECT ticket FROM sales GROUP BY 1 HAVING sum(amount) > 99) ORDER BY 1 LIMIT 3";
    let plan = session.lines(query).await.join("\n");
    assert!(!plan.contains("Widening"), "{plan}");

    session.run("CREATE TABLE payments (time integer NOT NULL, account integer, bank integer)").await;
    session.run("SELECT create_hypertable('payments', 'time', chunk_time_interval => 100000)").await;
    session.run("INSERT INTO payments SELECT n, n % 5000, n % 10 FROM generate_series(0, 14999) n").await;
    session.run("ALTER TABLE payments SET (timescaledb.compress)").await;
    session.run("SELECT compress_chunk(c) FROM show_chunks('payments') c").await;
    for (key, count, read) in [("bank", 10, 10.0), ("account", 5_000, 15_000.0)] {
        let query = format!("SELECT sum(t) FROM (SELECT min(time) t FROM payments GROUP BY {key}) s");
        // The store examines a segment with many series after some scans.
        for _ in 0..10 {
            assert_eq!(session.number(&query).await, count * (count - 1) / 2);
        }
        assert_eq!(rows_max(&session, &query, " on payments").await, read);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn reports_read_and_join_only_what_they_need() {
    let (_cluster, session) = with_visits().await;
    let period = "WITH p AS (SELECT date '2025-02-01' AS start, 2 AS days)";
    // Each of these operators would otherwise give at least 6,000 rows.
    for (title, most, query) in [
        (
            " on visits",
            300.0,
            format!("{period} SELECT sum(paid) FROM visits, p WHERE at >= start AND at < start + days"),
        ),
        (
            " on visits",
            300.0,
            format!("{period} SELECT sum(paid) FROM p LEFT JOIN visits ON at BETWEEN start AND start + days"),
        ),
        (
            "Join",
            300.0,
            "SELECT n, count(id), sum(paid) FROM generate_series(0, 99) n
            LEFT JOIN visits ON at::date = date '2025-01-01' + n GROUP BY 1 ORDER BY 1"
                .to_owned(),
        ),
        (
            " on visits",
            1_000.0,
            "SELECT count(*), sum(n) FROM (SELECT amount FROM sales GROUP BY 1 ORDER BY sum(day), 1 LIMIT 2) s
            JOIN (SELECT shop, paid, count(*) n FROM visits GROUP BY 1, 2) v ON shop = amount"
                .to_owned(),
        ),
        (
            " on visits",
            2_000.0,
            "SELECT sum(a.paid * b.shop) FROM visits a JOIN visits b USING (id) WHERE a.at < '2025-01-19'".to_owned(),
        ),
    ] {
        assert!(rows_max(&session, &query, title).await <= most, "{query}");
        assert_same_answer(&session, &query).await;
    }
    // Here the start is NULL in most rows.
    let padded = format!("{period} SELECT count(*) FROM visits LEFT JOIN p ON shop = days WHERE at >= start");
    assert_same_answer(&session, &padded).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn groups_that_are_joined_with_themselves_are_computed_once() {
    let (_cluster, session) = with_visits().await;
    for query in [
        "WITH w AS (SELECT shop, state, sum(amount) n FROM visits JOIN sales ON id = ticket GROUP BY 1, 2)
            SELECT sum(n) FROM w JOIN (SELECT shop, max(state) state FROM w GROUP BY 1) m USING (shop, state)",
        "WITH w AS (SELECT ticket, sum(day) n FROM sales GROUP BY 1 HAVING sum(amount) > 14)
            SELECT sum(a.n + b.n) FROM w a JOIN w b USING (ticket)",
    ] {
        let plan = session.lines(&format!("EXPLAIN {query}")).await.join("\n");
        assert!(plan.contains("Shared Scan"), "{plan}");
        assert_same_answer(&session, query).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn subqueries_become_joins_where_that_costs_less() {
    let (_cluster, session) = with_visits().await;
    let latest = "SELECT id FROM visits WHERE coupon = o.key ORDER BY at DESC LIMIT 2";
    let previous = "SELECT id FROM visits WHERE shop = o.key AND at < o.at ORDER BY at DESC LIMIT 1";
    let multiple = "SELECT coalesce(2 * max(id), count(*) - 1) id FROM visits WHERE shop = o.key";
    for (outer, inner, is_join) in [
        ("SELECT item AS key FROM items", latest, true),
        ("SELECT coupon AS key FROM visits WHERE id = 70", latest, false),
        ("SELECT DISTINCT shop AS key, at FROM visits WHERE id < 2000", previous, true),
        ("SELECT shop AS key, at FROM visits WHERE id = 70", previous, false),
        ("SELECT item AS key FROM items", multiple, true),
        ("SELECT DISTINCT ON (item) item AS key FROM items", latest, false),
        ("SELECT item AS key FROM items ORDER BY item DESC LIMIT 290", latest, false),
        ("SELECT item AS key FROM items", &latest.replace("SELECT id", "SELECT 900 / (id + 1) id"), false),
    ] {
        let query = format!("SELECT count(*), sum(l.id) FROM ({outer}) o, LATERAL ({inner}) l");
        let plan = session.lines(&format!("EXPLAIN {query}")).await.join("\n");
        assert_eq!(!plan.contains("(Apply)"), is_join, "{query}\n{plan}");
        let answer = session.lines(&query).await;
        session.run("SET seriatim.unnest = off").await;
        assert_eq!(answer, session.lines(&query).await, "{query}");
        session.run("RESET seriatim.unnest").await;
    }
}

/// An `Apply` would read all sales of the root before the limit could stop it.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_limit_reaches_the_join_of_a_tree_with_a_hypertable() {
    let (_cluster, session) = loaded().await;
    for (step, is_join) in [
        ("SELECT item FROM tree JOIN items ON kind = node AND item > node", true),
        ("SELECT node + 1 FROM tree", false),
    ] {
        let query = format!(
            "WITH RECURSIVE tree (node) AS (SELECT 1 UNION ALL {step}) SELECT ticket FROM tree JOIN sales ON item = node LIMIT 10"
        );
        let plan = session.lines(&format!("EXPLAIN {query}")).await.join("\n");
        assert_eq!(!plan.contains("(Apply)"), is_join, "{query}\n{plan}");
        assert_eq!(session.lines(&query).await.len(), 10, "{query}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_band_of_time_is_estimated_to_keep_few_pairs() {
    let (_cluster, session) = with_visits().await;
    let query = "SELECT b.id FROM visits a JOIN visits b ON a.shop = b.shop AND b.at >= a.at AND b.at < a.at + interval '1 day'";
    let plan = session.lines(&format!("EXPLAIN ANALYZE {query}")).await;
    let [estimated, actual] = rows(&plan[0])[..] else { panic!("{plan:#?}") };
    assert!((0.2..5.0).contains(&(estimated / actual)), "{plan:#?}");
}
