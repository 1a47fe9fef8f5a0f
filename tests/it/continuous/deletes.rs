//! A DELETE that makes history, beside other transactions.

use crate::cluster::{Cluster, Shape};
use crate::writing::locks::{begun, until_one_waits};

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_drop_outlasts_its_deadlock_with_a_delete_that_makes_history() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (session, holder) = (cluster.connect().await, cluster.connect().await);
    let setup = "CREATE TABLE readings (time timestamptz NOT NULL, kwh int);
        SELECT create_hypertable('readings', 'time', chunk_time_interval => interval '1 day');
        INSERT INTO readings SELECT timestamptz '2025-01-06 12:00+00' + n * interval '1 day', 1 FROM generate_series(0, 2) n;
        CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS SELECT time_bucket('1 day', time), sum(kwh) FROM readings GROUP BY 1;
        SELECT add_continuous_aggregate_policy('daily', interval '7 days', NULL, interval '1 hour', initial_start => '2100-01-01')";
    session.run(setup).await;
    holder.run("BEGIN; CALL refresh_continuous_aggregate('daily', NULL, NULL)").await;
    let dropped = begun(cluster.connect().await, "SELECT drop_chunks('readings', timestamptz '2025-01-07 00:00+00')");
    until_one_waits(&session).await;
    let deleted = begun(cluster.connect().await, "DELETE FROM readings WHERE time = '2025-01-08 12:00+00'");
    while session.number("SELECT count(*) FROM pg_locks WHERE NOT granted").await < 2 {}
    holder.run("COMMIT").await;
    assert_eq!([dropped.await.unwrap().1, deleted.await.unwrap().1], ["", ""]);
    assert_eq!(session.lines("SELECT (SELECT count(*) FROM readings), sum(sum) FROM daily").await, ["1|3"]);
}
