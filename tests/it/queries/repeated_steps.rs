//! Prepared statements with recursions and with subqueries that are no joins keep their plans. Each run still has its own values,
//! snapshot and policies.

use crate::cluster::{Cluster, Session, Shape};
use crate::http::started;
use tokio_postgres::Statement;
use tokio_postgres::types::Type;

/// The nodes up to 40 form a tree, and the others a chain. The events lie on both data nodes.
const TABLES: &str = "CREATE TABLE nodes (id integer PRIMARY KEY, parent integer, size integer);
    INSERT INTO nodes SELECT id, CASE WHEN id > 40 THEN id - 1 ELSE nullif((id + 1) / 3, 0) END, id % 5 FROM generate_series(1, 50) id;
    CREATE TABLE events (time bigint NOT NULL, node integer, v integer);
    SELECT create_hypertable('events', 'time', 'node', chunk_time_interval => 100);
    INSERT INTO events SELECT time, time % 50, time % 7 FROM generate_series(1, 150) time";

const ANCESTORS: &str = "WITH RECURSIVE t AS (SELECT * FROM nodes WHERE id = $1 UNION ALL
    SELECT n.* FROM t JOIN nodes n ON n.id = t.parent) SELECT string_agg(id || ':' || size, ' ' ORDER BY id) FROM t";
const NESTED: &str = "SELECT json_build_object('id', a.id, 'children', l.list)::text FROM nodes a LEFT JOIN LATERAL (
    SELECT json_agg(json_build_object('id', b.id, 'events', (SELECT json_agg(v ORDER BY time) FROM events WHERE node = b.id AND v < $1 % 4 + 3))
    ORDER BY b.id) AS list FROM nodes b WHERE parent = a.id) l ON true WHERE a.id = $1";

/// Each has one parameter, and gives one text.
const STATEMENTS: [&str; 7] = [
    ANCESTORS,
    NESTED,
    // The parameter is in the side that long runs keep.
    "WITH RECURSIVE t (id) AS (SELECT 45 UNION SELECT n.parent FROM t JOIN nodes n ON n.id = t.id AND n.id > $1)
     SELECT sum(id)::text FROM t",
    "WITH RECURSIVE t (id, total) AS (SELECT $1::integer, 0::bigint UNION ALL
     SELECT n.parent, total + (SELECT count(*) FROM events WHERE node < t.id AND v < $1 % 7) FROM t JOIN nodes n USING (id) WHERE n.id <= 40)
     SELECT max(total)::text FROM t",
    // Its outer rows are few or fill a batch, and one has a NULL.
    "SELECT sum((SELECT sum(v) FROM events WHERE node <= parent AND time > $1))::text FROM nodes WHERE id <= $1",
    "SELECT (WITH RECURSIVE t (id) AS (SELECT a.id UNION ALL SELECT n.id FROM t JOIN nodes n ON n.parent = t.id AND n.id < $1)
     SELECT count(*) FROM t)::text FROM nodes a WHERE a.id = 1 + $1 % 4",
    "WITH RECURSIVE t (n) AS (SELECT size FROM nodes WHERE id = 3 UNION ALL SELECT n + 1 FROM t WHERE n < $1) SELECT sum(n)::text FROM t",
];

const CHANGES: [&str; 4] = [
    "UPDATE nodes SET size = size + 1, parent = CASE WHEN id % 4 = 0 THEN 1 ELSE parent END WHERE id < 40",
    "INSERT INTO events SELECT time, time % 20, 1 FROM generate_series(290, 310) time",
    "BEGIN; DELETE FROM events WHERE node % 2 = 0; DELETE FROM nodes WHERE id = 5",
    "ROLLBACK; CREATE ROLE reader; GRANT SELECT ON nodes, events TO reader; ALTER TABLE events ENABLE ROW LEVEL SECURITY;
     ALTER TABLE nodes ENABLE ROW LEVEL SECURITY; CREATE POLICY some_nodes ON nodes USING (id <> 2);
     CREATE POLICY some_events ON events USING (v <> 3); SET ROLE reader",
];

async fn answer(session: &Session, statement: &Statement, value: i32) -> Option<String> {
    session.client.query_opt(statement, &[&value]).await.unwrap().and_then(|row| row.get(0))
}

/// Compares the answers to these values with those of new plans.
async fn compare(session: &Session, sql: &str, statement: &Statement, values: &[i32]) {
    let mut cached = Vec::new();
    for value in values {
        cached.push(answer(session, statement, *value).await);
    }
    session.run("SET seriatim.disable_shortcuts = 'plan_cache, pipelines, kept_sides'").await;
    for (value, cached) in values.iter().zip(cached) {
        assert_eq!(cached, answer(session, statement, *value).await, "{sql} with {value}");
    }
    session.run("RESET seriatim.disable_shortcuts").await;
}

/// The last runs of each statement are expected to be small.
async fn compare_all(shape: Shape, values: &[i32]) {
    let cluster = Cluster::start(shape).await;
    let session = cluster.connect().await;
    session.run(TABLES).await;
    let mut statements = Vec::new();
    for sql in STATEMENTS {
        let statement = session.client.prepare_typed(sql, &[Type::INT4]).await.unwrap();
        for value in [3, 4, 6, 7, 8] {
            answer(&session, &statement, value).await;
        }
        compare(&session, sql, &statement, values).await;
        statements.push((sql, statement));
    }
    for (at, change) in CHANGES.into_iter().enumerate() {
        session.run(change).await;
        for (sql, statement) in &statements {
            compare(&session, sql, statement, &values[at % values.len()..][..1]).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn each_run_has_its_own_values_and_rows() {
    compare_all(Shape::Embedded, &[2, 44, 13]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn each_run_has_its_own_values_and_rows_across_processes() {
    compare_all(Shape::Processes, &Vec::from_iter((0..52).map(|at| at * 19 % 52))).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn runs_at_the_same_time_share_no_rows() {
    let cluster = Cluster::start(Shape::Embedded).await;
    cluster.connect().await.run(TABLES).await;
    let sessions = (0..3).map(async |first: i32| {
        let session = cluster.connect().await;
        for id in (41 + first..=50).step_by(3) {
            let sql = ANCESTORS.replace("$1", &id.to_string());
            let path = [1, 4, 13].into_iter().chain(40..=id).map(|id| format!("{id}:{}", id % 5));
            assert_eq!(session.value(&sql).await, path.collect::<Vec<_>>().join(" "));
        }
    });
    futures::future::join_all(sessions).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_recursion_begins_at_the_time_of_its_run() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let sql = "WITH RECURSIVE t (at) AS (SELECT now() UNION ALL SELECT at + interval '1 hour' FROM t
        WHERE at < now() + $1 * interval '1 hour') SELECT max(at)::text FROM t";
    let statement = session.client.prepare_typed(sql, &[Type::INT4]).await.unwrap();
    for hours in 0..5 {
        session.run("BEGIN").await;
        let expected = session.value(&format!("SELECT now() + interval '{hours} hours'")).await;
        assert_eq!(answer(&session, &statement, hours).await, Some(expected));
        session.run("COMMIT").await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_run_allocates_for_its_steps_and_not_for_a_plan() {
    let (_cluster, session, port) = started().await;
    session.run(TABLES).await;
    let calendar = "WITH RECURSIVE t (n) AS (SELECT 1 UNION ALL SELECT greatest(n, 0) + 1 FROM t WHERE n < $1) SELECT count(*)::text FROM t";
    for (sql, value, budget) in [(ANCESTORS, 5, 8_000), (NESTED, 2, 12_000), (calendar, 200, 18_000)] {
        let (statement, mut costs) = (session.client.prepare_typed(sql, &[Type::INT4]).await.unwrap(), Vec::new());
        // Background work allocates too, so the least of several runs counts.
        for _ in 0..12 {
            let before = port.allocations();
            answer(&session, &statement, value).await;
            costs.push(port.allocations() - before);
        }
        assert!(costs.iter().any(|cost| *cost <= budget), "{sql}: {costs:?}");
    }
}
