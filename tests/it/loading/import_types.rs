//! Imports of files that need other types than the first file gave the table.

use super::import::parquet;
use crate::backups::backup::run;
use crate::cluster::{Cluster, Session, Shape, scratch_dir};
use arrow::array::{ArrayRef, Float64Array, Int32Array, Int64Array, NullArray};
use std::sync::Arc;

/// Imports one file into `t` for each word, which has a day of March and the value of `v`.
fn import(cluster: &Cluster, days: &str, flags: &str) -> Result<String, String> {
    let (dir, mut paths) = (scratch_dir(), Vec::new());
    for (day, value) in days.split(' ').map(|word| word.split_once('=').unwrap()) {
        let (path, time) = (dir.path().join(day), format!("2026-03-0{day} 10:00"));
        let text = match value.starts_with('{') || value == "null" {
            true => format!("{{\"time\": \"{time}\", \"n\": 1, \"v\": {value}}}\n"),
            false => format!("time,n,v\n{time},1,{value}\n"),
        };
        std::fs::write(&path, text).unwrap();
        paths.push(path.display().to_string());
    }
    let arguments = ["import", "--table", "t"].into_iter().chain(paths.iter().map(String::as_str));
    run(cluster, &[], &arguments.chain(flags.split_whitespace()).collect::<Vec<_>>())
}

/// The type of `v`, and its values.
async fn stored(session: &Session) -> String {
    let ty = "SELECT data_type FROM information_schema.columns WHERE table_name = 't' AND column_name = 'v'";
    let values = session.lines("SELECT coalesce(v::text, 'NULL') FROM t ORDER BY time").await;
    format!("{}: {}", session.value(ty).await, values.join(" "))
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_inferred_type_follows_the_next_files_and_no_value_is_rounded() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for (first, next, wanted) in [
        ("1=", "2=9 3=NA 4=12.5", "double precision: NULL 9 NULL 12.5"),
        ("1=NA", "2=TRUE", "boolean: NULL true"),
        ("1=", "2=14.03.2026", "date: NULL 2026-03-14"),
        ("1=null", "2={}", "jsonb: NULL {}"),
        ("1=0", "2=0.4", "double precision: 0 0.4"),
        ("1=9007199254740993", "2=0.4", "numeric: 9007199254740993 0.4"),
        ("1=18.150000000000002", "2=9007199254740993", "numeric: 18.150000000000002 9007199254740993"),
    ] {
        import(&cluster, first, "--create").unwrap();
        let said = import(&cluster, next, "").unwrap();
        assert!(said.contains("the column \"v\" was changed"), "{said}");
        assert_eq!(stored(&session).await, wanted);
        session.run("DROP TABLE t").await;
    }
    import(&cluster, "1=9007199254740993 2=0.4", "--create").unwrap();
    assert_eq!(stored(&session).await, "numeric: 9007199254740993 0.4");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_declared_type_and_a_stored_text_stay_and_the_remedy_works() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for (flags, statement) in
        [("--create --type v=bigint", "SELECT 1"), ("--create", "ALTER TABLE t ALTER v TYPE integer")]
    {
        import(&cluster, "1=0", flags).unwrap();
        session.run(statement).await;
        let said = import(&cluster, "2=0.4", "").unwrap_err();
        session.run(said.split_once("run: ").unwrap().1.split_once(" [22P02]").unwrap().0).await;
        import(&cluster, "2=0.4", "").unwrap();
        assert_eq!(stored(&session).await, "double precision: 0 0.4");
        session.run("DROP TABLE t").await;
    }
    import(&cluster, "1=10", "--create").unwrap();
    assert!(import(&cluster, "2=007", "--dry-run").unwrap().contains("--text v"));
    assert!(import(&cluster, "2=007", "").unwrap_err().contains("--text v"));
    import(&cluster, "2=007", "--text v").unwrap();
    assert_eq!(stored(&session).await, "text: 10 007");
    session.run("DROP TABLE t").await;
    import(&cluster, "1=", "--create").unwrap();
    session.run("UPDATE t SET v = '007'").await;
    assert!(import(&cluster, "2=9.5", "").unwrap().contains("compared as text"));
    assert!(!import(&cluster, "3=1.50", "--text v").unwrap().contains("warning"));
    assert_eq!(stored(&session).await, "text: 007 9.5 1.50");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_column_of_dates_takes_midnight_but_no_other_time_of_day() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    import(&cluster, "1=2026-03-14", "--create").unwrap();
    import(&cluster, "2=2026-03-15T00:00", "").unwrap();
    let said = import(&cluster, "3=2026-03-16T06:00", "").unwrap_err();
    assert_eq!(stored(&session).await, "date: 2026-03-14 2026-03-15");
    session.run(said.split_once("run: ").unwrap().1.split_once(" [22P02]").unwrap().0).await;
    import(&cluster, "3=2026-03-16T06:00", "").unwrap();
    assert!(stored(&session).await.ends_with("2026-03-15 00:00:00+00 2026-03-16 06:00:00+00"));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_view_stops_the_change_and_compression_keeps_its_settings() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    import(&cluster, "1=0", "--create").unwrap();
    session
        .run("ALTER TABLE t SET (timescaledb.compress_segmentby = 'n', timescaledb.compress_orderby = 'time')")
        .await;
    session.run("SELECT compress_chunk(c) FROM show_chunks('t') c").await;
    assert!(import(&cluster, "2=0.4", "--dry-run").unwrap().contains("would be changed from bigint"));
    session.run("CREATE VIEW total AS SELECT sum(v) FROM t").await;
    let said = import(&cluster, "2=0.4", "").unwrap_err();
    assert!(said.contains("view total") && said.contains("--rename v=v_2"), "{said}");
    assert_eq!(stored(&session).await, "bigint: 0");
    assert_eq!(session.number("SELECT count(*) FROM timescaledb_information.chunks WHERE is_compressed").await, 1);
    session.run("DROP VIEW total").await;
    assert!(import(&cluster, "2=0.4", "").unwrap().contains("decompressed"));
    assert_eq!(stored(&session).await, "double precision: 0 0.4");
    let settings = "SELECT segmentby, orderby FROM timescaledb_information.hypertable_compression_settings";
    assert_eq!(session.value(settings).await, "n|\"time\"");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_types_of_parquet_are_widened_too() {
    let (cluster, dir) = (Cluster::start(Shape::Embedded).await, scratch_dir());
    let days: [ArrayRef; 4] = [
        Arc::new(NullArray::new(1)),
        Arc::new(Int32Array::from(vec![0])),
        Arc::new(Int64Array::from(vec![5_000_000_000])),
        Arc::new(Float64Array::from(vec![0.4])),
    ];
    let file = dir.path().join("day.parquet");
    for (day, values) in (1_i32..).zip(days) {
        parquet(&file, vec![("time", Arc::new(Int32Array::from(vec![day])) as ArrayRef), ("v", values)]);
        run(&cluster, &[], &["import", file.to_str().unwrap(), "--table", "t", "--create"]).unwrap();
    }
    assert_eq!(stored(&cluster.connect().await).await, "double precision: NULL 0 5000000000 0.4");
}
