//! A bucket whose rows are unchanged keeps its values, even where no data node can tell what has changed.

use crate::backups::backup::run;
use crate::cluster::{Cluster, Member, Session, Shape, connect, scratch_dir};

const REFRESH: &str = "CALL refresh_continuous_aggregate('bills', NULL, NULL)";

/// Five days in one chunk, of which each has cost 10. Then the price rises to 50, and `change` is made.
async fn make_bills(session: &Session, change: &str) {
    for statement in [
        "CREATE TABLE tariff AS SELECT 1 AS id, 10 AS cents",
        "CREATE TABLE usage (event uuid NOT NULL, tariff int, kwh float8)",
        "SELECT create_hypertable('usage', 'event')",
        "INSERT INTO usage SELECT to_uuidv7(timestamptz '2025-01-02 12:00Z' + n / 10 * interval '24 hours'), 1, 0.1
         FROM generate_series(0, 49) n",
        "CREATE MATERIALIZED VIEW bills WITH (timescaledb.continuous, timescaledb.materialized_only) AS
         SELECT time_bucket('1 day', event) AS day, sum(kwh * cents) AS cents FROM usage JOIN tariff ON id = tariff GROUP BY 1",
        "UPDATE tariff SET cents = 50",
        change,
    ] {
        session.run(statement).await;
    }
}

async fn bills(session: &Session) -> Vec<String> {
    session.lines("SELECT cents::int FROM bills ORDER BY day").await
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_restart_reprices_only_the_changed_days_of_a_table_with_uuids() {
    let mut cluster = Cluster::start(Shape::Embedded).await;
    let change = "INSERT INTO usage VALUES (to_uuidv7('2025-01-07 12:00Z'), 1, 1);
                  UPDATE usage SET kwh = 0.2 WHERE uuid_timestamp(event) = '2025-01-03 12:00Z';
                  DELETE FROM usage WHERE uuid_timestamp(event) = '2025-01-05 12:00Z'";
    make_bills(&cluster.connect().await, change).await;
    cluster.kill_and_restart(Member::Coordinator(0));
    let session = cluster.connect_after_recovery().await;
    // A refresh of another window must not make the rest count as changed.
    session.run("CALL refresh_continuous_aggregate('bills', '2025-01-07 00:00Z', NULL)").await;
    assert_eq!(bills(&session).await, ["10", "10", "10", "10", "10", "50"]);
    session.run(REFRESH).await;
    assert_eq!(bills(&session).await, ["10", "100", "10", "10", "50"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_restore_reprices_only_the_changed_days_of_a_table_with_uuids() {
    let mut cluster = Cluster::start(Shape::Embedded).await;
    make_bills(&cluster.connect().await, "INSERT INTO usage VALUES (to_uuidv7('2025-01-03 13:00Z'), 1, 1)").await;
    cluster.kill_and_restart(Member::Coordinator(0));
    cluster.connect_after_recovery().await;
    let dir = scratch_dir();
    let place = dir.path().to_str().unwrap();
    run(&cluster, &[], &["backup", place]).unwrap();
    run(&cluster, &[], &["restore", place, "--only-database", "postgres", "--as", "restored"]).unwrap();
    let other = Cluster::start(Shape::Embedded).await;
    run(&other, &[], &["restore", place]).unwrap();
    for restored in [connect(&cluster.config("restored")).await.unwrap(), other.connect().await] {
        restored.run(REFRESH).await;
        assert_eq!(bills(&restored).await, ["10", "100", "10", "10", "10"]);
    }
}

/// All three minutes lie in one cell of their chunk.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_bucket_between_two_changed_ones_keeps_its_price() {
    for added_count in [1, 9999] {
        let cluster = Cluster::start(Shape::Embedded).await;
        let session = cluster.connect().await;
        let late = format!(
            "INSERT INTO usage SELECT timestamptz '2025-01-02 12:00:30Z' + side * interval '2 min' + n * interval '1 us', 0
             FROM generate_series(0, 1) side, generate_series(1, {added_count}) n"
        );
        for statement in [
            "CREATE TABLE tariff AS SELECT 10 AS cents",
            "CREATE TABLE usage (time timestamptz NOT NULL, kwh int) WITH (tsdb.hypertable)",
            "INSERT INTO usage VALUES ('2025-01-02 12:00Z', 1), ('2025-01-02 12:01Z', 1), ('2025-01-02 12:02Z', 1), ('2025-01-08 12:00Z', 1)",
            "CREATE MATERIALIZED VIEW bills WITH (timescaledb.continuous, timescaledb.materialized_only) AS
             SELECT time_bucket('1 minute', time) AS day, sum(kwh * cents) AS cents FROM usage, tariff GROUP BY 1",
            "UPDATE tariff SET cents = 50",
            late.as_str(),
            REFRESH,
        ] {
            session.run(statement).await;
        }
        assert_eq!(bills(&session).await, ["50", "10", "50", "10"], "{added_count}");
    }
}
