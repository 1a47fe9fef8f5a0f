//! Parts of a WITH that change one table, where its rows have replicas or move between two parts.

use crate::cluster::{Cluster, Server, Shape};
use crate::writing::locks::{begun, until_one_waits};

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it starts five processes"]
async fn parts_change_one_table_through_each_of_three_coordinators() {
    let cluster = Cluster::start(Shape::Group).await;
    for config in cluster.configs() {
        crate::slt::run_named(&["with_one_table", "ts_with_one_hypertable"], &config).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_row_that_is_sealed_between_two_parts_is_changed_once() {
    const PARTS: &str = "
        WITH first AS (UPDATE m SET n = 1 WHERE id = 1 RETURNING id), pause AS (SELECT pg_advisory_xact_lock(id) FROM first),
        second AS (UPDATE m SET n = 2 WHERE EXISTS (TABLE pause)) SELECT 1";
    let server = Server::start().await;
    let (sealer, writer) = (server.connect().await, server.connect().await);
    sealer
        .run("CREATE TABLE m (time timestamptz NOT NULL, id int, n int); SELECT create_hypertable('m', 'time')")
        .await;
    sealer.run("ALTER TABLE m SET (timescaledb.compress)").await;
    sealer.run("INSERT INTO m VALUES ('2026-01-01', 1, 0), ('2026-01-01', 2, 0)").await;
    sealer.run("SELECT pg_advisory_lock(1)").await;
    let writing = begun(writer, PARTS);
    until_one_waits(&sealer).await;
    sealer.run("SELECT compress_chunk(c) FROM show_chunks('m') c").await;
    sealer.run("SELECT pg_advisory_unlock(1)").await;
    assert_eq!(writing.await.unwrap().1, "");
    assert_eq!(sealer.lines("SELECT id, n FROM m ORDER BY id, n").await, ["1|1", "2|2"]);
}
