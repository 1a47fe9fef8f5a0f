//! The options of compression, as they are written.

use ddl::{CompressionOptions, OptionKey, TimescaleOptions};
use definitions::{ColumnDef, Ordering, TableDef};
use proto::TableId;
use proto::{ColumnId, Result};
use syntax::ast::DefElem;
use types::PgType;

fn table() -> TableDef {
    let column = |(n, name): (u32, &str)| ColumnDef::new(ColumnId(n), name, PgType::Int4);
    TableDef {
        next_column: ColumnId(4),
        columns: (1..).zip(["time", "device", "Temp"]).map(column).collect(),
        ..TableDef::new(TableId(20_000), "d", "public", "t", "postgres")
    }
}

fn parse(options: &[(&str, Option<&str>)]) -> Result<Option<CompressionOptions>> {
    let option = |(name, value): &(&str, Option<&str>)| DefElem {
        name: (*name).to_owned(),
        value: value.map(str::to_owned),
        location: Default::default(),
    };
    let options = options.iter().map(option).filter(TimescaleOptions::is_one).collect::<Vec<_>>();
    let allowed = [OptionKey::Columnstore, OptionKey::SegmentBy, OptionKey::OrderBy, OptionKey::SparseIndex];
    CompressionOptions::parse(&table(), &TimescaleOptions::parse(&options, &allowed)?)
}

#[test]
fn all_options_are_read() {
    let read = parse(&[
        ("timescaledb.compress", None),
        ("timescaledb.compress_segmentby", Some("DEVICE, \"Temp\"")),
        ("timescaledb.compress_orderby", Some("time DESC, device nulls first")),
    ]);
    let by = |column, descending| Ordering { column: ColumnId(column), descending, nulls_first: true };
    let expected = CompressionOptions {
        enabled: Some(true),
        segment_by: Some(vec![ColumnId(2), ColumnId(3)]),
        order_by: Some(vec![by(1, true), by(2, false)]),
    };
    assert_eq!(read.unwrap(), Some(expected));
    assert_eq!(parse(&[("fillfactor", Some("70"))]).unwrap(), None);
}

#[test]
fn what_cannot_be_meant_is_refused() {
    for (name, value, code) in [
        ("timescaledb.compres", None, "22023"),
        ("timescaledb.compress", Some("maybe"), "22023"),
        ("timescaledb.compress_segmentby", None, "22023"),
        ("timescaledb.compress_segmentby", Some("device,"), "42601"),
        ("timescaledb.compress_segmentby", Some("device DESC"), "42601"),
        ("timescaledb.compress_segmentby", Some("nosuch"), "42703"),
        ("timescaledb.compress_orderby", Some("time + 1"), "42601"),
        ("timescaledb.compress_orderby", Some("nosuch"), "42703"),
        ("timescaledb.sparse_index", Some("device"), "42601"),
        ("timescaledb.sparse_index", Some("btree(device)"), "22023"),
        ("timescaledb.sparse_index", Some("bloom(device, nosuch)"), "42703"),
    ] {
        assert_eq!(parse(&[(name, value)]).unwrap_err().code.as_str(), code, "{name} {value:?}");
    }
}
