//! Parts of a WITH that change one table, where its rows have replicas or move between two parts.

use crate::cluster::{Cluster, Shape};
use crate::writing::locks::{begun, until_one_waits};

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it starts five processes"]
async fn parts_change_one_table_through_a_follower() {
    let cluster = Cluster::start(Shape::Group).await;
    let follower = cluster.config_of((cluster.leader().await + 1) % 3);
    crate::slt::run_named(&["with_one_table", "ts_with_one_hypertable"], &follower).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_row_that_is_sealed_between_two_parts_is_changed_once() {
    const PARTS: &str = "
        WITH first AS (UPDATE t SET n = 1 WHERE id = 1 RETURNING id),
        pause AS (SELECT nextval('runs'), pg_advisory_xact_lock(id) FROM first),
        second AS (UPDATE t SET n = 2 WHERE id <= 2 AND EXISTS (TABLE pause)) SELECT 1";
    let cluster = Cluster::start_with(Shape::Embedded, &["--memory", "1GiB", "--write-memory-mib", "16"]).await;
    let (loader, writer) = (cluster.connect().await, cluster.connect().await);
    loader.run("CREATE TABLE t (id int, n int, filler text); CREATE SEQUENCE runs").await;
    loader.run("INSERT INTO t VALUES (1, 0), (2, 0)").await;
    loader.run("SELECT pg_advisory_lock(1)").await;
    let writing = begun(writer, PARTS);
    until_one_waits(&loader).await;
    // Only a node that is short of memory seals rows which a transaction is changing.
    for _ in 0..16 {
        loader.run("INSERT INTO t VALUES (3, 0, repeat('x', 1000000))").await;
    }
    loader.run("SELECT pg_advisory_unlock(1)").await;
    let (writer, code) = writing.await.unwrap();
    assert_eq!(code, "");
    assert_eq!(loader.lines("SELECT id, n FROM t WHERE id <= 2 ORDER BY id, n").await, ["1|1", "2|2"]);
    assert!(writer.number("SELECT currval('runs')").await > 1, "the row has moved, so the statement has run again");
}
