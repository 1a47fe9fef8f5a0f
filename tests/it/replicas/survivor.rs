//! Going on after directories are lost for good.

use super::servers::whole;
use super::*;
use crate::backups::backup;
use crate::cluster::{Machines, Member, binary, outcome_of, scratch_dir, until_true};
use crate::continuous::finished::{check_refreshed_costs, make_bills};

const COUNT: &str = "SELECT count(*) FROM t";

/// Of the first machine: whether it has recovered, and what it has printed.
fn recover(machines: &Machines, flags: &[&str]) -> (bool, String) {
    let mut command = binary();
    command.args(["recover", "--member", "1", "--peers", &machines.peers(), "--data-dir"]).arg(machines.data_dir(0));
    outcome_of(command.args(flags))
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn one_survivor_serves_alone_keeps_former_members_out_and_grows_to_three() {
    let mut machines = Machines::on_loopback(&BRISK);
    readings(&machines.start_founders().await, 100).await;
    let own_rows = "SELECT sum(num_rows)::bigint FROM seriatim_information.replicas WHERE node_name = 'dn1'";
    let kept = whole(&machines, 0).await.number(own_rows).await;
    assert!(0 < kept && kept < 100);
    machines.take(2).kill();
    // With the third gone, this commit and all before it are in the survivor's log.
    machines.until(0, "CREATE TABLE IF NOT EXISTS later (n integer); SELECT true").await;
    let refuses = |machines: &Machines, reason: &str| {
        let (has_recovered, text) = recover(machines, &["--accept-data-loss"]);
        assert!(!has_recovered && text.contains(reason), "{text}");
    };
    refuses(&machines, "in use by another process");
    machines.take(0).kill();
    refuses(&machines, "member 2 is running");
    machines.take(1).kill();

    let (has_recovered, text) = recover(&machines, &[]);
    assert!(!has_recovered && text.contains("table public.t in database postgres: 1 of 3 chunks"), "{text}");
    let (has_recovered, text) = recover(&machines, &["--accept-data-loss"]);
    assert!(has_recovered && text.contains("2 complete, 0 outdated, 1 lost"), "{text}");
    machines.start(0);
    let session = machines.until(0, "SELECT count(*) > 0 FROM t").await;
    assert_eq!(session.number(COUNT).await, kept);
    session.run(&insert(101, 200)).await;
    machines.take(0).kill();
    machines.start(0);
    machines.until_http(0, "/readyz", "ready").await;

    for former in [1, 2] {
        machines.start(former);
        assert!(!machines.take(former).wait().success());
        assert!(machines.log(former).contains("the cluster was recovered without"));
        std::fs::remove_dir_all(machines.data_dir(former)).unwrap();
    }
    (1..3).for_each(|machine| machines.start(machine));
    verify_all(&whole(&machines, 2).await).await;
    machines.until_http(0, "/safe-to-stop", "safe").await;
    machines.take(0).kill();
    let session = machines.until(1, "SELECT count(*) > 0 FROM t").await;
    assert_eq!(session.number(COUNT).await, kept + 100);

    // It has stopped voting alone for good.
    (1..3).for_each(|machine| machines.take(machine).kill());
    machines.start(0);
    machines.until_http(0, "/readyz", "not ready: no coordinator leads").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_empty_node_that_is_kept_out_names_the_remedies_and_can_be_let_in() {
    let (mut cluster, session) = replicated(2, &[]).await;
    session.run("CREATE TABLE t AS SELECT 1 AS v").await;
    cluster.kill(Member::Node(0));
    session.run("INSERT INTO t VALUES (2); CREATE TABLE u AS SELECT 3 AS v").await;
    cluster.kill(Member::Node(1));
    std::fs::remove_dir_all(cluster.data_dir(Member::Node(1))).unwrap();
    (0..2).for_each(|node| cluster.restart(Member::Node(node)));
    let mut polling = Polling::for_seconds(90);
    let has_remedies =
        |hint: &str| hint.contains("restore_stale_chunk()") && hint.contains("restore_stale_node('dn2')");
    for statement in [COUNT, "INSERT INTO t VALUES (4)"] {
        let mut error = session.error(statement).await;
        while !error.hint().is_some_and(has_remedies) {
            polling.pause(|| format!("{error:?}")).await;
            error = session.error(statement).await;
        }
        // Clients of other databases get the same words.
        let said = format!("{} {}", error.detail().unwrap(), error.hint().unwrap());
        assert!(!said.contains("public.") && !said.contains("\"t\""), "{said}");
    }
    let refusal = session.error("SELECT seriatim.restore_stale_node('dn2')").await;
    let expected = "All rows are lost in table public.u in database postgres.\n\
                    The latest changes are lost in table public.t in database postgres.";
    assert_eq!(refusal.detail(), Some(expected));
    assert_eq!(session.value("SELECT seriatim.restore_stale_node('dn2', accept_data_loss => true)").await, "2");
    until_whole(&session).await;
    assert_eq!(session.lines("SELECT v FROM t UNION ALL SELECT v FROM u").await, ["1"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_past_of_a_dropped_table_outlives_the_directory_of_one_node() {
    let (mut cluster, session) = replicated(2, &["--history", "1h"]).await;
    readings(&session, 100).await;
    let time = session.value("SELECT now()").await;
    session.run("DROP TABLE t").await;
    cluster.kill(Member::Node(0));
    session.run("CREATE TABLE later AS SELECT 1 AS n").await;
    std::fs::remove_dir_all(cluster.data_dir(Member::Node(0))).unwrap();
    cluster.restart(Member::Node(0));
    until_whole(&session).await;
    assert_eq!(session.number(&format!("{COUNT} FOR SYSTEM_TIME AS OF '{time}'")).await, 100);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_backup_brings_back_lost_chunks_and_the_lost_history_of_their_aggregate() {
    let (dir, (mut cluster, session)) = (scratch_dir(), replicated(2, &[]).await);
    let place = dir.path().to_str().unwrap();
    for statement in [
        "CREATE TABLE t (time timestamptz NOT NULL)",
        "SELECT create_distributed_hypertable('t', 'time', chunk_time_interval => interval '1 day', replication_factor => 1, data_nodes => '{dn2}')",
        "INSERT INTO t SELECT timestamptz '2024-01-01 00:00+00' + n * interval '2 hours' FROM generate_series(0, 107) n",
        "CREATE MATERIALIZED VIEW monthly WITH (timescaledb.continuous) AS SELECT time_bucket('1 month', time), count(*) FROM t GROUP BY 1",
        "SELECT drop_chunks('t', timestamptz '2024-01-04 00:00+00')",
    ] {
        session.run(statement).await;
    }
    backup::run(&cluster, &[], &["backup", place]).unwrap();
    cluster.kill(Member::Node(1));
    std::fs::remove_dir_all(cluster.data_dir(Member::Node(1))).unwrap();
    cluster.restart(Member::Node(1));
    let restore = "SELECT seriatim.restore_stale_node('dn2', accept_data_loss => true)";
    until_true("the restored node", async || session.code(restore).await.is_empty()).await;
    until(&session, "SELECT seriatim_status()::jsonb #>> '{nodes,1,up}'", &["true"]).await;
    assert!(session.lines("TABLE monthly").await.is_empty());
    for _ in 0..2 {
        backup::run(&cluster, &[], &["restore", place, "--table", "t", "--chunks"]).unwrap();
        assert_eq!(session.lines(&format!("{COUNT}; SELECT count FROM monthly")).await, ["72", "108"]);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_recovery_keeps_the_finished_rows_of_unchanged_buckets() {
    let mut machines = Machines::on_loopback(&BRISK);
    let session = machines.start_founders().await;
    session.run("SELECT seriatim.set_default_replication_factor(3)").await;
    make_bills(&session).await;
    session.run("INSERT INTO meter VALUES ('2025-01-08 12:00Z', 'oven', 1)").await;
    until_whole(&session).await;
    machines.take(2).kill();
    // With the third gone, this commit and all before it are in the survivor's log.
    machines.until(0, "CREATE TABLE IF NOT EXISTS later (n integer); SELECT true").await;
    (0..2).for_each(|machine| machines.take(machine).kill());
    let (has_recovered, text) = recover(&machines, &["--accept-data-loss"]);
    assert!(has_recovered && text.contains("0 outdated, 0 lost"), "{text}");
    machines.start(0);
    let session = machines.until(0, "UPDATE tariff SET price = 5; SELECT count(*) > 0 FROM meter").await;
    check_refreshed_costs(&session, &["20", "40", "155"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_rewind_to_the_rows_that_were_refreshed_reprices_nothing() {
    let (mut cluster, session) = replicated(2, &[]).await;
    make_bills(&session).await;
    session.run("UPDATE tariff SET price = 5").await;
    cluster.kill(Member::Node(0));
    session.run("INSERT INTO meter VALUES ('2025-01-08 12:00Z', 'oven', 1)").await;
    cluster.kill(Member::Node(1));
    std::fs::remove_dir_all(cluster.data_dir(Member::Node(1))).unwrap();
    (0..2).for_each(|node| cluster.restart(Member::Node(node)));
    until(&session, "SELECT ping_data_node('dn1')", &["t"]).await;
    let restore = "SELECT seriatim.restore_stale_node('dn2', accept_data_loss => true)";
    until_true("the restored node", async || session.code(restore).await.is_empty()).await;
    until_whole(&session).await;
    check_refreshed_costs(&session, &["20", "40", "60"]).await;
}
