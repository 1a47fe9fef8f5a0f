//! UPDATE, DELETE and upsert by key: they answer as their queries do, and take one call to a node. A batch of them may name
//! a key several times.

use crate::cluster::{Cluster, Machines, Session, Shape, error_of};
use generators::budget::Budget;
use generators::connection::Connection;
use generators::pipelines::search_shortcuts;
use std::time::Duration;
use tokio_postgres::SimpleQueryMessage;

const TABLES: &str = "
    CREATE TYPE mood AS ENUM ('sad', 'glad');
    CREATE TABLE t (id integer PRIMARY KEY, n smallint NOT NULL CHECK (n < 100), name varchar(3) UNIQUE, note char(2),
        price numeric(5,2), free numeric, tags text[], doc jsonb, mood mood, seen timestamp(0), span interval);
    INSERT INTO t (id, n, name) VALUES (1, 1, 'a'), (2, 2, 'b'), (3, 3, NULL), (4, 4, 'd');
    ALTER TABLE t ADD COLUMN later integer DEFAULT 7;
    CREATE TABLE parent (id integer PRIMARY KEY, n integer);
    CREATE TABLE child (id uuid PRIMARY KEY, parent integer REFERENCES parent, n integer);
    INSERT INTO parent VALUES (1, 0);
    INSERT INTO child VALUES ('a0000000-0000-0000-0000-000000000000', 1, 0);
    CREATE TABLE m (time timestamptz, device bigint, v float8, PRIMARY KEY (device, time));
    SELECT create_hypertable('m', 'time', 'device');
    INSERT INTO m SELECT '2024-01-01 00:00Z'::timestamptz + d * interval '1 day', d % 3, d FROM generate_series(0, 9) d;
    CREATE TABLE files (id integer PRIMARY KEY, seen integer, size integer, body text CHECK (body ~ '^[a-z]'));
    INSERT INTO files VALUES (1, 0, -1, repeat('a', 100000)), (2, 0, 1, repeat('b', 100000));
    ALTER TABLE files ADD CHECK (size > 0) NOT VALID;
    CREATE TABLE ranked (id integer PRIMARY KEY, rank integer UNIQUE DEFERRABLE, n integer);
    INSERT INTO ranked VALUES (1, 1, 0), (2, 2, 0);
    GRANT SELECT (id), UPDATE (n) ON t TO guest";

/// One statement a line. Most come several times, because a statement that is known may travel with its commit.
const SCRIPT: &str = "UPDATE t SET n = n + 1 WHERE id = 1
    UPDATE t SET n = n + 1 WHERE id = 2
    UPDATE t SET n = n + 1 WHERE id = 3
    UPDATE t SET n = n + 1 WHERE id = 1
    UPDATE t SET n = n + 1 WHERE id = 9
    UPDATE t SET n = n + 1 WHERE id = 4294967297
    UPDATE t SET n = n + 1 WHERE id = NULL
    UPDATE t SET n = n + 1 WHERE id = 1.5
    UPDATE t SET n = n + 1 WHERE id = 1 AND id = 2
    UPDATE t SET n = n + 1 WHERE 1 = id AND n = 3 RETURNING *
    UPDATE t SET n = n + 1 WHERE id = 1 AND price > 0
    UPDATE t SET n = n + length(md5('a')) % 3 WHERE id = 7 % 5 RETURNING n
    UPDATE t SET n = n + 1 WHERE id = 1 / 0
    UPDATE t SET n = CASE WHEN n > 0 THEN n ELSE length(repeat('a', 2)) END WHERE id = abs(-1)
    UPDATE files SET seen = seen + 1 WHERE id = 1
    UPDATE files SET seen = seen + 1 WHERE id = 2
    UPDATE files SET seen = seen + length(body) WHERE id = 2 RETURNING seen, md5(body)
    UPDATE files SET body = '?' WHERE id = 2
    UPDATE ranked SET n = n + 1 WHERE id = 1
    UPDATE ranked SET rank = 2 WHERE id = 1
    INSERT INTO ranked VALUES (3, 2) ON CONFLICT (id) DO NOTHING
    BEGIN; SET CONSTRAINTS ALL DEFERRED; UPDATE ranked SET rank = 2 WHERE id = 1; UPDATE ranked SET rank = 1 WHERE id = 2; COMMIT
    BEGIN; SET CONSTRAINTS ALL DEFERRED; UPDATE ranked SET rank = 1 WHERE id = 1; UPDATE ranked SET n = 9 WHERE id = 1; COMMIT
    UPDATE t SET n = n * 30000 WHERE id = 1
    UPDATE t SET n = NULL WHERE id = 1
    UPDATE t SET n = n + 1 / 0 WHERE id = 9
    UPDATE t SET note = 'long' WHERE id = 9
    UPDATE t SET n = n + 20 WHERE name = 'b'
    UPDATE t SET n = n + 20 WHERE name = 'b'
    UPDATE t SET n = n + 20 WHERE name = 'b'
    UPDATE t SET n = n + 20 WHERE name = 'b'
    UPDATE t SET n = n + 20 WHERE name = 'b'
    SET TIME ZONE 'Asia/Tokyo'
    UPDATE t SET note = 'x', price = 1.005, free = 1.50, tags = '{a}', doc = '{\"b\":1, \"a\":2}', mood = 'sad' WHERE id = 1
    UPDATE t SET price = price / 3, free = free * n, tags = tags || name::text, doc = doc || '{}' WHERE id = 1 RETURNING *
    UPDATE t SET seen = '2024-01-01 00:00:00.7Z'::timestamptz, span = n * interval '1 day', later = later + 1 WHERE id = 1
    UPDATE t SET mood = greatest(mood, 'glad'), n = later, later = n WHERE id = 1 AND mood < 'glad' RETURNING *
    UPDATE t SET price = price + 1000 WHERE id = 1
    INSERT INTO t (id, n, price, tags) VALUES (5, 5, 2, '{b}') ON CONFLICT (id) DO UPDATE SET n = 0 RETURNING *, xmax = 0
    INSERT INTO t (id, n) VALUES (5, 6) ON CONFLICT (id) DO UPDATE SET n = t.n + excluded.n RETURNING *, xmax = 0
    INSERT INTO t (id, n) VALUES (5, 99) ON CONFLICT (id) DO UPDATE SET n = t.n + excluded.n
    INSERT INTO t (id, n) VALUES (5, 6) ON CONFLICT (id) DO UPDATE SET n = excluded.n WHERE excluded.n > t.n
    INSERT INTO t (id, n) VALUES (5, 6) ON CONFLICT (id) DO NOTHING
    INSERT INTO t (id, n, name) VALUES (6, 6, 'a') ON CONFLICT (id) DO NOTHING
    INSERT INTO t (id, n) VALUES (6, 6) ON CONFLICT (name) DO NOTHING
    BEGIN
    UPDATE t SET n = 0 WHERE id = 9
    SAVEPOINT s
    UPDATE t SET n = 50 WHERE id = 3
    UPDATE t SET n = n + 1, seen = now() WHERE id = 3 RETURNING n, seen = now()::timestamp(0)
    UPDATE t SET n = n + 50 WHERE id = 3
    ROLLBACK TO s
    DELETE FROM t WHERE id = 3 RETURNING *
    DELETE FROM t WHERE id = 3
    INSERT INTO t (id, n) VALUES (3, 33) ON CONFLICT (id) DO NOTHING
    INSERT INTO t (id, n) VALUES (3, 30) ON CONFLICT (id) DO UPDATE SET n = excluded.n WHERE excluded.n > t.n
    INSERT INTO m VALUES ('2026-01-01', 0, 1) ON CONFLICT (device, time) DO UPDATE SET v = m.v + 1 RETURNING v
    INSERT INTO m VALUES ('2026-01-01', 0, 1) ON CONFLICT (device, time) DO UPDATE SET v = m.v + 1 RETURNING v
    COMMIT
    INSERT INTO child VALUES ('b0000000-0000-0000-0000-000000000000', 2, 0) ON CONFLICT (id) DO UPDATE SET n = 1
    INSERT INTO child VALUES ('a0000000-0000-0000-0000-000000000000', 2, 0) ON CONFLICT (id) DO UPDATE SET n = 1
    UPDATE child SET n = n + 1 WHERE id = 'A0000000000000000000000000000000' RETURNING *
    UPDATE child SET parent = 2 WHERE id = 'a0000000-0000-0000-0000-000000000000'
    DELETE FROM parent WHERE id = 1
    CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS SELECT time_bucket('1 day', time), sum(v) FROM m GROUP BY 1
    UPDATE m SET v = v + 0.5 WHERE device = 1 AND time = '2024-01-02 09:00'
    DELETE FROM m WHERE device = 2 AND time = '2024-01-09 09:00'
    INSERT INTO m VALUES ('2024-01-04 10:00', 0, 10) ON CONFLICT DO NOTHING
    INSERT INTO m VALUES ('2025-01-01', 0, 10) ON CONFLICT DO NOTHING
    CALL refresh_continuous_aggregate('daily', NULL, NULL)
    SELECT * FROM daily ORDER BY 1
    SET ROLE guest
    UPDATE t SET n = 8 WHERE id = 4
    UPDATE t SET n = n + 1 WHERE id = 4
    DELETE FROM t WHERE id = 4
    RESET ROLE; ALTER TABLE t ENABLE ROW LEVEL SECURITY; SET ROLE guest
    UPDATE t SET n = 9 WHERE id = 4
    RESET ROLE
    SELECT * FROM t ORDER BY id";

async fn answer(session: &Session, statement: &str) -> String {
    let shown = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => format!("{:?}", (0..row.len()).map(|at| row.get(at)).collect::<Vec<_>>()),
        SimpleQueryMessage::CommandComplete(count) => count.to_string(),
        _ => String::new(),
    };
    match session.client.simple_query(statement).await {
        Ok(messages) => messages.iter().map(shown).collect(),
        Err(error) => format!("{:?}", error_of(&error)),
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn writes_by_key_answer_as_their_queries_do() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (admin, mut sessions) = (cluster.connect().await, Vec::new());
    admin.run("CREATE ROLE guest").await;
    for (database, replicas, push_down) in [("queried", 1, "off"), ("single", 1, "on"), ("replicated", 2, "on")] {
        admin.run(&format!("CREATE DATABASE {database}")).await;
        let session = crate::cluster::connect(&cluster.config(database)).await.unwrap();
        session.run(&format!("SELECT seriatim.set_default_replication_factor({replicas})")).await;
        session.run(&format!("{TABLES}; SET enable_partitionwise_aggregate = {push_down}")).await;
        sessions.push(session);
    }
    for statement in SCRIPT.lines() {
        let expected = answer(&sessions[0], statement).await;
        for session in &sessions[1..] {
            assert_eq!(answer(session, statement).await, expected, "{statement}");
        }
    }
    crate::replicas::verify_all(&sessions[2]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_first_write_that_has_waited_in_vain_can_be_rolled_back() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (holder, waiter) = (cluster.connect().await, cluster.connect().await);
    holder.run("CREATE TABLE t (id integer PRIMARY KEY, n integer); INSERT INTO t VALUES (1, 0), (2, 0)").await;
    holder.run("BEGIN; UPDATE t SET n = 1 WHERE id = 1").await;
    for condition in ["id = 1", "id < 2"] {
        waiter.run("BEGIN; SAVEPOINT s; SET LOCAL lock_timeout = '10ms'").await;
        assert_eq!(waiter.code(&format!("DELETE FROM t WHERE {condition}")).await, "55P03");
        waiter.run("ROLLBACK TO s; UPDATE t SET n = n + 1 WHERE id = 2; COMMIT").await;
    }
    assert_eq!(waiter.number("SELECT sum(n) FROM t").await, 2);
}

/// Of all three data nodes, without votes and commits.
fn calls(machines: &Machines) -> u64 {
    (0..3).map(|machine| machines.metric(machine, "node_calls_total")).sum()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_write_by_key_takes_one_call_before_the_votes() {
    let mut machines = Machines::on_loopback(&["--election-timeout", "3s"]);
    machines.start_founders().await;
    let session = machines.until((0..3).find(|machine| !machines.leads(*machine)).unwrap(), Machines::THREE_UP).await;
    // With one replica, all runs after the first travel with their commits.
    for (replicas, expected) in [(2, 5), (1, 1)] {
        session.run(&format!("SELECT seriatim.set_default_replication_factor({replicas})")).await;
        session.run("CREATE TABLE t (id integer PRIMARY KEY, n integer CHECK (n > 0), seen timestamptz)").await;
        session.run("INSERT INTO t VALUES (1, 1), (2, 1)").await;
        for (sql, sum) in [
            ("INSERT INTO t VALUES ($1, 1) ON CONFLICT (id) DO UPDATE SET n = t.n + excluded.n", 7),
            ("UPDATE t SET n = n + 1, seen = now() WHERE id = $1", 12),
            ("DELETE FROM t WHERE id = $1", 0),
        ] {
            let (statement, before) = (session.client.prepare(sql).await.unwrap(), calls(&machines));
            for id in 1..=5_i32 {
                assert_eq!(session.client.execute(&statement, &[&id]).await.unwrap(), 1);
            }
            assert_eq!(calls(&machines) - before, expected, "{sql} with {replicas} replicas");
            assert_eq!(session.number("SELECT coalesce(sum(n), 0) FROM t").await, sum);
            let missed = session.client.execute(&statement, &[&-1_i32]).await.unwrap();
            assert_eq!(missed, session.run("DELETE FROM t WHERE id < 0").await, "only the upsert has a row");
            // A session that has guessed wrong does not guess for some statements.
            for _ in 0..8 {
                session.run("SELECT").await;
            }
        }
        session.run("DROP TABLE t").await;
    }

    let columns = (0..300).map(|at| format!(", c{at} integer")).collect::<String>();
    session.run(&format!("CREATE TABLE t (id integer PRIMARY KEY, n integer, body text{columns})")).await;
    session.run("BEGIN; INSERT INTO t VALUES (1, 0, repeat('x', 100000))").await;
    for sql in [
        "UPDATE t SET n = n + 1 WHERE id = 3 - 2",
        "INSERT INTO t VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET n = excluded.n WHERE t.n < excluded.n",
    ] {
        let before = calls(&machines);
        session.run(sql).await;
        assert_eq!(calls(&machines) - before, 1, "{sql}, of a wide and large row in a new chunk");
    }
}

const REPEATED_TABLES: &str = "
    CREATE TABLE owners (id integer PRIMARY KEY);
    INSERT INTO owners VALUES (1), (2);
    CREATE TABLE t (id integer UNIQUE, n integer NOT NULL CHECK (n < 100), owner integer REFERENCES owners, tag varchar(2),
        twice integer GENERATED ALWAYS AS (n * 2) STORED);
    INSERT INTO t VALUES (1, 5, 1), (2, 5, 1);
    CREATE TABLE bare (id numeric PRIMARY KEY, n integer NOT NULL)";

/// Each statement runs once for each pair of a key and a value. `-` is NULL. Where a value is bad, a later one replaces it.
const REPEATED: [(&str, &str); 14] = [
    (
        "INSERT INTO t VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET n = t.n + excluded.n RETURNING *, xmax = 0",
        "3:1 1:2 3:3 -:4 1:5 -:6 3:7",
    ),
    (
        "INSERT INTO t VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET n = excluded.n WHERE t.n <= excluded.n",
        "2:1 4:3 1:50 4:2 2:4 1:40 4:3 1:51",
    ),
    (
        "INSERT INTO t VALUES ($1, 1), ($2, 2) ON CONFLICT (id) DO UPDATE SET n = t.n + 1 RETURNING id, n",
        "5:1 1:5 6:5 2:1",
    ),
    ("INSERT INTO t VALUES ($1, 1), ($2, 2) ON CONFLICT (id) DO UPDATE SET n = t.n + 1", "5:1 1:5 6:6 2:1"),
    ("UPDATE t SET n = n + $2 WHERE id = $1", "2:1 2:95 2:-95 2:1"),
    ("UPDATE t SET n = twice - $2 WHERE id = $1 RETURNING n", "2:1 2:2 2:3 2:4"),
    ("UPDATE t SET n = n + 6 / $2 WHERE id = $1 AND n < 20 RETURNING twice", "3:1 9:1 3:1 4:2 3:1 4:3"),
    ("UPDATE t SET owner = $2 WHERE id = $1", "1:2 1:3 1:1 2:2"),
    ("UPDATE t SET owner = $2 WHERE id = $1", "1:2 2:1 1:2 2:1"),
    ("UPDATE t SET tag = $2::int + n WHERE id = $1", "4:1 4:99 4:2 4:3"),
    ("DELETE FROM t WHERE id = $1 AND n > $2 RETURNING id", "1:99 3:0 1:0 3:0 1:0"),
    (
        "INSERT INTO bare VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET n = bare.n * 10 + excluded.n",
        "1.0:1 1:2 1.00:3 2:4",
    ),
    ("INSERT INTO bare VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET n = 0", "1:1 1:- 1:2 1:3"),
    ("INSERT INTO bare VALUES ($1, 0) ON CONFLICT (id) DO UPDATE SET n = $2", "1:1 1:- 1:2 1:3"),
];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_batch_that_repeats_keys_answers_as_its_statements_do() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let answers = |schema: &str, disabled: &str| {
        let mut client = Connection::open(&cluster.sql_addr().into(), "postgres").unwrap();
        client.run(&format!("CREATE SCHEMA {schema}; SET search_path = {schema}; {REPEATED_TABLES}"));
        client.run(&format!("SET seriatim.disable_shortcuts = '{disabled}'"));
        REPEATED.map(|(sql, pairs)| {
            client.parse("", sql);
            for pair in pairs.split(' ') {
                let values = pair.split(':').map(|value| (value != "-").then(|| value.to_owned()));
                client.execute("", &values.collect::<Vec<_>>());
            }
            client.sync();
            let reply = client.poll(Duration::from_secs(120)).unwrap();
            let results = reply.results.into_iter().map(|result| (result.tag, result.rows)).collect::<Vec<_>>();
            (
                sql,
                results,
                reply.error,
                client.run("SELECT * FROM t ORDER BY id, n; SELECT * FROM bare ORDER BY id").rows,
            )
        })
    };
    let (batched, plain) = tokio::task::block_in_place(|| (answers("a", ""), answers("b", "pipelined_inserts")));
    batched.iter().zip(&plain).for_each(|(batched, plain)| assert_eq!(batched, plain));
    let codes = plain.iter().filter_map(|(_, _, error, _)| Some(error.as_ref()?.code.as_str()));
    assert_eq!(codes.collect::<Vec<_>>(), ["21000", "23514", "23503", "22001", "23502", "23502"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_batch_that_repeats_keys_locks_the_rows_that_it_leaves() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let other = cluster.connect().await;
    other.run("CREATE TABLE t (id integer PRIMARY KEY, n integer); INSERT INTO t VALUES (1, 9)").await;
    let _open = tokio::task::block_in_place(|| {
        let mut client = Connection::open(&cluster.sql_addr().into(), "postgres").unwrap();
        client.run("BEGIN");
        client.parse(
            "",
            "INSERT INTO t VALUES (1, $1) ON CONFLICT (id) DO UPDATE SET n = excluded.n WHERE t.n < excluded.n",
        );
        (0..5).for_each(|n| client.execute("", &[Some(n.to_string())]));
        client.sync();
        assert_eq!(client.receive().unwrap().tags, ["INSERT 0 0"; 5]);
        client
    });
    assert_eq!(other.code("SELECT * FROM t FOR UPDATE NOWAIT").await, "55P03");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn random_pipelines_answer_as_their_statements_do() {
    let cluster = Cluster::start(Shape::Embedded).await;
    tokio::task::block_in_place(|| search_shortcuts(&cluster.sql_addr().into(), Budget::from_environment(4)));
}
