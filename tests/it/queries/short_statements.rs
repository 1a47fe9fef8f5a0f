//! What a short statement costs when it comes again, in allocations and in wake-ups of threads.

use crate::cluster::{Cluster, Session, Shape};
use crate::http::started;
use std::collections::BTreeSet;

const TABLE: &str = "CREATE TABLE counters (id integer PRIMARY KEY, n integer, name text, seen timestamptz);
    INSERT INTO counters SELECT id, id, 'a' FROM generate_series(1, 100) id";
const READINGS: &str = "CREATE TABLE readings (time timestamptz NOT NULL, id integer, v integer, UNIQUE (id, time));
    SELECT create_hypertable('readings', 'time');
    ALTER TABLE readings SET (timescaledb.compress);
    INSERT INTO readings SELECT '2024-01-01', id, -id FROM generate_series(1, 100) id";
/// It is spread over both nodes.
const EVENTS: &str = "CREATE TABLE events (time timestamptz NOT NULL, id integer, v integer);
    SELECT create_hypertable('events', 'time', 'id');
    INSERT INTO events SELECT '2024-01-01', id, -id FROM generate_series(1, 2000) id";
const BROADCAST: &str = "SELECT v FROM counters c JOIN events e ON e.id = c.n WHERE c.id = $1";
const JOIN: &str = "SELECT b.n FROM counters a JOIN counters b ON b.id = a.n WHERE a.id = $1";
const GROUPS: &str = "SELECT sum(n)::integer FROM counters WHERE id = $1 GROUP BY name";
const SUBQUERY: &str = "SELECT n FROM counters WHERE id = (SELECT max(n) FROM counters WHERE id = $1)";
const SENT_RESULT: &str = "SELECT v FROM events WHERE id = (SELECT n FROM counters WHERE id = $1) AND v < $1";
const LISTED_RESULT: &str = "SELECT v * (SELECT n FROM counters WHERE id = $1) FROM events WHERE id <= 1 AND v < $1";
const GATHERED_RESULT: &str = "SELECT n FROM counters WHERE id = (SELECT -min(v) FROM events WHERE id <= $1)";
const SEAL: &str = "SELECT compress_chunk(chunk) FROM show_chunks('readings') chunk";
/// Until a statement has its cached plan, and is known to read little.
const FIRST_RUNS: u64 = 8;
const ROUNDS_MAX: usize = 200;
const RUNS: u64 = 4;

/// Fails unless `count` grows by at `most` so much in some round of `RUNS`. Background work and a busy machine disturb many rounds.
async fn check(session: &Session, sql: &str, count: impl Fn() -> u64, most: u64) {
    let statement = session.client.prepare(sql).await.unwrap();
    let run = async |times: u64| {
        for _ in 0..times {
            assert_eq!(session.client.execute(&statement, &[&7_i32]).await.unwrap(), 1, "{sql}");
        }
    };
    run(FIRST_RUNS).await;
    let mut seen = BTreeSet::new();
    for _ in 0..ROUNDS_MAX {
        let before = count();
        run(RUNS).await;
        // A thread that ends takes its count along.
        match count().checked_sub(before) {
            Some(grown) if grown <= most => return,
            grown => seen.extend(grown),
        }
    }
    panic!("{sql}: {RUNS} runs counted {seen:?}");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_short_statement_keeps_its_budget_of_allocations() {
    let (_cluster, session, port) = started().await;
    session.run(TABLE).await;
    session.run(EVENTS).await;
    for (sql, budget) in [
        ("SELECT $1::integer", 140),
        ("SELECT n FROM counters WHERE id = $1", 300),
        ("SELECT count(*), sum(n) FROM counters WHERE id < $1", 400),
        ("SELECT id FROM counters WHERE id > $1 ORDER BY n DESC, id LIMIT 1", 340),
        (JOIN, 500),
        (GROUPS, 500),
        (SUBQUERY, 700),
        (BROADCAST, 950),
        (SENT_RESULT, 1100),
        (LISTED_RESULT, 1200),
        (GATHERED_RESULT, 1400),
        ("UPDATE counters SET n = n + 1 WHERE id = $1", 470),
    ] {
        check(&session, sql, || port.allocations(), budget * RUNS).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_short_statement_wakes_only_the_thread_that_reads_it() {
    for shape in [Shape::Embedded, Shape::Processes] {
        let cluster = Cluster::start(shape).await;
        let session = cluster.connect().await;
        for sql in [TABLE, READINGS, SEAL] {
            session.run(sql).await;
        }
        for sql in [
            "SELECT $1::integer",
            "SELECT now(), $1 + 1",
            "SELECT * FROM counters WHERE id = $1",
            "SELECT n * 2 FROM counters WHERE id = $1 AND name = 'a' LIMIT 1",
            "SELECT upper(name) || n, n * 1.5 FROM counters WHERE id = $1",
            "SELECT v FROM readings WHERE id = $1",
            "SELECT EXISTS (SELECT FROM counters WHERE id = $1)",
            JOIN,
            GROUPS,
            SUBQUERY,
        ] {
            check(&session, sql, || cluster.wake_ups("query"), 0).await;
            if matches!(shape, Shape::Embedded) {
                check(&session, sql, || cluster.wake_ups("seriatim"), RUNS + 1).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_write_wakes_no_other_thread_before_its_commit() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for sql in [TABLE, READINGS, SEAL, "BEGIN"] {
        session.run(sql).await;
    }
    for sql in [
        "UPDATE counters SET n = n + 1 WHERE id = $1 RETURNING n",
        "UPDATE readings SET v = v + 1 WHERE id = $1 AND time = '2024-01-01'",
        "SELECT n FROM counters WHERE id = $1 + 1 FOR UPDATE",
    ] {
        check(&session, sql, || cluster.wake_ups("seriatim") + cluster.wake_ups("query"), RUNS + 1).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_short_statement_leaves_its_thread_to_read_the_disk() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (session, sql) = (cluster.connect().await, "SELECT v FROM readings WHERE id = $1");
    session.run(READINGS).await;
    let statement = session.client.prepare(sql).await.unwrap();
    let run = async || assert_eq!(session.client.query_one(&statement, &[&7_i32]).await.unwrap().get::<_, i32>(0), -7);
    for _ in 0..FIRST_RUNS {
        run().await;
    }
    session.run(SEAL).await;
    let before = cluster.wake_ups("query");
    for _ in 0..RUNS {
        run().await;
    }
    assert_ne!(cluster.wake_ups("query"), before);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn what_may_take_long_runs_on_the_query_threads_however_quick_it_has_been() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(TABLE).await;
    session.run("INSERT INTO counters VALUES (0, 7, repeat('a', 100000))").await;
    for sql in [
        "SELECT repeat(name, n) FROM counters WHERE id = $1",
        "SELECT n FROM counters WHERE id = $1 AND name ~ name",
        "SELECT count(*) FROM counters a JOIN counters b ON a.n + b.n = 9 WHERE a.id = $1",
        "SELECT count(*) FROM generate_series(1, $1::integer)",
        "SELECT length(upper(name)) FROM counters WHERE n = $1 AND id = 0",
    ] {
        let (statement, mut counts) = (session.client.prepare(sql).await.unwrap(), Vec::new());
        for _ in 0..3 * FIRST_RUNS {
            assert_eq!(session.client.execute(&statement, &[&7_i32]).await.unwrap(), 1, "{sql}");
            counts.push(cluster.wake_ups("query"));
        }
        assert!(counts.windows(1 + RUNS as usize).all(|round| round.first() != round.last()), "{sql}: {counts:?}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn what_a_statement_keeps_from_its_last_run_does_not_change_its_answer() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(TABLE).await;
    for _ in 0..FIRST_RUNS {
        let update = "UPDATE counters SET n = n + 1, seen = now() WHERE id = 7 RETURNING seen = now()";
        assert_eq!(session.value(update).await, "t");
    }
    let nested = "SELECT n FROM counters WHERE id = (SELECT max(n) + 1 FROM counters WHERE id = $1)";
    let sessions = (20..24).map(async |first: i32| {
        let session = cluster.connect().await;
        let statement = session.client.prepare(nested).await.unwrap();
        for id in (first..99).step_by(4) {
            assert_eq!(session.client.query_one(&statement, &[&id]).await.unwrap().get::<_, i32>(0), id + 1);
        }
    });
    futures::future::join_all(sessions).await;
    session.run("INSERT INTO counters SELECT id, id FROM generate_series(101, 30000) id").await;
    let statement = session.client.prepare("SELECT id, 1 / (n - 30000) FROM counters WHERE id <= $1").await.unwrap();
    // Each last run begins in place, and ends on the query threads.
    for (last, wanted) in [(29_999_i32, Ok(29_999)), (30_000, Err("22012".to_owned()))] {
        for _ in 0..FIRST_RUNS {
            assert_eq!(session.client.execute(&statement, &[&2_i32]).await.unwrap(), 2);
        }
        let count = session.client.execute(&statement, &[&last]).await;
        assert_eq!(count.map_err(|error| error.code().unwrap().code().to_owned()), wanted);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_moving_range_is_not_planned_for_each_run() {
    let (_cluster, session, port) = started().await;
    session.run(TABLE).await;
    session.run("UPDATE counters SET seen = timestamptz '2024-01-01' + id * interval '1 min'").await;
    let mut costs = Vec::new();
    for minute in 10..30 {
        let (end, before) = (format!("'2024-01-01 00:{minute}'"), port.allocations());
        let range = format!("seen > timestamptz {end} - interval '3 min' AND seen <= {end}::timestamptz");
        assert_eq!(session.number(&format!("SELECT sum(n) FROM counters WHERE {range}")).await, 3 * minute - 3);
        costs.push(port.allocations() - before);

        // The key must stay equal to its copy, which is NULL in the other set.
        let sets = format!("SELECT n > {minute} late FROM counters GROUP BY GROUPING SETS (n, (n > {minute}))");
        assert_eq!(session.number(&format!("SELECT count(*) FROM ({sets}) sets WHERE late")).await, 1);
    }
    assert!(2 * costs[10..].iter().min().unwrap() < *costs[..4].iter().min().unwrap(), "{costs:?}");
}

/// Runs it with each value, and compares its only column with the model's.
async fn compare(session: &Session, sql: &str, values: impl Iterator<Item = i32>, model: fn(i32) -> Vec<i32>) {
    let statement = session.client.prepare(sql).await.unwrap();
    for value in values {
        let rows = session.client.query(&statement, &[&value]).await.unwrap();
        assert_eq!(rows.iter().map(|row| row.get(0)).collect::<Vec<i32>>(), model(value), "{sql} with {value}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_kept_broadcast_has_the_rows_and_values_of_each_run() {
    let cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    for sql in [TABLE, EVENTS, "INSERT INTO counters SELECT id, id FROM generate_series(101, 1100) id"] {
        session.run(sql).await;
    }
    let sessions = (1..4)
        .map(async |first| compare(&cluster.connect().await, BROADCAST, (first..60).step_by(3), |id| vec![-id]).await);
    futures::future::join_all(sessions).await;
    // A join without keys broadcasts 1,000 rows at most.
    let sql = "SELECT sum(v)::integer FROM counters c JOIN events e ON e.id + c.n = 1101
        WHERE c.n % 2000 <= $1 AND e.v % 2000 <> $1 - 1101";
    compare(&session, sql, (2..12).chain([1050, 3, 4]), |last| vec![(1..last).map(|n| n - 1101).sum()]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_pipeline_answers_for_no_rows_for_few_and_for_too_many() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(TABLE).await;
    session.run("INSERT INTO counters SELECT id, id FROM generate_series(101, 700) id").await;
    let check = async |sql, model| compare(&session, sql, (0..12).rev().chain([150, 700, 5]), model).await;
    check("SELECT coalesce(sum(n), -1)::integer FROM counters WHERE id <= $1", |last| {
        vec![(1..=last).reduce(|a, b| a + b).unwrap_or(-1)]
    })
    .await;
    check("SELECT n + $1 FROM counters WHERE id <= $1 ORDER BY n DESC LIMIT 3 OFFSET 2", |last| {
        (1..=last).rev().skip(2).take(3).map(|n| n + last).collect()
    })
    .await;
    check("SELECT $1::integer FROM counters WHERE id <= $1 LIMIT 4 OFFSET 1", |last| {
        (1..last).take(4).map(|_| last).collect()
    })
    .await;
    check("SELECT n FROM counters WHERE id <= $1 AND n <> 3 AND 2 / (n - 3) > 0 ORDER BY n", |last| {
        (4..=last.min(5)).collect()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_pipeline_joins_and_groups_the_rows_of_each_run() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(TABLE).await;
    session.run("INSERT INTO counters SELECT id, id FROM generate_series(101, 700) id").await;
    let check = async |sql, model| compare(&session, sql, (0..12).rev().chain([150, 700, 5]), model).await;
    check(
        "SELECT coalesce(b.n, -1) FROM counters a LEFT JOIN counters b ON b.id = a.n - 3 WHERE a.id <= $1 ORDER BY a.id",
        |last| (1..=last).map(|id| if id > 3 { id - 3 } else { -1 }).collect(),
    )
    .await;
    check(
        "SELECT count(*)::integer FROM counters a JOIN counters b ON b.n % 2 = a.n % 2 WHERE a.id <= $1 AND b.id <= $1",
        |last| vec![(last / 2).pow(2) + (last - last / 2).pow(2)],
    )
    .await;
    // The keys of the join must not pass the limit.
    check(
        "SELECT b.id FROM counters a JOIN (SELECT id FROM counters WHERE id < 20 ORDER BY n LIMIT 5) b USING (id) WHERE a.n = $1",
        |id| (1..=5).filter(|first| *first == id).collect(),
    )
    .await;
    check("SELECT sum(n)::integer FROM counters WHERE id <= $1 GROUP BY nullif(n % 3, 0) ORDER BY min(n)", |last| {
        (1..=last.min(3)).map(|first| (first..=last).step_by(3).sum::<i32>()).collect()
    })
    .await;
    check("SELECT coalesce((SELECT n FROM counters WHERE id = $1 - 2), -1)", |id| {
        vec![if id > 2 { id - 2 } else { -1 }]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_kept_subquery_has_the_result_of_each_run() {
    let cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    for sql in [TABLE, EVENTS, "INSERT INTO counters SELECT id, id FROM generate_series(101, 1100) id"] {
        session.run(sql).await;
    }
    let sessions = (1..4).map(async |first| {
        let session = cluster.connect().await;
        // The last results are NULL.
        let ids = || (first..40).step_by(3).chain([5000, -1]);
        compare(&session, SENT_RESULT, ids(), |id| Vec::from_iter((1..=1100).contains(&id).then_some(-id))).await;
        compare(&session, GATHERED_RESULT, ids(), |id| Vec::from_iter((1..=1100).contains(&id).then_some(id))).await;
        compare(&session, LISTED_RESULT, (first..40).step_by(3), |id| vec![-id]).await;
        // One run has too many rows to broadcast, and the coordinator reads the result itself.
        let sql = "SELECT sum(v)::integer FROM counters c JOIN events e ON e.id + c.n = 1101
            WHERE c.n % 2000 <= $1 AND e.v % 2000 <> (SELECT n - 1101 FROM counters WHERE id = $1)";
        let lasts = (first + 1..30).step_by(3).chain([1050 + first, 3, 4]);
        compare(&session, sql, lasts, |last| vec![(1..last).map(|n| n - 1101).sum()]).await;
    });
    futures::future::join_all(sessions).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn kept_joins_groups_and_subqueries_have_the_snapshot_and_role_of_each_run() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (writer, past, other) = (cluster.connect().await, cluster.connect().await, cluster.connect().await);
    let policy = "CREATE ROLE other; GRANT SELECT ON counters, events TO other;
        ALTER TABLE counters ENABLE ROW LEVEL SECURITY; CREATE POLICY even ON counters USING (n % 2 = 0)";
    for sql in [TABLE, EVENTS, policy] {
        writer.run(sql).await;
    }
    other.run("SET ROLE other").await;
    past.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM counters").await;
    for (sql, sign) in [(JOIN, 1), (GROUPS, 1), (SUBQUERY, 1), (BROADCAST, -1), (SENT_RESULT, -1)] {
        let sessions = [&writer, &past, &other];
        let prepared = futures::future::try_join_all(sessions.map(|it| it.client.prepare(sql))).await.unwrap();
        let answer = async |at: usize| -> Vec<i32> {
            let rows = sessions[at].client.query(&prepared[at], &[&7_i32]).await.unwrap();
            rows.iter().map(|row| sign * row.get::<_, i32>(0)).collect()
        };
        for n in 20..32 {
            writer.run(&format!("UPDATE counters SET n = {n} WHERE id = 7")).await;
            let answers = futures::join!(answer(0), answer(1), answer(2));
            assert_eq!(answers, (vec![n], vec![7], Vec::from_iter((n % 2 == 0).then_some(n))), "{sql}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn fragments_that_arrive_together_wake_no_query_thread() {
    let cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    session.run(TABLE).await;
    let sql = "SELECT n FROM counters WHERE id = $1";
    let sessions = futures::future::join_all((0..4).map(|_| cluster.connect())).await;
    let statements = futures::future::try_join_all(sessions.iter().map(|it| it.client.prepare(sql))).await.unwrap();
    for _ in 0..ROUNDS_MAX {
        let before = cluster.wake_ups("query");
        let runs = sessions.iter().zip(&statements).map(async |(session, statement)| {
            for id in 1..=RUNS as i32 {
                assert_eq!(session.client.query_one(statement, &[&id]).await.unwrap().get::<_, i32>(0), id);
            }
        });
        futures::future::join_all(runs).await;
        if cluster.wake_ups("query") == before {
            return;
        }
    }
    panic!("each round woke a query thread");
}

/// Batches are planned for each run, so they allocate many times as often as a cached join or a cached lookup for one row.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_plan_for_one_outer_row_is_not_kept_for_many() {
    let (_cluster, session, port) = started().await;
    session.run(TABLE).await;
    session.run(EVENTS).await;
    let sql =
        "SELECT sum(v) FROM counters c, LATERAL (SELECT v FROM events WHERE id = c.n ORDER BY time DESC LIMIT 2) e
        WHERE c.id >= $1";
    let statement = session.client.prepare(sql).await.unwrap();
    let plan = session.lines(&format!("EXPLAIN {}", sql.replace("$1", "100"))).await.join("\n");
    assert!(plan.contains("(Apply)"), "{plan}");
    let fewest_allocations = async |first_id: i32| {
        let mut fewest = u64::MAX;
        for _ in 0..FIRST_RUNS {
            let before = port.allocations();
            let sum: i64 = session.client.query_one(&statement, &[&first_id]).await.unwrap().get(0);
            assert_eq!(sum, -(i64::from(first_id)..=100).sum::<i64>());
            fewest = fewest.min(port.allocations() - before);
        }
        fewest
    };
    let (for_one, for_all) = (fewest_allocations(100).await, fewest_allocations(1).await);
    assert!(for_all < 4 * for_one, "{for_all} allocations for all rows, and {for_one} for one");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_further_segment_with_a_few_rows_keeps_its_budget_of_allocations() {
    let (_cluster, session, port) = started().await;
    // Each of the ten chunks has 20 rows of a series, and each row has one of the five values.
    let table = "CREATE TABLE telemetry (device text, key integer, time integer NOT NULL, flag boolean, state text, count bigint,
            value float8, note text);
        SELECT create_hypertable('telemetry', 'time', chunk_time_interval => 10000);
        ALTER TABLE telemetry SET (timescaledb.compress, timescaledb.compress_segmentby = 'device, key');
        INSERT INTO telemetry SELECT 'device ' || n % 50, n % 5, n * 10, CASE n % 5 WHEN 0 THEN n % 3 = 0 END,
            CASE n % 5 WHEN 1 THEN 's' || n % 7 END, CASE n % 5 WHEN 2 THEN n END, CASE n % 5 WHEN 3 THEN sqrt(n) END,
            CASE n % 5 WHEN 4 THEN md5(n::text) END FROM generate_series(0, 9999) n";
    session.run(table).await;
    session.run("SELECT compress_chunk(chunk) FROM show_chunks('telemetry') chunk").await;
    // Otherwise the query of fewer chunks might run without operators.
    session.run("SET seriatim.disable_shortcuts = 'small_queries, pipelines'").await;
    for (order, budget) in [("", 280_u64), ("ORDER BY time DESC LIMIT 500", 320)] {
        let sql = format!("SELECT * FROM telemetry WHERE device = 'device 7' AND key = 2 AND time < $1 {order}");
        let (statement, mut least) = (session.client.prepare(&sql).await.unwrap(), [u64::MAX; 2]);
        let fits = |least: [u64; 2]| least[1] <= least[0] + 8 * budget;
        for round in 0..ROUNDS_MAX {
            let (side, before) = (round % 2, port.allocations());
            let chunks_count = [2, 10_i32][side];
            let rows_count = session.client.execute(&statement, &[&(chunks_count * 10_000)]).await.unwrap();
            least[side] = least[side].min(port.allocations() - before);
            assert_eq!(rows_count, 20 * chunks_count as u64);
            if round >= 2 * FIRST_RUNS as usize && fits(least) {
                break;
            }
        }
        assert!(fits(least), "{sql}: {least:?} allocations");
    }
}
