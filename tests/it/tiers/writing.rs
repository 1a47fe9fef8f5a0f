//! Writes that meet the move of their chunk.

use super::*;
use crate::cluster::{Cluster, Shape};
use crate::writing::locks::{begun, until_one_waits};

/// The update has read the rows when it begins to wait for the advisory lock.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_update_at_repeatable_read_finds_the_rows_that_have_moved() {
    let cluster = Cluster::start_with_bucket(Shape::Embedded, &[]).await;
    let mover = cluster.connect().await;
    for factor in [1, 2] {
        let table = format!(
            "CREATE TABLE t (time bigint NOT NULL, v integer);
             SELECT create_distributed_hypertable('t', 'time', chunk_time_interval => 100, replication_factor => {factor});
             INSERT INTO t SELECT n, 1 FROM generate_series(1, 10) n; SELECT pg_advisory_lock(1)"
        );
        mover.run(&table).await;
        let writer = cluster.connect().await;
        writer.run("BEGIN ISOLATION LEVEL REPEATABLE READ").await;
        let update = begun(writer, "UPDATE t SET v = v + 1 + length(pg_advisory_xact_lock(v)::text)");
        until_one_waits(&mover).await;
        mover.run("SELECT tier_chunk(c) FROM show_chunks('t') c").await;
        until(&mover, QUEUED, &["0"]).await;
        mover.run("SELECT pg_advisory_unlock(1)").await;
        let (writer, code) = update.await.unwrap();
        assert_eq!(code, "", "with {factor} replicas");
        writer.run("COMMIT").await;
        assert_eq!(mover.number("SELECT sum(v) FROM t").await, 20);
        mover.run("DROP TABLE t").await;
    }
}
