//! More queries at once than memory can finish. Nothing may spill, so a query that begins too early fails.

use super::overload::table;
use crate::cluster::{Cluster, Session, Shape};
use futures::future::join_all;
use std::time::{Duration, Instant};

const ROWS: u64 = 20_000;
const TIGHT: [&str; 4] = ["--query-memory-mib", "32", "--spill-mib", "0"];
/// The first keeps its groups on the coordinator, and the second on the nodes.
const GROUPS: [&str; 2] = [
    "SELECT sum(m) FROM (SELECT max(v) AS m FROM t GROUP BY pad) s",
    "SELECT sum(m) FROM (SELECT max(v) AS m FROM t GROUP BY device, pad) s",
];
const SUM: u64 = ROWS * (ROWS - 1) / 2;
const QUEUED: &str = "FROM pg_stat_activity WHERE wait_event = 'QueryQueue'";

async fn loaded(shape: Shape) -> (Cluster, Session) {
    let cluster = Cluster::start_with(shape, &TIGHT).await;
    let session = cluster.connect().await;
    table(&session, ROWS).await;
    (cluster, session)
}

async fn until_any(session: &Session, count: &str) {
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(60) {
        if session.number(count).await > 0 {
            return;
        }
    }
    panic!("{count} stays 0");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_burst_of_large_queries_is_answered() {
    let (cluster, _) = loaded(Shape::Processes).await;
    let sessions = join_all((0..30).map(|_| cluster.connect())).await;
    for sql in GROUPS {
        assert_eq!(join_all(sessions.iter().map(|session| session.value(sql))).await, vec![SUM.to_string(); 30]);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_waiting_query_can_be_cancelled_and_short_ones_pass_it() {
    const ENDLESS: &str = "SELECT max(n) FROM generate_series(1, 1000000000000) n";
    let (cluster, session) = loaded(Shape::Embedded).await;
    let sessions = join_all((0..14).map(|_| cluster.connect())).await;
    let watching = async {
        until_any(&session, &format!("SELECT count(*) {QUEUED}")).await;
        assert_eq!(session.value("SELECT k FROM t WHERE device = 1 AND v = 1").await, "1009");
        let impatient = cluster.connect().await;
        impatient.run("SET statement_timeout = '300ms'").await;
        assert_eq!(impatient.code(&format!("{ENDLESS} WHERE n > 0")).await, "57014");
        until_any(&session, &format!("SELECT count(*) / 14 FROM pg_stat_activity WHERE query = '{ENDLESS}'")).await;
        session.run(&format!("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query = '{ENDLESS}'")).await;
    };
    let (codes, ()) = tokio::join!(join_all(sessions.iter().map(|session| session.code(ENDLESS))), watching);
    assert_eq!(codes, ["57014"; 14]);
    assert_eq!(session.number(&format!("SELECT count(*) {QUEUED}")).await, 0);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn idle_cursors_and_waits_for_a_lock_do_not_keep_its_holder_out() {
    let (cluster, holder) = loaded(Shape::Embedded).await;
    holder.run("CREATE SEQUENCE drawn").await;
    holder.run("BEGIN; SELECT pg_advisory_xact_lock(1)").await;
    for number in 0..12 {
        holder.run(&format!("DECLARE c{number} CURSOR FOR SELECT v FROM t; FETCH 1 FROM c{number}")).await;
    }
    let sessions = join_all((0..20).map(|_| cluster.connect())).await;
    let locking = "SELECT nextval('drawn'), pg_advisory_xact_lock(v) FROM t WHERE v = 1";
    let holding = async {
        let blocked = "SELECT count(*) / 20 FROM pg_stat_activity WHERE wait_event = 'advisory'";
        until_any(&cluster.connect().await, blocked).await;
        assert_eq!(holder.value(GROUPS[0]).await, SUM.to_string());
        holder.run("COMMIT").await;
    };
    tokio::join!(join_all(sessions.iter().map(|session| session.run(locking))), holding);
    assert_eq!(holder.number("SELECT nextval('drawn')").await, 21, "no statement with effects has run twice");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_window_partition_may_exceed_query_memory_but_not_the_budget() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--query-memory-mib", "16", "--memory", "256MiB"]).await;
    let session = cluster.connect().await;
    let query = |window: &str| {
        format!(
            "SELECT sum(c), max(length(pad)) FROM (SELECT pad, count(pad) OVER ({window}) AS c \
             FROM (SELECT n, repeat('x', 200) || n AS pad FROM generate_series(0, 102399) n) r) s"
        )
    };
    // Window partitions end within batches, and exactly between them.
    for rows_count in [100, 4096] {
        let found = session.rows(&query(&format!("PARTITION BY n / {rows_count}"))).await;
        assert_eq!(found, [[Some((102_400 * rows_count).to_string()), Some("206".to_owned())]]);
    }
    assert_eq!(session.lines(&query("")).await, ["10485760000|206"]);
    for window in ["", "ROWS BETWEEN CURRENT ROW AND 200000 FOLLOWING"] {
        assert_eq!(session.code(&query(window).replace("200)", "4000)")).await, "53200", "{window}");
    }
}
