//! Undoing mistakes with the default history, by the recipe of the manual; and who may read what is kept for that.

use crate::cluster::{Cluster, Member, Shape, until_true};

const PAGE: &str = include_str!("../../../docs/operate/history.md");

fn recipe(mistake: &str, time: &str) -> String {
    let rest = &PAGE[PAGE.find(&format!("-- After {mistake}")).unwrap()..];
    rest.split("```").next().unwrap().split("\n\n").next().unwrap().replace("-1 minute", time)
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_owner_undoes_each_mistake_also_under_the_next_leader() {
    let mut cluster = Cluster::start(Shape::Group).await;
    let session = cluster.connect().await;
    session.run("CREATE ROLE app; GRANT CREATE ON SCHEMA public TO app").await;
    session.run("GRANT USAGE ON FOREIGN SERVER dn1, dn2 TO app; SET ROLE app").await;
    let rows =
        "SELECT timestamptz '2025-01-06' + n * interval '1 day' AS time, 'room' || n % 3 AS room, n::float AS temp";
    session.run(&format!("CREATE TABLE readings AS {rows} FROM generate_series(1, 9) n")).await;
    let all = "SELECT * FROM readings ORDER BY time";
    let expected = session.lines(all).await;
    let mistakes = [
        ("DELETE FROM readings WHERE temp > 2", "DELETE"),
        ("UPDATE readings SET temp = NULL", "UPDATE"),
        ("TRUNCATE readings", "DELETE"),
        ("DROP TABLE readings", "DROP"),
    ];
    // The plain table comes back as a hypertable.
    for (mistake, kind) in mistakes.iter().chain(&mistakes[..3]) {
        let time = session.value("SELECT now()").await;
        session.run(mistake).await;
        session.run(&recipe(kind, &time)).await;
        assert_eq!(session.lines(all).await, expected, "{mistake}");
    }
    let time = session.value("SELECT now()").await;
    let hourly = "SELECT time_bucket('1 hour', time), count(*) FROM readings GROUP BY 1";
    session.run(&format!("CREATE MATERIALIZED VIEW hourly WITH (timescaledb.continuous) AS {hourly}")).await;
    session.run("SELECT drop_chunks('readings', timestamptz '2025-01-10')").await;
    session.run(&recipe("drop_chunks", &time)).await;
    assert_eq!(session.lines(all).await, expected);
    assert_eq!(session.value("SELECT sum(count) FROM hourly").await, "9");
    session.run("DROP TABLE readings CASCADE").await;
    cluster.terminate(Member::Coordinator(cluster.leader().await));
    let session = cluster.led().await;
    session.run(&format!("SET TIME ZONE 'UTC'; SET ROLE app; {}", recipe("DROP", &time))).await;
    assert_eq!(session.lines(all).await, expected);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_past_shows_nobody_more_than_they_could_see_then() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let policy =
        "GRANT SELECT ON t# TO r#; ALTER TABLE t# ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t# USING (a = 0)";
    let (granted, owned) = ("GRANT SELECT ON t# TO r#", "ALTER TABLE t# OWNER TO r#");
    let cases = [
        (granted, "DELETE FROM t#", ""),
        (policy, "DELETE FROM t#", ""),
        (owned, "DROP TABLE t#", ""),
        ("", owned, ""),
        ("", "DELETE FROM t#; GRANT SELECT ON t# TO r#", "42501"),
        ("GRANT SELECT (a) ON t# TO r#", "UPDATE t# SET secret = NULL; GRANT SELECT ON t# TO r#", "42501"),
        (policy, "DELETE FROM t#; ALTER TABLE t# DISABLE ROW LEVEL SECURITY", "42501"),
        (policy, "DELETE FROM t#; ALTER POLICY p ON t# USING (true)", "42501"),
        (granted, "DROP OWNED BY r#; DROP ROLE r#; CREATE ROLE r#; GRANT SELECT ON t# TO r#", "42501"),
        (owned, "DROP TABLE t#; DROP ROLE r#; CREATE ROLE r#", "42501"),
        (owned, "REASSIGN OWNED BY r# TO postgres; DROP TABLE t#", "42501"),
        (owned, "ALTER TABLE t# ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; DROP TABLE t#", "42501"),
        ("", "DROP TABLE t#; CREATE TABLE t# (secret int); ALTER TABLE t# OWNER TO r#", "42501"),
    ];
    for (number, (before, after, code)) in cases.into_iter().enumerate() {
        let own = |sql: &str| sql.replace('#', &number.to_string());
        session
            .run(&own(&format!("RESET ROLE; CREATE ROLE r#; CREATE TABLE t# AS SELECT 1 AS a, 2 AS secret; {before}")))
            .await;
        let read = format!("SELECT secret FROM t# FOR SYSTEM_TIME AS OF '{}'", session.value("SELECT now()").await);
        session.run(&own(&format!("{after}; SET ROLE r#"))).await;
        assert_eq!(session.code(&own(&read)).await, code, "{before}; {after}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_past_moves_with_its_chunk_and_outlives_the_former_node() {
    let cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t AS SELECT generate_series(1, 3) AS a").await;
    let past = format!("SELECT a FROM t FOR SYSTEM_TIME AS OF '{}' ORDER BY a", session.value("SELECT now()").await);
    session.run("DELETE FROM t").await;
    let from = session.value("SELECT node_name FROM seriatim_information.replicas").await;
    let to = if from == "dn1" { "dn2" } else { "dn1" };
    session.run(&format!("CALL timescaledb_experimental.move_chunk('t', '{from}', '{to}')")).await;
    session.run(&format!("SELECT delete_data_node('{from}')")).await;
    session.run("DROP TABLE t").await;
    assert_eq!(session.lines(&past).await, ["1", "2", "3"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_time_before_a_truncate_is_too_old_after_vacuum_full() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t AS SELECT 1 AS n").await;
    let before = session.value("SELECT clock_timestamp()").await;
    let past = format!("SELECT * FROM t FOR SYSTEM_TIME AS OF '{before}'");
    session.run("TRUNCATE t").await;
    until_true("the rows are erased", async || {
        session.run("VACUUM FULL t").await;
        !session.code(&past).await.is_empty()
    })
    .await;
    assert_eq!(session.code(&past).await, "72000");
    assert_eq!(session.code(&format!("BEGIN AS OF SYSTEM TIME '{before}'; SELECT * FROM t")).await, "72000");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn undoing_a_drop_leaves_old_bills_their_prices() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let setup = "CREATE TABLE readings (time timestamptz NOT NULL, kwh int); CREATE TABLE tariff AS SELECT 10 AS cents;
        SELECT create_hypertable('readings', 'time', chunk_time_interval => interval '1 day');
        INSERT INTO readings SELECT timestamptz '2025-01-06 12:00+00' + n * interval '1 day', 1 FROM generate_series(0, 2) n";
    session.run(setup).await;
    let bills = "SELECT time_bucket('1 day', time) AS day, sum(kwh * cents) FROM readings CROSS JOIN tariff GROUP BY 1";
    session.run(&format!("CREATE MATERIALIZED VIEW bills WITH (timescaledb.continuous) AS {bills}")).await;
    session.run("UPDATE tariff SET cents = 50").await;
    let time = session.value("SELECT now()").await;
    session.run("SELECT drop_chunks('readings', timestamptz '2025-01-08 00:00+00')").await;
    session.run(&recipe("drop_chunks", &time)).await;
    let totals = "SELECT (SELECT count(*) FROM readings), sum(sum) FROM bills";
    assert_eq!(session.lines(totals).await, ["3|30"]);
    session.run("CALL refresh_continuous_aggregate('bills', NULL, '2025-01-07 00:00+00')").await;
    assert_eq!(session.lines(totals).await, ["3|70"], "a refresh by hand needs no force once the chunks are back");
}
