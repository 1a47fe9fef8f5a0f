//! `seriatim import` against a server.

use crate::cluster::{Cluster, Shape, binary, outcome_of};
use arrow::array::{
    ArrayRef, BinaryArray, Decimal128Array, DictionaryArray, Int32Array, ListArray, RecordBatch, StructArray,
    TimestampNanosecondArray,
};
use arrow::datatypes::{DataType, Field, Float64Type, Int32Type};
use parquet::arrow::ArrowWriter;
use parquet::basic::Compression;
use parquet::file::properties::WriterProperties;
use std::fmt::Write as _;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

/// What it prints, and whether it succeeded.
fn import(cluster: &Cluster, file: &Path, arguments: &[&str]) -> (bool, String) {
    let address = format!("127.0.0.1:{}", cluster.config("postgres").get_ports()[0]);
    outcome_of(binary().arg("import").arg(file).args(["--sql-addr", &address]).args(arguments))
}

const READINGS: &str = "Weather station;;;\n\nZeitpunkt;Ger\u{e4}t;Temp (\u{b0}C);Regen\n\
    01.03.2026 00:00;a;21,5;1\n14.03.2026 00:10;b;-3,25;\n15.03.2026 00:20;b;1.004,5;4\n";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_spreadsheets_table_becomes_a_hypertable_and_is_not_loaded_twice() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("weather (copy).csv");
    // As Windows saves it.
    let saved = READINGS.replace('\n', "\r\n").chars().map(|c| c as u8).collect::<Vec<_>>();
    std::fs::write(&file, saved).unwrap();
    let (done, said) = import(&cluster, &file, &["--table", "weather"]);
    assert!(!done && said.contains("there is no table \"weather\"; --create makes it"), "{said}");
    let wanted = ["--table", "weather", "--create", "--time-zone", "Europe/Berlin"];
    let (done, said) = import(&cluster, &file, &wanted);
    assert!(done && said.contains("3 rows loaded") && said.contains("day first"), "{said}");
    assert_eq!(session.value("SELECT count(*) FROM timescaledb_information.hypertables").await, "1");
    let rows = "SELECT string_agg(concat_ws(' ', zeitpunkt, \"ger\u{e4}t\", temp_c, regen), ', ' ORDER BY zeitpunkt) FROM weather";
    let loaded = session.value(rows).await;
    assert_eq!(
        loaded,
        "2026-02-28 23:00:00+00 a 21.5 1, 2026-03-13 23:10:00+00 b -3.25, 2026-03-14 23:20:00+00 b 1004.5 4"
    );
    let (done, said) = import(&cluster, &file, &wanted);
    assert!(done && said.contains("was loaded before"), "{said}");
    assert_eq!(session.value(rows).await, loaded);
    let (done, _) = import(&cluster, &file, &["--table", "weather", "--again"]);
    assert_eq!((done, &*session.value("SELECT count(*) FROM weather").await), (true, "6"));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs a large load"]
async fn an_import_that_stumbled_goes_on_where_it_was() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE points (name varchar(8), n integer CHECK (n <> 45000), at date)").await;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("points.csv");
    let mut text = "n,name,comment\n".to_owned();
    (1..=50_000).for_each(|n| writeln!(text, "{n},\"p\t{}\",", n % 10).unwrap());
    std::fs::write(&file, &text).unwrap();
    let (done, said) = import(&cluster, &file, &["--table", "public.points"]);
    assert!(!done && said.contains("no column \"comment\"; --skip comment leaves it out"), "{said}");
    let wanted = ["--table", "points", "--skip", "comment", "--connections", "1"];
    let (done, said) = import(&cluster, &file, &wanted);
    assert!(!done && said.contains("lines 40002 to 50001") && said.contains("points_n_check"), "{said}");
    assert_eq!(session.value("SELECT count(*) FROM points").await, "40000");
    session.run("ALTER TABLE points DROP CONSTRAINT points_n_check").await;
    let (done, said) = import(&cluster, &file, &wanted);
    assert!(done && said.contains("10000 rows loaded"), "{said}");
    let sums = session.value("SELECT count(*) || ' ' || sum(n) || ' ' || min(name) FROM points").await;
    assert_eq!(sums, "50000 1250025000 p\t0");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_failed_import_leaves_no_table_and_an_existing_table_decides_the_types() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a.csv");
    std::fs::write(&file, "Date,Time,Code\n1926-01-15,09:30,070000\n2026-01-15,09:31,1\n").unwrap();
    let (done, said) = import(&cluster, &file, &["--table", "t", "--create", "--type", "code=smallint"]);
    assert!(!done && said.contains("22003"), "{said}");
    assert_eq!(session.code("TABLE t").await, "42P01");
    session.run("CREATE TABLE t (date date, time time, code integer)").await;
    let (done, said) = import(&cluster, &file, &["--table", "t"]);
    assert!(done, "{said}");
    assert_eq!(
        session.value("SELECT concat_ws(' ', min(date), min(time), max(code)) FROM t").await,
        "1926-01-15 09:30:00 70000"
    );
    session.run("DROP TABLE t").await;
    // The files of a folder get common types, and the notes about the former table do not count.
    std::fs::write(dir.path().join("b.csv"), "time,code\n2026-02-01,1.50\n").unwrap();
    let (done, said) = import(&cluster, dir.path(), &["--table", "t", "--create", "--time-zone", "+01:00"]);
    assert!(done, "{said}");
    assert_eq!(
        session.value("SELECT concat_ws(' ', count(*), max(time), max(code)) FROM t").await,
        "3 2026-01-31 23:00:00+00 1.50"
    );
}

/// As pandas and Spark write it.
pub(super) fn parquet(path: &Path, columns: Vec<(&str, ArrayRef)>) {
    let rows = RecordBatch::try_from_iter_with_nullable(columns.into_iter().map(|(name, column)| (name, column, true)));
    let rows = rows.unwrap();
    let packed = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
    let mut writer = ArrowWriter::try_new(File::create(path).unwrap(), rows.schema(), Some(packed)).unwrap();
    writer.write(&rows).unwrap();
    writer.close().unwrap();
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn files_that_know_their_types_come_with_them() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("readings.parquet");
    let times = TimestampNanosecondArray::from(vec![1_772_323_800_123_456_000, 1_772_323_860_000_000_000]);
    let points = StructArray::from(vec![(
        Arc::new(Field::new("x", DataType::Int32, true)),
        Arc::new(Int32Array::from(vec![1, 2])) as ArrayRef,
    )]);
    let values = ListArray::from_iter_primitive::<Float64Type, _, _>([Some(vec![Some(1.5), None]), None]);
    let columns: Vec<(&str, ArrayRef)> = vec![
        ("Time", Arc::new(times.with_timezone("UTC"))),
        ("device", Arc::new(DictionaryArray::<Int32Type>::from_iter([Some("a\tb"), Some("")]))),
        ("count", Arc::new(Int32Array::from(vec![None, Some(-7)]))),
        ("price", Arc::new(Decimal128Array::from(vec![12_345, -5]).with_precision_and_scale(10, 2).unwrap())),
        ("raw", Arc::new(BinaryArray::from_opt_vec(vec![Some(b"\x00\xff"), None]))),
        ("values", Arc::new(values)),
        ("point", Arc::new(points)),
    ];
    parquet(&file, columns);
    let (done, said) = import(&cluster, &file, &["--dry-run"]);
    assert!(done && said.contains("jsonb") && said.contains(r#"{\"x\":2}"#), "{said}");
    let (done, said) = import(&cluster, &file, &["--table", "readings", "--create", "--skip", "point"]);
    assert!(done && said.contains("2 rows, Parquet") && said.contains("2 rows loaded"), "{said}");
    assert_eq!(session.value("SELECT count(*) FROM timescaledb_information.hypertables").await, "1");
    let shown = ["device", "count::text", "price::text", "raw::text", "\"values\"::text"]
        .map(|column| format!("coalesce({column}, 'NULL')"))
        .join(", ");
    let rows = format!("SELECT string_agg(concat_ws('|', time, {shown}), ' ' ORDER BY time) FROM readings");
    let wanted = "2026-03-01 00:10:00.123456+00|a\tb|NULL|123.45|\\x00ff|{1.5,NULL} \
                  2026-03-01 00:11:00+00||-7|-0.05|NULL|NULL";
    assert_eq!(session.value(&rows).await, wanted);

    let file = dir.path().join("readings.jsonl");
    let lines = "{\"time\": 1772323920, \"device\": null, \"count\": 5}\n{\"price\": 0.5, \"time\": 1772323980, \"device\": \"c\"}\n";
    std::fs::write(&file, lines).unwrap();
    let (done, said) = import(&cluster, &file, &["--table", "readings"]);
    assert!(done && said.contains("2 rows, JSON") && said.contains("2 rows loaded"), "{said}");
    let wanted = "2026-03-01 00:12:00+00|NULL|5|NULL|NULL|NULL 2026-03-01 00:13:00+00|c|NULL|0.5|NULL|NULL";
    assert_eq!(session.value(&format!("{rows} WHERE time > '2026-03-01 00:11:30+00'")).await, wanted);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn rows_that_an_aggregate_does_not_count_are_reported_with_the_refresh_that_does() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for statement in [
        "CREATE TABLE t (time timestamptz NOT NULL, v integer); SELECT create_hypertable('t', 'time')",
        "INSERT INTO t VALUES ('2024-03-01 10:00Z', 1), ('2024-06-01 10:00Z', 2)",
        "CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS
         SELECT time_bucket('1 day', time) AS day, sum(v) FROM t GROUP BY 1",
        "SELECT drop_chunks('t', older_than => timestamptz '2024-05-01')",
    ] {
        session.run(statement).await;
    }
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("march.csv");
    std::fs::write(&file, "time,v\n2024-03-01 10:00:00Z,7\n").unwrap();
    let (done, said) = import(&cluster, &file, &["--table", "t"]);
    assert!(done && said.contains("does not count"), "{said}");
    let sums = "SELECT sum FROM daily ORDER BY day";
    assert_eq!(session.lines(sums).await, ["1", "2"]);
    let refresh = said.lines().find_map(|line| line.find("CALL ").map(|at| &line[at..])).expect(&said);
    session.run(refresh).await;
    assert_eq!(session.lines(sums).await, ["7", "2"]);
}
