//! Other programs cast all files of a table to the types of the first, so a column of numbers must have one type in all of them.

use super::tier_all;
use crate::cluster::{Cluster, Shape};
use crate::replicas::verify_all;
use parquet::basic::Type;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::Field;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn tiered_floats_are_floats_whatever_their_digits() {
    let cluster = Cluster::start_with_bucket(Shape::Embedded, &[]).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t (time bigint NOT NULL, wide float8, narrow float4)").await;
    session.run("SELECT create_hypertable('t', 'time', chunk_time_interval => 1)").await;
    session.run("INSERT INTO t VALUES (0, 20, 20), (1, 20.44, 20.44), (2, 1 / 3::float8, 'NaN')").await;
    tier_all(&session).await;
    let paths = session.lines("SELECT path FROM seriatim_information.tiered_files").await;
    assert_eq!(paths.len(), 3);
    for path in paths {
        let file = std::fs::File::open(path.trim_start_matches("file://")).unwrap();
        let reader = SerializedFileReader::new(file).unwrap();
        let types = [1, 2].map(|at| reader.metadata().file_metadata().schema_descr().column(at).physical_type());
        assert_eq!(types, [Type::DOUBLE, Type::FLOAT], "{path}");
    }
    assert_eq!(session.lines("SELECT wide, narrow FROM t WHERE wide > 20").await, ["20.44|20.44"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn tiered_numerics_are_their_texts_whatever_their_digits() {
    const ASCENDING: &str = "-Infinity -100.5 -0.001 0.00 0.33333333333333333333 9 20 20.40 20.44 100 \
        123456789012345678901234567890123456789012 Infinity NaN";
    let cluster = Cluster::start_with_bucket(Shape::Embedded, &[]).await;
    let (session, values) = (cluster.connect().await, Vec::from_iter(ASCENDING.split(' ')));
    session.run("CREATE TABLE t (time bigint NOT NULL, v numeric, sorted numeric)").await;
    session.run("SELECT create_hypertable('t', 'time', chunk_time_interval => 5)").await;
    session.run("ALTER TABLE t SET (timescaledb.compress, timescaledb.compress_orderby = 'sorted')").await;
    let rows = format!("string_to_table('{ASCENDING}', ' ') WITH ORDINALITY AS f (v, n)");
    session.run(&format!("INSERT INTO t SELECT n, v::numeric, v::numeric FROM {rows}; INSERT INTO t VALUES (0)")).await;
    tier_all(&session).await;
    let mut stored = Vec::new();
    for path in session.lines("SELECT path FROM seriatim_information.tiered_files").await {
        let file = std::fs::File::open(path.trim_start_matches("file://")).unwrap();
        for row in SerializedFileReader::new(file).unwrap() {
            match &row.unwrap().into_columns()[..2] {
                [_, (_, Field::Null)] => {}
                [(_, Field::Long(time)), (_, Field::Str(text))] => stored.push((*time, text.clone())),
                other => panic!("{path} has {other:?}"),
            }
        }
    }
    stored.sort();
    assert_eq!(Vec::from_iter(stored.iter().map(|(_, text)| text.as_str())), values);
    for column in ["v", "sorted"] {
        assert_eq!(session.lines(&format!("SELECT {column} FROM t WHERE time > 0 ORDER BY 1")).await, values);
        assert_eq!(session.lines(&format!("SELECT {column} FROM t ORDER BY 1 LIMIT 2")).await, values[..2]);
        let some = format!("SELECT min({column}), max({column}) FROM t WHERE {column} BETWEEN 1 AND 99");
        assert_eq!(session.value(&some).await, "9|20.44");
    }
    verify_all(&session).await;
}
