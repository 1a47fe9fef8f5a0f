//! Damaged files are made anew from another replica, whoever finds them.

use super::*;
use crate::cluster::{Member, files_with_extension, flip_a_bit, until_true};
use crate::tiers::{machines, start_embedded, status, until_status};
use std::fs::{remove_dir_all, rename};
use std::path::PathBuf;

/// Flips a bit in the middle of each such file of `dn1`.
fn damage(cluster: &Cluster, extension: &str) -> Vec<PathBuf> {
    let files = files_with_extension(&cluster.data_dir(Member::Node(0)).join("segments"), extension);
    assert!(!files.is_empty());
    for path in &files {
        flip_a_bit(path);
    }
    files
}

async fn until_replaced(session: &Session, files: &[PathBuf]) {
    until_true("the removal of the files", async || !files.iter().any(|file| file.exists())).await;
    until_whole(session).await;
    verify_all(session).await;
}

const RIGHT: &str = "SELECT count(*) FROM t WHERE pad = md5(v::text)";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_query_that_meets_damage_reads_another_replica() {
    let (mut cluster, session) = replicated(2, &[]).await;
    readings(&session, 5000).await;
    session.run(COMPRESS).await;
    let files = damage(&cluster, "parquet");
    assert_eq!(session.number(RIGHT).await, 5000);
    // The query has read one of the two there.
    let found = "SELECT DISTINCT node_name FROM seriatim.verify_replicas('t') WHERE problem LIKE '%checksum%'";
    assert_eq!(session.lines(found).await, ["dn1"]);
    until_replaced(&session, &files).await;
    cluster.kill(Member::Node(1));
    assert_eq!(session.number(RIGHT).await, 5000);
    damage(&cluster, "parquet");
    // The node has the good pages in its cache.
    assert_eq!(session.number(RIGHT).await, 5000);
    cluster.kill_and_restart(Member::Node(0));
    until_true("the node", async || !session.code(RIGHT).await.starts_with("08")).await;
    assert_eq!(session.code(RIGHT).await, "XX001", "there is no other");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_scrub_finds_what_nobody_reads() {
    let (mut cluster, session) = replicated(2, &["--scrub-interval", "1s"]).await;
    readings(&session, 5000).await;
    for statement in [COMPRESS, "DELETE FROM t WHERE v <= 100", COMPRESS] {
        session.run(statement).await;
    }
    for extension in ["deletes", "parquet"] {
        until_replaced(&session, &damage(&cluster, extension)).await;
    }
    cluster.kill(Member::Node(1));
    assert_eq!(session.number(RIGHT).await, 4900);
}

/// One replica has the rows in memory, the other in a file.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn rows_of_every_type_are_the_same_rows_on_a_copy() {
    let cluster = Cluster::start_with(Shape::Embedded, &BRISK).await;
    let session = cluster.connect().await;
    let values = [
        "n::smallint",
        "n / 4.0::real",
        "n / 10.0::float8",
        "'NaN'::float8",
        "CASE n WHEN 1 THEN '-0' ELSE '1.5' END::float8",
        "round(n / 3.0, n)",
        "(n / 4.0)::numeric(10, 2)",
        "1e60 * n",
        "n > 2",
        "repeat('é', n * 100)",
        "'a'::char(3)",
        "'\\x00ff'::bytea",
        "gen_random_uuid()",
        "date '2024-01-01' + n",
        "time '12:00'",
        "now()",
        "'infinity'::timestamp",
        "n * interval '1 month 2 seconds'",
        "jsonb_build_object('n', n)",
        "'10.0.0.1'::inet",
        "ARRAY[n, NULL]",
        "ARRAY['a', '']",
        "ARRAY[1.50, n]",
        "ARRAY[0.5::float8]",
        "nullif(n, 2)",
        "NULL::text",
    ];
    let columns =
        values.iter().enumerate().map(|(at, value)| format!("{value} AS c{at}")).collect::<Vec<_>>().join(", ");
    session.run(&format!("CREATE TABLE t AS SELECT {columns} FROM generate_series(1, 5) n")).await;
    session
        .run("ALTER TABLE t ADD later integer DEFAULT 7; ALTER TABLE t DROP c1; INSERT INTO t SELECT * FROM t")
        .await;
    session.run("SELECT seriatim.set_default_replication_factor(2)").await;
    until_whole(&session).await;
    verify_all(&session).await;
    assert_eq!(session.run("DELETE FROM t WHERE c0 = 2").await, 2);
    assert_eq!(session.run("UPDATE t SET later = 8").await, 8);
    assert_eq!(
        session.lines("SELECT num_rows FROM seriatim.verify_replicas('t') WHERE problem IS NULL").await,
        ["8", "8"]
    );
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn replicas_that_differ_are_reported_until_the_wrong_node_is_filled_again() {
    let mut machines = machines(&[]);
    let [dir, copy, other] = [0, 1, 2].map(|at| machines.data_dir(at));
    let session = start_embedded(&mut machines).await;
    session.run("SELECT seriatim.set_default_replication_factor(2)").await;
    session.run("CREATE TABLE t AS SELECT 1 AS v").await;
    machines.take(0).terminate();
    // The second node comes from a copy of the cluster that has committed other rows under the same number.
    assert!(std::process::Command::new("cp").arg("-a").arg(&dir).arg(&copy).status().unwrap().success());
    start_embedded(&mut machines).await.run("INSERT INTO t VALUES (2), (3)").await;
    machines.take(0).terminate();
    rename(&dir, &other).unwrap();
    rename(&copy, &dir).unwrap();
    start_embedded(&mut machines).await.run("INSERT INTO t VALUES (4)").await;
    machines.take(0).terminate();
    remove_dir_all(dir.join("dn2")).unwrap();
    rename(other.join("dn2"), dir.join("dn2")).unwrap();

    let session = start_embedded(&mut machines).await;
    let found =
        "SELECT node_name, num_rows FROM seriatim.verify_replicas('t') WHERE problem LIKE '%different rows' ORDER BY 1";
    assert_eq!(session.lines(found).await, ["dn1|2", "dn2|3"]);
    assert_eq!(session.lines("SELECT state FROM seriatim_information.replicas").await, ["diverged"; 2]);
    until_status(&machines, "replicas that differ").await;
    machines.take(0).terminate();
    remove_dir_all(dir.join("dn2")).unwrap();
    let session = start_embedded(&mut machines).await;
    until_whole(&session).await;
    verify_all(&session).await;
    assert_eq!(session.lines("SELECT v FROM t ORDER BY v").await, ["1", "4"]);
    assert!(!status(&machines).contains("replicas that differ"));
}
