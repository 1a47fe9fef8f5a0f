//! What a slot keeps while nobody reads it, and the ways in which it ends.

use super::client::{Consumer, LINES, newest};
use crate::cluster::{Cluster, Member, Session, Shape, binary, connect, scratch_dir};
use crate::replicas::until;
use proto::Lsn;
use std::process::Command;

/// Only slots keep the past, and the nodes soon remove the rest.
const FORGETFUL: [&str; 4] = ["--history", "0s", "--node-check-interval", "50ms"];
const CREATE: &str = "SELECT pg_create_logical_replication_slot('s', 'test_decoding')";
const LOSS: &str = "SELECT lost_because FROM seriatim_information.replication_slots";
const NAMES: &str = "SELECT slot_name FROM pg_replication_slots";
const START: &str = "START_REPLICATION SLOT s LOGICAL 0/0";
const HYPERTABLE: &str = "CREATE TABLE t (n int PRIMARY KEY);
    SELECT create_distributed_hypertable('t', 'n', chunk_time_interval => 10, data_nodes => '{dn1}')";

/// The changes of the slot `s`, without `BEGIN` and `COMMIT`.
async fn changes(cluster: &Cluster, session: &Session) -> Vec<String> {
    let (end, mut consumer) = (newest(session).await, Consumer::superuser(cluster.sql_addr()));
    consumer.start("s", Lsn(0), LINES);
    let lines = consumer.lines_until(end);
    consumer.stop();
    lines.iter().filter_map(|line| line.strip_prefix("table public.")).map(str::to_owned).collect()
}

async fn run_each(session: &Session, statements: &[&str]) {
    for statement in statements {
        session.run(statement).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_slot_keeps_moved_and_dropped_chunks_across_a_crash() {
    let mut cluster = Cluster::start_with(Shape::Embedded, &FORGETFUL).await;
    let session = cluster.connect().await;
    run_each(
        &session,
        &[
            HYPERTABLE,
            "SELECT attach_data_node('dn2', 't')",
            CREATE,
            "INSERT INTO t VALUES (1), (2)",
            "DELETE FROM t WHERE n = 1",
        ],
    )
    .await;
    let chunk = session.value("SELECT show_chunks('t')").await;
    let from = session.value("SELECT node_name FROM seriatim_information.replicas").await;
    let to = if from == "dn1" { "dn2" } else { "dn1" };
    // The first window ends here, so that its catalog has the replica from before the move.
    session.run("ALTER TABLE t RENAME TO u").await;
    session.run(&format!("CALL timescaledb_experimental.move_chunk('{chunk}', '{from}', '{to}')")).await;
    run_each(&session, &["INSERT INTO u VALUES (3), (11); SELECT drop_chunks('u', 10)", "TRUNCATE u", "DROP TABLE u"])
        .await;
    let before = newest(&session).await;
    cluster.kill_and_restart(Member::Coordinator(0));
    let session = cluster.connect_after_recovery().await;
    assert!(newest(&session).await > before);
    // Time for vacuum and the removal of files.
    session.run("SELECT pg_sleep(0.3)").await;
    let expected = [
        "t: INSERT: n[integer]:1",
        "t: INSERT: n[integer]:2",
        "t: DELETE: n[integer]:1",
        "u: INSERT: n[integer]:11",
        "u: TRUNCATE: (no-flags)",
    ];
    assert_eq!(changes(&cluster, &session).await, expected);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_rewrite_sends_nothing_and_shares_no_commit_with_writes_to_a_published_table() {
    let cluster = Cluster::start_with(Shape::Embedded, &FORGETFUL).await;
    let session = cluster.connect().await;
    let widen = "ALTER TABLE t ALTER v TYPE numeric USING v + 1";
    run_each(
        &session,
        &[
            "CREATE TABLE t (n int PRIMARY KEY, v int); CREATE TABLE u (n int); CREATE PUBLICATION p FOR TABLE t",
            CREATE,
            "INSERT INTO t VALUES (1, 1)",
        ],
    )
    .await;
    for write in ["INSERT INTO t VALUES (2, 2)", "UPDATE t SET v = 7 WHERE n = 1", "DELETE FROM t WHERE v > 0"] {
        assert_eq!(session.code(&format!("{write}; {widen}")).await, "0A000", "{write}");
        assert_eq!(session.code(&format!("{widen}; {write}")).await, "0A000", "{write}");
    }
    assert_eq!(session.code(&format!("{widen}; TRUNCATE t")).await, "0A000");
    session.run(&format!("BEGIN; SAVEPOINT a; {widen}; ROLLBACK TO a; INSERT INTO t VALUES (8, 8); COMMIT")).await;
    session
        .run(&format!("BEGIN; SAVEPOINT a; DELETE FROM t; ROLLBACK TO a; {widen}; INSERT INTO u VALUES (1); COMMIT"))
        .await;
    session.run("SELECT create_hypertable('t', 'n', chunk_time_interval => 10, migrate_data => true)").await;
    session.run(&format!("CALL split_chunk('{}')", session.value("SELECT show_chunks('t')").await)).await;
    run_each(
        &session,
        &["UPDATE t SET v = v * 10 WHERE n = 8", "INSERT INTO u VALUES (2); ALTER TABLE u ALTER n TYPE numeric"],
    )
    .await;
    let expected = [
        "t: INSERT: n[integer]:1 v[integer]:1",
        "t: INSERT: n[integer]:8 v[integer]:8",
        "u: INSERT: n[integer]:1",
        "t: UPDATE: n[integer]:8 v[numeric]:90",
        "u: TRUNCATE: (no-flags)",
        "u: INSERT: n[numeric]:1",
        "u: INSERT: n[numeric]:2",
    ];
    assert_eq!(changes(&cluster, &session).await, expected);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn later_ddl_of_a_commit_does_not_change_what_its_writes_mean() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let statements = [
        "CREATE TABLE parts (n int) PARTITION BY LIST (n); CREATE TABLE one PARTITION OF parts FOR VALUES IN (1)",
        "CREATE TABLE two AS SELECT 2 AS n",
        "CREATE TABLE seats (id int PRIMARY KEY, guest int UNIQUE); INSERT INTO seats VALUES (0, 0), (1, 1)",
        CREATE,
        "TRUNCATE parts; ALTER TABLE parts ATTACH PARTITION two FOR VALUES IN (2)",
        "UPDATE seats SET guest = guest + 2; UPDATE seats SET guest = 3 - guest; ALTER TABLE seats DROP CONSTRAINT seats_guest_key",
        "UPDATE seats SET guest = 5",
    ];
    run_each(&session, &statements).await;
    let expected = [
        "one: TRUNCATE: (no-flags)",
        "seats: DELETE: id[integer]:0",
        "seats: DELETE: id[integer]:1",
        "seats: INSERT: id[integer]:0 guest[integer]:1",
        "seats: INSERT: id[integer]:1 guest[integer]:0",
        "seats: UPDATE: id[integer]:0 guest[integer]:5",
        "seats: UPDATE: id[integer]:1 guest[integer]:5",
    ];
    assert_eq!(changes(&cluster, &session).await, expected);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn objects_are_sent_under_the_names_of_their_time() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let statements = [
        "CREATE VIEW early AS SELECT 1 AS n; CREATE TABLE watched (what regclass, kinds regtype[])",
        CREATE,
        "INSERT INTO watched VALUES ('early', '{bigint,NULL}')",
        "ALTER VIEW early RENAME TO late",
        "DELETE FROM watched",
        "DROP VIEW late",
    ];
    run_each(&session, &statements).await;
    let expected = [
        "watched: INSERT: what[regclass]:'early' kinds[regtype[]]:'{bigint,NULL}'",
        "watched: DELETE: what[regclass]:'late' kinds[regtype[]]:'{bigint,NULL}'",
    ];
    assert_eq!(changes(&cluster, &session).await, expected);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_values_of_a_new_column_never_arrive_as_new_rows() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let statements = [
        "CREATE TABLE log AS SELECT 7 AS id; CREATE TABLE keyed (id int PRIMARY KEY); INSERT INTO keyed VALUES (7)",
        "CREATE PUBLICATION p FOR TABLE keyed; CREATE PUBLICATION added FOR TABLE log WITH (publish = 'insert')",
        CREATE,
        "ALTER TABLE log ADD n serial; ALTER TABLE keyed ADD n serial",
    ];
    run_each(&session, &statements).await;
    assert_eq!(session.code("ALTER TABLE log ADD m serial; INSERT INTO log VALUES (8)").await, "0A000");
    assert_eq!(changes(&cluster, &session).await, ["keyed: UPDATE: id[integer]:7 n[integer]:1"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_forgotten_slot_shows_in_the_status_until_it_is_lost_for_its_age() {
    let dir = scratch_dir();
    let clock = format!("{}/clock", dir.path().display());
    let flags = ["--history", "0s", "--slot-age-max", "3h", "--test-clock-file", &clock];
    let mut cluster = Cluster::start_with(Shape::Embedded, &flags).await;
    let session = cluster.connect().await;
    let status = |cluster: &Cluster| {
        let output = binary().args(["status", "--sql-addr", &cluster.sql_addr().to_string()]).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    run_each(&session, &[CREATE, "CREATE TABLE t AS SELECT 1 AS n"]).await;
    assert!(status(&cluster).contains("s     postgres  inactive"), "{}", status(&cluster));
    std::fs::write(&clock, "7200").unwrap();
    until(&session, "SELECT lag_seconds >= 7200 FROM seriatim_information.replication_slots", &["t"]).await;
    assert!(status(&cluster).contains("warning: replication slot s is 2h"), "{}", status(&cluster));
    std::fs::write(&clock, "14400").unwrap();
    until(&session, LOSS, &["it was more than 10800 seconds behind"]).await;
    cluster.terminate(Member::Coordinator(0));
    cluster.restart(Member::Coordinator(0));
    drop(cluster.connect_after_recovery().await);
    assert!(status(&cluster).contains("warning: replication slot s is lost"), "{}", status(&cluster));
    assert_eq!(Consumer::superuser(cluster.sql_addr()).code(START), "55000");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it updates a million rows"]
async fn changes_that_a_node_forgets_are_reported_before_the_client_returns() {
    let dir = scratch_dir();
    let flags =
        ["--write-memory-mib", "16", "--node-check-interval", "50ms", "--backup-to", dir.path().to_str().unwrap()];
    let mut cluster = Cluster::start_with(Shape::Embedded, &flags).await;
    let session = cluster.connect().await;
    let policy = "SELECT seriatim.add_backup_policy('often', '1 minute', 2, initial_start => '2999-01-01')";
    let back_up = format!("CALL run_job({})", session.value(policy).await);
    let unpublished = "SELECT pg_create_logical_replication_slot('u', 'pgoutput')";
    run_each(&session, &["CREATE TABLE t AS SELECT generate_series(1, 4000) AS n", CREATE, unpublished, &back_up])
        .await;
    let (of_policy, mut updates_count) =
        ("SELECT incomplete_tables::bigint FROM seriatim_information.backup_policies", 0);
    while session.number(of_policy).await == 0 {
        session.run("UPDATE t SET n = n + 1").await;
        updates_count += 1;
        assert!(updates_count < 2000, "nothing is forgotten");
    }
    session.run("SELECT pg_create_logical_replication_slot('young', 'test_decoding')").await;
    cluster.kill_and_restart(Member::Coordinator(0));
    let session = cluster.connect_after_recovery().await;
    let states = "SELECT wal_status, incomplete_tables
        FROM pg_replication_slots JOIN seriatim_information.replication_slots USING (slot_name) ORDER BY slot_name";
    until(&session, states, &["unreserved|1", "reserved|0", "reserved|0"]).await;
    let status = binary().args(["status", "--sql-addr", &cluster.sql_addr().to_string()]).output().unwrap();
    let status = String::from_utf8(status.stdout).unwrap();
    for text in ["slot s has lost changes of postgres.public.t", "policy often has lost changes", "too many updates"] {
        assert!(status.contains(text), "{status}");
    }
    assert_eq!(Consumer::superuser(cluster.sql_addr()).code(START), "55000");
    session.run(&back_up).await;
    assert_eq!(session.number(of_policy).await, 0);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_slot_is_lost_with_the_rows_that_it_needs() {
    let mut cluster = Cluster::start_with(Shape::Processes, &FORGETFUL).await;
    let session = cluster.connect().await;
    let (node, is_up) = (Member::Node(0), "SELECT ping_data_node('dn1')");
    let dir = cluster.data_dir(node);
    // The node returns with an old copy of its directory, or with an empty one.
    for (has_copy, is_dropped) in [(true, true), (false, true), (true, false)] {
        let copy = scratch_dir();
        if has_copy {
            cluster.pause(node, true);
            assert!(Command::new("cp").arg("-aT").arg(&dir).arg(copy.path()).status().unwrap().success());
            cluster.pause(node, false);
        }
        run_each(&session, &[HYPERTABLE, CREATE, "INSERT INTO t VALUES (1)"]).await;
        if is_dropped {
            session.run("DROP TABLE t").await;
        }
        cluster.kill(node);
        until(&session, is_up, &["f"]).await;
        std::fs::remove_dir_all(&dir).unwrap();
        std::fs::rename(copy.path(), &dir).unwrap();
        cluster.restart(node);
        if !(has_copy && is_dropped) {
            session.run("SELECT seriatim.restore_stale_node('dn1', accept_data_loss => true)").await;
        }
        until(&session, is_up, &["t"]).await;
        assert_eq!(Consumer::superuser(cluster.sql_addr()).code(START), "55000");
        assert_eq!(session.value("SELECT wal_status FROM pg_replication_slots").await, "lost");
        session.run("SELECT pg_drop_replication_slot('s')").await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn slots_are_limited_and_go_with_their_session_or_database() {
    let mut cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let temporary = |number: usize| format!("SELECT pg_create_logical_replication_slot('t{number}', 'pgoutput', true)");
    session.run("CREATE DATABASE other").await;
    let other = connect(&cluster.config("other")).await.unwrap();
    other.run(CREATE).await;
    for number in 1..64 {
        other.run(&temporary(number)).await;
    }
    assert_eq!(session.code(&temporary(64)).await, "53400");
    assert_eq!(session.code("SELECT pg_drop_replication_slot('t1')").await, "55006");
    other.vanish().await;
    until(&session, NAMES, &["s"]).await;
    session.run(&temporary(1)).await;
    cluster.kill_and_restart(Member::Coordinator(0));
    let session = cluster.connect_after_recovery().await;
    assert_eq!(session.lines(NAMES).await, ["s"]);
    run_each(&session, &["DROP DATABASE other", "CREATE DATABASE other"]).await;
    assert!(session.lines(NAMES).await.is_empty());
}
