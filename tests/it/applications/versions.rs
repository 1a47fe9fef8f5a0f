//! The versions that a session reports, and what programs send once they see PostgreSQL 18.

use crate::cluster::{Cluster, Shape, connect, until_true};

const REPORTED: &str = "SELECT split_part(version(), ' ', 2), current_setting('server_version_num'), extversion,
    (SELECT count(*) FROM pg_constraint WHERE contype = 'n') FROM pg_extension WHERE extname = 'timescaledb'";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn each_session_reports_the_versions_that_were_chosen_for_it() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let first = cluster.connect().await;
    first.run("CREATE EXTENSION IF NOT EXISTS timescaledb; CREATE TABLE t (a int NOT NULL)").await;
    let reported = async |application: &str, options: &str| {
        let session = connect(cluster.config("postgres").application_name(application).options(options)).await.unwrap();
        session.lines(REPORTED).await.remove(0)
    };
    assert_eq!(reported("app", "").await, "18.6|180006|2.32.3|1");
    assert_eq!(reported("pg_dump", "").await, "15.18|150018|2.32.3|0");
    assert_eq!(reported("pg_dump", "-c seriatim.postgres_version=18").await, "18.6|180006|2.32.3|1");
    first.run("ALTER SYSTEM SET seriatim.postgres_version = 15").await;
    first.run("ALTER DATABASE postgres SET seriatim.timescaledb_version = '2.22.1'").await;
    assert_eq!(reported("app", "").await, "15.18|150018|2.22.1|0");
    cluster.connect().await.run("ALTER TABLE t DROP CONSTRAINT IF EXISTS t_a_not_null").await;
    assert_eq!(first.lines(REPORTED).await, ["18.6|180006|2.32.3|1"]);
    assert_eq!(first.code("SET seriatim.postgres_version = 15").await, "55P02");
    assert_eq!(first.code("ALTER ROLE postgres SET seriatim.timescaledb_version = '3'").await, "22023");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn what_cannot_be_honored_is_refused_by_name() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t (a int, r int4range); CREATE ROLE a; CREATE ROLE b; GRANT a TO b WITH INHERIT TRUE, SET TRUE").await;
    session.run("ALTER SYSTEM SET shared_buffers = '1GB'").await;
    for sql in [
        "GRANT a TO b WITH INHERIT FALSE",
        "GRANT a TO b WITH SET FALSE",
        "GRANT MAINTAIN ON t TO a",
        "ALTER SYSTEM SET archive_mode = on",
        "ALTER SYSTEM SET ssl = on",
        "ALTER SYSTEM SET max_connections = 20",
        "ALTER SYSTEM SET max_slot_wal_keep_size = '1GB'",
        "SELECT JSON_VALUE('1', '$')",
        "SELECT JSON_QUERY('1', '$' WITH WRAPPER)",
        "SELECT * FROM JSON_TABLE('[]', '$[*]' COLUMNS (a int PATH '$.a', b text)) j",
        "UPDATE t SET a = 1 RETURNING old.a",
        "MERGE INTO t USING t s ON true WHEN NOT MATCHED BY SOURCE THEN DELETE",
        "ALTER TABLE t ADD UNIQUE (a, r WITHOUT OVERLAPS)",
        "COPY t FROM STDIN (ON_ERROR ignore)",
    ] {
        let error = session.error(sql).await;
        assert!(error.code().code() == "0A000" && error.hint().is_some(), "{sql}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn functions_that_a_schema_has_defined_itself_come_first() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE FUNCTION uuidv7() RETURNS text RETURN 'own'; CREATE FUNCTION random(numeric, numeric) RETURNS int RETURN 0").await;
    assert_eq!(session.lines("SELECT uuidv7(), random(1, 1), pg_catalog.random(1, 1)").await, ["own|0|1"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_timeout_or_a_forced_drop_ends_a_session() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (admin, busy, idle) = (cluster.connect().await, cluster.connect().await, cluster.connect().await);
    busy.run("SET transaction_timeout = '1s'").await;
    assert_eq!(busy.code("SELECT pg_sleep(600)").await, "25P04");
    let listed =
        format!("SELECT count(*) FROM pg_stat_activity WHERE pid = {}", idle.value("SELECT pg_backend_pid()").await);
    idle.run("BEGIN; SET transaction_timeout = '1s'").await;
    until_true("the session has ended", async || admin.number(&listed).await == 0).await;

    admin.run("CREATE DATABASE scratch").await;
    let user = connect(&cluster.config("scratch")).await.unwrap();
    admin.run("DROP DATABASE scratch WITH (FORCE)").await;
    assert!(user.try_rows("SELECT 1").await.is_err());
}

/// A call of a function that PostgreSQL 15 lacks.
fn newer_call(dice: &dice::Dice) -> String {
    let value = || dice.pick(&["NULL", "'1'", "'-7'", "'40000'", "'10'"]);
    let text = dice.pick(&["NULL", "''", "'1'", "'t'", "'1e3'", "'[1, {}]'", "'2024-02-30'", r#"'{"a": 1, "a": 2}'"#]);
    let (ty, flag) = (dice.pick(&["int4", "text", "float8"]), || dice.pick(&["true", "false"]));
    let array = format!("ARRAY[{}, {}, {}]::{ty}[]", value(), value(), value());
    let time = dice.pick(&["2024-03-30 01:30Z", "2024-10-26 00:30Z", "2024-01-31 23:00Z", "2024-03-11 06:30Z"]);
    let span = dice.pick(&["1 day", "-1 day", "24 hours", "1 month 1 day -1 hour"]);
    let zone = dice.pick(&["UTC", "Europe/Berlin", "America/New_York"]);
    let calls = [
        format!("array_sort({array})"),
        format!("array_sort({array}, {})", flag()),
        format!("array_reverse(array_sort({array}, {}, {}))", flag(), flag()),
        format!(
            "date_{}('{time}'::timestamptz, '{span}', '{zone}') AT TIME ZONE 'UTC'",
            dice.pick(&["add", "subtract"])
        ),
        format!(
            "pg_input_is_valid({text}, '{}')",
            dice.pick(&["int2", "bool", "numeric(3)", "date", "jsonb", "varchar(1)"])
        ),
        format!("{text}::text IS JSON {}", dice.pick(&["", "SCALAR", "ARRAY", "OBJECT", "WITH UNIQUE KEYS"])),
        format!("json_array({text}::text, {}::{ty} {} ON NULL)::jsonb", value(), dice.pick(&["NULL", "ABSENT"])),
        format!("(SELECT any_value(v) FROM unnest({array}) AS v) IS NULL"),
    ];
    dice.pick(&calls)
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL 18: set SERIATIM_REFERENCE"]
async fn random_calls_of_newer_functions_agree_with_postgres() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (ours, theirs) = (cluster.connect().await, connect(&crate::cluster::postgres()).await.unwrap());
    for seed in generators::budget::Budget::from_environment(1).seeds() {
        println!("SERIATIM_SEED={seed}");
        let dice = dice::Dice::for_purpose(seed, "newer functions");
        for _ in 0..400 {
            let sql = format!("SELECT {}", newer_call(&dice));
            assert_eq!(ours.rows(&sql).await, theirs.rows(&sql).await, "{sql}");
        }
    }
}
