//! Imported buckets. The model is an ordinary view of all rows that there have ever been.

use super::explained;
use crate::backups::backup::run;
use crate::cluster::{Cluster, Member, Session, Shape, connect, scratch_dir};

const DAILY: &str = "SELECT device, time_bucket('1 day', time, 'Europe/Berlin') AS day, avg(v), sum(v) AS total \
    FROM @ GROUP BY 1, 2 HAVING count(*) > 2";
const MONTHLY: &str =
    "SELECT time_bucket('1 month', day, 'Europe/Berlin'), device, sum(total), max(avg) FROM @ GROUP BY 1, 2";
const IMPORT: &str = "CALL import_buckets('daily', 'saved', '2024-03-25', '2024-04-02')";
const REFRESH: &str =
    "CALL refresh_continuous_aggregate('daily', NULL, NULL); CALL refresh_continuous_aggregate('monthly', NULL, NULL)";

/// Twelve days, of which `raw` has only those from the noon of the ninth on.
async fn moved() -> (Cluster, Session) {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let [model, daily, monthly] =
        [DAILY.replace('@', "twin"), DAILY.replace('@', "raw"), MONTHLY.replace('@', "daily")];
    let setup = format!(
        "CREATE TABLE twin (time timestamptz NOT NULL, device integer, v numeric(6,2));
         INSERT INTO twin SELECT timestamptz '2024-03-25' + n * interval '1 hour', n % 2, n / 4.0 FROM generate_series(0, 287) n;
         CREATE TABLE raw (LIKE twin);
         SELECT create_hypertable('raw', 'time', 'device', chunk_time_interval => interval '2 days');
         INSERT INTO raw SELECT * FROM twin WHERE time >= '2024-04-02 12:00';
         CREATE VIEW model AS {model}; CREATE TABLE saved AS TABLE model;
         CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous, timescaledb.chunk_interval = '5 days') AS {daily} ORDER BY 4 DESC;
         CREATE MATERIALIZED VIEW monthly WITH (timescaledb.continuous) AS {monthly}"
    );
    session.run(&setup).await;
    (cluster, session)
}

async fn check_monthly(session: &Session) {
    let model = format!("{} ORDER BY 1, 2", MONTHLY.replace('@', "model"));
    assert_eq!(session.lines("TABLE monthly ORDER BY 1, 2").await, session.lines(&model).await);
}

async fn check(session: &Session) {
    let rows = session.lines("SELECT device, day, avg, total FROM daily").await;
    assert_eq!(rows, session.lines("TABLE model ORDER BY 4 DESC").await);
    check_monthly(session).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn imported_buckets_stay_and_answer_no_query_of_the_hypertable() {
    let (mut cluster, session) = moved().await;
    assert_eq!(session.value("PREPARE days AS SELECT count(*) FROM daily; EXECUTE days").await, "8");
    session.run(IMPORT).await;
    assert_eq!(session.value("EXECUTE days").await, "24");
    check(&session).await;

    // Only the last of the late rows counts.
    session.run("INSERT INTO raw VALUES ('2024-03-26', 1, 7), ('2024-04-02', 1, 7), ('2024-04-03', 1, 7)").await;
    session.run("INSERT INTO twin VALUES ('2024-04-03', 1, 7)").await;
    check(&session).await;
    session.run(&format!("CALL refresh_continuous_aggregate('daily', NULL, NULL, true); {REFRESH}")).await;
    assert!(session.take_notices().iter().any(|notice| notice.message().contains("is not refreshed")));
    check(&session).await;
    assert!(explained(&session, "SELECT count(*) FROM raw").await.contains("(partials"));
    assert_eq!(session.value("SELECT count(*) FROM raw").await, "87");
    session.run("ALTER TABLE raw ADD COLUMN w integer; ALTER TABLE raw ALTER w TYPE text").await;
    check(&session).await;

    session.run("SELECT drop_chunks('raw', older_than => timestamptz '2024-04-05')").await;
    session.run("ALTER MATERIALIZED VIEW daily SET (timescaledb.materialized_only, timescaledb.compress)").await;
    session.run("SELECT compress_chunk(chunk) FROM show_chunks('daily') chunk").await;
    cluster.kill_and_restart(Member::Coordinator(0));
    let session = cluster.connect_after_recovery().await;
    check(&session).await;
    assert_eq!(session.code(&IMPORT.replace("02')", "03', true)")).await, "55000");

    let dir = scratch_dir();
    let place = dir.path().to_str().unwrap();
    run(&cluster, &[], &["backup", place]).unwrap();
    run(&cluster, &[], &["restore", place, "--only-database", "postgres", "--as", "restored"]).unwrap();
    let restored = connect(&cluster.config("restored")).await.unwrap();
    restored.run(REFRESH).await;
    check(&restored).await;

    session.run("SELECT drop_chunks('daily', older_than => timestamptz '2024-04-01')").await;
    assert_eq!(session.value("SELECT min(day) BETWEEN '2024-03-26' AND '2024-04-01' FROM daily").await, "t");
    session.run(REFRESH).await;
    check_monthly(&session).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn imported_buckets_change_only_when_their_owner_asks() {
    let (_cluster, session) = moved().await;
    session.run("CREATE ROLE guest").await;
    assert_eq!(session.code(&format!("GRANT ALL ON saved, daily TO guest; SET ROLE guest; {IMPORT}")).await, "42501");
    let unreadable = format!("ALTER MATERIALIZED VIEW daily OWNER TO guest; SET ROLE guest; {IMPORT}");
    assert_eq!(session.error(&unreadable).await.message(), "permission denied for table saved");
    assert_eq!(session.code(&IMPORT.replace("saved", "twin")).await, "42804");
    assert_eq!(session.code(&IMPORT.replace("2024-04-02", "infinity")).await, "22023");
    session.run(&format!("{IMPORT}; {REFRESH}")).await;
    assert_eq!(session.code(IMPORT).await, "55000");

    session
        .run("DELETE FROM twin WHERE device = 1 AND time < '2024-03-28'; TRUNCATE saved; INSERT INTO saved TABLE model")
        .await;
    session.run(&IMPORT.replace(')', ", replace_if_exists => true)")).await;
    check(&session).await;
    session.run(REFRESH).await;
    session.run("CALL refresh_continuous_aggregate('daily', '2024-03-30 23:00', NULL, force => true)").await;
    session.run("DELETE FROM twin WHERE time >= '2024-03-30 23:00' AND time < '2024-04-02 12:00'").await;
    session.run("ALTER MATERIALIZED VIEW daily ADD COLUMN low numeric GENERATED ALWAYS AS (min(v)) STORED").await;
    check(&session).await;
    assert_eq!(session.value("SELECT count(low) FROM daily").await, "8");

    // Other states, so that the table of partials is written again.
    let query = DAILY.replace(" FROM @", ", max(v)::numeric AS low FROM raw");
    let replace = format!(
        "DROP MATERIALIZED VIEW monthly; CREATE OR REPLACE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS {query}"
    );
    assert_eq!(session.code(&replace.replace("1 day", "2 days")).await, "55000");
    session.run(&replace).await;
    assert_eq!(
        session.value("SELECT sum(total) FROM daily").await,
        session.value("SELECT sum(total) FROM model").await
    );
}
