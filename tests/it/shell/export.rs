//! `seriatim export`, and COPY with `FORMAT parquet`.

use super::{Home, assert_has};
use arrow::array::{
    ArrayRef, Date32Array, Int32Builder, Int64Array, ListBuilder, RecordBatch, StringArray, TimestampNanosecondArray,
};
use arrow::datatypes::{DataType, TimeUnit};
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use std::fs::File;
use std::sync::Arc;

const TABLES: &str = r#"
    CREATE TYPE mood AS ENUM ('sad', 'glad');
    CREATE TABLE t (id smallint, time timestamptz, price numeric(6,2), free numeric, span interval, tags text[], grid int[][],
        name char(3), doc jsonb, bytes bytea, mood mood, cost money, day date, clock time, ratio real, during int4range, ok bool);
    INSERT INTO t VALUES (1, '2024-01-01 01:02:03.456789Z', 12.5, 1.50, '1 mon -2 days 3 us', '{a b,NULL}', '{{1,2},{3,NULL}}',
        'ü', '{"a": [1]}', '\x00ff', 'glad', 1.25, '0044-03-15 BC', '24:00', 'NaN', '[1,5)', true);
    INSERT INTO t (id, time, free, tags) VALUES (2, 'infinity', 'NaN', '{}');
    CREATE TABLE back (LIKE t);
    CREATE TABLE many (n int, hash text)"#;

#[test]
fn exported_rows_come_back_as_they_were() {
    let home = Home::new();
    home.script("csv", TABLES).unwrap();
    let rows = home.script("csv", "TABLE t ORDER BY id").unwrap();
    std::os::unix::fs::symlink("target.csv", home.path("t.csv")).unwrap();
    for (file, options) in [("t.parquet", "(FORMAT parquet)"), ("t.csv", "CSV HEADER")] {
        home.run(&["export", file, "--table", "t"]).unwrap();
        assert_has(&home.run(&["export", file, "--query", "SELECT 1 / (id - 2) FROM t;"]).unwrap_err(), &["22012"]);
        let script = format!("TRUNCATE back;\n\\copy back from '{file}' {options}\nTABLE back ORDER BY id");
        assert_eq!(home.script("csv", &script).unwrap(), rows, "the failed export has left {file} alone");
    }
    let file = ParquetRecordBatchReaderBuilder::try_new(File::open(home.path("t.parquet")).unwrap()).unwrap();
    let expected =
        [DataType::Int16, DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())), DataType::Decimal128(6, 2)];
    assert_eq!([0, 1, 2].map(|at| file.schema().field(at).data_type().clone()), expected);

    // The larger file does not stay in the server's memory.
    for count in [0, 40_000] {
        let script = format!(
            "\\copy (SELECT md5(n::text) AS hash, n FROM generate_series(1, {count}) n) to many (FORMAT parquet)
             \\copy many from many (FORMAT parquet)
             SELECT count(DISTINCT n) FROM many WHERE hash = md5(n::text)"
        );
        assert_eq!(home.script("csv", &script).unwrap(), format!("count\n{count}\n"));
    }
}

#[test]
fn a_foreign_parquet_file_is_converted_or_refused() {
    let home = Home::new();
    let mut ragged = ListBuilder::new(ListBuilder::new(Int32Builder::new()));
    ragged.values().append_value([Some(1)]);
    ragged.values().append_value([Some(2), Some(3)]);
    ragged.append(true);
    let columns: [(&str, ArrayRef); 6] = [
        ("Time", Arc::new(TimestampNanosecondArray::from(vec![1_999]).with_timezone("Asia/Tokyo"))),
        ("n", Arc::new(Int64Array::from(vec![100_000]))),
        ("word", Arc::new(StringArray::from(vec!["long"]))),
        ("zero", Arc::new(StringArray::from(vec!["a\0"]))),
        ("far", Arc::new(Date32Array::from(vec![i32::MAX - 1]))),
        ("ragged", Arc::new(ragged.finish())),
    ];
    let rows = RecordBatch::try_from_iter(columns).unwrap();
    let mut writer = ArrowWriter::try_new(Vec::new(), rows.schema(), None).unwrap();
    writer.write(&rows).unwrap();
    let whole = writer.into_inner().unwrap();
    let load = |bytes: &[u8], definition: &str, listed: &str| {
        std::fs::write(home.path("file"), bytes).unwrap();
        home.script(
            "csv",
            &format!("BEGIN; CREATE TABLE t ({definition});\n\\copy t {listed} from file (FORMAT parquet)\nTABLE t"),
        )
    };
    let loaded = load(&whole, "n numeric(8,1), time timestamptz, d int DEFAULT 7", "(n, time)").unwrap();
    assert_eq!(loaded, "n,time,d\n100000.0,1970-01-01 00:00:00.000002+00,7\n");
    for (definition, listed, code) in [
        ("n int", "", "22P04"),
        ("other int", "(other)", "22P04"),
        ("n smallint", "(n)", "22003"),
        ("n date", "(n)", "42804"),
        ("n int CHECK (n < 0)", "(n)", "23514"),
        ("word varchar(2)", "(word)", "22001"),
        ("zero text", "(zero)", "22021"),
        ("far date", "(far)", "22008"),
        ("ragged int[][]", "(ragged)", "2202E"),
    ] {
        assert_has(&load(&whole, definition, listed).unwrap_err(), &[code]);
    }
    for damaged in [&whole[..0], &whole[..whole.len() - 1], &whole[whole.len() / 2..]] {
        assert_has(&load(damaged, "n int", "(n)").unwrap_err(), &["22P04"]);
    }
    // The first page is a dictionary that claims to have 2 GiB.
    let mut inflated = whole.clone();
    let header = [0x15, 4, 0x15, 0xfe, 0xff, 0xff, 0xff, 0x0f, 0x15, 22, 0];
    inflated[4..4 + header.len()].copy_from_slice(&header);
    assert_has(&load(&inflated, "time timestamptz", "(time)").unwrap_err(), &["54000"]);

    // One page is larger than the server's query memory.
    let long: ArrayRef = Arc::new(StringArray::from(vec!["x".repeat(17 << 20)]));
    let rows = RecordBatch::try_from_iter([("long", long)]).unwrap();
    let mut writer = ArrowWriter::try_new(Vec::new(), rows.schema(), None).unwrap();
    writer.write(&rows).unwrap();
    assert_has(&load(&writer.into_inner().unwrap(), "long text", "").unwrap_err(), &["53200"]);
}
