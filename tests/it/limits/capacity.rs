//! Many clients, many chunks, many updates of few rows. Each prints what it measured.
//!
//! They run short, unless `SERIATIM_FULL_SIZE` is set.

use crate::cluster::{Cluster, Member, Session, Shape, connect};
use futures::future::join_all;
use std::time::{Duration, Instant};

fn sized(short: i64, full: i64) -> i64 {
    if std::env::var_os("SERIATIM_FULL_SIZE").is_some() { full } else { short }
}

async fn timed<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let since = Instant::now();
    (work.await, since.elapsed())
}

/// Of so many runs.
async fn median(session: &Session, sql: &str, runs: usize) -> Duration {
    let mut times = Vec::new();
    for _ in 0..runs {
        times.push(timed(session.rows(sql)).await.1);
    }
    times.sort_unstable();
    times[runs / 2]
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs a large load"]
async fn as_many_clients_as_allowed_write_and_read_at_once_and_one_more_is_told() {
    const ROUNDS: i64 = 10;
    let clients = sized(100, 1_000);
    let cluster = Cluster::start_with(Shape::Processes, &["--connections-max", &clients.to_string()]).await;
    let mut sessions = vec![cluster.connect().await];
    sessions[0].run("CREATE TABLE t (time timestamptz NOT NULL, device integer, v integer)").await;
    sessions[0].run("SELECT create_distributed_hypertable('t', 'time', 'device')").await;
    for _ in 1..clients {
        sessions.push(cluster.connect().await);
    }
    let refused = connect(&cluster.config("postgres")).await.err().expect("one client too many");
    assert_eq!(refused.code().unwrap().code(), "53300");

    let work = sessions.iter().zip(0..).map(|(session, device)| async move {
        for round in 1..=ROUNDS {
            session.run(&format!("INSERT INTO t VALUES ('2024-01-01 00:00:{round}', {device}, {round})")).await;
            let sum = session.number(&format!("SELECT sum(v) FROM t WHERE device = {device}")).await;
            assert_eq!(sum, round * (round + 1) / 2);
        }
    });
    let (_, took) = timed(join_all(work)).await;
    assert_eq!(sessions[0].number("SELECT count(*) FROM t").await, clients * ROUNDS);
    println!("{clients} clients: {} statements in {took:?}, {} MiB", 2 * clients * ROUNDS, cluster.memory_mib());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_table_of_many_chunks_is_made_read_opened_again_and_dropped() {
    const AT_ONCE: i64 = 500;
    let chunks = sized(1_000, 10_000);
    let mut cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t (time timestamptz NOT NULL, v integer)").await;
    session.run("SELECT create_distributed_hypertable('t', 'time', chunk_time_interval => interval '1 hour')").await;
    let since = Instant::now();
    for first in (0..chunks).step_by(AT_ONCE as usize) {
        let hours = format!("generate_series({first}, {}) AS n", first + AT_ONCE - 1);
        session
            .run(&format!("INSERT INTO t SELECT timestamptz '2020-01-01' + n * interval '1 hour', n FROM {hours}"))
            .await;
    }
    let made = since.elapsed();
    assert_eq!(session.number("SELECT count(*) FROM show_chunks('t')").await, chunks);

    let (of_day, of_all) =
        ("SELECT sum(v) FROM t WHERE time >= '2020-01-02' AND time < '2020-01-03'", "SELECT sum(v) FROM t");
    assert_eq!(session.number(of_day).await, (24..48).sum::<i64>());
    let (day, all) = (median(&session, of_day, 21).await, median(&session, of_all, 3).await);
    let memory_mib = cluster.memory_mib();

    let members = [Member::Node(0), Member::Node(1), Member::Coordinator(0)];
    members.into_iter().for_each(|member| cluster.kill(member));
    let since = Instant::now();
    members.into_iter().for_each(|member| cluster.restart(member));
    let session = cluster.connect_after_recovery().await;
    assert_eq!(session.number(of_all).await, (0..chunks).sum::<i64>());
    let opened = since.elapsed();

    let (gone, dropped) = timed(session.rows("SELECT drop_chunks('t', older_than => timestamptz '2030-01-01')")).await;
    assert_eq!((gone.len() as i64, session.number("SELECT count(*) FROM t").await), (chunks, 0));
    println!(
        "{chunks} chunks: made in {made:?}, a day read in {day:?}, all in {all:?}, {memory_mib} MiB, \
         read after kill -9 in {opened:?}, dropped in {dropped:?}"
    );
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it keeps a cluster under load for a minute"]
async fn five_rows_stay_five_rows_however_often_they_are_updated() {
    const WRITERS: i64 = 5;
    let updates = sized(2_000, 100_000);
    let cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE hot (id integer PRIMARY KEY, n bigint)").await;
    session.run(&format!("INSERT INTO hot SELECT generate_series(1, {WRITERS}), 0")).await;
    let times = async || {
        let update = median(&session, "UPDATE hot SET n = n WHERE id = 1", 101).await;
        (median(&session, "SELECT * FROM hot", 101).await, update)
    };
    let before = times().await;
    let writer = async |id| {
        let session = cluster.connect().await;
        for _ in 0..updates / WRITERS {
            session.run(&format!("UPDATE hot SET n = n + 1 WHERE id = {id}")).await;
        }
    };
    join_all((1..=WRITERS).map(writer)).await;
    let after = times().await;
    assert_eq!(session.value("SELECT count(*), sum(n) FROM hot").await, format!("{WRITERS}|{updates}"));
    println!(
        "{updates} updates: a read and an update took {before:?} before, {after:?} after; logs {} KiB",
        cluster.log_bytes() >> 10
    );
}
