//! The remedies for a chunk that cannot be read, under a continuous aggregate that has not stored all its rows.

use crate::cluster::{Cluster, Machines, Member, Session, Shape, until_true};
use crate::tiers::{machines, start_embedded, status, tier_all, until_status};
use std::fs::{create_dir, read_dir, rename};
use std::path::{Path, PathBuf};

const DROP: &str = "SELECT drop_chunks('t', older_than => timestamptz '2024-01-03')";
const REFRESH: &str = "CALL refresh_continuous_aggregate('daily', NULL, NULL)";
/// Statistics can answer neither this nor the aggregate.
const COUNT: &str = "SELECT count(*) FROM t WHERE pad LIKE '%x%'";
const LATE_ROWS: &str = "INSERT INTO t VALUES ('2024-01-01 01:00', 1, 'x'), ('2024-01-02 01:00', 1, 'x')";
const COMPRESS: &str = "SELECT compress_chunk(c) FROM show_chunks('t') c";

/// Two days with 100 rows each, and an aggregate that has stored nothing.
async fn create(session: &Session, options: &str) {
    session.run("CREATE TABLE t (time timestamptz NOT NULL, device integer, pad text)").await;
    session
        .run(&format!(
            "SELECT create_distributed_hypertable('t', 'time', {options} chunk_time_interval => interval '1 day')"
        ))
        .await;
    for statement in [
        "ALTER TABLE t SET (timescaledb.compress)",
        "INSERT INTO t SELECT timestamptz '2024-01-01' + n / 100 * interval '1 day', n, 'x' || n FROM generate_series(0, 199) n",
        "CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous, timescaledb.materialized_only = false) AS \
         SELECT time_bucket('1 day', time) AS day, count(*) AS n, sum(length(pad)) AS bytes FROM t GROUP BY 1 WITH NO DATA",
    ] {
        session.run(statement).await;
    }
}

/// A refresh must not change them.
async fn assert_counts(session: &Session, expected: &[&str]) {
    for _ in 0..2 {
        assert_eq!(session.lines("SELECT n FROM daily ORDER BY day").await, expected);
        session.run(REFRESH).await;
    }
}

/// The ranges of time that warnings have named since the last call.
fn losses(session: &Session) -> Vec<String> {
    let prefix = "continuous aggregate \"daily\" may have lost rows between ";
    let notices = session.take_notices();
    notices.iter().filter_map(|it| Some(it.message().strip_prefix(prefix)?.replace(" 00:00:00+00", ""))).collect()
}

/// A refreshed aggregate with late rows on both days. The first day's object has moved from the first path to the second.
async fn with_missing_object() -> (Machines, Session, [PathBuf; 2]) {
    let mut machines = machines(&[]);
    let [bucket, aside] = ["bucket", "aside"].map(|name| machines.dir.path().join(name));
    create_dir(&bucket).unwrap();
    machines.variables.push(("SERIATIM_TIER_TO", format!("file://{}", bucket.display())));
    let session = start_embedded(&mut machines).await;
    create(&session, "").await;
    session.run(REFRESH).await;
    tier_all(&session).await;
    let first = "SELECT path FROM seriatim_information.tiered_files JOIN timescaledb_osm.tiered_chunks USING (chunk_name) \
                 ORDER BY range_start LIMIT 1";
    let object = PathBuf::from(session.value(first).await.strip_prefix("file://").unwrap());
    rename(&object, &aside).unwrap();
    session.run(LATE_ROWS).await;
    assert_eq!(session.code(COUNT).await, "XX001");
    (machines, session, [object, aside])
}

/// Overwrites all segments of the node while it is down. Returns them as they were.
fn damage(cluster: &mut Cluster, node: usize) -> Vec<(PathBuf, Vec<u8>)> {
    cluster.kill(Member::Node(node));
    let paths = read_dir(cluster.data_dir(Member::Node(node)).join("segments")).unwrap().map(|it| it.unwrap().path());
    let overwrite = |path: &Path| {
        let bytes = std::fs::read(path).unwrap();
        std::fs::write(path, vec![7; bytes.len()]).unwrap();
        bytes
    };
    let former = paths.map(|path| (path.clone(), overwrite(&path))).collect();
    cluster.restart(Member::Node(node));
    former
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_chunk_with_a_lost_object_is_dropped_and_costs_only_its_unrefreshed_rows() {
    let (machines, session, _) = with_missing_object().await;
    assert_eq!(session.run(DROP).await, 2);
    assert_eq!(losses(&session), ["2024-01-01 and 2024-01-02"]);
    assert_eq!(session.value(COUNT).await, "0");
    assert_counts(&session, &["100", "101"]).await;
    assert!(!status(&machines).contains("damaged object"));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_policy_waits_for_a_missing_object_and_all_recovers_when_it_is_put_back() {
    let (machines, session, [object, aside]) = with_missing_object().await;
    let job = session
        .value("SELECT add_retention_policy('t', interval '1 day', initial_start => now() + interval '1 year')")
        .await;
    let run = format!("CALL run_job({job})");
    assert_eq!(session.code(&run).await, "XX001");
    assert_eq!(session.code(&format!("DO $$ BEGIN {}; END $$", DROP.replace("SELECT", "PERFORM"))).await, "XX001");
    until_status(&machines, "damaged object").await;
    rename(aside, object).unwrap();
    until_true("a status without the damage", async || !status(&machines).contains("damaged object")).await;
    session.run(&run).await;
    assert_eq!(session.value(COUNT).await, "0");
    assert_counts(&session, &["101", "101"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_damaged_file_can_be_put_back_or_its_chunk_dropped_beside_sound_ones() {
    let mut cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    create(&session, "'device', 2, replication_factor => 1,").await;
    session.run(COMPRESS).await;
    let files = damage(&mut cluster, 0);
    until_true("the damage", async || session.code(COUNT).await == "XX001").await;
    cluster.kill(Member::Node(0));
    files.iter().for_each(|(path, bytes)| std::fs::write(path, bytes).unwrap());
    cluster.restart(Member::Node(0));
    until_true("the rows", async || session.code(COUNT).await.is_empty()).await;
    assert_eq!(session.value(COUNT).await, "200");

    let sound = session.value("SELECT sum(num_rows) FROM seriatim.verify_replicas('t') WHERE node_name = 'dn2'").await;
    damage(&mut cluster, 0);
    until_true("the damage", async || session.code(COUNT).await == "XX001").await;
    for chunk in session.lines("SELECT show_chunks('t')::text").await {
        session.run(&format!("DROP TABLE {chunk}")).await;
    }
    assert_eq!(losses(&session).len(), 2);
    assert_eq!(session.lines(&format!("{COUNT}; SELECT sum(n) FROM daily")).await, ["0", sound.as_str()]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_damaged_replica_is_no_loss_while_the_other_one_is_away() {
    let mut cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    create(&session, "replication_factor => 2,").await;
    session.run(COMPRESS).await;
    cluster.kill(Member::Node(1));
    damage(&mut cluster, 0);
    until_true("the node", async || session.value("SELECT ping_data_node('dn1')").await == "t").await;
    for _ in 0..2 {
        assert_ne!(session.code(DROP).await, "");
    }
    cluster.restart(Member::Node(1));
    until_true("the drop", async || session.code(DROP).await.is_empty()).await;
    assert!(losses(&session).is_empty());
    assert_counts(&session, &["100", "100"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn chunks_of_a_dead_node_are_dropped_only_with_the_setting_that_the_hint_names() {
    let mut cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    create(&session, "'device', 2, replication_factor => 1,").await;
    session.run(REFRESH).await;
    session.run("INSERT INTO t SELECT timestamptz '2024-01-02', n, 'x' FROM generate_series(1, 50) n").await;
    cluster.kill(Member::Node(0));
    let (error, setting) = (session.error(DROP).await, "SET seriatim.refresh_before_drop = off");
    assert!(error.hint().is_some_and(|hint| hint.contains(setting)), "{error:?}");
    session.run(setting).await;
    assert_eq!(session.run(DROP).await, 4);
    assert_eq!(losses(&session), ["2024-01-02 and 2024-01-03"]);
    assert_eq!(session.value(COUNT).await, "0");
    // The node may also have the aggregate's only replica.
    cluster.restart(Member::Node(0));
    until_true("the node is back", async || session.try_rows("TABLE daily").await.is_ok()).await;
    assert_counts(&session, &["100", "100"]).await;
}
