//! No tick is lost or stored twice, and no `for` starts again, whatever happens to the leader. Alerts go on without a disk.

use super::receivers::Alertmanager;
use super::{SAMPLES, group, heard, load};
use crate::cluster::{Cluster, Machines, Member, Session, Shape, member_dir, scratch_dir, until_true};
use crate::failures::full_disk::SmallDisk;
use crate::replicas::{until, until_whole};

/// The series of `high` come and go, so they need stale markers.
const RULES: [&str; 4] = [
    "{ record: clock, expr: 'time()' }",
    "{ record: high, expr: 'level > 1' }",
    "{ record: chained, expr: 'count(high)' }",
    "{ alert: Waiting, expr: 'vector(1)', for: 1d }",
];
const ACTIVE_AT: &str = "SELECT active_at FROM seriatim_information.alerts WHERE state = 'pending'";

/// Three series that change at each step, from 200 steps ago to 1,000 steps ahead.
async fn write_levels(session: &Session, step: &str) {
    session.run(SAMPLES).await;
    let levels = format!(
        "INSERT INTO prometheus (time, metric, labels, value)
         SELECT date_trunc('second', now()) + n * interval '{step}', 'level', jsonb_build_object('tank', tank::text), abs(n * tank) % 4
         FROM generate_series(-200, 1000) n, generate_series(1, 3) tank"
    );
    session.run(&levels).await;
}

/// Each recorded series equals the range query of its expression, from the first tick to the last. Returns the number of ticks.
async fn check_recorded(session: &Session, step: &str) -> usize {
    let range = session.value("SELECT min(time), max(time), count(*) FROM prometheus WHERE metric = 'clock'").await;
    let [first, last, count] = range.split('|').collect::<Vec<_>>()[..] else { panic!("{range}") };
    let points = |query: &str| {
        format!(
            "SELECT time, labels - '__name__', value FROM promql('{query}', '{first}', '{last}', '{step}') ORDER BY 1, 2"
        )
    };
    for (name, expression) in [("clock", "time()"), ("high", "level > 1"), ("chained", "count(level > 1)")] {
        assert_eq!(session.lines(&points(name)).await, session.lines(&points(expression)).await, "{name}");
    }
    assert_eq!(session.lines(&points("clock")).await.len().to_string(), count);
    count.parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn ticks_that_a_restart_has_missed_are_made_up_for_an_hour() {
    let dir = scratch_dir();
    let clock = dir.path().join("clock");
    let set_ahead = |minutes: u32| std::fs::write(&clock, (minutes * 60).to_string()).unwrap();
    set_ahead(0);
    let mut cluster = Cluster::start_with(Shape::Embedded, &["--test-clock-file", clock.to_str().unwrap()]).await;
    let session = cluster.connect().await;
    write_levels(&session, "4 minutes").await;
    // With this offset, nothing waits for late samples.
    session.run(&load("a.yml", &group("interval: 4m, query_offset: 1h", &RULES))).await;
    let ticks = |count: u32| format!("SELECT count(*) >= {count} FROM prometheus WHERE metric = 'clock'");
    set_ahead(8);
    until(&session, &ticks(2), &["t"]).await;
    let active_at = session.value(ACTIVE_AT).await;

    // The first tick after each restart has other series to mark as stale.
    for minutes in [12, 16, 40] {
        cluster.kill(Member::Coordinator(0));
        set_ahead(minutes);
        cluster.restart(Member::Coordinator(0));
        until(&cluster.connect_after_recovery().await, &ticks(minutes / 4), &["t"]).await;
    }
    let session = cluster.connect().await;
    check_recorded(&session, "4 minutes").await;
    assert_eq!(session.value(ACTIVE_AT).await, active_at);

    set_ahead(160);
    until(&session, "SELECT active_at > now() - interval '90 minutes' FROM seriatim_information.alerts", &["t"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn stored_alerts_that_cannot_be_read_at_a_start_are_not_overwritten() {
    let mut cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let rules = load("a.yml", &group("type: sql, interval: 1s", &["{ alert: A, expr: 'SELECT 1 AS value', for: 1d }"]));
    session.run(&format!("CREATE ROLE ann LOGIN SUPERUSER; SET ROLE ann; {rules}; RESET ROLE")).await;
    until(&session, "SELECT state FROM seriatim_information.alerts", &["pending"]).await;
    let active_at = session.value(ACTIVE_AT).await;
    session.run("ALTER ROLE ann NOLOGIN").await;
    cluster.kill_and_restart(Member::Coordinator(0));
    let (session, failing) =
        (cluster.connect_after_recovery().await, "SELECT seriatim_status() #>> '{rules,failing_count}'");
    until(&session, failing, &["1"]).await;
    session.run("ALTER ROLE ann LOGIN").await;
    let now = session.value("SELECT now()").await;
    until(&session, &format!("SELECT last_evaluation > '{now}' FROM seriatim_information.rules"), &["t"]).await;
    assert_eq!(session.value(ACTIVE_AT).await, active_at);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn groups_that_wait_for_a_lock_stop_no_others_and_end_when_removed() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let rules = |query: &str| group("type: sql, interval: 500ms", &[&format!("{{ alert: A, expr: '{query}' }}")]);
    session.run("SELECT pg_advisory_lock(1)").await;
    for file in ["a", "b", "c", "d"] {
        session.run(&load(file, &rules("SELECT pg_advisory_xact_lock(1)::text AS lock"))).await;
    }
    let waiting = "SELECT count(*) FROM pg_locks WHERE NOT granted";
    until(&session, waiting, &["4"]).await;
    session.run(&load("quick", &rules("SELECT 1 AS value"))).await;
    until(&session, "SELECT file FROM seriatim_information.alerts", &["quick"]).await;
    session.run("SELECT seriatim.remove_rules('a')").await;
    until(&session, waiting, &["3"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for many restarts or elections"]
async fn twenty_dead_leaders_leave_no_gap_and_restart_no_alert() {
    let (mut machines, _) = Machines::three(&[]).await;
    let session = machines.until(0, "SELECT true").await;
    write_levels(&session, "3 seconds").await;
    session.run(&load("a.yml", &group("interval: 3s, query_offset: 1m", &RULES))).await;
    until(&session, "SELECT state FROM seriatim_information.alerts", &["pending"]).await;
    let active_at = session.value(ACTIVE_AT).await;
    let mut pauses = tokio::time::interval(std::time::Duration::from_millis(5));
    for round in 0..20 {
        let leader = (0..3).cycle().take(3000).find(|machine| machines.leads(*machine)).unwrap();
        let session = machines.until(leader, Machines::THREE_UP).await;
        until_whole(&session).await;
        let last = session.value("SELECT max(last_evaluation) FROM seriatim_information.rules").await;
        // Every other kill comes in the middle of a tick.
        let is_ticking = "SELECT count(*) > 0 FROM pg_stat_activity WHERE application_name LIKE 'Rule Group%'";
        while round % 2 == 0 && session.value(is_ticking).await == "f" {
            pauses.tick().await;
        }
        machines.take(leader).kill();
        let goes_on = format!(
            "SELECT max(last_evaluation) > timestamptz '{last}' + interval '4 s' FROM seriatim_information.rules"
        );
        machines.until((leader + 1) % 3, &goes_on).await;
        machines.start(leader);
        machines.until(leader, Machines::THREE_UP).await;
    }
    let session = machines.until(0, Machines::THREE_UP).await;
    assert!(check_recorded(&session, "3 seconds").await > 40);
    assert_eq!(session.value(ACTIVE_AT).await, active_at);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for a timeout"]
async fn a_rule_whose_chunk_is_unavailable_fails_and_keeps_its_alerts() {
    let mut cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    let table =
        "CREATE TABLE t (time timestamptz NOT NULL, n int); SELECT create_distributed_hypertable('t', 'time', 'n');
                 INSERT INTO t SELECT now(), n FROM generate_series(1, 20) n";
    session.run(table).await;
    let rules = ["{ alert: Far, expr: 'SELECT n FROM t' }", "{ alert: Near, expr: 'SELECT 1 AS value' }"];
    session.run(&load("a.yml", &group("type: sql, interval: 1s", &rules))).await;
    let listed =
        "SELECT name, health, count(*) FROM seriatim_information.rules JOIN seriatim_information.alerts USING (name)
                  GROUP BY 1, 2 ORDER BY 1";
    until(&session, listed, &["Far|ok|20", "Near|ok|1"]).await;
    let holder = session
        .value("SELECT node_name FROM seriatim_information.replicas WHERE table_name = '_prometheus_rules'")
        .await;
    let other = Member::Node(usize::from(holder == "dn1"));
    cluster.kill(other);
    until(&session, listed, &["Far|err|20", "Near|ok|1"]).await;
    cluster.restart(other);
    until(&session, listed, &["Far|ok|20", "Near|ok|1"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it mounts a file system, and runs Alertmanager"]
async fn alerts_fire_while_the_disk_is_full_and_are_stored_afterwards() {
    let dir = scratch_dir();
    let disk = SmallDisk::mount(member_dir(dir.path(), Member::Coordinator(0)), 64);
    let mut alertmanager = Alertmanager::start().await;
    let mut cluster = Cluster::start_in(dir, Shape::Embedded, &["--alertmanager-url", &alertmanager.url]).await;
    let session = cluster.connect().await;
    let locked = "{ alert: Locked, expr: \"SELECT 1 AS value FROM pg_locks WHERE locktype = 'advisory'\", for: 1ms }";
    session.run(&load("a.yml", &group("type: sql, interval: 50ms", &[locked]))).await;
    session.run(&load("b.yml", &group("interval: 300ms", &RULES[..1]))).await;
    until(&session, "SELECT DISTINCT health FROM seriatim_information.rules", &["ok"]).await;
    session.run("LISTEN seriatim_alerts").await;

    // What the files have room for is still taken.
    disk.fill();
    let is_failure = |line: &str| line.contains("cannot be stored") && line.contains("job=1000");
    until_true("a failure in the log", async || cluster.log(Member::Coordinator(0)).lines().any(is_failure)).await;
    let mut fired = serde_json::Value::Null;
    for (function, state) in [("lock", "firing"), ("unlock", "resolved"), ("lock", "firing")] {
        session.run(&format!("SELECT pg_advisory_{function}(1)")).await;
        fired = heard(&session).await;
        assert_eq!(fired["state"], state);
        alertmanager.called("Locked", state).await;
    }

    disk.make_room();
    let time = fired["time"].as_str().unwrap();
    let stored = format!(
        "SELECT abs(extract(epoch FROM fired_at - timestamptz '{time}')) < 0.001 FROM seriatim_information.alerts"
    );
    until(&session, &stored, &["t"]).await;
    until(&session, &format!("SELECT max(time) > timestamptz '{time}' - interval '30 s' FROM prometheus"), &["t"])
        .await;
    assert!(!session.was_notified().await);
    session.run("SELECT pg_advisory_unlock(1)").await;
    alertmanager.called("Locked", "resolved").await;
}
