//! The first or last row of each of some series costs the same in any history, and is the row that reading all rows finds.

use super::explain::{analyzed, scans, sum};
use super::key_lists::rows_decoded;
use crate::cluster::{Cluster, Session, Shape};
use dice::{Dice, rounds};

const SEAL: &str = "SELECT count(compress_chunk(c, true)) FROM show_chunks('readings') c";
const MOMENTS: &str = "SELECT id, to_timestamp(id * 36000) AS moment FROM sensors";

/// Twelve sensors at three sites report each hour, and `value` is the number of the hour. A chunk has a day.
async fn fill(session: &Session, days_count: usize, space: &str) {
    let sql = format!(
        "DROP TABLE IF EXISTS readings, sensors;
         CREATE TABLE sensors (id int PRIMARY KEY, site int);
         INSERT INTO sensors SELECT n, n % 3 FROM generate_series(1, 12) n;
         CREATE TABLE readings (time timestamptz NOT NULL, sensor int, status text, value int);
         SELECT create_hypertable('readings', 'time', {space} chunk_time_interval => interval '1 day');
         ALTER TABLE readings SET (timescaledb.compress, timescaledb.compress_segmentby = 'sensor');
         INSERT INTO readings SELECT to_timestamp(h * 3600), n, CASE (h + n) % 5 WHEN 0 THEN 'low' ELSE 'ok' END, h
             FROM generate_series(0, 24 * {days_count} - 1) h, generate_series(1, 12) n;
         {SEAL}; ANALYZE"
    );
    for sql in sql.split(';') {
        session.run(sql).await;
    }
}

async fn costs_the_same_in_ten_times_the_history(space: &str) {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let mut opened = Vec::new();
    for days_count in [6, 60] {
        fill(&session, days_count, space).await;
        let hour = 24 * days_count - 30;
        let before = format!("time < '1970-01-01 00:00+00'::timestamptz + interval '{hour} hours'");
        let some = "FROM readings WHERE sensor IN (1, 4, 7, 10)";
        let joined = "FROM sensors JOIN readings ON sensor = id WHERE site = 1";
        let nearest = format!("SELECT value FROM readings WHERE sensor = s.id AND {before} ORDER BY time DESC LIMIT 1");
        for (sql, value) in [
            (format!("SELECT DISTINCT ON (sensor) value {some} ORDER BY sensor, time DESC"), hour + 29),
            (format!("SELECT DISTINCT ON (sensor) value {some} ORDER BY sensor, time DESC, status"), hour + 29),
            (format!("SELECT DISTINCT ON (id) value {joined} ORDER BY id, time, status"), 0),
            (format!("SELECT last(value, time) {some} AND {before} GROUP BY sensor"), hour - 1),
            (format!("SELECT first(value, time) {some} AND time > '1970-01-02 05:00+00' GROUP BY sensor"), 30),
            (format!("SELECT DISTINCT ON (id) value {joined} AND {before} ORDER BY id, time DESC"), hour - 1),
            (format!("SELECT value FROM sensors s, LATERAL ({nearest}) r WHERE site = 1"), hour - 1),
            (format!("SELECT value FROM sensors s LEFT JOIN LATERAL ({nearest}) r ON true WHERE site = 1"), hour - 1),
        ] {
            assert_eq!(session.lines(&sql).await, vec![value.to_string(); 4], "{sql}");
            let plan = analyzed(&session, &sql).await;
            opened.push((sum(&scans(&plan), |scan| &scan["Read"]["segments"]["of"]), sql));
        }
    }
    // On both nodes, each stream may open a chunk before the first one has found its rows.
    let racing_count = 2 * std::thread::available_parallelism().map_or(2, usize::from).max(2) as u64;
    let (short, long) = opened.split_at(opened.len() / 2);
    for ((few, _), (many, sql)) in short.iter().zip(long) {
        assert!((1..=few + racing_count).contains(many), "{sql} opened {few} segments, and then {many}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn named_series_cost_the_same_in_ten_times_the_history() {
    costs_the_same_in_ten_times_the_history("").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn no_node_searches_its_history_for_the_series_of_another() {
    costs_the_same_in_ten_times_the_history("'sensor', 2,").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_as_of_join_of_few_rows_does_not_merge_the_history() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    // With the usual thresholds, a table as small as this one is quicker to merge.
    let is_merged = proto::test_mode::thresholds() == "usual";
    fill(&session, 4, "").await;
    for (condition, values) in [
        ("moment >= time", ["10", "40", "70", "95"]),
        ("moment > time AND moment - time < interval '3 hours'", ["9", "39", "69", "-1"]),
        ("moment < time", ["11", "41", "71", "-1"]),
    ] {
        let sql = format!(
            "SELECT coalesce(value, -1) FROM ({MOMENTS} WHERE site = 1) s
             ASOF JOIN readings MATCH_CONDITION ({condition}) ON sensor = id ORDER BY id"
        );
        assert_eq!(session.lines(&sql).await, values, "{sql}");
        let plan = session.lines(&format!("EXPLAIN {sql}")).await.join("\n");
        assert_eq!(plan.contains("As-Of Join"), is_merged, "{plan}");
    }
}

/// A change, or a seal. It never makes two rows of a sensor with one time and different values.
fn random_change(dice: &Dice) -> String {
    let (sensor, hour) = (dice.pick(&["1", "2", "4", "7", "13", "NULL"]), dice.below(110_u32));
    let (own, time) = (format!("sensor IS NOT DISTINCT FROM {sensor}"), format!("to_timestamp({hour} * 3600)"));
    match dice.below(6_u32) {
        0 => format!("DELETE FROM readings WHERE {own} AND time {} {time}", dice.pick(&["<", ">", "="])),
        1 => format!("UPDATE readings SET status = 'low' WHERE {own} AND time > {time}"),
        2 | 3 => format!("INSERT INTO readings VALUES ({time}, {sensor}, 'ok', {hour})"),
        4 => format!(
            "INSERT INTO readings SELECT time, sensor, 'tied', value FROM readings WHERE {own} AND time > {time}"
        ),
        _ => SEAL.to_owned(),
    }
}

fn random_conditions(dice: &Dice) -> String {
    let mut conditions =
        vec![dice.pick(&["true", "true", "status = 'ok'", "status <> 'ok'", "value % 7 = 0"]).to_owned()];
    for operators in [["<", "<="], [">", ">="]] {
        if dice.one_in(2) {
            let (day, hour) = (dice.between(1..6_u32), dice.below(24_u32));
            conditions.push(format!("time {} '1970-01-0{day} {hour}:00+00'", dice.pick(&operators)));
        }
    }
    conditions.join(" AND ")
}

/// An as-of join, and the same with a subquery that runs for each row.
fn random_as_of_join(dice: &Dice) -> (String, String) {
    let left = format!("SELECT id, value FROM ({MOMENTS} WHERE site = {}) s", dice.below(3_u32));
    let right = format!("(SELECT * FROM readings WHERE {}) r", random_conditions(dice));
    let (operator, order) = dice.pick(&[(">=", "DESC"), (">", "DESC"), ("<=", "ASC"), ("<", "ASC")]);
    let tolerance = dice.pick(&["true", "moment - time < interval '3 hours'", "value % 2 = 0"]);
    let nearest = format!("moment {operator} time");
    let rows = format!("SELECT * FROM {right} WHERE sensor = id AND {nearest} AND random() < 2 ORDER BY time {order}");
    (
        format!("{left} ASOF JOIN {right} MATCH_CONDITION ({nearest} AND {tolerance}) ON sensor = id ORDER BY 1"),
        format!("{left} LEFT JOIN LATERAL ({rows} LIMIT 1) r ON {tolerance} ORDER BY 1"),
    )
}

fn random_query(dice: &Dice) -> String {
    let (rest, site) = (random_conditions(dice), dice.below(3_u32));
    let series = dice.pick(&["true", "sensor = 4", "sensor IN (1, 2, 7, 13, 99)", "sensor < 5", "sensor IS NULL"]);
    let rows = format!("FROM readings WHERE {series} AND {rest}");
    let (order, end, extreme) = dice.pick(&[("DESC", "last", "max"), ("ASC", "first", "min")]);
    let own = format!("FROM readings WHERE sensor = s.id AND {rest} ORDER BY time {order}");
    let then = dice.pick(&["status", "status DESC"]);
    match dice.below(11_u32) {
        0 => format!("SELECT DISTINCT ON (sensor) sensor, time, value {rows} ORDER BY sensor, time {order}"),
        1 => format!("SELECT sensor, {end}(value, time) {rows} GROUP BY 1 ORDER BY 1"),
        2 => format!("SELECT {end}(value, time), {extreme}(time) {rows}"),
        3 => format!("SELECT DISTINCT sensor {rows} ORDER BY 1"),
        4 => format!(
            "SELECT sensor, value FROM readings WHERE (sensor, time) IN (SELECT sensor, {extreme}(time) {rows} GROUP BY 1)
             ORDER BY 1, 2"
        ),
        5 => format!(
            "SELECT DISTINCT ON (id) id, time, value FROM sensors {} JOIN readings ON sensor = id AND {rest}
             WHERE site = {site} ORDER BY id, time {order}",
            dice.pick(&["INNER", "LEFT"])
        ),
        6 => format!(
            "SELECT sensor, {end}(value, time) {rows} AND sensor {} (SELECT id FROM sensors WHERE site = {site})
             GROUP BY 1 ORDER BY 1",
            dice.pick(&["IN", "NOT IN"])
        ),
        7 => format!("SELECT DISTINCT ON (sensor) sensor, time, status {rows} ORDER BY sensor, time {order}, {then}"),
        8 => format!("SELECT id, (SELECT status {own}, {then} LIMIT 1) FROM sensors s WHERE site = {site} ORDER BY 1"),
        _ => format!(
            "SELECT id, value FROM sensors s LEFT JOIN LATERAL (SELECT value {own} LIMIT {}) r ON true
             WHERE site = {site} ORDER BY 1, 2",
            dice.pick(&[1, 1, 3])
        ),
    }
}

async fn compare(session: &Session, dice: &Dice) {
    let (joined, plain) = random_as_of_join(dice);
    assert_eq!(session.rows(&joined).await, session.rows(&plain).await, "{joined}");
    for _ in 0..8 {
        let sql = random_query(dice);
        session.run("SET seriatim.disable_shortcuts = 'last_points'").await;
        let expected = session.rows(&sql).await;
        session.run("RESET seriatim.disable_shortcuts").await;
        // Later runs take cached plans, and what the nodes remember of segments.
        for _ in 0..3 {
            assert_eq!(session.rows(&sql).await, expected, "{sql}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn random_queries_for_nearest_rows_answer_as_without_the_shortcut() {
    let (cluster, dice) = (Cluster::start(Shape::Embedded).await, Dice::from_environment());
    let (session, old) = (cluster.connect().await, cluster.connect().await);
    session.run("CREATE ROLE reader").await;
    for _ in 0..2 * rounds() {
        fill(&session, 4, dice.pick(&["", "'sensor', 3,"])).await;
        session
            .run("GRANT SELECT ON readings, sensors TO reader; ALTER TABLE readings ENABLE ROW LEVEL SECURITY")
            .await;
        let policy = dice.pick(&["status = 'ok'", "value % 3 > 0", "time < '1970-01-03 07:00+00'", "sensor IN (1, 4)"]);
        session.run(&format!("CREATE POLICY shown ON readings USING ({policy})")).await;
        old.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM sensors").await;
        for _ in 0..4 {
            for _ in 0..5 {
                session.run(&random_change(&dice)).await;
            }
            session.run("BEGIN").await;
            for change in (0..4).map(|_| random_change(&dice)).filter(|change| change != SEAL) {
                session.run(&change).await;
            }
            compare(&session, &dice).await;
            session.run("COMMIT; SET ROLE reader").await;
            compare(&session, &dice).await;
            session.run("RESET ROLE").await;
        }
        compare(&old, &dice).await;
        old.run("COMMIT").await;
    }
}

/// Applications repeat these for other sensors and times, so later runs take templates, kept cuts and pipelines.
const PANELS: [&str; 9] = [
    "SELECT value FROM readings WHERE sensor = {sensor} ORDER BY time DESC LIMIT 1",
    "SELECT value FROM readings WHERE sensor = {sensor} AND time > {time} ORDER BY time LIMIT 30 OFFSET 2",
    "SELECT sensor, status, value FROM readings WHERE time <= {time} ORDER BY time DESC, status DESC, sensor LIMIT 5",
    "SELECT value FROM readings WHERE sensor = {sensor} AND status = 'low' AND time < {time} ORDER BY time DESC LIMIT 3",
    "SELECT value FROM readings WHERE sensor = {sensor} AND time >= {time} ORDER BY time",
    "SELECT sensor, first(value, time) FROM readings WHERE sensor = ANY ('{2,{sensor}}') AND time > {time} GROUP BY 1 ORDER BY 1",
    "SELECT DISTINCT ON (sensor) sensor, value FROM readings WHERE time < {time} ORDER BY sensor, time DESC",
    "SELECT id, value FROM sensors, LATERAL (SELECT value FROM readings WHERE sensor = id AND time <= {time}
        ORDER BY time DESC LIMIT 1) r WHERE id >= {sensor} ORDER BY 1",
    "SELECT time_bucket_gapfill('5 hours', time), locf(sum(value)) FROM readings
        WHERE sensor = {sensor} AND time >= {time} AND time < '1970-01-07 00:00+00' GROUP BY 1 ORDER BY 1",
];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn repeated_panels_answer_as_without_shortcuts() {
    let (cluster, dice) = (Cluster::start(Shape::Embedded).await, Dice::from_environment());
    let (session, plain) = (cluster.connect().await, cluster.connect().await);
    plain.run("SET seriatim.disable_shortcuts = 'all'").await;
    for _ in 0..rounds() {
        fill(&session, 4, dice.pick(&["", "'sensor', 3,"])).await;
        for _ in 0..12 {
            session.run(&random_change(&dice)).await;
            for panel in PANELS {
                let time = format!("'1970-01-0{} {}:00+00'", dice.between(1..6_u32), dice.below(24_u32));
                let sql = panel.replace("{sensor}", dice.pick(&["1", "4", "7", "13"])).replace("{time}", &time);
                let expected = plain.rows(&sql).await;
                for _ in 0..2 {
                    assert_eq!(session.rows(&sql).await, expected, "{sql}");
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_moment_of_a_long_series_decodes_a_few_rows() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    // Each sensor has two pages and a half, with the even times below 40,000.
    let sql = "CREATE TABLE readings (time int NOT NULL, sensor int);
        SELECT create_hypertable('readings', 'time', chunk_time_interval => 100000);
        ALTER TABLE readings SET (timescaledb.compress, timescaledb.compress_segmentby = 'sensor');
        INSERT INTO readings SELECT n / 3 * 2, n % 3 FROM generate_series(0, 59999) n";
    session.run(sql).await;
    session.run(SEAL).await;
    let (one, two) = ("FROM readings WHERE sensor = 1", "FROM readings WHERE sensor IN (1, 2)");
    for (sql, times) in [
        (format!("SELECT time {one} AND time < 20000 ORDER BY time DESC LIMIT 2"), ["19998", "19996"]),
        (format!("SELECT time {one} AND time > 20000 ORDER BY time LIMIT 2"), ["20002", "20004"]),
        (format!("SELECT max(time) {two} AND time < 20000 GROUP BY sensor"), ["19998", "19998"]),
        (format!("SELECT min(time) {two} AND time >= 19999 GROUP BY sensor"), ["20000", "20000"]),
    ] {
        assert_eq!(session.lines(&sql).await, times, "{sql}");
        let decoded = rows_decoded(&session, &sql).await;
        assert!((1..=128).contains(&decoded), "{decoded} rows for {sql}");
    }
    session.run("DELETE FROM readings WHERE time BETWEEN 1000 AND 30000").await;
    assert_eq!(session.value(&format!("SELECT time {one} AND time < 20000 ORDER BY time DESC LIMIT 1")).await, "998");
    assert_eq!(session.lines(&format!("SELECT min(time) {two} AND time > 999 GROUP BY sensor")).await, ["30002"; 2]);
}
