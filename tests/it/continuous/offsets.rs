//! An aggregate has the buckets of its query, whatever their offset. The query itself is checked against TimescaleDB by the scripts
//! in `tests/slt/time_series`.

use super::explained;
use crate::cluster::{Cluster, Session, Shape};

/// The clocks change on the 9th of March in New York, and on the 30th in Berlin.
const TIMES: &str = "generate_series(timestamptz '2025-02-20 00:30Z', '2025-04-10', '1 hour')";

/// Lives through late rows, refreshes and retention with a live aggregate, one that keeps its refreshes, and one on top of each.
async fn check_form(session: &Session, zone: &str, ty: &str, bucket: &str) {
    let time = if ty == "uuid" { "to_uuidv7(t)".to_owned() } else { format!("t::{ty}") };
    let query = format!("SELECT time_bucket({bucket}) AS b, sum(n) AS n FROM raw GROUP BY 1");
    let upper = "SELECT time_bucket('1 month', b) AS b, sum(n) AS n FROM live GROUP BY 1";
    session
        .run(&format!(
            "SET TimeZone = '{zone}'; DROP TABLE IF EXISTS raw, expected CASCADE; CREATE TABLE raw (t {ty} NOT NULL, n integer);
             SELECT create_hypertable('raw', 't', chunk_time_interval => interval '20 days');
             INSERT INTO raw SELECT {time}, 1 FROM {TIMES} t"
        ))
        .await;
    for (view, query) in
        [("live", query.clone()), ("kept", query.replace(" FROM", ", now() FROM")), ("upper", upper.to_owned())]
    {
        session.run(&format!("CREATE MATERIALIZED VIEW {view} WITH (timescaledb.continuous) AS {query}")).await;
    }
    assert!(explained(session, &query).await.starts_with("live (partials"), "{bucket} in {zone}");
    let late =
        "unnest(ARRAY[timestamptz '2025-02-28 23:30Z', '2025-03-09 07:30Z', '2025-03-30 00:30Z', '2025-03-31 12:00Z'])";
    session.run(&format!("INSERT INTO raw SELECT {time}, 1000 FROM {late} t")).await;
    session.run("SET seriatim.use_continuous_aggregates = off").await;
    session.run(&format!("CREATE TABLE expected AS {query}; RESET seriatim.use_continuous_aggregates")).await;
    let same = async |rows: &str, expected: &str, step: &str| {
        let sorted = |rows: &str| format!("SELECT b, n::bigint FROM ({rows}) rows ORDER BY b");
        let (got, expected) = (session.lines(&sorted(rows)).await, session.lines(&sorted(expected)).await);
        assert_eq!(got, expected, "{rows} {step}, with {bucket} of {ty} in {zone}");
    };
    same(&query, "TABLE expected", "with late rows").await;

    session.run("SET TimeZone = 'Asia/Kathmandu'").await;
    same("TABLE live", "TABLE expected", "with late rows").await;
    for view in ["live", "kept"] {
        session.run(&format!("CALL refresh_continuous_aggregate('{view}', NULL, NULL)")).await;
    }
    let cutoff = if ty == "uuid" { "timestamptz" } else { ty };
    session.run(&format!("SELECT drop_chunks('raw', older_than => {cutoff} '2025-03-25')")).await;
    same("TABLE live", "TABLE expected", "after retention").await;
    same("TABLE kept", "TABLE expected", "after retention").await;
    same("TABLE upper", &upper.replace("live", "expected"), "after retention").await;
    let later = "WHERE b >= (SELECT max(b) FROM expected WHERE n > 1000)";
    same(&format!("SELECT * FROM live {later}"), &format!("SELECT * FROM expected {later}"), "in a range").await;
}

async fn check_forms(forms: &[(&str, &str, &str)]) {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for (zone, ty, bucket) in forms {
        check_form(&session, zone, ty, bucket).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn days_of_an_offset_follow_the_clock_changes_of_the_creating_session() {
    check_forms(&[
        ("America/New_York", "timestamptz", "'1 month', t, 'America/New_York', \"offset\" => interval '14 days'"),
        ("Europe/Berlin", "timestamptz", "'1 week', t, interval '-1 day 3 hours'"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn days_of_an_offset_work_in_utc_and_with_uuids() {
    check_forms(&[
        ("UTC", "timestamptz", "'1 week', t, interval '-1 day'"),
        ("Europe/Berlin", "uuid", "'1 day', t, 'Europe/Berlin', timestamptz '2020-01-01 02:30+01', interval '2 days'"),
    ])
    .await;
}

/// The first has buckets that consist of several ranges, and the second has labels that lie in other buckets.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn months_of_an_offset_keep_their_buckets_at_the_ends_of_months() {
    check_forms(&[
        ("UTC", "timestamptz", "'12 hours', t, interval '1 month'"),
        ("UTC", "timestamptz", "'1 month', t, 'Europe/Berlin', \"offset\" => interval '1 month'"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn local_times_and_dates_take_offsets_of_months_and_hours() {
    check_forms(&[
        ("Europe/Berlin", "timestamp", "'1 week', t, interval '-1 month 3 days'"),
        ("UTC", "date", "'1 week', t, interval '1 month 12 hours'"),
    ])
    .await;
}
