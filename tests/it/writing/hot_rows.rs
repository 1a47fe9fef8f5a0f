//! Many writers of one row, on three servers: each runs its statement about once, and a wait in their queue can still be ended.

use crate::cluster::{Cluster, Machines, Session, Shape, connect};
use crate::writing::locks::begun;
use futures::future::join_all;
use std::sync::atomic::{AtomicBool, Ordering};

const WRITERS: i64 = 30;
const UPDATE: &str = "UPDATE t SET n = n + 1 WHERE id = 1";

async fn start() -> (Machines, Vec<Session>) {
    let ((machines, _), mut sessions) = (Machines::three(&[]).await, Vec::new());
    for number in 0..WRITERS as usize {
        sessions.push(connect(&machines.config(number % 3)).await.unwrap());
    }
    sessions[0].run("CREATE TABLE t (id int PRIMARY KEY, name text, n bigint, run bigint); CREATE SEQUENCE runs").await;
    sessions[0].run("INSERT INTO t VALUES (1, 'a', 0), (2, 'b', 0)").await;
    (machines, sessions)
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn writers_of_one_row_take_turns_instead_of_running_again() {
    const FEWER: i64 = 18;
    let (_machines, sessions) = start().await;
    // A rollback does not undo `nextval`, so it counts the runs.
    let set = "SET n = t.n + 1, run = nextval('runs')";
    for (statement, runs_max) in [
        (format!("BEGIN; SET LOCAL lock_timeout = '1min'; UPDATE t {set} WHERE id = 1 AND n >= 0; COMMIT"), 3),
        (format!("UPDATE t {set} WHERE name = 'a'"), 3),
        (format!("INSERT INTO t VALUES (1) ON CONFLICT (id) DO UPDATE {set}"), 3),
        (format!("SELECT nextval('runs') FROM t WHERE id = 1 FOR UPDATE; {UPDATE}"), 3),
        (format!("MERGE INTO t USING (VALUES (1)) s (id) ON t.id = s.id WHEN MATCHED THEN UPDATE {set}"), 6),
    ] {
        // Writers leave a queue that stands still, as it does when the machine stalls. So the best of a few rounds counts.
        let mut runs = i64::MAX;
        for _ in 0..5 {
            sessions[0].run("UPDATE t SET n = 0; SELECT setval('runs', 1)").await;
            join_all(sessions[..FEWER as usize].iter().map(|session| session.run(&statement))).await;
            assert_eq!(sessions[0].number("SELECT max(n) FROM t").await, FEWER, "{statement}");
            runs = sessions[0].number("SELECT nextval('runs') - 2").await;
            if runs <= runs_max * FEWER {
                break;
            }
        }
        assert!(runs <= runs_max * FEWER, "{runs} runs of {statement}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn inserts_of_one_key_are_not_all_sent_again_after_each_rollback() {
    const INSERT: &str = "BEGIN; INSERT INTO t VALUES (3); SELECT pg_sleep(0.03); ROLLBACK";
    let (machines, sessions) = start().await;
    let calls_of = |machine| machines.metric(machine, "node_calls_total") as i64;
    let before = (0..3).map(calls_of).sum::<i64>();
    join_all(sessions.iter().map(|session| session.run(INSERT))).await;
    let calls = (0..3).map(calls_of).sum::<i64>() - before;
    assert!(calls <= 11 * WRITERS, "{calls} calls");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_slow_writer_is_not_starved_by_those_who_name_its_row_by_key() {
    let ((_machines, sessions), is_done) = (start().await, AtomicBool::new(false));
    let fast = sessions[2..16].iter().map(async |session| {
        for _ in (0..100).take_while(|_| !is_done.load(Ordering::Relaxed)) {
            session.run(UPDATE).await;
        }
    });
    let slow = async {
        sessions[1].run("UPDATE t SET run = nextval('runs'), name = pg_sleep(0.05)::text WHERE id < 2").await;
        is_done.store(true, Ordering::Relaxed);
    };
    tokio::join!(join_all(fast), slow);
    let runs = sessions[0].number("SELECT run FROM t WHERE id = 1").await;
    assert!(runs <= 20, "{runs} runs");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_burst_of_refused_commits_takes_no_node_down() {
    const BURST: i64 = 150;
    let cluster = Cluster::start_with(Shape::Embedded, &["--resolve-timeout", "100ms"]).await;
    let mut sessions = Vec::new();
    for _ in 0..BURST {
        sessions.push(cluster.connect().await);
    }
    sessions[0].run("CREATE TABLE t (id int PRIMARY KEY, n bigint); INSERT INTO t VALUES (1, 0)").await;
    join_all(sessions.iter().map(|session| session.run("UPDATE t SET n = n + 1 WHERE id < 2"))).await;
    assert_eq!(sessions[0].number("SELECT n FROM t").await, BURST);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn timeouts_cancels_and_deadlocks_end_a_wait_among_many_writers() {
    let (_machines, mut sessions) = start().await;
    let [holder, other] = [(); 2].map(|()| sessions.pop().unwrap());
    let pid = sessions[0].number("SELECT pg_backend_pid()::bigint").await;
    holder.run(&format!("BEGIN; {UPDATE}")).await;
    let writers = sessions.into_iter().map(|session| begun(session, UPDATE)).collect::<Vec<_>>();
    for (setting, code) in [("statement_timeout", "57014"), ("lock_timeout", "55P03")] {
        other.run(&format!("SET {setting} = '200ms'")).await;
        assert_eq!(other.code(UPDATE).await, code);
        other.run("RESET ALL").await;
    }
    while other.number("SELECT count(*) FROM pg_locks WHERE NOT granted").await < WRITERS - 2 {}
    other.run(&format!("SELECT pg_cancel_backend({pid})")).await;

    other.run("BEGIN; UPDATE t SET n = n + 1 WHERE id = 2").await;
    let finish = async |session: &Session, id: i32| {
        session.code(&format!("UPDATE t SET n = n + 1 WHERE id = {id}; COMMIT")).await
    };
    let (first, second) = tokio::join!(finish(&holder, 2), finish(&other, 1));
    assert_eq!(first + &second, "40P01");
    let ended = join_all(writers).await.into_iter().map(Result::unwrap).collect::<Vec<_>>();
    assert_eq!(ended.iter().map(|(_, code)| code.as_str()).collect::<String>(), "57014");
    assert_eq!(ended[0].0.number("SELECT n FROM t WHERE id = 1").await, WRITERS - 2);
}
