//! A year in steps of half a week. In each step the agent sends its points, the server's clock jumps to the step's end, and the
//! server does by itself what has become due: seals, compactions, and once a week all policies.

use super::agent::{Agent, DAY, WEEK, is_aggregated};
use super::{size, usage};
use crate::backups::backup::run;
use crate::cluster::{Cluster, Member, Polling, Session, Shape, free_addrs, scratch_dir};
use crate::http::Port;
use crate::replicas::{until, verify_all};
use std::path::Path;
use std::time::UNIX_EPOCH;

const FLUSH_INTERVAL: i64 = DAY / 4;
const STEP: i64 = WEEK / 2;
const RETENTION: i64 = 4 * WEEK;
/// Each week, one in so many tables is compared with the model.
const CHECKED_PART: usize = 13;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "soak: it takes minutes"]
async fn a_year_of_an_agent_levels_off() {
    let (tables_count, weeks_count) = (size("SERIATIM_SOAK_TABLES", 300) as usize, size("SERIATIM_SOAK_WEEKS", 52));
    let (dir, port) = (scratch_dir(), Port(free_addrs(1)[0]));
    let (clock, backups, http_addr) = (dir.path().join("clock"), dir.path().join("weekly"), port.0.to_string());
    let flags = [
        ["--http-addr", &http_addr],
        ["--memory", usage::MEMORY],
        ["--backup-to", dir.path().to_str().unwrap()],
        ["--test-clock-file", clock.to_str().unwrap()],
    ];
    let mut cluster = Cluster::start_with(Shape::Embedded, flags.as_flattened()).await;
    let (session, mut agent) = (cluster.connect().await, Agent::new(port, tables_count));
    let mut now = (real_time() / WEEK + 2) * WEEK;
    set_clock(&session, &clock, now).await;
    agent.flush(now);
    let backup_job = add_policies(&session, tables_count, now + WEEK).await;

    let mut weeks = vec![usage::measure(&cluster, port, &backups)];
    for week in 1..=weeks_count {
        for _ in 0..WEEK / STEP {
            (now..now + STEP).step_by(FLUSH_INTERVAL as usize).for_each(|time| agent.flush(time));
            let seals = || port.metric("seriatim_seal_seconds_count");
            let goal = seals() + tables_count as u64;
            now += STEP;
            set_clock(&session, &clock, now).await;
            wait_for("the seals", async || seals() >= goal).await;
        }
        let waiting = format!(
            "SELECT count(*) FROM timescaledb_information.job_stats WHERE total_successes + total_failures < {week}"
        );
        wait_for("the jobs", async || session.number(&waiting).await == 0).await;
        assert_eq!(session.lines("SELECT * FROM timescaledb_information.job_errors").await, [""; 0]);
        for table in (week as usize % CHECKED_PART..tables_count).step_by(CHECKED_PART) {
            agent.check(&session, table, now - RETENTION).await;
        }
        weeks.push(usage::measure(&cluster, port, &backups));
    }
    let compressed = "SELECT bool_and(is_compressed) FROM timescaledb_information.chunks
                      WHERE hypertable_name LIKE 'm%' AND range_end < now() - interval '7 days'";
    assert_eq!(session.value(compressed).await, "t");
    verify_all(&session).await;

    session.run(&format!("CALL run_job({backup_job})")).await;
    let restored = Cluster::start(Shape::Embedded).await;
    run(&restored, &[], &["restore", backups.to_str().unwrap()]).unwrap();
    cluster.kill_and_restart(Member::Coordinator(0));
    for session in [cluster.connect_after_recovery().await, restored.connect().await] {
        for table in 0..tables_count {
            agent.check(&session, table, now - RETENTION).await;
        }
    }
    usage::assert_level(&weeks);
}

/// Gives the id of the backup policy.
async fn add_policies(session: &Session, tables_count: usize, first_run: i64) -> String {
    let weekly = format!("schedule_interval => interval '7 days', initial_start => to_timestamp({first_run})");
    for table in 0..tables_count {
        let mut statements = vec![
            format!("ALTER TABLE m{table} SET (timescaledb.compress)"),
            format!("SELECT add_compression_policy('m{table}', interval '7 days', {weekly})"),
            format!("SELECT add_retention_policy('m{table}', interval '{RETENTION} seconds', {weekly})"),
        ];
        if table.is_multiple_of(15) {
            statements.push(format!("SELECT set_replication_factor('m{table}', 2)"));
        }
        if is_aggregated(table) {
            statements.extend([
                format!(
                    "CREATE MATERIALIZED VIEW daily{table} WITH (timescaledb.continuous) AS
                     SELECT time_bucket('1 day', time) AS day, count(*) AS n, sum(v) AS total FROM m{table} GROUP BY 1"
                ),
                format!("SELECT add_continuous_aggregate_policy('daily{table}', NULL, interval '1 day', {weekly})"),
            ]);
        }
        for statement in statements {
            session.run(&statement).await;
        }
    }
    session.value(&format!("SELECT seriatim.add_backup_policy('weekly', keep => 4, {weekly})")).await
}

fn real_time() -> i64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs() as i64
}

async fn set_clock(session: &Session, file: &Path, time: i64) {
    std::fs::write(file, (time - real_time()).to_string()).unwrap();
    until(session, &format!("SELECT now() >= to_timestamp({time})"), &["t"]).await;
}

async fn wait_for(what: &str, is_done: impl AsyncFn() -> bool) {
    // Asking counts as the server's work too, so it is rare.
    let mut polling = Polling::with_pause_ms(200, 300);
    while !is_done().await {
        polling.pause(|| format!("{what} are not done")).await;
    }
}
