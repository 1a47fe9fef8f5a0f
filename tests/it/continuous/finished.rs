//! Aggregates that keep the values of each refresh, through restarts and restores. `upgrades` converts those of the previous release.

use crate::backups::backup::run;
use crate::cluster::{Cluster, Member, Session, Shape, connect, scratch_dir};

/// Three days with 10, 20 and 30 kWh at a price of 2, of which the first has no raw rows any more.
pub async fn make_bills(session: &Session) {
    for statement in [
        "CREATE TABLE meter (t timestamptz NOT NULL, name text, kwh integer)",
        "SELECT create_hypertable('meter', 't', chunk_time_interval => interval '1 day')",
        "INSERT INTO meter SELECT timestamptz '2025-01-05 10:00Z' + n * interval '24 hours', 'oven', 10 * n FROM generate_series(1, 3) n",
        "CREATE TABLE tariff AS SELECT 'oven' AS name, 2 AS price",
        "CREATE FUNCTION cost(kwh bigint) RETURNS bigint LANGUAGE sql IMMUTABLE AS 'SELECT kwh * price FROM public.tariff'",
        "CREATE MATERIALIZED VIEW joined WITH (timescaledb.continuous, timescaledb.materialized_only) AS
         SELECT time_bucket('1 day', t) AS day, sum(kwh * price) FROM meter JOIN tariff ON tariff.name = meter.name GROUP BY 1",
        "CREATE MATERIALIZED VIEW priced WITH (timescaledb.continuous, timescaledb.materialized_only) AS
         SELECT time_bucket('1 day', t) AS day, cost(sum(kwh)) FROM meter GROUP BY 1",
        "CREATE MATERIALIZED VIEW stamped WITH (timescaledb.continuous) AS
         SELECT time_bucket('1 day', t) AS day, sum(kwh), now() AS computed FROM meter GROUP BY 1",
        "SELECT drop_chunks('meter', older_than => timestamptz '2025-01-07 00:00Z')",
    ] {
        session.run(statement).await;
    }
}

/// Of the days before 2025-01-09.
pub async fn refresh_bills(session: &Session) {
    for view in ["joined", "priced", "stamped"] {
        session.run(&format!("CALL refresh_continuous_aggregate('{view}', NULL, '2025-01-09 00:00Z')")).await;
    }
}

pub async fn check_bills(session: &Session, costs: [&str; 3]) {
    assert_eq!(session.lines("SELECT sum FROM joined ORDER BY day").await, costs);
    assert_eq!(session.lines("SELECT cost FROM priced ORDER BY day").await, costs);
    assert_eq!(session.lines("SELECT sum FROM stamped ORDER BY day LIMIT 3").await, ["10", "20", "30"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn finished_rows_survive_a_restart_and_a_restore() {
    let mut cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    make_bills(&session).await;
    session.run("UPDATE tariff SET price = 5").await;
    cluster.kill_and_restart(Member::Coordinator(0));
    let session = cluster.connect_after_recovery().await;
    refresh_bills(&session).await;
    check_bills(&session, ["20", "40", "60"]).await;

    session.run("INSERT INTO meter VALUES ('2025-01-08 12:00Z', 'oven', 1)").await;
    let dir = scratch_dir();
    let place = dir.path().to_str().unwrap();
    run(&cluster, &[], &["backup", place]).unwrap();
    run(&cluster, &[], &["restore", place, "--only-database", "postgres", "--as", "restored"]).unwrap();
    let other = Cluster::start(Shape::Embedded).await;
    run(&other, &[], &["restore", place]).unwrap();
    for restored in [connect(&cluster.config("restored")).await.unwrap(), other.connect().await] {
        check_bills(&restored, ["20", "40", "60"]).await;
        refresh_bills(&restored).await;
        // Only the day with the late row gets today's price.
        for query in ["SELECT sum FROM joined ORDER BY day", "SELECT cost FROM priced ORDER BY day"] {
            assert_eq!(restored.lines(query).await, ["20", "40", "155"]);
        }
        assert_eq!(restored.lines("SELECT sum FROM stamped ORDER BY day").await, ["10", "20", "31"]);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_restart_does_not_outdate_the_other_buckets_of_a_changed_chunk() {
    let mut cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for statement in [
        "CREATE TABLE meter (t timestamptz NOT NULL, kwh integer) WITH (tsdb.hypertable)",
        "INSERT INTO meter VALUES ('2025-01-06 10:00Z', 10), ('2025-01-07 10:00Z', 20)",
        "CREATE TABLE tariff AS SELECT 2 AS price",
        "CREATE FUNCTION cost(kwh bigint) RETURNS bigint LANGUAGE sql STABLE AS 'SELECT kwh * price FROM public.tariff'",
        "CREATE MATERIALIZED VIEW bills WITH (timescaledb.continuous) AS
         SELECT time_bucket('1 day', t) AS day, cost(sum(kwh)) FROM meter GROUP BY 1",
        "UPDATE tariff SET price = 5",
        "INSERT INTO meter VALUES ('2025-01-07 12:00Z', 1)",
    ] {
        session.run(statement).await;
    }
    cluster.kill_and_restart(Member::Coordinator(0));
    let session = cluster.connect_after_recovery().await;
    session.run("CALL refresh_continuous_aggregate('bills', NULL, NULL)").await;
    assert_eq!(session.lines("SELECT cost FROM bills ORDER BY day").await, ["20", "105"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_path_of_another_role_does_not_choose_what_a_refresh_reads() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for statement in [
        "CREATE TABLE meter (t timestamptz NOT NULL, kwh integer) WITH (tsdb.hypertable)",
        "CREATE TABLE tariff AS SELECT 2 AS price",
        "CREATE FUNCTION cost(kwh bigint) RETURNS bigint LANGUAGE sql STABLE AS 'SELECT kwh * price FROM tariff'",
        "CREATE MATERIALIZED VIEW bills WITH (timescaledb.continuous) AS
         SELECT time_bucket('1 day', t), cost(sum(kwh)) FROM meter GROUP BY 1",
        "INSERT INTO meter VALUES ('2025-01-06 10:00Z', 10)",
        "CREATE ROLE reader; ALTER TABLE meter OWNER TO reader; CREATE SCHEMA own AUTHORIZATION reader",
        "SET ROLE reader; SET search_path = own, public",
        "CREATE TABLE own.tariff AS SELECT 3 AS price; CREATE TEMPORARY TABLE tariff AS SELECT 4 AS price",
        "SELECT drop_chunks('meter', older_than => timestamptz '2026-01-01 00:00Z')",
    ] {
        session.run(statement).await;
    }
    assert_eq!(cluster.connect().await.lines("SELECT cost FROM bills").await, ["20"]);
}
