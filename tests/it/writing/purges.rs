//! Deleted means gone: these tests search the bytes and the decoded pages of every file for values that were deleted.

use crate::backups::backup::{layers, run};
use crate::cluster::{Cluster, Machines, Member, Session, Shape, scratch_dir, until_true};
use crate::replicas::{until, until_whole, verify_all};
use crate::tiers::bucket::Bucket;
use crate::tiers::start_three;
use futures::TryStreamExt;
use object_store::{GetOptions, ObjectStore};
use parquet::file::reader::{FileReader, SerializedFileReader};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Each of these values begins with `secret-`, and is deleted in another way.
const SECRETS: [&str; 8] = ["sealed", "indexed", "logged", "updated", "column", "aborted", "truncated", "dropped"];
const TABLES: [&str; 7] = [
    "CREATE TABLE t (time bigint NOT NULL, customer text, email text, note text)",
    "SELECT create_distributed_hypertable('t', 'time', chunk_time_interval => 1000, replication_factor => 2)",
    "ALTER TABLE t SET (timescaledb.compress, timescaledb.compress_segmentby = 'customer'); CREATE INDEX ON t (email)",
    "INSERT INTO t SELECT n, CASE n WHEN 1 THEN 'secret-sealed' ELSE 'c' || n % 10 END,
        CASE n WHEN 2 THEN 'secret-indexed' ELSE md5(n::text) END, 'secret-column' FROM generate_series(0, 1999) n",
    "SELECT compress_chunk(c) FROM show_chunks('t') c",
    "CREATE TABLE plain (id int PRIMARY KEY, v text); INSERT INTO plain VALUES (1, 'secret-logged'), (2, 'secret-updated')",
    "CREATE TABLE emptied AS SELECT 1 AS n, ''::text AS v; INSERT INTO emptied VALUES (2, 'secret-truncated')",
];
const DELETIONS: [&str; 5] = [
    "DELETE FROM t WHERE time IN (1, 2)",
    "DELETE FROM plain WHERE id = 1; UPDATE plain SET v = 'new' WHERE id = 2",
    "ALTER TABLE t DROP note",
    "BEGIN; INSERT INTO plain SELECT n, 'secret-aborted' FROM generate_series(10, 5000) n; SELECT count(*) FROM plain; ROLLBACK",
    "TRUNCATE emptied",
];
const LEFT: &str = "SELECT table_name, num_rows, held_by FROM seriatim_information.deleted_rows ORDER BY 1";

/// Files may go while they are listed.
fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

fn contents(path: &Path) -> Vec<u8> {
    with_pages(std::fs::read(path).unwrap_or_default())
}

/// Adds the decompressed pages to the bytes of a Parquet file. Those have each text as it is.
fn with_pages(mut all: Vec<u8>) -> Vec<u8> {
    let Ok(reader) = SerializedFileReader::new(bytes::Bytes::from(all.clone())) else { return all };
    for at in 0..reader.num_row_groups() {
        let group = reader.get_row_group(at).unwrap();
        for page in (0..group.num_columns()).flat_map(|column| group.get_column_page_reader(column).unwrap()) {
            all.extend_from_slice(page.unwrap().buffer());
        }
    }
    all
}

/// Those that any file of the cluster has, in its tier too.
fn stored_secrets(cluster: &Cluster) -> BTreeSet<&'static str> {
    let coordinator = cluster.data_dir(Member::Coordinator(0));
    let is_root = |dir: &&Path| dir.file_name().is_some_and(|name| name.to_string_lossy().starts_with("seriatim-it-"));
    secrets_below(coordinator.ancestors().find(is_root).unwrap())
}

fn secrets_below(dir: &Path) -> BTreeSet<&'static str> {
    files(dir).iter().flat_map(|path| secrets_in(&contents(path))).collect()
}

fn secrets_in(bytes: &[u8]) -> Vec<&'static str> {
    let text = String::from_utf8_lossy(bytes);
    SECRETS.into_iter().filter(|secret| text.contains(&format!("secret-{secret}"))).collect()
}

/// Objects may go while they are listed.
async fn secrets_in_bucket(bucket: &Bucket) -> BTreeSet<&'static str> {
    let mut found = BTreeSet::new();
    for object in bucket.objects.list(None).try_collect::<Vec<_>>().await.unwrap() {
        match bucket.objects.get_opts(&object.location, GetOptions::default()).await {
            Err(object_store::Error::NotFound { .. }) => {}
            answer => found.extend(secrets_in(&with_pages(answer.unwrap().bytes().await.unwrap().to_vec()))),
        }
    }
    found
}

async fn run_all(session: &Session, statements: &[&str]) {
    for statement in statements {
        session.run(statement).await;
    }
}

async fn check_live_rows(session: &Session) {
    assert_eq!(session.value("SELECT count(*) FROM t WHERE email = md5(time::text)").await, "1998");
    assert_eq!(session.lines("SELECT * FROM plain").await, ["2|new"]);
    assert_eq!(session.run("DELETE FROM t WHERE time % 100 = 7").await, 20);
    verify_all(session).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn vacuum_full_leaves_no_deleted_value_in_any_file() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    run_all(&session, &TABLES).await;
    let before = session.value("SELECT now()").await;
    run_all(&session, &DELETIONS).await;
    assert_eq!(stored_secrets(&cluster), SECRETS[..7].iter().copied().collect());
    assert_eq!(session.lines(LEFT).await, ["emptied|0|the history", "plain|2|the history", "t|2|the history"]);
    let is_dated = format!(
        "SELECT bool_and(oldest_deleted_at BETWEEN '{before}' AND now()) FROM seriatim_information.deleted_rows"
    );
    assert_eq!(session.value(&is_dated).await, "t");

    session.take_notices();
    session.run("VACUUM FULL").await;
    assert!(session.take_notices().is_empty());
    assert_eq!(stored_secrets(&cluster), BTreeSet::new());
    assert!(session.lines(LEFT).await.is_empty());
    assert_eq!(session.code(&format!("SELECT * FROM t FOR SYSTEM_TIME AS OF '{before}'")).await, "72000");
    check_live_rows(&session).await;
    assert_eq!(session.code("DELETE FROM t; VACUUM FULL t").await, "25001");
    assert_eq!(session.code("BEGIN; VACUUM (FULL) t").await, "25001");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn vacuum_full_keeps_what_a_snapshot_or_a_slot_needs_and_names_them() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (session, reader) = (cluster.connect().await, cluster.connect().await);
    session.run(TABLES[5]).await;
    session.run("SELECT pg_create_logical_replication_slot('feed', 'test_decoding')").await;
    reader.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM plain").await;
    session.run("DELETE FROM plain WHERE id = 1").await;
    session.take_notices();
    session.run("VACUUM FULL plain").await;
    let details = session.take_notices().iter().map(|notice| notice.detail().unwrap().to_owned()).collect::<Vec<_>>();
    assert_eq!(details, ["It is held by an open transaction and by replication slot feed."]);
    assert_eq!(reader.value("SELECT v FROM plain WHERE id = 1").await, "secret-logged");

    reader.run("COMMIT").await;
    session.run("SELECT pg_drop_replication_slot('feed')").await;
    session.run("VACUUM FULL plain").await;
    assert_eq!(stored_secrets(&cluster), BTreeSet::from(["updated"]));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn deleted_values_leave_an_idle_cluster_and_its_tier_across_a_restart() {
    let flags = ["--history", "0s", "--purge-within", "2s", "--tier-keep", "200ms", "--node-check-interval", "100ms"];
    let mut cluster = Cluster::start_with_bucket(Shape::Embedded, &flags).await;
    let session = cluster.connect().await;
    run_all(&session, &TABLES).await;
    session.run("CREATE TABLE gone (v text); INSERT INTO gone VALUES ('secret-dropped')").await;
    session.run("SELECT tier_chunk(c) FROM show_chunks('t', older_than => 1000) c").await;
    until(&session, "SELECT count(*) FROM timescaledb_osm.tiered_chunks", &["1"]).await;
    // This fills the cache of the tier.
    session.run("SELECT * FROM t").await;
    run_all(&session, &DELETIONS).await;
    session.run("DROP TABLE gone").await;
    cluster.kill_and_restart(Member::Coordinator(0));

    until_true("no deleted value is stored", async || stored_secrets(&cluster).is_empty()).await;
    let session = cluster.connect_after_recovery().await;
    until(&session, LEFT, &[]).await;
    check_live_rows(&session).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn vacuum_full_at_a_follower_leaves_no_deleted_value_on_any_of_three_servers() {
    let (machines, [_, follower, _]) = Machines::three(&[]).await;
    let session = machines.until(follower, Machines::THREE_UP).await;
    run_all(&session, &TABLES).await;
    run_all(&session, &DELETIONS).await;
    assert_eq!(secrets_below(machines.dir.path()), SECRETS[..7].iter().copied().collect());
    session.take_notices();
    session.run("VACUUM FULL").await;
    assert_eq!(Vec::from_iter(session.take_notices().iter().map(ToString::to_string)), [""; 0]);
    assert_eq!(secrets_below(machines.dir.path()), BTreeSet::new());
    check_live_rows(&session).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs an election and an S3 server"]
async fn deleted_values_leave_three_servers_and_s3_across_a_change_of_leader() {
    let bucket = Bucket::start();
    let mut machines = bucket.machines(&["--purge-within", "3s", "--tier-keep", "2s"]);
    let session = start_three(&mut machines).await;
    run_all(&session, &TABLES).await;
    session.run("CREATE TABLE gone (v text); INSERT INTO gone VALUES ('secret-dropped')").await;
    session.run("SELECT tier_chunk(c) FROM show_chunks('t', older_than => 1000) c").await;
    until(&session, "SELECT count(*) FROM timescaledb_osm.tiered_chunks", &["1"]).await;
    // This fills the caches of the tier.
    run_all(&session, &["SELECT * FROM t", "SELECT * FROM seriatim.verify_replicas('t')"]).await;
    assert_eq!(secrets_in_bucket(&bucket).await, BTreeSet::from(["sealed", "indexed", "column"]));
    run_all(&session, &DELETIONS).await;
    session.run("DROP TABLE gone").await;

    let leader = (0..3).find(|machine| machines.leads(*machine)).unwrap();
    machines.take(leader).kill();
    machines.until((leader + 1) % 3, "SELECT NOT bool_and(node_up) FROM timescaledb_information.data_node").await;
    machines.start(leader);
    let session = machines.until(leader, Machines::THREE_UP).await;
    until(&session, LEFT, &[]).await;
    until_true("the bucket has no deleted value", async || secrets_in_bucket(&bucket).await.is_empty()).await;
    until_true("no server has a deleted value", async || secrets_below(machines.dir.path()).is_empty()).await;
    check_live_rows(&session).await;
}

/// A cursor knows a row that has moved by a hash of its values, and a purge takes dropped columns out of that hash.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_purge_never_makes_a_cursor_return_a_row_that_its_transaction_has_deleted() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (session, other) = (cluster.connect().await, cluster.connect().await);
    other.run("CREATE TABLE unrelated (n int)").await;
    for is_purged in [false, true] {
        session
            .run("CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t SELECT generate_series(1, 3), 'x'")
            .await;
        session.run("ALTER TABLE t DROP note").await;
        session.run("BEGIN; DECLARE c CURSOR FOR SELECT id FROM t ORDER BY id FOR UPDATE").await;
        // This seals the rows of all tables.
        other.run("VACUUM FULL unrelated").await;
        session.run("DELETE FROM t WHERE id = 2").await;
        if is_purged {
            other.run("VACUUM FULL t").await;
            assert_eq!(session.code("FETCH ALL c").await, "0A000");
        } else {
            assert_eq!(session.lines("FETCH ALL c").await, ["1", "3"]);
        }
        run_all(&session, &["ROLLBACK", "DROP TABLE t"]).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_deleted_value_leaves_the_hints_and_the_node_that_was_down() {
    let mut cluster = Cluster::start_with(Shape::Processes, &["--node-check-interval", "100ms"]).await;
    cluster.add_node().await;
    let session = cluster.connect().await;
    run_all(&session, &TABLES[..2]).await;
    session.run("INSERT INTO t VALUES (1, 'secret-sealed'), (2, 'stays')").await;
    let name = session.value("SELECT min(node_name) FROM seriatim_information.replicas WHERE table_name = 't'").await;
    let away = Member::Node(name[2..].parse::<usize>().unwrap() - 1);
    cluster.kill(away);
    until(&session, "SELECT bool_and(node_up) FROM timescaledb_information.data_node", &["f"]).await;
    session.run("INSERT INTO t VALUES (3, 'secret-logged')").await;
    session.run("DELETE FROM t WHERE customer <> 'stays'").await;
    session.take_notices();
    session.run("VACUUM FULL t").await;
    assert!(session.take_notices()[0].detail().unwrap().contains(&format!("data node {name}, which is not available")));

    // A reader in another database keeps the hints after they have ended.
    session.run("CREATE DATABASE other").await;
    let reader = crate::cluster::connect(&cluster.config("other")).await.unwrap();
    reader.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM pg_class").await;
    cluster.restart(away);
    until_whole(&session).await;
    session.run("VACUUM FULL t").await;
    assert!(session.take_notices().iter().any(|notice| notice.detail().is_some_and(|text| text.contains("hints"))));
    reader.run("COMMIT").await;
    until_true("nothing holds a deleted value", async || {
        session.run("VACUUM FULL t").await;
        session.take_notices().is_empty()
    })
    .await;
    assert_eq!(stored_secrets(&cluster), BTreeSet::new());
    assert_eq!(session.lines("SELECT customer FROM t").await, ["stays"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_deleted_row_leaves_the_backups_with_the_last_one_that_shows_it() {
    let (dir, cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), cluster.connect().await);
    let people =
        "SELECT n AS id, CASE n WHEN 5 THEN 'secret-sealed' ELSE md5(n::text) END FROM generate_series(1, 500) n";
    session.run(&format!("CREATE TABLE people AS {people}")).await;
    // Nothing in it repeats, so compression leaves it as it is. In a segment it is the largest text, which the statistics have.
    let is_stored =
        || layers(place).iter().any(|path| String::from_utf8_lossy(&contents(path)).contains("secret-sealed"));
    let back_up = || run(&cluster, &[], &["backup", place, "--keep", "2"]).unwrap();
    back_up();
    session.run("DELETE FROM people WHERE id = 5").await;
    back_up();
    assert!(is_stored());
    session.run("DELETE FROM people WHERE id = 6").await;
    back_up();
    assert!(!is_stored());

    // Both kept backups, and one that builds on the purged layers, have their own rows.
    let mut counts = Vec::new();
    let list = run(&cluster, &[], &["backup", place, "--verify"]).unwrap();
    session.run("DELETE FROM people WHERE id = 7").await;
    let newest = run(&cluster, &[], &["backup", place]).unwrap();
    for (line, number) in newest.lines().chain(list.lines()).zip(1..) {
        let (time, name) = (line.split(' ').nth(1).unwrap().trim_end_matches(':'), format!("copy{number}"));
        run(&cluster, &[], &["restore", place, "--at", time, "--only-database", "postgres", "--as", &name]).unwrap();
        let copy = crate::cluster::connect(&cluster.config(&name)).await.unwrap();
        counts.push(copy.number("SELECT count(*) FROM people").await);
    }
    assert_eq!(counts, [497, 498, 499]);
}
