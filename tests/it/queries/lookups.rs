//! Questions about a few orders read few of their many chunks, and conditions on documents look into few of them.

use crate::cluster::{Cluster, Session, Shape};
use crate::http::started;
use dice::Dice;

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
    // Each node has 30 chunks, and each of its streams begins with one.
    let streams_count = std::thread::available_parallelism().map_or(2, usize::from);
    for joins in ["JOIN orders USING (id)", "JOIN orders USING (id) JOIN steps USING (step)"] {
        let sql = format!("SELECT EXISTS (SELECT FROM events {joins} WHERE customer = 3 AND step > 1)");
        assert_eq!(session.value(&sql).await, "t");
        let read = counts(&session, &sql, "", "Read: chunks ").await;
        assert!(read.iter().all(|count| *count < 15 + streams_count), "{read:?} for {sql}");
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

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_scan_rejects_documents_without_the_wanted_text_even_if_a_third_have_it() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let sql = "CREATE TABLE parcels (time timestamptz NOT NULL, doc jsonb);
        SELECT create_hypertable('parcels', 'time'); ALTER TABLE parcels SET (timescaledb.compress);
        INSERT INTO parcels SELECT to_timestamp(n), jsonb_build_object('n', n, 'to', (ARRAY['Oslo', 'Rome', 'Bern'])[1 + n % 3])
        FROM generate_series(1, 18000) n";
    session.run(sql).await;
    session.run("SELECT count(compress_chunk(c)) FROM show_chunks('parcels') c").await;
    for condition in ["doc ->> 'to' = 'Oslo'", r#"doc -> 'to' @> '"Rome"'"#, "doc -> 'to' ? 'Bern'"] {
        let sql = format!("SELECT count(*) FROM parcels WHERE {condition}");
        assert_eq!(session.number(&sql).await, 6000);
        assert_eq!(counts(&session, &sql, " on parcels", "rows=").await, [6000], "{condition}");
    }
}

const SCALARS: [&str; 12] =
    ["1", "1.0", "10", "-0.0", "1e1", "true", "null", r#""1""#, r#""""#, r#""\u00e9\/""#, r#""q\"\\""#, r#""\n""#];
/// As `->>` gives them.
const TEXTS: [&str; 12] = ["1", "1.0", "10", "0.0", "true", "null", "", "é/", "q\"\\", "\n", "a", "[1]"];

fn document(dice: &Dice, depth: usize) -> String {
    let inner = || document(dice, depth - 1);
    match if depth == 0 { 0 } else { dice.below(5) } {
        0 => dice.pick(&SCALARS).to_owned(),
        1 => format!("[{}]", inner()),
        2 => format!("[{}, {}]", inner(), inner()),
        3 => format!(r#"{{"a": {}}}"#, inner()),
        _ => format!(r#"{{"a": {}, "é/": {}}}"#, inner(), inner()),
    }
}

fn condition(dice: &Dice) -> String {
    let (whole, text) = (dice.pick(&["doc", "doc", "doc -> 'a'", "doc -> 0", "doc #> '{a,0}'"]), || dice.pick(&TEXTS));
    let member = dice.pick(&["->> 'a'", "->> 0", "#>> '{}'"]);
    match dice.below(5) {
        0 => format!("{whole} {member} = '{}'", text()),
        1 => format!("{whole} {member} IN ('{}', '{}')", text(), text()),
        2 => format!("{whole} ? '{}'", text()),
        3 => format!("{whole} @> '{}'", document(dice, dice.below(3))),
        _ => format!("{} OR {}", condition(dice), condition(dice)),
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn random_conditions_on_documents_answer_as_without_the_scan() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (fast, plain) = (cluster.connect().await, cluster.connect().await);
    plain.run("SET seriatim.disable_shortcuts = 'scan_predicates'").await;
    let sql = "CREATE TABLE docs (n int NOT NULL, doc jsonb);
        SELECT create_hypertable('docs', 'n', chunk_time_interval => 300); ALTER TABLE docs SET (timescaledb.compress)";
    fast.run(sql).await;
    for seed in dice::seeds(1) {
        let dice = Dice::for_purpose(seed, "documents");
        let rows = (0..600).map(|n| format!("({n}, '{}')", document(&dice, 3))).collect::<Vec<_>>().join(", ");
        fast.run(&format!("TRUNCATE docs; INSERT INTO docs VALUES {rows}, (0, NULL), (599, NULL)")).await;
        fast.run("SELECT compress_chunk(c) FROM show_chunks('docs', older_than => 300) c").await;
        for _ in 0..60 {
            let sql = format!("SELECT count(*), sum(n) FROM docs WHERE {}", condition(&dice));
            assert_eq!(fast.lines(&sql).await, plain.lines(&sql).await, "{sql}");
        }
    }
}
