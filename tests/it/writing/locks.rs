//! Sessions that meet: on rows, tables and advisory locks. On a PostgreSQL the same holds (`SERIATIM_REFERENCE`).

use crate::cluster::{Cluster, Server, Session, Shape};
use std::time::{Duration, Instant};

async fn numbers(session: &Session, sql: &str) -> Vec<i64> {
    session.client.query(sql, &[]).await.unwrap().into_iter().map(|row| row.get(0)).collect()
}

/// Until another session of this database waits for a lock.
pub async fn until_one_waits(watcher: &Session) {
    let waiting = "SELECT count(*) FROM pg_locks AS l JOIN pg_stat_activity AS a ON a.pid = l.pid \
                   WHERE NOT l.granted AND a.datname = current_database()";
    while watcher.number(waiting).await == 0 {}
}

/// Runs the statement in a task of its own: the answer's SQLSTATE, empty for none.
pub fn begun(session: Session, sql: &'static str) -> tokio::task::JoinHandle<(Session, String)> {
    tokio::spawn(async move {
        let code = session.code(sql).await;
        (session, code)
    })
}

/// What it writes travels with its commit, where nobody could stop it any more.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_statement_that_is_alone_waits_for_others_and_can_be_stopped() {
    let server = Server::start().await;
    let (a, mut b) = (server.connect().await, server.connect().await);
    a.run("CREATE TABLE devices (id integer PRIMARY KEY, n bigint); INSERT INTO devices VALUES (1, 0)").await;
    let (update, insert) = ("UPDATE devices SET n = n + 1 WHERE id = 1", "INSERT INTO devices VALUES (2, 5)");
    let upsert = "INSERT INTO devices VALUES (2, 7) ON CONFLICT (id) DO UPDATE SET n = devices.n + excluded.n";
    a.run("BEGIN; UPDATE devices SET n = n + 10 WHERE id = 1; INSERT INTO devices VALUES (2, 0)").await;
    for statement in [update, insert, upsert] {
        b.run("SET statement_timeout = '200ms'").await;
        let since = Instant::now();
        assert_eq!(b.code(statement).await, "57014", "{statement}");
        assert_eq!(b.client.execute(statement, &[]).await.unwrap_err().code().unwrap().code(), "57014", "{statement}");
        assert!(since.elapsed() < Duration::from_secs(5), "{:?}", since.elapsed());
    }
    b.run("RESET statement_timeout").await;
    for (statement, expected) in [(update, ""), (insert, "23505"), (upsert, "")] {
        let waiting = begun(b, statement);
        until_one_waits(&a).await;
        a.run("COMMIT").await;
        let (back, code) = waiting.await.unwrap();
        assert_eq!(code, expected, "{statement}");
        a.run("BEGIN; UPDATE devices SET n = n WHERE id IN (1, 2)").await;
        b = back;
    }
    a.run("ROLLBACK").await;
    assert_eq!(numbers(&a, "SELECT n FROM devices ORDER BY id").await, [11, 7]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn of_two_that_wait_for_each_other_one_is_told_at_once() {
    let server = Server::start().await;
    let (a, b) = (server.connect().await, server.connect().await);
    a.run("CREATE TABLE accounts (id integer PRIMARY KEY, n bigint); INSERT INTO accounts VALUES (1, 0), (2, 0)").await;
    a.run("BEGIN; UPDATE accounts SET n = 1 WHERE id = 1").await;
    b.run("BEGIN; UPDATE accounts SET n = 2 WHERE id = 2").await;
    let since = Instant::now();
    let first = begun(a, "UPDATE accounts SET n = 1 WHERE id = 2");
    until_one_waits(&b).await;
    let second = b.code("UPDATE accounts SET n = 2 WHERE id = 1").await;
    b.run(if second.is_empty() { "COMMIT" } else { "ROLLBACK" }).await;
    let (a, first) = first.await.unwrap();
    a.run(if first.is_empty() { "COMMIT" } else { "ROLLBACK" }).await;
    let mut codes = [first.as_str(), second.as_str()];
    codes.sort_unstable();
    assert_eq!(codes, ["", "40P01"]);
    assert!(since.elapsed() < Duration::from_secs(5), "{:?}", since.elapsed());
    assert_eq!(numbers(&a, "SELECT DISTINCT n FROM accounts").await.len(), 1, "one of them changed both");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn locked_rows_stay_as_they_are_and_readers_are_never_kept() {
    let server = Server::start().await;
    let (a, b, c) = (server.connect().await, server.connect().await, server.connect().await);
    a.run("CREATE TABLE jobs (id bigint PRIMARY KEY, done boolean)").await;
    a.run("INSERT INTO jobs SELECT i, false FROM generate_series(1, 5) AS i").await;
    a.run("BEGIN").await;
    assert_eq!(numbers(&a, "SELECT id FROM jobs WHERE id <= 2 ORDER BY id DESC FOR UPDATE").await, [2, 1]);
    assert_eq!(b.number("SELECT count(*) FROM jobs").await, 5);
    assert_eq!(b.code("SELECT * FROM jobs WHERE id = 2 FOR UPDATE NOWAIT").await, "55P03");
    assert_eq!(b.code("SELECT * FROM jobs WHERE id = 3 FOR UPDATE NOWAIT").await, "");
    b.run("CREATE VIEW open_jobs AS SELECT id AS job FROM jobs WHERE NOT done").await;
    assert_eq!(b.code("SELECT * FROM open_jobs WHERE job = 2 FOR UPDATE NOWAIT").await, "55P03");
    assert_eq!(b.code("SELECT * FROM open_jobs WHERE job = 3 FOR UPDATE NOWAIT").await, "");
    let free = "SELECT id FROM jobs WHERE NOT done ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED";
    b.run("BEGIN").await;
    assert_eq!(numbers(&b, free).await, [3, 4]);
    assert_eq!(numbers(&c, free).await, [5]);
    b.run("SET lock_timeout = '100ms'; SAVEPOINT s").await;
    assert_eq!(b.code("UPDATE jobs SET done = true WHERE id = 1").await, "55P03");
    b.run("ROLLBACK TO s; UPDATE jobs SET done = true WHERE id = 3; COMMIT").await;
    let waiting = begun(b, "SET lock_timeout = 0; DELETE FROM jobs WHERE id = 1");
    until_one_waits(&c).await;
    assert!(!waiting.is_finished());
    a.run("COMMIT").await;
    let (b, found) = waiting.await.unwrap();
    assert_eq!(found, "");
    assert_eq!(numbers(&a, "SELECT id FROM jobs WHERE NOT done ORDER BY id").await, [2, 4, 5]);
    // Several may share a row, and none of them may change it then.
    a.run("BEGIN; SELECT * FROM jobs WHERE id = 2 FOR SHARE").await;
    b.run("BEGIN; SELECT * FROM jobs WHERE id = 2 FOR SHARE NOWAIT").await;
    assert_eq!(c.code("SELECT * FROM jobs WHERE id = 2 FOR UPDATE NOWAIT").await, "55P03");
    assert_eq!(c.code("SELECT count(*) FROM jobs FOR UPDATE").await, "0A000");
    assert_eq!(c.code("SELECT DISTINCT done FROM jobs FOR UPDATE").await, "0A000");
    a.run("COMMIT").await;
    b.run("DELETE FROM jobs WHERE id = 2; COMMIT").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn tables_and_numbers_are_locked_until_they_are_given_back() {
    let server = Server::start().await;
    let (a, b) = (server.connect().await, server.connect().await);
    a.run("CREATE TABLE t (a integer)").await;
    a.run("BEGIN; LOCK TABLE t IN SHARE ROW EXCLUSIVE MODE").await;
    assert_eq!(b.number("SELECT count(*) FROM t").await, 0);
    assert_eq!(b.code("BEGIN; LOCK TABLE t IN ROW EXCLUSIVE MODE NOWAIT").await, "55P03");
    b.run("ROLLBACK").await;
    let held = "SELECT count(*) FROM pg_locks WHERE locktype = 'relation' AND relation = 't'::regclass \
                AND mode = 'ShareRowExclusiveLock' AND granted";
    assert_eq!(b.number(held).await, 1);
    let waiting = begun(b, "INSERT INTO t VALUES (1)");
    until_one_waits(&a).await;
    assert!(!waiting.is_finished());
    a.run("COMMIT").await;
    let (b, found) = waiting.await.unwrap();
    assert_eq!((found.as_str(), a.number("SELECT count(*) FROM t").await), ("", 1));

    let took = async |session: &Session, call: &str| -> bool {
        session.client.query_one(&format!("SELECT {call}"), &[]).await.unwrap().get(0)
    };
    a.run("SELECT pg_advisory_lock(7)").await;
    assert!(took(&a, "pg_try_advisory_lock(7)").await && took(&a, "pg_advisory_unlock(7)").await);
    assert!(!took(&b, "pg_try_advisory_lock(7)").await && took(&b, "pg_try_advisory_lock(0, 7)").await);
    assert!(!took(&b, "pg_advisory_unlock(7)").await, "it is not its own");
    let waiting = begun(b, "SELECT pg_advisory_xact_lock(7)");
    until_one_waits(&a).await;
    assert!(!waiting.is_finished());
    // Whoever goes away gives up what it has.
    drop(a);
    let (b, found) = waiting.await.unwrap();
    assert_eq!(found, "");
    assert!(took(&b, "pg_try_advisory_xact_lock(7)").await);
    b.run("SELECT pg_advisory_unlock_all()").await;
    assert_eq!(b.number("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'").await, 0);
}

/// Rows on two data nodes, which all sessions change in one statement, and single ones in transactions of several.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn many_writers_of_the_same_rows_lose_nothing_and_see_no_error() {
    const SESSIONS: i64 = 4;
    const EACH: i64 = 12;
    let cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE acc (time timestamptz NOT NULL, k integer, n bigint, PRIMARY KEY (time, k))").await;
    session.run("SELECT create_distributed_hypertable('acc', 'time', 'k')").await;
    session.run("INSERT INTO acc SELECT timestamptz '2024-01-01' + i * interval '1 month', i, 0 FROM generate_series(1, 6) AS i").await;
    session
        .run("CREATE TABLE devices (id integer PRIMARY KEY, n bigint); INSERT INTO devices VALUES (0, 0), (1, 0)")
        .await;
    let mut workers = Vec::new();
    for worker in 0..SESSIONS {
        let session = cluster.connect().await;
        workers.push(tokio::spawn(async move {
            for turn in 0..EACH {
                session.run("UPDATE acc SET n = n + 1").await;
                session
                    .run(&format!("BEGIN; INSERT INTO acc VALUES ('2030-01-01', {}, 0)", 100 + worker * EACH + turn))
                    .await;
                session.run(&format!("UPDATE devices SET n = n + 1 WHERE id = {}; COMMIT", turn % 2)).await;
            }
        }));
    }
    for worker in workers {
        worker.await.unwrap();
    }
    assert_eq!(numbers(&session, "SELECT DISTINCT n FROM acc WHERE k < 100").await, [SESSIONS * EACH]);
    assert_eq!(numbers(&session, "SELECT n FROM devices").await, [SESSIONS * EACH / 2; 2]);
    assert_eq!(session.number("SELECT count(*) FROM acc WHERE k >= 100").await, SESSIONS * EACH);
}

/// More workers than the rows they prefer: all want the oldest job, and every job is worth a look by each.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn workers_that_skip_locked_jobs_take_each_exactly_once() {
    const JOBS: i64 = 120;
    let server = Server::start().await;
    let session = server.connect().await;
    session.run("CREATE TABLE jobs (id bigint PRIMARY KEY)").await;
    session.run(&format!("INSERT INTO jobs SELECT generate_series(1, {JOBS})")).await;
    let mut workers = Vec::new();
    for worker in 0..6 {
        let session = server.connect().await;
        workers.push(tokio::spawn(async move {
            let mut done = Vec::new();
            for turn in 0.. {
                session.run("BEGIN").await;
                let next = numbers(&session, "SELECT id FROM jobs ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED").await;
                let [id] = next[..] else { break };
                assert_eq!(session.run(&format!("DELETE FROM jobs WHERE id = {id}")).await, 1);
                // A job that is given back is there for the next look of this worker at the latest.
                let fails = (worker + turn) % 5 == 0;
                session.run(if fails { "ROLLBACK" } else { "COMMIT" }).await;
                done.extend((!fails).then_some(id));
            }
            session.run("COMMIT").await;
            done
        }));
    }
    let mut done = futures::future::try_join_all(workers).await.unwrap().concat();
    done.sort_unstable();
    assert_eq!(done, (1..=JOBS).collect::<Vec<_>>());
    assert_eq!(session.number("SELECT count(*) FROM jobs").await, 0);
}

/// Sessions queue at a row by its key. One that only named the key, or gave the row back, must not keep the others away.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_row_that_was_not_changed_or_was_given_back_is_free() {
    let server = Server::start().await;
    let (a, b) = (server.connect().await, server.connect().await);
    a.run("CREATE TABLE jobs (id bigint PRIMARY KEY, n bigint); INSERT INTO jobs VALUES (1, 0), (2, 0)").await;
    b.run("SET statement_timeout = '10s'").await;
    let harmless = [
        "UPDATE jobs SET n = 7 WHERE id = 1 AND n < 0",
        "SAVEPOINT s; UPDATE jobs SET n = 7 WHERE id = 1; ROLLBACK TO s",
        "SAVEPOINT s; SELECT id FROM jobs ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED; ROLLBACK TO s",
    ];
    for statements in harmless {
        a.run(&format!("BEGIN; {statements}")).await;
        let first = numbers(&b, "SELECT id FROM jobs ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED").await;
        assert_eq!(first, [1], "{statements}");
        assert_eq!(b.run("UPDATE jobs SET n = n + 1 WHERE id = 1").await, 1, "{statements}");
        a.run("COMMIT").await;
    }
    assert_eq!(numbers(&a, "SELECT n FROM jobs ORDER BY id").await, [3, 0]);
}

/// Only a shortage of write memory seals a row that an open transaction has removed.
async fn seal_third_row(session: &Session) {
    let place = "SELECT ctid::text FROM t WHERE id = 3";
    let (before, mut loads) = (session.value(place).await, 1..100);
    while session.value(place).await == before {
        let first = 1000 * loads.next().expect("the row is sealed");
        let ids = format!("generate_series({first}, {first} + 99) AS id");
        session.run(&format!("INSERT INTO t SELECT id, 0, repeat('x', 10000) FROM {ids}")).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_limited_cursor_skips_changed_rows_that_were_sealed_before_it_read_them() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--write-memory-mib", "16"]).await;
    let (a, b) = (cluster.connect().await, cluster.connect().await);
    a.run("CREATE TABLE t (id int PRIMARY KEY, n int, note text); INSERT INTO t SELECT generate_series(1, 99), 0")
        .await;
    a.run("BEGIN; DECLARE c CURSOR FOR SELECT id FROM t ORDER BY id LIMIT 2 FOR UPDATE").await;
    a.run("DELETE FROM t WHERE id BETWEEN 2 AND 90").await;
    seal_third_row(&b).await;
    assert_eq!(a.lines("FETCH ALL c").await, ["1", "91"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_cursor_skips_a_changed_row_that_another_had_updated_and_that_was_sealed() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--write-memory-mib", "16"]).await;
    let (a, b) = (cluster.connect().await, cluster.connect().await);
    a.run("CREATE TABLE t (id int PRIMARY KEY, n int, note text); INSERT INTO t SELECT generate_series(1, 5), 0").await;
    a.run("BEGIN; DECLARE c CURSOR FOR SELECT id, n FROM t WHERE id <= 5 ORDER BY id FOR UPDATE").await;
    b.run("UPDATE t SET n = 1 WHERE id BETWEEN 2 AND 4").await;
    a.run("DELETE FROM t WHERE id = 3; SAVEPOINT s; DELETE FROM t WHERE id = 4; ROLLBACK TO s").await;
    seal_third_row(&b).await;
    assert_eq!(a.lines("FETCH ALL c").await, ["1|0", "2|1", "4|1", "5|0"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_rollback_gives_a_cursor_back_a_row_that_was_sealed_meanwhile() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--write-memory-mib", "16"]).await;
    let (a, b) = (cluster.connect().await, cluster.connect().await);
    a.run("CREATE TABLE t (id int PRIMARY KEY, n int, note text); INSERT INTO t SELECT generate_series(1, 5), 0").await;
    a.run("BEGIN; DECLARE c CURSOR FOR SELECT id, n FROM t WHERE id <= 5 ORDER BY id FOR UPDATE").await;
    a.run("DELETE FROM t WHERE id = 4; SAVEPOINT s; UPDATE t SET n = 1 WHERE id = 3").await;
    seal_third_row(&b).await;
    b.run("UPDATE t SET n = 2 WHERE id = 1").await;
    assert_eq!(a.lines("FETCH c").await, ["1|2"]);
    a.run("ROLLBACK TO s").await;
    assert_eq!(a.lines("FETCH ALL c").await, ["2|0", "3|0", "5|0"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn skip_locked_does_not_try_each_held_row() {
    let (cluster, holder, port) = crate::http::started().await;
    holder.run("CREATE TABLE jobs AS SELECT generate_series(1, 1600)::bigint AS id").await;
    let (take, mut workers) = ("SELECT id FROM jobs ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED", Vec::new());
    let calls = || port.metric("seriatim_node_calls_total");
    for id in 1..=8 {
        let (worker, before) = (cluster.connect().await, calls());
        assert_eq!(worker.value(&format!("BEGIN; {take}")).await, id.to_string());
        assert_eq!(calls() - before, 2, "a scan and a lock");
        workers.push(worker);
    }
    holder.run("BEGIN; SELECT FROM jobs WHERE id BETWEEN 9 AND 1500 FOR UPDATE").await;
    let (worker, before) = (cluster.connect().await, calls());
    assert_eq!(worker.number(take).await, 1501);
    assert!(calls() - before <= 20, "{} calls", calls() - before);
}
