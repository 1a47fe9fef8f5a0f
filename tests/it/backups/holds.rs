//! What the hold of a backup policy keeps from one run to the next, and restores to the moments in between.

use crate::backups::backup::{layers, manifests, run};
use crate::bank::{Bank, Clients, Fate};
use crate::cluster::{Cluster, Member, Session, Shape, binary, scratch_dir};
use crate::replicas::until;
use dice::Dice;
use std::collections::BTreeMap;
use std::sync::Arc;

const NOW: &str = "SELECT to_char(now() AT TIME ZONE 'UTC', 'YYYY-MM-DD\"T\"HH24:MI:SS.US\"Z\"')";
const READINGS: &str = "CREATE TABLE readings (time timestamptz NOT NULL, device integer, v integer);
    SELECT create_hypertable('readings', 'time', chunk_time_interval => interval '1 day');
    INSERT INTO readings SELECT timestamptz '2024-01-01 00:00Z' + n * interval '1 hour', n % 3, n FROM generate_series(0, 95) n";
/// Each follows one moment that is restored. The bank's clients write meanwhile.
const CHANGES: [&str; 20] = [
    "UPDATE readings SET v = -v WHERE device = 1; ALTER TABLE lists ADD note text DEFAULT 'none'",
    "SELECT drop_chunks('readings', older_than => timestamptz '2024-01-03 00:00Z')",
    "ALTER TABLE readings DROP device; DELETE FROM readings WHERE v < 0",
    "SELECT compress_chunk(c) FROM show_chunks('ledger', older_than => timestamptz '2024-02-01') c",
    "CREATE TABLE brief AS SELECT 1 AS n",
    "UPDATE brief SET n = 2",
    "DROP TABLE brief",
    "ALTER TABLE readings ALTER v TYPE numeric USING v / 2.0",
    "CREATE TYPE mood AS ENUM ('low', 'high'); CREATE TABLE moods AS SELECT 'low'::mood AS mood",
    "ALTER TYPE mood RENAME VALUE 'low' TO 'calm'",
    "INSERT INTO readings VALUES ('2024-01-01 12:00Z', 7)",
    "SELECT drop_chunks('readings', older_than => timestamptz '2024-01-04 00:00Z')",
    "ALTER TABLE readings RENAME TO measures",
    "CREATE MATERIALIZED VIEW total AS SELECT sum(v) FROM measures",
    "TRUNCATE measures; INSERT INTO measures VALUES ('2024-01-04 12:00Z', 8)",
    "REFRESH MATERIALIZED VIEW total",
    "ALTER TABLE lists DROP note",
    "SELECT create_hypertable('measures', 'time', if_not_exists => true); DELETE FROM measures",
    "DROP TABLE measures, moods CASCADE",
    "CREATE TABLE measures AS SELECT 'another' AS kind",
];

/// Returns the statement that runs it. It never runs by itself.
async fn add_policy(session: &Session, keep: usize) -> String {
    let add = format!("SELECT seriatim.add_backup_policy('often', '1 minute', {keep}, initial_start => '2999-01-01')");
    format!("CALL run_job({})", session.value(&add).await)
}

/// Kills the leader, and returns a session under the next one.
async fn fail_over(cluster: &mut Cluster) -> Session {
    let leader = Member::Coordinator(cluster.leader().await);
    cluster.kill(leader);
    if cluster.is_group() {
        drop(cluster.led().await);
    }
    cluster.restart(leader);
    cluster.connect_after_recovery().await
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn after_a_failover_the_next_backup_of_an_updated_table_is_incremental() {
    let dir = scratch_dir();
    let root = dir.path().to_str().unwrap();
    let flags = ["--backup-to", root, "--history", "0s", "--node-check-interval", "50ms"];
    let mut cluster = Cluster::start_with(Shape::Group, &flags).await;
    let (session, place) = (cluster.led().await, format!("{root}/often"));
    session.run("CREATE TABLE t AS SELECT n, md5(n::text) FROM generate_series(1, 5000) n").await;
    session.run("INSERT INTO t VALUES (0)").await;
    let back_up = add_policy(&session, 10).await;
    session.run(&back_up).await;
    let bytes = || layers(&place).iter().map(|layer| layer.metadata().unwrap().len()).sum::<u64>();
    let first_bytes = bytes();
    // Nothing is left of the insert then, so a node would forget it at once.
    session.run("UPDATE t SET md5 = 'before' WHERE n = 0").await;

    let session = fail_over(&mut cluster).await;
    until(&session, "SELECT bool_and(node_up) FROM timescaledb_information.data_node", &["t"]).await;
    session.run("UPDATE t SET md5 = 'after' WHERE n = 0").await;
    // Time for vacuum.
    session.run("SELECT pg_sleep(0.5)").await;
    session.run(&back_up).await;
    assert!(bytes() < first_bytes * 11 / 10, "{first_bytes} bytes, and then {}", bytes());
}

/// The sorted rows of each table, as text.
async fn contents(session: &Session) -> BTreeMap<String, Vec<String>> {
    let tables = "SELECT relname FROM pg_class WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'm')";
    let mut all = BTreeMap::new();
    session.run("SET TIME ZONE 'UTC'").await;
    for table in session.lines(tables).await {
        let mut rows = session.lines(&format!("SELECT * FROM {table}")).await;
        rows.sort();
        all.insert(table, rows);
    }
    all
}

/// There is a backup after every `per_backup` moments. The leader dies before the last moment of the middle one.
async fn the_bank_is_restored(shape: Shape, moments_count: usize, per_backup: usize) {
    let dir = scratch_dir();
    let root = dir.path().to_str().unwrap();
    // A busy machine must not cause an election, which would fail the statement that is running.
    let timeout = if shape == Shape::Group { "4s" } else { "1s" };
    let mut cluster =
        Cluster::start_with(shape, &["--backup-to", root, "--history", "1h", "--election-timeout", timeout]).await;
    let mut session = cluster.led().await;
    let bank = Arc::new(Bank::open(&session).await);
    session.run(READINGS).await;
    let back_up = add_policy(&session, 100).await;
    session.run(&back_up).await;
    let (dice, mut expected) = (Dice::new(1), Vec::new());
    for (round, changes) in CHANGES[..moments_count].chunks(per_backup).enumerate() {
        let mut times = Vec::new();
        for change in changes {
            if round == moments_count / per_backup / 2 && times.len() == per_backup - 1 {
                session = fail_over(&mut cluster).await;
            }
            let (clients, count) =
                (Clients::start(&bank, &cluster.configs(), 2, 0, &dice), bank.count(Fate::Committed));
            while bank.count(Fate::Committed) < count + 8 {
                session.run("SELECT pg_sleep(0.01)").await;
            }
            times.push(session.value(NOW).await);
            session.run(change).await;
            clients.stop().await;
        }
        session.run(&back_up).await;
        for time in times {
            session.run(&format!("BEGIN AS OF SYSTEM TIME '{time}'")).await;
            expected.push((time, contents(&session).await));
            session.run("COMMIT").await;
        }
    }
    drop((session, cluster));
    for (time, tables) in expected {
        let target = Cluster::start(Shape::Embedded).await;
        let said = run(&target, &[], &["restore", &format!("{root}/often"), "--at", &time]).unwrap();
        assert!(said.contains(&format!("restored {time}")), "{said}");
        assert_eq!(contents(&target.connect().await).await, tables, "at {time}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_bank_is_restored_as_of_three_moments() {
    the_bank_is_restored(Shape::Embedded, 3, 3).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it restores twenty clusters"]
async fn the_bank_is_restored_as_of_twenty_moments_across_a_failover() {
    the_bank_is_restored(Shape::Group, CHANGES.len(), 4).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_table_is_restored_to_a_moment_or_the_restore_says_why_not() {
    let dir = scratch_dir();
    let root = dir.path().to_str().unwrap();
    let (place, clock) = (format!("{root}/often"), format!("{root}/clock"));
    let flags = ["--backup-to", root, "--history", "0s", "--node-check-interval", "50ms", "--test-clock-file", &clock];
    let cluster = Cluster::start_with(Shape::Embedded, &flags).await;
    let session = cluster.connect().await;
    let restore = |time: &str| run(&cluster, &[], &["restore", &place, "--table", "t", "--as", "u", "--at", time]);
    let restored = async |time: &str| {
        let said = restore(time).unwrap();
        (session.lines("SELECT n FROM u; DROP TABLE u").await.join(","), said)
    };
    let changed = async |change: &str| {
        session.run(change).await;
        session.value(NOW).await
    };
    let too_early = changed("CREATE TABLE t AS SELECT 1 AS n").await;
    let back_up = add_policy(&session, 2).await;
    session.run(&back_up).await;
    let updated = changed("UPDATE t SET n = 2; CREATE TEMPORARY TABLE scratch AS SELECT 1").await;
    let truncated = changed("TRUNCATE t; INSERT INTO t VALUES (3); DROP TABLE scratch").await;
    session.run("DROP TABLE t; CREATE TABLE t AS SELECT 4 AS n").await;
    // Time for vacuum and the removal of files.
    session.run("SELECT pg_sleep(0.5)").await;
    assert_eq!(session.code(&format!("BEGIN AS OF SYSTEM TIME '{updated}'")).await, "72000");
    session.run("ROLLBACK").await;
    session.run(&back_up).await;
    assert!(restore(&too_early).unwrap_err().contains("no backup that old"));
    let too_late = changed("UPDATE t SET n = 5").await;
    let (rows, said) = restored(&too_late).await;
    assert!(rows == "4" && said.contains("no backup was made after it"), "{rows}: {said}");

    // The first backup is removed, and the second still has all that it needs.
    session.run(&back_up).await;
    assert_eq!(manifests(&place).len(), 2);
    for (time, rows) in [(&updated, "2"), (&truncated, "3"), (&too_late, "5")] {
        assert_eq!(restored(time).await.0, rows);
    }
    run(&cluster, &[], &["backup", &place, "--verify"]).unwrap();
    let period = "FROM seriatim_information.backup_policies";
    let covers = format!("SELECT restorable_from < '{too_late}' AND '{too_late}' < restorable_until {period}");
    assert_eq!(session.value(&covers).await, "t");
    let status = binary().args(["status", "--sql-addr", &cluster.sql_addr().to_string()]).output().unwrap();
    assert!(String::from_utf8(status.stdout).unwrap().contains("from policy often"));

    let unheld = changed("UPDATE t SET n = 6").await;
    std::fs::write(&clock, "7200").unwrap();
    until(&session, &format!("SELECT hold_given_up LIKE '%seconds behind' {period}"), &["t"]).await;
    session.run(&back_up).await;
    let (rows, said) = restored(&unheld).await;
    assert!(rows == "5" && said.contains("hold was given up"), "{rows}: {said}");
    assert_eq!(session.value(&format!("SELECT restorable_from, hold_given_up {period}")).await, "|");
    let held_again = changed("UPDATE t SET n = 7").await;
    session.run("UPDATE t SET n = 8").await;
    session.run(&back_up).await;
    assert_eq!(restored(&held_again).await.0, "7");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_table_is_restored_to_just_before_a_commit_of_an_earlier_leader() {
    let dir = scratch_dir();
    let root = dir.path().to_str().unwrap();
    let mut cluster = Cluster::start_with(Shape::Embedded, &["--backup-to", root]).await;
    let (session, place) = (cluster.connect().await, format!("{root}/often"));
    session.run("CREATE TABLE t AS SELECT 1 AS n").await;
    let (back_up, start) = (add_policy(&session, 10).await, session.value(NOW).await);
    for statement in [back_up.as_str(), "UPDATE t SET n = 2", "UPDATE t SET n = 3", &back_up, "UPDATE t SET n = 4"] {
        session.run(statement).await;
    }
    let mistakes =
        session.lines(&format!("SELECT DISTINCT _lsn FROM t FOR SYSTEM_TIME CHANGES SINCE '{start}' ORDER BY 1")).await;
    let session = fail_over(&mut cluster).await;
    session.run(&back_up).await;
    let restore = |lsn: &str| run(&cluster, &[], &["restore", &place, "--table", "t", "--as", "u", "--before", lsn]);
    let mut restored = Vec::new();
    for mistake in &mistakes {
        restore(mistake).unwrap();
        restored.extend(session.lines("SELECT n FROM u; DROP TABLE u").await);
    }
    assert_eq!(restored, ["1", "2", "3"]);
    for uncovered in ["0/1", &session.value("SELECT pg_current_wal_lsn()").await] {
        assert!(restore(uncovered).unwrap_err().contains("no backup covers the position"));
    }
}
