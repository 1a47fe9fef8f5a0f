//! Continuous aggregates: what is read, and what holds while others write, refresh and die. Their statements one by one are in
//! `tests/slt/management/ts_continuous.slt`; `model` compares random histories with a model, and `laws` tries the partials of many calls.

mod deletes;
pub mod finished;
mod imported;
mod laws;
mod model;
mod offsets;
mod row_security;
mod unchanged;
mod upgraded;

use crate::cluster::{Cluster, Member, Session, Shape, connect, scratch_dir, until_true};
use crate::writing::locks::{begun, until_one_waits};
use std::cell::Cell;

const REFRESH: &str = "CALL refresh_continuous_aggregate('hourly', NULL, NULL)";

/// 14,400 rows of ten days, each with a 1.
async fn filled(shape: Shape) -> (Cluster, Session) {
    let cluster = Cluster::start(shape).await;
    let session = cluster.connect().await;
    for statement in [
        "CREATE TABLE raw (time timestamptz NOT NULL, device integer, v float)",
        "SELECT create_distributed_hypertable('raw', 'time', 'device')",
        "INSERT INTO raw SELECT timestamptz '2024-01-01' + n * interval '1 minute', n % 4, 1 FROM generate_series(0, 14399) n",
        "CREATE MATERIALIZED VIEW hourly WITH (timescaledb.continuous) AS
         SELECT time_bucket('1 hour', time) AS hour, device, count(*) AS n, avg(v) FROM raw GROUP BY 1, 2",
    ] {
        session.run(statement).await;
    }
    (cluster, session)
}

/// What EXPLAIN says about aggregates.
async fn explained(session: &Session, query: &str) -> String {
    let lines = session.lines(&format!("EXPLAIN {query}")).await;
    lines.iter().filter_map(|line| line.trim().strip_prefix("Continuous Aggregate: ")).collect()
}

/// The other series are on a node that is down, so a refresh that read them would fail.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_refresh_reads_only_the_series_that_changed() {
    let (mut cluster, session) = filled(Shape::Processes).await;
    let daily = "SELECT time_bucket('1 day', hour) AS day, device, sum(n) AS n FROM hourly GROUP BY 1, 2";
    session.run(&format!("CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS {daily}")).await;
    let plan = session.lines("EXPLAIN SELECT * FROM raw WHERE device = 1").await.concat();
    let other = Member::Node(usize::from(plan.contains("dn1")));
    cluster.kill(other);
    session.run("INSERT INTO raw SELECT time, 1, 3 FROM raw WHERE device = 1").await;
    session.run("DELETE FROM raw WHERE device = 1 AND time < '2024-01-02'").await;
    session.run(&REFRESH.replace("hourly", "daily")).await;
    session.run(REFRESH).await;
    cluster.restart(other);
    let session = cluster.connect_after_recovery().await;

    // No committed row tells of the series that this refresh has counted.
    session
        .run(&format!(
            "BEGIN; INSERT INTO raw VALUES ('2024-01-05', 9, 1); {REFRESH}; DELETE FROM raw WHERE device = 9; COMMIT"
        ))
        .await;
    session.run(REFRESH).await;
    for view in ["hourly", "daily"] {
        session.run(&format!("ALTER MATERIALIZED VIEW {view} SET (timescaledb.materialized_only)")).await;
        let counts = session.lines(&format!("SELECT sum(n) FROM {view} GROUP BY device ORDER BY device")).await;
        assert_eq!(counts, ["3600", "6480", "3600", "3600"], "{view}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn raw_rows_are_read_only_where_they_changed() {
    let (mut cluster, session) = filled(Shape::Processes).await;
    let daily = "SELECT time_bucket('1 day', time), sum(v) FROM raw GROUP BY 1";
    assert_eq!(explained(&session, daily).await, "hourly (partials only)");
    session
        .run("INSERT INTO raw VALUES ('2024-01-02 10:30', 1, 1); DELETE FROM raw WHERE time = '2024-01-09 07:30'")
        .await;
    assert_eq!(explained(&session, daily).await, "hourly (partials; buckets from raw rows: 2)");
    assert!(explained(&session, "SELECT max(v) FROM raw").await.starts_with("hourly is not used: it does not store"));
    session.run("SET seriatim.use_continuous_aggregates = exact").await;
    assert!(explained(&session, daily).await.starts_with("hourly is not used"));
    assert!(explained(&session, "SELECT count(*) FROM raw").await.contains("(partials"));
    session.run("SET seriatim.use_continuous_aggregates = off").await;
    assert_eq!(explained(&session, "SELECT count(*) FROM raw").await, "");

    // A new leader learns which chunks have changed: one of a week.
    session.run(REFRESH).await;
    session.run("INSERT INTO raw VALUES ('2024-01-09 10:30', 1, 1)").await;
    cluster.kill_and_restart(Member::Coordinator(0));
    let session = cluster.connect_after_recovery().await;
    assert_eq!(session.value("SELECT sum(n) FROM hourly").await, "14401");
    until_true("a plan with partials", async || explained(&session, daily).await.contains("(partials")).await;
    assert_eq!(explained(&session, daily).await, "hourly (partials; buckets from raw rows: 168)");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn open_transactions_are_not_overlooked() {
    let (cluster, session) = filled(Shape::Embedded).await;
    let (writer, reader, total) = (cluster.connect().await, cluster.connect().await, "SELECT sum(n) FROM hourly");
    reader.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM raw").await;
    writer.run("BEGIN; INSERT INTO raw VALUES ('2024-01-02 10:30', 1, 1)").await;
    session.run("INSERT INTO raw VALUES ('2024-01-02 10:31', 1, 1)").await;
    session.run(REFRESH).await;
    assert_eq!(writer.value(total).await, "14402");
    assert_eq!(session.value(total).await, "14401");
    writer.run("COMMIT").await;
    assert_eq!(session.value(total).await, "14402");
    session.run(REFRESH).await;
    assert_eq!(reader.value(total).await, "14400");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn late_rows_and_retention_do_not_fail_each_other() {
    let (cluster, session) = filled(Shape::Embedded).await;
    let (written, drops) = (Cell::new(0_i64), Cell::new(0));
    let writers = futures::future::join_all((0..3).map(async |device| {
        let writer = cluster.connect().await;
        while drops.get() < 5 {
            writer.run(&format!("BEGIN; INSERT INTO raw VALUES ('2024-01-02', {device}, 1); COMMIT")).await;
            written.set(written.get() + 1);
        }
    }));
    let late_count = async || session.number("SELECT sum(n)::bigint - 14400 FROM hourly").await;
    let retention = async {
        let drop_old = "SELECT drop_chunks('raw', older_than => timestamptz '2024-01-05')";
        until_true("some late rows", async || written.get() >= 3).await;
        let before_drop = written.get();
        session.run(drop_old).await;
        let counted = late_count().await;
        assert!(counted >= before_drop, "{counted} of {before_drop} rows were counted");
        while drops.get() < 5 {
            let dropped = session.lines(drop_old).await;
            drops.set(drops.get() + usize::from(!dropped.is_empty()));
        }
        counted
    };
    let (_, counted) = tokio::join!(writers, retention);
    // The first drop has made their period history.
    assert_eq!(late_count().await, counted);
    assert!(counted < written.get());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_first_late_row_and_retention_do_not_fail_each_other() {
    let (mut cluster, _) = filled(Shape::Processes).await;
    // A new leader knows of no recent writes.
    cluster.kill_and_restart(Member::Coordinator(0));
    let (writer, session) = (cluster.connect_after_recovery().await, cluster.connect().await);
    writer.run("BEGIN; INSERT INTO raw VALUES ('2024-01-02', 1, 1)").await;
    let retention = begun(session, "SELECT drop_chunks('raw', older_than => timestamptz '2024-01-05')");
    until_one_waits(&writer).await;
    // Another writer passes once the first has turned out to be a long one.
    let other = cluster.connect().await;
    other.run("INSERT INTO raw VALUES ('2024-01-02', 2, 1)").await;
    writer.run("COMMIT").await;
    let (session, outcome) = retention.await.unwrap();
    assert_eq!(outcome, "");
    assert_eq!(writer.value("SELECT sum(n) FROM hourly").await, "14402");

    // In a transaction block, a late row waits for the commit. Its period is history by then.
    session.run("BEGIN; SELECT drop_chunks('raw', older_than => timestamptz '2024-03-01')").await;
    let late = begun(writer, "INSERT INTO raw VALUES ('2024-01-09', 1, 1)");
    until_one_waits(&other).await;
    session.run("COMMIT").await;
    assert_eq!(late.await.unwrap().1, "");
    assert_eq!(session.value("SELECT sum(n), (SELECT count(*) FROM raw) FROM hourly").await, "14402|1");
}

/// Writers count their rows in a plain table, in the same transaction. Those of device 9 only give retention something to drop.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for many restarts or elections"]
async fn every_snapshot_agrees_under_writes_refreshes_retention_and_deaths() {
    const READS_PER_LIFE: usize = 25;
    let (mut cluster, session) = filled(Shape::Processes).await;
    session.run("CREATE TABLE written AS SELECT 14400 AS n; CREATE MATERIALIZED VIEW plain AS SELECT 0 AS n").await;
    let write = "BEGIN; INSERT INTO raw SELECT timestamptz '2024-01-04' + random() ^ 0.25 * interval '7 days', n, 1 FROM generate_series(0, 2) n;
                 INSERT INTO raw VALUES ('2024-01-02', 9, 1); INSERT INTO written VALUES (3); COMMIT";
    let retention = "SELECT drop_chunks('raw', older_than => timestamptz '2024-01-05')";
    let statements =
        [write, write, REFRESH, REFRESH, retention, "REFRESH MATERIALIZED VIEW plain"].map(|sql| (sql, Cell::new(0)));
    let config = cluster.config("postgres");
    let others = futures::future::join_all(statements.iter().map(async |(statement, successes)| {
        loop {
            let Ok(session) = connect(&config).await else { continue };
            while session.try_rows(statement).await.is_ok() {
                successes.set(successes.get() + 1);
            }
        }
    }));
    let reads = async {
        for victim in cluster.members().into_iter().map(Some).chain([None]) {
            let session = cluster.connect_after_recovery().await;
            let is_awaited = || victim.is_none() && statements.iter().any(|(_, successes)| successes.get() == 0);
            for _ in (0..20 * READS_PER_LIFE).take_while(|read| *read < READS_PER_LIFE || is_awaited()) {
                let difference = "SELECT sum(n) - (SELECT sum(n) FROM written), (SELECT count(*) FROM plain) FROM hourly WHERE device < 9";
                assert_eq!(session.value(difference).await, "0|1");
            }
            if let Some(victim) = victim {
                cluster.kill_and_restart(victim);
            }
        }
    };
    tokio::select! { () = reads => {}, _ = others => {} }
    assert!(statements.iter().all(|(_, successes)| successes.get() > 0), "{statements:?}");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_backup_has_history_and_what_was_not_refreshed() {
    let ((source, session), dir) = (filled(Shape::Embedded).await, scratch_dir());
    session.run("SELECT drop_chunks('raw', older_than => timestamptz '2024-01-05')").await;
    // The first row is for a period that is history, and does not count.
    session.run("INSERT INTO raw VALUES ('2024-01-02', 1, 1), ('2024-01-09', 1, 1)").await;
    let (place, restored) = (dir.path().to_str().unwrap(), Cluster::start(Shape::Embedded).await);
    crate::backups::backup::run(&source, &[], &["backup", place]).unwrap();
    crate::backups::backup::run(&restored, &[], &["restore", place]).unwrap();
    let session = restored.connect().await;
    for _ in 0..2 {
        assert_eq!(session.value("SELECT sum(n), (SELECT count(*) FROM raw) FROM hourly").await, "14401|10082");
        session.run(REFRESH).await;
    }
}
