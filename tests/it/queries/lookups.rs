//! Questions about a few orders read few of their many chunks, and conditions on documents look into few of them.

use crate::cluster::{Cluster, Session, Shape};
use crate::http::started;

/// Order n has four events on day n / 10, so there are 60 chunks. Customer 3 has an order in each.
async fn fill(session: &Session) {
    let sql = "CREATE TABLE orders AS SELECT n AS id, n % 10 AS customer FROM generate_series(0, 599) n;
        CREATE TABLE steps AS SELECT n AS step FROM generate_series(0, 3) n;
        CREATE TABLE events (time timestamptz NOT NULL, id int, step int);
        SELECT create_hypertable('events', 'time', chunk_time_interval => interval '1 day');
        ALTER TABLE events SET (timescaledb.compress, timescaledb.compress_orderby = 'id, time');
        INSERT INTO events SELECT to_timestamp(id * 8640 + step), id, step FROM orders, steps";
    session.run(sql).await;
    session.run("SELECT count(compress_chunk(c)) FROM show_chunks('events') c").await;
    session.run("ANALYZE").await;
}

/// The number after each `label` in the lines of the plan that have `part`.
async fn counts(session: &Session, sql: &str, part: &str, label: &str) -> Vec<usize> {
    let plan = session.lines(&format!("EXPLAIN (ANALYZE, COSTS OFF) {sql}")).await;
    let numbers = plan.iter().filter(|line| line.contains(part)).filter_map(|line| line.split_once(label));
    numbers.filter_map(|(_, rest)| rest.split(' ').next()?.parse::<usize>().ok()).collect()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn exists_over_joins_stops_after_its_first_match() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    fill(&session).await;
    for joins in ["JOIN orders USING (id)", "JOIN orders USING (id) JOIN steps USING (step)"] {
        let sql = format!("SELECT EXISTS (SELECT FROM events {joins} WHERE customer = 3 AND step > 1)");
        assert_eq!(session.value(&sql).await, "t");
        let read = counts(&session, &sql, "", "Read: chunks ").await;
        assert!(read.iter().all(|count| *count < 20), "{read:?} for {sql}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_repeated_search_for_old_ids_stops_asking_the_newest_chunks_first() {
    let (_cluster, session, port) = started().await;
    fill(&session).await;
    let last_step = async |id: u64| {
        session.number(&format!("SELECT step::bigint FROM events WHERE id = {id} ORDER BY time DESC LIMIT 1")).await
    };
    let mut before = 0;
    for id in 0..30 {
        if id == 20 {
            before = port.metric("seriatim_fragment_seconds_count");
        }
        assert_eq!(last_step(id).await, 3);
    }
    // The plain plan has a fragment for each of the two nodes, and the guesses have three more.
    let fragments_count = port.metric("seriatim_fragment_seconds_count") - before;
    assert!(fragments_count <= 30, "{fragments_count} fragments in ten runs");
    assert_eq!(last_step(599).await, 3);
}
