//! Users' jobs as the scheduler runs them: at the same time, as their owners, and over a failover.

use crate::cluster::{Cluster, Member, Shape, binary, scratch_dir, until_true};
use crate::replicas::until;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn runs_that_a_failover_cuts_off_are_recorded_and_done_once() {
    let mut cluster = Cluster::start(Shape::Group).await;
    let session = cluster.connect().await;
    for statement in [
        "CREATE ROLE worker LOGIN; CREATE TABLE done (job integer, who text); GRANT ALL ON done TO worker",
        "CREATE PROCEDURE work(job integer, config jsonb) LANGUAGE plpgsql AS $$
         BEGIN INSERT INTO done VALUES (job, current_user); PERFORM pg_advisory_xact_lock_shared(1); END $$",
        "CREATE PROCEDURE fail(job integer, config jsonb) LANGUAGE plpgsql AS $$ BEGIN RAISE EXCEPTION 'no %', config ->> 'what'; END $$",
        "SELECT pg_advisory_lock(1); SET ROLE worker",
        "SELECT add_job('work', '1 day'); SELECT add_job('work', '1 day'); SELECT add_job('fail', '1 day', '{\"what\": \"luck\"}')",
        "RESET ROLE; SELECT alter_job(1000, retry_period => '1 second'); SELECT alter_job(1001, retry_period => '1 second')",
    ] {
        session.run(statement).await;
    }
    until(&session, "SELECT count(*) FROM pg_locks WHERE NOT granted", &["2"]).await;
    until(&session, "SELECT count(*) FROM timescaledb_information.job_errors", &["1"]).await;
    let leader = cluster.leader().await;
    cluster.kill(Member::Coordinator(leader));

    let session = cluster.led().await;
    until(&session, "SELECT count(*) FROM timescaledb_information.job_history WHERE succeeded", &["2"]).await;
    until(&session, "SELECT string_agg(job || who, ' ' ORDER BY job) FROM done", &["1000worker 1001worker"]).await;
    assert_eq!(
        session.lines("SELECT DISTINCT job_id, err_message FROM timescaledb_information.job_errors ORDER BY 1").await,
        ["1000|job crash detected, see server logs", "1001|job crash detected, see server logs", "1002|no luck"]
    );
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn retention_logs_each_chunk_that_it_drops() {
    let mut cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t (time timestamptz NOT NULL); SELECT create_hypertable('t', 'time')").await;
    session.run("INSERT INTO t VALUES ('2001-01-01'), ('2002-01-01'), ('2999-01-01')").await;
    let chunks = session.lines("SELECT chunk_name FROM timescaledb_information.chunks ORDER BY range_start").await;
    session.run("SELECT add_retention_policy('t', interval '1 year')").await;
    until(&session, "SELECT count(*) FROM t", &["1"]).await;
    // This commit returns only after that of the job has written its lines.
    session.run("INSERT INTO t VALUES ('2999-01-01')").await;
    let log = cluster.log(Member::Coordinator(0));
    let dropped = log.lines().filter(|line| line.contains("dropped a chunk") && line.contains("job=1000"));
    let dropped = dropped.collect::<Vec<_>>();
    assert_eq!(dropped.len(), 2, "{log}");
    assert!(dropped.iter().any(|line| line.contains("start=2000-") && line.contains("end=2001-")), "{log}");
    assert!(chunks[..2].iter().all(|chunk| dropped.iter().any(|line| line.contains(chunk.as_str()))), "{log}");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_stuck_jobs_of_one_role_hold_up_nobody_else_and_end_when_they_are_deleted() {
    let dir = scratch_dir();
    let cluster = Cluster::start_with(Shape::Embedded, &["--backup-to", dir.path().to_str().unwrap()]).await;
    let session = cluster.connect().await;
    for statement in [
        "CREATE EXTENSION pg_cron; CREATE ROLE greedy LOGIN; CREATE ROLE modest LOGIN; GRANT USAGE ON SCHEMA cron TO greedy, modest",
        "CREATE TABLE t (time timestamptz NOT NULL) WITH (tsdb.hypertable); INSERT INTO t VALUES ('2001-01-01')",
        "SELECT pg_advisory_lock(1); SET ROLE greedy",
        "SELECT cron.schedule('1 second', 'SELECT pg_advisory_xact_lock(1)') FROM generate_series(1, 40)",
    ] {
        session.run(statement).await;
    }
    until(&session, "SELECT count(*) >= 4 FROM pg_locks WHERE NOT granted", &["t"]).await;
    session.run("SET ROLE modest; SELECT cron.schedule('1 second', 'SELECT 1'); RESET ROLE").await;
    session.run("SELECT add_retention_policy('t', interval '1 year')").await;
    session.run("SELECT seriatim.add_backup_policy('daily', interval '1 day')").await;
    until(&session, "SELECT count(DISTINCT job_id) FROM timescaledb_information.job_history WHERE succeeded", &["2"])
        .await;
    until(&session, "SELECT DISTINCT username FROM cron.job_run_details WHERE status = 'succeeded'", &["modest"]).await;
    assert_eq!(session.number("SELECT count(*) FROM t").await, 0);

    session.run("SELECT cron.unschedule(jobid) FROM cron.job").await;
    until(&session, "SELECT count(*) FROM pg_stat_activity WHERE usename = 'greedy'", &["0"]).await;
    until(&session, "SELECT count(*) FROM pg_locks WHERE NOT granted", &["0"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_status_reports_jobs_that_wait_for_a_place_or_for_their_last_run() {
    let dir = scratch_dir();
    let clock = format!("{}/clock", dir.path().display());
    let cluster = Cluster::start_with(Shape::Embedded, &["--test-clock-file", &clock]).await;
    let session = cluster.connect().await;
    let overdue = || {
        let output = binary().args(["status", "--sql-addr", &cluster.sql_addr().to_string()]).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        text.lines().filter(|line| line.contains("is overdue")).map(str::to_owned).collect::<Vec<_>>()
    };
    for statement in [
        "CREATE PROCEDURE work(job integer, config jsonb) LANGUAGE sql AS 'SELECT pg_advisory_xact_lock_shared(1)'",
        "SELECT pg_advisory_lock(1); SELECT add_job('work', '5 minutes'); SELECT add_job('work', '1 day') FROM generate_series(1, 15)",
    ] {
        session.run(statement).await;
    }
    until(&session, "SELECT count(*) FROM pg_locks WHERE NOT granted", &["16"]).await;
    session.run("SELECT add_job('work', '1 day', initial_start => now() + interval '10 minutes')").await;
    assert_eq!(overdue(), [""; 0]);
    std::fs::write(&clock, "1800").unwrap();
    until_true("both are overdue", async || overdue().len() == 2).await;
    let lines = overdue();
    assert!(lines[0].contains("job 1000 (call of work)") && lines[0].contains("last run has not ended"), "{lines:?}");
    assert!(lines[1].contains("job 1016 (call of work)") && lines[1].contains("places"), "{lines:?}");
    session.run("SELECT pg_advisory_unlock(1)").await;
    until_true("none is overdue", async || overdue().is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn stopped_background_workers_drop_no_chunks_until_they_are_started() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE DATABASE other").await;
    let other = crate::cluster::connect(&cluster.config("other")).await.unwrap();
    session.run("BEGIN; SELECT _timescaledb_functions.stop_background_workers(); ROLLBACK").await;
    for session in [&session, &other] {
        session.run("CREATE TABLE t (time timestamptz NOT NULL); SELECT create_hypertable('t', 'time')").await;
        session.run("INSERT INTO t VALUES ('2001-01-01')").await;
        session.run("SELECT add_retention_policy('t', interval '1 year')").await;
    }
    // The later policy of the other database shows that the scheduler has seen the first.
    until(&other, "SELECT count(*) FROM t", &["0"]).await;
    assert_eq!(session.number("SELECT count(*) FROM timescaledb_information.job_history").await, 0);
    assert_eq!(session.number("SELECT count(*) FROM t").await, 1);
    session.run("SELECT _timescaledb_functions.start_background_workers()").await;
    until(&session, "SELECT count(*) FROM t", &["0"]).await;
}
