//! Other programs cast all files of a table to the types of the first, so a column of floats must have one type in all of them.

use super::tier_all;
use crate::cluster::{Cluster, Shape};
use parquet::basic::Type;
use parquet::file::reader::{FileReader, SerializedFileReader};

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
