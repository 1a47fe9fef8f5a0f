//! `seriatim export`, and COPY with `FORMAT parquet`.

use super::{Home, assert_has};
use crate::cluster::binary;
use arrow::array::{
    ArrayRef, Date32Array, Int32Builder, Int64Array, ListBuilder, RecordBatch, StringArray, TimestampNanosecondArray,
};
use arrow::datatypes::{DataType, TimeUnit};
use calamine::{Data, Reader, Xlsx};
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
fn every_format_is_read_by_import() {
    let home = Home::new();
    let script = r#"CREATE TABLE t (time timestamptz, id bigint, code text, v float, ok bool); CREATE TABLE back (LIKE t);
        INSERT INTO t VALUES ('2024-01-02 03:04:05.678Z', 9007199254740993, '007', 1.5, true),
            ('2024-06-01 12:00Z', -2, E'=1,"ü"\n<b>', NULL, false);
        ALTER ROLE postgres SET DateStyle = 'ISO, DMY'; ALTER ROLE postgres SET TimeZone = 'Asia/Kolkata'"#;
    home.script("csv", script).unwrap();
    let rows = home.script("csv", "TABLE t ORDER BY 1").unwrap();
    for (file, start) in
        [("t.csv.gz", 0x1f), ("t.CSV.zst", 0x28), ("t.jsonl", b'{'), ("t.json", b'['), ("t.xlsx", b'P')]
    {
        home.run(&["export", file, "--table", "t"]).unwrap();
        assert_eq!(std::fs::read(home.path(file)).unwrap()[0], start, "{file}");
        home.run(&["import", file, "--table", "back", "--again"]).unwrap();
        assert_eq!(home.script("csv", "TABLE back ORDER BY 1; TRUNCATE back").unwrap(), rows, "{file}");
    }

    // As PostgreSQL's row_to_json gives it, apart from the line break.
    let query = "SELECT timestamptz '2024-01-01Z' t, 9007199254740993 n, 1.50 d, 'NaN'::real f, E'[1,\\n2]'::json j";
    home.script("csv", "ALTER ROLE postgres SET DateStyle = German; ALTER ROLE postgres SET TimeZone = 'Asia/Tokyo'")
        .unwrap();
    let line = home.run(&["export", "-", "--format", "jsonl", "-q", query]).unwrap();
    assert_eq!(
        line.trim_end(),
        r#"{"t":"2024-01-01T09:00:00+09:00","n":9007199254740993,"d":1.50,"f":"NaN","j":[1, 2]}"#
    );
    for (file, query, reason) in [
        ("no.jsonl", "SELECT 1 a, 2 a", "two columns"),
        ("no.jsonl", "DELETE FROM t", "returns rows"),
        ("no.jsonl", "COPY t FROM STDIN", "returns rows"),
        ("no.xlsx", "DELETE FROM t RETURNING repeat('😀', 16384) AS long", "column \"long\" of row 1"),
    ] {
        assert_has(&home.run(&["export", file, "-q", query]).unwrap_err(), &[reason]);
        assert!(!home.path(file).exists());
    }
    assert_eq!(home.script("csv", "SELECT count(*) FROM t").unwrap(), "count\n2\n");
}

#[test]
fn import_gives_back_the_values_of_both_kinds_of_csv() {
    let home = Home::new();
    let script =
        "CREATE TABLE t (id int, word text, span interval, v float, doc jsonb, ok bool); CREATE TABLE back (LIKE t);
        INSERT INTO t VALUES (1, '=1+1', '-1 hour', '-Infinity', '-1', true), (2, '''=1', '1 day', 1.5, '{}', false),
            (3, '', NULL, NULL, NULL, NULL), (4, NULL, NULL, 1, NULL, NULL), (5, ' a ', NULL, 2, NULL, NULL),
            (6, '007', NULL, 3, NULL, NULL), (7, '''90s', NULL, 4, NULL, NULL)";
    home.script("csv", script).unwrap();
    let rows = |table: &str| {
        let query = format!("SELECT id, quote_nullable(word), span::text, v, doc::text, ok FROM {table} ORDER BY id");
        home.script("csv", &query).unwrap()
    };
    for flags in [&[][..], &["--spreadsheet"][..]] {
        home.run(&[&["export", "t.csv", "--table", "t"][..], flags].concat()).unwrap();
        for table in ["back", "made"] {
            home.run(&["import", "t.csv", "--table", table, "--create"]).unwrap();
            assert_eq!(rows(table), rows("t"), "{table} {flags:?}");
        }
        home.script("csv", "SELECT NOT ok FROM made; DROP TABLE made; TRUNCATE back").unwrap();
    }
}

#[test]
fn text_stays_text_in_a_spreadsheet() {
    let home = Home::new();
    let told = |file: &str, query: &str| {
        String::from_utf8(home.within(binary()).args(["export", file, "-q", query]).output().unwrap().stderr).unwrap()
    };
    let text = |text: &str| Data::String(text.to_owned());
    let (values, expected): (Vec<_>, Vec<_>) = [
        ("'=1+1'", text("=1+1")),
        ("'007'", text("007")),
        ("999999999999999", Data::Float(999_999_999_999_999.0)),
        ("1000000000000001 AS id", text("1000000000000001")),
        ("-12.50000000000000000", Data::Float(-12.5)),
        ("0.1234567890123456", text("0.1234567890123456")),
        ("0.1::float + 0.2", Data::Float(0.1 + 0.2)),
        ("0.1::real", Data::Float(0.1)),
        ("'NaN'::float", text("NaN")),
        ("NULL", Data::Empty),
        ("date '1900-02-28'", text("1900-02-28")),
        ("date '2000-01-01 BC'", text("2000-01-01 BC")),
        ("true", Data::Bool(true)),
    ]
    .into_iter()
    .unzip();
    let notes = told("t.xlsx", &format!("SELECT timestamptz '2000-01-01 19:00+01', {}", values.join(", ")));
    assert_has(&notes, &["Column \"id\": numbers of more than 15 digits"]);
    let sheet = calamine::open_workbook::<Xlsx<_>, _>(home.path("t.xlsx")).unwrap().worksheet_range("Sheet1").unwrap();
    let cells = sheet.rows().nth(1).unwrap();
    assert!(matches!(&cells[0], Data::DateTime(time) if time.as_f64() == 36_526.75), "{cells:?}");
    assert_eq!(cells[1..], expected);

    let query = r#"SELECT -1 AS "=n", '=1+1' a, '007' b, 'x;=1' c"#;
    assert_has(&told("t.csv", query), &["--spreadsheet"]);
    assert_eq!(std::fs::read_to_string(home.path("t.csv")).unwrap(), "=n,a,b,c\n-1,=1+1,007,x;=1\n");
    assert!(!told("t.csv", "SELECT 'a,=b', -1.5").contains("--spreadsheet"));
    let guarded = home.run(&["export", "-", "--spreadsheet", "-q", query]).unwrap();
    assert_eq!(guarded, "\u{feff}\"'=n\",\"a\",\"b\",\"c\"\n-1,\"'=1+1\",\"'007\",\"x;=1\"\n");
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
