//! What loads cost when memory is short.

use crate::cluster::{Cluster, Shape};

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_backfill_in_random_order_logs_little_more_than_one_in_order() {
    let cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    let mut logged = Vec::new();
    for (table, time) in [("ordered", "n"), ("scattered", "n * 7919 % 80000")] {
        let before = cluster.log_bytes();
        session.run(&format!("CREATE TABLE {table} (time bigint NOT NULL, n bigint)")).await;
        session.run(&format!("SELECT create_hypertable('{table}', 'time', chunk_time_interval => 200)")).await;
        session.run(&format!("INSERT INTO {table} SELECT {time}, n FROM generate_series(0, 79999) n")).await;
        logged.push(cluster.log_bytes() - before);
        assert_eq!(session.value(&format!("SELECT sum(time + n) FROM {table}")).await, "6399920000");
    }
    assert!(logged[1] < logged[0] * 3 / 2, "{logged:?}");
}
