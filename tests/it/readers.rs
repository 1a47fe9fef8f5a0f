//! Segments are Parquet files that others read: they see in them what SQL says.

use crate::cluster::{Cluster, Member, Shape, files_with, files_with_extension, required, stdout_of};
use std::path::{Path, PathBuf};
use std::process::Command;

const COLUMNS: [(&str, &str); 20] = [
    ("id", "bigint"),
    ("time", "timestamptz NOT NULL"),
    ("device", "text"),
    ("float_short", "float8"),
    ("float_long", "float8"),
    ("float_nan", "float8"),
    ("float_small", "real"),
    ("a_smallint", "smallint"),
    ("an_integer", "integer"),
    ("a_bool", "boolean"),
    ("a_numeric", "numeric"),
    ("a_price", "numeric(10,2)"),
    ("a_varchar", "varchar(20)"),
    ("a_date", "date"),
    ("a_time", "time"),
    ("a_timestamp", "timestamp"),
    ("interval_1", "interval"),
    ("a_document", "jsonb"),
    ("some_bytes", "bytea"),
    ("a_list", "integer[]"),
];

/// One row; every third has NULLs wherever it may.
fn row(id: i64) -> String {
    if id % 3 == 0 {
        let nulls = vec!["NULL"; COLUMNS.len() - 2].join(", ");
        return format!("({id}, '2024-05-01 00:00:00+00'::timestamptz + {id} * interval '6 hours', {nulls})");
    }
    let bool = id % 2 == 0;
    format!(
        "({id}, '2024-05-01 00:00:00.25+00'::timestamptz + {id} * interval '6 hours', 'device {n} – ü', \
         {id} / 4.0, sqrt({id}::float8), {nan}, {id} * 0.1, {id} - 20, {id} * 1000, {bool}, {id} * 1.000001, \
         {id} * 0.01, 'v{id}', date '2024-02-28' + {n}, time '23:59:59.5', '1999-12-31 23:59:59'::timestamp, \
         interval '{n} years 2 mons {id} days 04:05:06.789', '{{\"a\": [{id}, null], \"b\": \"x\"}}', \
         '\\x00ff{n:02x}', '{{{id},NULL,-1}}')",
        n = id % 5,
        nan = if id % 4 == 0 { "'NaN'::float8".to_owned() } else { format!("{id} * 1e300") },
    )
}

fn read_with(reader: &str, files: &[PathBuf]) -> Vec<String> {
    let python = std::env::var("SERIATIM_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let names = COLUMNS.map(|(name, _)| name).join(",");
    lines_of(&python, "read.py", &[reader, &names], files)
}

fn lines_of(python: &str, script: &str, arguments: &[&str], files: &[PathBuf]) -> Vec<String> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/readers").join(script);
    let mut command = Command::new(python);
    command.arg(script).args(arguments).args(files).env("TZ", "UTC").env("PYTHONIOENCODING", "utf-8");
    stdout_of(&mut command).lines().map(|line| line.to_owned()).collect()
}

#[tokio::test(crate = "crate::watched")]
#[ignore = "needs clients: Python with duckdb and pyarrow"]
async fn duckdb_and_pyarrow_read_what_sql_returns() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let columns = COLUMNS.map(|(name, data_type)| format!("{name} {data_type}")).join(", ");
    session.run(&format!("CREATE TABLE everything ({columns})")).await;
    let chunks = "'everything', 'time', 'device', chunk_time_interval => interval '360 days'";
    session.run(&format!("SELECT create_distributed_hypertable({chunks})")).await;
    session.run("ALTER TABLE everything SET (timescaledb.compress, timescaledb.compress_segmentby = 'device')").await;
    // The segments of three rounds become a window, and those of the last one stay as they were sealed.
    for rows in (1..=360).map(row).collect::<Vec<_>>().chunks(90) {
        session.run(&format!("INSERT INTO everything VALUES {}", rows.join(", "))).await;
        session.rows("SELECT compress_chunk(c, true) FROM show_chunks('everything') c").await;
    }
    let manifests = files_with(&cluster.data_dir(Member::Coordinator(0)), r#""window":{"#);
    assert_eq!(manifests.len(), 2, "each node lists a window");

    let names = COLUMNS.map(|(name, _)| name).join(", ");
    let expected = session.rows(&format!("SELECT {names} FROM everything ORDER BY id")).await;
    let null = || "NULL".to_owned();
    let expected = expected.into_iter().map(|row| {
        let values = row.into_iter().map(|value| value.unwrap_or_else(null)).collect::<Vec<_>>();
        values.join("|")
    });
    let expected = expected.collect::<Vec<_>>();
    assert_eq!(expected.len(), 360);

    let files = files_with_extension(&cluster.data_dir(Member::Coordinator(0)), "parquet");
    assert!(files.len() > 1, "{files:?}");
    for reader in ["duckdb", "pyarrow"] {
        let found = read_with(reader, &files);
        assert_eq!(found.len(), expected.len(), "{reader}");
        for (found, expected) in found.iter().zip(&expected) {
            assert_eq!(found, expected, "{reader}");
        }
    }
}

/// So many rows that dictionaries overflow, and NaN beside other numbers: where readers were found to fail, or to leave rows
/// out.
#[tokio::test(crate = "crate::watched")]
#[ignore = "needs older readers: pyarrow 15 and Spark (SERIATIM_OLD_PYTHON), beside the newest ones"]
async fn readers_old_and_new_find_the_same_in_many_rows() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session
        .run(
            "CREATE TABLE many (id bigint, time timestamptz NOT NULL, device text, note text, short float8, long float8, \
             with_nan float8, small real, number numeric, price numeric(10,2), wide numeric, span interval, some bytea)",
        )
        .await;
    session.run("SELECT create_distributed_hypertable('many', 'time', 'device')").await;
    session
        .run(
            "INSERT INTO many SELECT i, '2024-01-01 00:00+00'::timestamptz + i * interval '1 second', 'device ' || i % 50, \
             md5(i::text), i / 4.0, sqrt(i::float8), CASE WHEN i % 8 = 0 THEN 'NaN' ELSE sqrt(i::float8) * 1e6 END, \
             sqrt(i::float8), i * 1.000001, i * 0.01, i * 100000000000000000000.5, i * interval '1 minute', \
             decode(md5(i::text), 'hex') FROM generate_series(1, 200000) AS i",
        )
        .await;
    session.run("ALTER TABLE many SET (timescaledb.compress, timescaledb.compress_segmentby = 'device')").await;
    session.rows("SELECT compress_chunk(c) FROM show_chunks('many') c").await;
    let facts = "SELECT count(*), sum(id), sum(length(note)), sum(price), max(number), sum(wide), \
                 count(*) FILTER (WHERE with_nan = 'NaN'), count(*) FILTER (WHERE with_nan > 1e8 AND with_nan <> 'NaN'), \
                 count(*) FILTER (WHERE long > 400) FROM many";
    let expected = session.rows(facts).await.concat().into_iter().flatten().collect::<Vec<_>>();
    assert_eq!(expected[..2], ["200000", "20000100000"]);

    let files = files_with_extension(&cluster.data_dir(Member::Coordinator(0)), "parquet");
    let python = std::env::var("SERIATIM_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let mut readers = ["duckdb", "pyarrow", "polars"].map(|reader| (python.clone(), reader)).to_vec();
    let old = required("SERIATIM_OLD_PYTHON");
    readers.extend([(old.clone(), "pyarrow"), (old, "spark")]);
    for (python, reader) in readers {
        assert_eq!(lines_of(&python, "facts.py", &[reader], &files), expected, "{reader} of {python}");
    }
}
