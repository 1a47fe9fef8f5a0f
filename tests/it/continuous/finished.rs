//! Aggregates that keep the values of each refresh, through restarts and restores. `upgrades` converts those of the previous release.

use crate::backups::backup::{layers, run};
use crate::cluster::{Cluster, Member, Session, Shape, connect, flip_a_bit, scratch_dir, until_true};
use crate::writing::locks::begun;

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
async fn refresh_bills(session: &Session) {
    for view in ["joined", "priced", "stamped"] {
        session.run(&format!("CALL refresh_continuous_aggregate('{view}', NULL, '2025-01-09 00:00Z')")).await;
    }
}

async fn check_bills(session: &Session, costs: [&str; 3]) {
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
        // Only the day with the late row gets today's price.
        check_refreshed_costs(&restored, &["20", "40", "155"]).await;
        assert_eq!(restored.lines("SELECT sum FROM stamped ORDER BY day").await, ["10", "20", "31"]);
    }
}

/// Refreshes the bills, and checks the two that depend on the price.
pub async fn check_refreshed_costs(session: &Session, costs: &[&str]) {
    refresh_bills(session).await;
    for query in ["SELECT sum FROM joined ORDER BY day", "SELECT cost FROM priced ORDER BY day"] {
        assert_eq!(session.lines(query).await, costs, "{query}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_restore_without_a_damaged_chunk_keeps_the_buckets_of_the_others() {
    let (dir, cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), cluster.connect().await);
    make_bills(&session).await;
    session.run("UPDATE tariff SET price = 5").await;
    run(&cluster, &[], &["backup", place]).unwrap();
    let newest = "SELECT split_part(chunk_name, '_', -2) || '-' FROM timescaledb_information.chunks
                  WHERE hypertable_name = 'meter' ORDER BY range_start DESC LIMIT 1";
    let prefix = session.value(newest).await;
    let layer = layers(place).into_iter().find(|path| path.file_name().unwrap().to_str().unwrap().starts_with(&prefix));
    flip_a_bit(&layer.unwrap());
    run(&cluster, &[], &["restore", place, "--skip-damaged", "--only-database", "postgres", "--as", "restored"])
        .unwrap();
    let other = Cluster::start(Shape::Embedded).await;
    run(&other, &[], &["restore", place, "--skip-damaged"]).unwrap();
    for restored in [connect(&cluster.config("restored")).await.unwrap(), other.connect().await] {
        check_refreshed_costs(&restored, &["20", "40"]).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_restore_of_an_earlier_moment_outdates_only_what_had_changed_by_then() {
    let dir = scratch_dir();
    let root = dir.path().to_str().unwrap();
    let cluster = Cluster::start_with(Shape::Embedded, &["--backup-to", root]).await;
    let session = cluster.connect().await;
    make_bills(&session).await;
    let policy = "SELECT seriatim.add_backup_policy('often', '1 minute', 10, initial_start => '2999-01-01')";
    let back_up = format!("CALL run_job({})", session.value(policy).await);
    let now = "SELECT to_char(now() AT TIME ZONE 'UTC', 'YYYY-MM-DD\"T\"HH24:MI:SS.US\"Z\"')";
    session.run(&back_up).await;
    session.run("UPDATE tariff SET price = 5; INSERT INTO meter VALUES ('2025-01-08 12:00Z', 'oven', 1)").await;
    let before_refresh = session.value(now).await;
    refresh_bills(&session).await;
    session.run("UPDATE tariff SET price = 7").await;
    let before_mistake = session.value(now).await;
    session.run("DELETE FROM meter WHERE kwh > 1").await;
    session.run(&back_up).await;
    let place = format!("{root}/often");
    for (name, time, last) in [("first", before_refresh, "60"), ("second", before_mistake, "155")] {
        run(&cluster, &[], &["restore", &place, "--at", &time, "--only-database", "postgres", "--as", name]).unwrap();
        let restored = connect(&cluster.config(name)).await.unwrap();
        assert_eq!(restored.lines("SELECT cost FROM priced ORDER BY day").await, ["20", "40", last]);
        check_refreshed_costs(&restored, &["20", "40", "155"]).await;
    }
}

/// Each table has the same two days in two chunks, and a late row on the second day in the transaction that rewrites it.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn rows_that_were_only_rewritten_are_no_change_after_a_failover() {
    let mut cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE tariff AS SELECT 2 AS price").await;
    session.run("CREATE FUNCTION cost(kwh bigint) RETURNS bigint LANGUAGE sql STABLE AS 'SELECT kwh * price FROM public.tariff'").await;
    let rechunk =
        |call: &str| format!("DO $$ DECLARE c regclass[] := ARRAY(SELECT show_chunks('@')); BEGIN CALL {call}; END $$");
    let rewrites = [
        ("merged", rechunk("merge_chunks(c)")),
        ("split", rechunk("split_chunk(c[1])")),
        (
            "refreshed",
            rechunk("merge_chunks(c)")
                + "; UPDATE tariff SET price = 3; CALL refresh_continuous_aggregate('@_bills', NULL, NULL); UPDATE tariff SET price = 2",
        ),
        ("filled", "ALTER TABLE @ ADD noise float DEFAULT random()".to_owned()),
    ];
    for (table, rewrite) in &rewrites {
        for statement in [
            "CREATE TABLE @ (t timestamptz NOT NULL, kwh integer)",
            "SELECT create_hypertable('@', 't', chunk_time_interval => interval '1 day')",
            "INSERT INTO @ VALUES ('2025-01-06 10:00Z', 10), ('2025-01-07 10:00Z', 20)",
            "CREATE MATERIALIZED VIEW @_bills WITH (timescaledb.continuous) AS
             SELECT time_bucket('1 day', t) AS day, cost(sum(kwh)) FROM @ GROUP BY 1",
            "BEGIN",
            rewrite.as_str(),
            "INSERT INTO @ VALUES ('2025-01-07 12:00Z', 1)",
            "COMMIT",
        ] {
            session.run(&statement.replace('@', table)).await;
        }
    }
    cluster.kill_and_restart(Member::Coordinator(0));
    let session = cluster.connect_after_recovery().await;
    session.run("UPDATE tariff SET price = 5").await;
    for (table, _) in rewrites {
        session.run(&format!("CALL refresh_continuous_aggregate('{table}_bills', NULL, NULL)")).await;
        assert_eq!(
            session.lines(&format!("SELECT cost FROM {table}_bills ORDER BY day")).await,
            ["20", "105"],
            "{table}"
        );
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
        "CREATE FUNCTION fee(kwh integer) RETURNS integer LANGUAGE sql IMMUTABLE AS 'SELECT kwh * 2'",
        "CREATE MATERIALIZED VIEW fees WITH (timescaledb.continuous, timescaledb.materialized_only) AS
         SELECT time_bucket('1 day', t) AS day, sum(fee(kwh)) FROM meter GROUP BY 1",
        "UPDATE tariff SET price = 5",
        "INSERT INTO meter VALUES ('2025-01-07 12:00Z', 1)",
    ] {
        session.run(statement).await;
    }
    cluster.kill_and_restart(Member::Coordinator(0));
    let session = cluster.connect_after_recovery().await;
    session.run("CALL refresh_continuous_aggregate('bills', NULL, NULL)").await;
    assert_eq!(session.lines("SELECT cost FROM bills ORDER BY day").await, ["20", "105"]);
    session
        .run("CREATE OR REPLACE FUNCTION fee(kwh integer) RETURNS integer LANGUAGE sql IMMUTABLE AS 'SELECT kwh * 5'")
        .await;
    session.run("CALL refresh_continuous_aggregate('fees', NULL, NULL)").await;
    assert_eq!(session.lines("SELECT sum FROM fees ORDER BY day").await, ["20", "105"]);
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

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_aggregate_warns_when_it_gives_up_its_values() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    make_bills(&session).await;
    for (view, gives_up) in [("priced", true), ("stamped", false)] {
        session.take_notices();
        session.run(&format!("ALTER MATERIALIZED VIEW {view} SET (timescaledb.materialized_only = false)")).await;
        assert_eq!(session.take_notices().iter().any(|notice| notice.message().contains("no longer keeps")), gives_up);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_aggregate_of_immutable_functions_warns_if_it_misses_late_rows() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE meter (t timestamptz NOT NULL, n integer, list integer[])").await;
    session.run("SELECT create_hypertable('meter', 't')").await;
    session.run("CREATE FUNCTION next(n integer) RETURNS integer LANGUAGE sql IMMUTABLE AS 'SELECT n + 1'").await;
    session
        .run(
            "CREATE FUNCTION dynamic(n integer) RETURNS integer LANGUAGE plpgsql IMMUTABLE
             AS $$ BEGIN EXECUTE 'SELECT $1 + 1' INTO n USING n; RETURN n; END $$",
        )
        .await;
    for rest in [
        "sum(next(n)) FROM meter",
        "sum(dynamic(n)) FROM meter",
        "sum(next(step)) FROM meter, generate_series(1, n) step",
        "string_agg(next(cardinality(list))::text, ',' ORDER BY t) FROM meter",
        "sum(length(t::text)) FROM meter",
    ] {
        session.run("DELETE FROM meter; INSERT INTO meter VALUES ('2025-01-06 10:00Z', 1, '{1}')").await;
        let query = format!("SELECT time_bucket('1 day', t), {rest} GROUP BY 1");
        session.take_notices();
        session.run(&format!("CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS {query}")).await;
        let has_warned = session.take_notices().iter().any(|notice| notice.message().contains("late rows"));
        session.run("INSERT INTO meter VALUES ('2025-01-06 11:00Z', 2, '{1, 2}')").await;
        assert_eq!(has_warned, session.lines("TABLE daily").await != session.lines(&query).await, "{rest}");
        session.run("DROP MATERIALIZED VIEW daily").await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn rewrites_that_wait_for_a_refresh_do_not_deadlock() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (session, watcher) = (cluster.connect().await, cluster.connect().await);
    make_bills(&session).await;
    session.run("BEGIN").await;
    session.run("CALL refresh_continuous_aggregate('priced', NULL, NULL)").await;
    let mut waiting = Vec::new();
    for rewrite in [
        "DO $$ DECLARE c regclass[] := ARRAY(SELECT show_chunks('meter')); BEGIN CALL merge_chunks(c); END $$",
        "ALTER TABLE meter ADD noise float DEFAULT random()",
    ] {
        waiting.push(begun(cluster.connect().await, rewrite));
        let count = waiting.len().to_string();
        until_true(rewrite, async || watcher.value("SELECT count(*) FROM pg_locks WHERE NOT granted").await == count)
            .await;
    }
    session.run("INSERT INTO meter VALUES ('2025-01-08 12:00Z', 'oven', 1); COMMIT").await;
    for rewrite in waiting {
        assert_eq!(rewrite.await.unwrap().1, "");
    }
    session.run("UPDATE tariff SET price = 5").await;
    check_refreshed_costs(&session, &["20", "40", "155"]).await;
}
