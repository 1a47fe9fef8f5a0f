//! A dump carries what continuous aggregates have stored, and the jobs.

use super::dump::program;
use crate::cluster::{Cluster, Shape, connect};
use crate::psql::{psql, text};

const AGGREGATES: [&str; 6] = ["weekly", "stale", "bills", "all_bills", "costs", "daily"];
/// The settings by which a server knows `pg_dump`.
const AS_PG_DUMP: &str = "SET search_path = ''; SET synchronize_seqscans = off";

async fn script(cluster: &Cluster, database: &str, script: &str) -> String {
    let output = psql(cluster, database, &["-qAt", "-v", "ON_ERROR_STOP=1"], script).await;
    assert!(output.status.success(), "{}", text(&output.stderr));
    text(&output.stdout)
}

async fn with_history() -> Cluster {
    let cluster = Cluster::start(Shape::Embedded).await;
    script(&cluster, "postgres", "CREATE DATABASE original; CREATE DATABASE copy").await;
    script(&cluster, "original", include_str!("history.sql")).await;
    cluster
}

/// The sum of each of the [`AGGREGATES`].
async fn totals(cluster: &Cluster, database: &str) -> String {
    let sums = AGGREGATES.map(|view| format!("(SELECT sum(total) FROM {view})"));
    script(cluster, database, &format!("SELECT {}", sums.join(", "))).await.trim().to_owned()
}

async fn check_copy(cluster: &Cluster) {
    let all = AGGREGATES.map(|view| format!("SELECT * FROM {view} ORDER BY 1, 2;")).concat();
    assert_eq!(script(cluster, "copy", &all).await, script(cluster, "original", &all).await);
    assert_eq!(totals(cluster, "copy").await, "50|40|100|100|120|550");
    // Only the day of the late row gets today's price. The first week goes on counting the days that were not dropped.
    let refreshes = AGGREGATES.map(|view| format!("CALL refresh_continuous_aggregate('{view}', NULL, NULL);")).concat();
    script(cluster, "copy", &refreshes).await;
    assert_eq!(totals(cluster, "copy").await, "50|50|1295|1295|1314|550");
    let late = "INSERT INTO usage VALUES ('2024-01-02Z', 1, 1000), ('2024-01-07Z', 1, 7);
        SELECT total FROM weekly ORDER BY bucket LIMIT 1; SELECT count(*) FROM pg_class WHERE relname LIKE '%seriatim_dump'";
    assert_eq!(script(cluster, "copy", late).await, "21\n0\n");
}

async fn restore_archive(options: &[&str]) {
    let (cluster, folder) = (with_history().await, tempfile::tempdir().unwrap());
    let file = folder.path().join("dump").display().to_string();
    program(&cluster, "pg_dump", &["-Fd", "--jobs", "2", "-f", &file, "original"]).await;
    program(&cluster, "pg_restore", &[options, &["-d", "copy", file.as_str()][..]].concat()).await;
    check_copy(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs psql and pg_dump"]
async fn a_dump_has_the_same_buckets() {
    let cluster = with_history().await;
    script(&cluster, "copy", &program(&cluster, "pg_dump", &["original"]).await).await;
    check_copy(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs psql and pg_dump"]
async fn a_parallel_restore_has_the_same_buckets() {
    restore_archive(&["--jobs", "4"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs psql and pg_dump"]
async fn rows_that_are_loaded_in_the_same_transaction_are_no_change() {
    restore_archive(&["--single-transaction"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs psql and pg_dump"]
async fn a_load_that_stops_shows_no_totals_and_one_without_rows_has_no_history() {
    let cluster = with_history().await;
    let half = program(&cluster, "pg_dump", &["--section", "pre-data", "--section", "data", "original"]).await;
    script(&cluster, "copy", &half).await;
    let copy = connect(&cluster.config("copy")).await.unwrap();
    assert_eq!(copy.code("SELECT * FROM weekly").await, "55000");

    script(
        &cluster,
        "copy",
        &program(&cluster, "pg_dump", &["--schema-only", "--clean", "--if-exists", "original"]).await,
    )
    .await;
    assert_eq!(totals(&cluster, "copy").await, "|||||");
    copy.run("INSERT INTO usage VALUES ('2024-01-02Z', 1, 7)").await;
    assert_eq!(copy.value("SELECT total FROM weekly").await, "7");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: psql and pg_dump"]
async fn a_dump_has_the_jobs_and_pauses_those_that_may_delete() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let jobs = "CREATE DATABASE copy; CREATE ROLE app; CREATE EXTENSION pg_cron;
        CREATE TABLE ticks (tick bigint NOT NULL);
        SELECT create_hypertable('ticks', 'tick', chunk_time_interval => 10);
        CREATE FUNCTION last_tick() RETURNS bigint LANGUAGE sql STABLE AS 'SELECT 100::bigint';
        SELECT set_integer_now_func('ticks', 'last_tick');
        CREATE MATERIALIZED VIEW tens WITH (timescaledb.continuous) AS SELECT time_bucket(10, tick), count(*) FROM ticks GROUP BY 1;
        ALTER MATERIALIZED VIEW tens SET (timescaledb.compress);
        SELECT add_continuous_aggregate_policy('tens', 50, 10, interval '1 hour');
        SELECT add_compression_policy('tens', 70, schedule_interval => interval '2 hours');
        SELECT add_retention_policy('ticks', 60, schedule_interval => interval '3 hours');
        CREATE PROCEDURE tidy(id int, config jsonb) LANGUAGE sql AS 'SELECT 1';
        SELECT cron.schedule('nightly', '0 3 * * *', 'SELECT ''it''''s''');
        SET ROLE app;
        SELECT add_job('tidy', '4 hours', config => '{\"keep\": 3}');";
    script(&cluster, "postgres", jobs).await;
    script(&cluster, "copy", &program(&cluster, "pg_dump", &["postgres"]).await).await;
    let listed = "SELECT proc_name, schedule_interval, owner, scheduled, config - 'hypertable_id' - 'mat_hypertable_id'
        FROM timescaledb_information.jobs WHERE job_id >= 1000 AND proc_name <> 'schedule' ORDER BY 2;
        SELECT jobname, schedule, command, database, active FROM cron.job;
        SELECT compression_enabled FROM timescaledb_information.continuous_aggregates;
        SELECT DISTINCT integer_now_func FROM timescaledb_information.dimensions";
    let expected = [
        r#"policy_refresh_continuous_aggregate|01:00:00|postgres|t|{"end_offset": 10, "start_offset": 50}"#,
        r#"policy_compression|02:00:00|postgres|t|{"compress_after": 70}"#,
        r#"policy_retention|03:00:00|postgres|f|{"drop_after": 60}"#,
        r#"tidy|04:00:00|app|f|{"keep": 3}"#,
        "nightly|0 3 * * *|SELECT 'it''s'|copy|f",
        "t",
        "last_tick",
    ];
    assert_eq!(script(&cluster, "copy", listed).await.lines().collect::<Vec<_>>(), expected);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn only_pg_dump_sees_stored_rows_and_only_for_a_role_that_may_read_them() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for statement in [
        "CREATE ROLE reader; CREATE TABLE usage (time timestamptz NOT NULL); SELECT create_hypertable('usage', 'time')",
        "INSERT INTO usage VALUES ('2024-01-01Z')",
        "CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous, timescaledb.materialized_only)
            AS SELECT time_bucket('1 day', time), count(*) FROM usage GROUP BY 1",
    ] {
        session.run(statement).await;
    }
    let listed = "SELECT count(*) FROM pg_class WHERE relname = 'daily_seriatim_dump'";
    let (lock, read) = (
        "BEGIN; LOCK TABLE public.daily_seriatim_dump IN ACCESS SHARE MODE",
        "SELECT count(*) FROM public.daily_seriatim_dump WHERE state IS NULL",
    );
    assert_eq!(session.value(listed).await, "0");
    assert_eq!(session.code(read).await, "42P01");
    session.run(AS_PG_DUMP).await;
    assert_eq!(session.value(listed).await, "1");
    for grant in ["public.daily", "public.usage"] {
        session.run("SET ROLE reader").await;
        assert_eq!(session.code(read).await, "42P01");
        assert_eq!(session.code(lock).await, "42501");
        session.run("ROLLBACK").await;
        session.run(&format!("RESET ROLE; GRANT SELECT ON {grant} TO reader; SET ROLE reader")).await;
    }
    assert_eq!(session.value(read).await, "1");
    // This is how it reads rows with --inserts, and how it matches the patterns of -t and -T.
    assert_eq!(session.value("SELECT count(*) FROM ONLY public.usage").await, "1");
    session.run("BEGIN READ ONLY; RESET search_path").await;
    assert_eq!(session.value(listed).await, "1");
}
