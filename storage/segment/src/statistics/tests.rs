//! Statistics that lie, one way at a time, and honest ones of every kind of column.

use super::super::{SegmentRecord, SegmentRows, SegmentScan, same_seq, write};
use super::*;
use crate::address::{Part, PartView};
use crate::projection::{Projection, ScanColumn};
use arrow::array::*;
use arrow::datatypes::{Field, Int64Type, IntervalMonthDayNano, Schema};
use parquet::data_type::ByteArray;
use parquet::file::metadata::page_index::{PageIndex, PageIndexProvider};
use parquet::file::metadata::{
    ColumnIndexBuilder, ParquetMetaData, ParquetMetaDataBuilder, ParquetMetaDataReader, ParquetMetaDataWriter,
};
use parquet::file::page_index::column_index::ColumnIndexMetaData;
use parquet::file::statistics::Statistics;
use parquet::file::writer::TrackedWrite;
use proto::data_node::FIELD_ID;
use proto::{ChunkLayout, ColumnId, ColumnPredicate, CommitSeq, PredicateKind, ReplicaId, Scalar, TableId};
use std::io::Write;
use std::path::{Path, PathBuf};
use vfs::{SimVfs, Vfs};

const ROWS: i64 = 20_000;

/// A column of each kind, with NULLs; two of them sorted.
fn columns() -> Vec<(&'static str, ArrayRef)> {
    let some = |i: i64| i % 7 != 3;
    let numbers = || (0..ROWS).map(move |i| some(i).then_some(i * 37 % 1009 - 500));
    let list = ListArray::from_iter_primitive::<arrow::datatypes::Int32Type, _, _>(
        (0..ROWS).map(|i| some(i).then(|| vec![Some(i as i32), None])),
    );
    let interval = |n: i64| IntervalMonthDayNano::new(n as i32, -(n as i32), n * 1000);
    let text = |n: i64| format!("{n:04}{}", "long enough to be shortened in statistics".repeat(2));
    vec![
        ("time", Arc::new(TimestampMicrosecondArray::from_iter_values(0..ROWS).with_timezone("UTC"))),
        ("integer", Arc::new(numbers().collect::<Int64Array>())),
        ("small", Arc::new(numbers().map(|n| n.map(|n| n as i16)).collect::<Int16Array>())),
        ("decimal", Arc::new(numbers().map(|n| n.map(|n| n as f64 / 4.0)).collect::<Float64Array>())),
        ("float", Arc::new(numbers().map(|n| n.map(|n| (n as f64).sqrt())).collect::<Float64Array>())),
        ("zero", Arc::new(numbers().map(|n| n.map(|n| if n % 2 == 0 { -0.0 } else { 0.0 })).collect::<Float32Array>())),
        ("nan", Arc::new(Float64Array::from(vec![f64::NAN; ROWS as usize]))),
        ("text", Arc::new(numbers().map(|n| n.map(text)).collect::<StringArray>())),
        ("bytes", Arc::new(numbers().map(|n| n.map(|n| n.to_be_bytes())).collect::<BinaryArray>())),
        ("bool", Arc::new(numbers().map(|n| n.map(|n| n > 0)).collect::<BooleanArray>())),
        (
            "numeric",
            Arc::new(
                numbers()
                    .map(|n| n.map(i128::from))
                    .collect::<Decimal128Array>()
                    .with_precision_and_scale(30, 2)
                    .unwrap(),
            ),
        ),
        (
            "narrow",
            Arc::new(
                numbers()
                    .map(|n| n.map(i128::from))
                    .collect::<Decimal128Array>()
                    .with_precision_and_scale(9, 2)
                    .unwrap(),
            ),
        ),
        ("date", Arc::new(numbers().map(|n| n.map(|n| n as i32)).collect::<Date32Array>())),
        ("interval", Arc::new(numbers().map(|n| n.map(interval)).collect::<IntervalMonthDayNanoArray>())),
        ("list", Arc::new(list)),
        ("nothing", Arc::new(Int64Array::new_null(ROWS as usize))),
    ]
}

const DIR: &str = "/segments";

fn sealed(vfs: &SimVfs) -> (SegmentRecord, PathBuf) {
    vfs.create_dir(Path::new(DIR)).unwrap();
    let columns = columns();
    let fields = columns.iter().zip(1..).map(|((name, array), id)| {
        Field::new(*name, array.data_type().clone(), true).with_metadata([(FIELD_ID, format!("{id}"))])
    });
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    let batch = RecordBatch::try_new(schema, columns.into_iter().map(|(_, array)| array).collect()).unwrap();
    let ids = (1..=batch.num_columns() as u32).map(ColumnId).collect();
    let rows = SegmentRows {
        batches: vec![(same_seq(CommitSeq(3), batch.num_rows()), batch)],
        ids,
        time: Some((0, ROWS - 1)),
    };
    let layout = ChunkLayout { table: TableId(1), sort: vec![ColumnId(1)], time: Some(ColumnId(1)), keys: Vec::new() };
    let (record, _) = write(vfs, Path::new(DIR), ReplicaId(1), 7, &layout, rows).unwrap();
    let path = Path::new(DIR).join(record.file_name(ReplicaId(1)));
    (record, path)
}

/// The same segment with other metadata, and checksums to match.
fn with_metadata(
    vfs: &SimVfs,
    (record, path): &(SegmentRecord, PathBuf),
    change: impl FnOnce(ParquetMetaData) -> ParquetMetaData,
) -> SegmentRecord {
    let bytes = bytes::Bytes::from(vfs.contents(path).unwrap());
    let reader = ParquetMetaDataReader::new();
    let reader = reader.with_page_index_policy(parquet::file::metadata::PageIndexPolicy::Required);
    let metadata = change(reader.parse_and_finish(&bytes).unwrap());
    let mut lying = Vec::new();
    let mut tracked = TrackedWrite::new(&mut lying);
    let checksums_end = record.tail_offset + 4 * record.tail_offset.div_ceil(crate::blocks::BLOCK_BYTES);
    tracked.write_all(&bytes[..checksums_end as usize]).unwrap();
    ParquetMetaDataWriter::new_with_tracked(tracked, &metadata).finish().unwrap();
    vfs.set_contents(path, &lying);
    let tail_crc = crc32c::crc32c(&lying[record.tail_offset as usize..]);
    SegmentRecord { bytes: lying.len() as u64, tail_crc, ..record.clone() }
}

fn checked(vfs: &SimVfs, path: &Path, record: &SegmentRecord) -> Result<(), String> {
    let segment = Arc::new(OpenSegment::open(vfs, path, record).unwrap());
    segment.verify_blocks().unwrap();
    check_statistics(&segment).map_err(|error| error.to_string())
}

#[test]
fn the_statistics_of_every_type_are_true() {
    let vfs = SimVfs::new(1);
    let (record, path) = sealed(&vfs);
    checked(&vfs, &path, &record).unwrap();
    let same = with_metadata(&vfs, &(record, path.clone()), |metadata| metadata);
    checked(&vfs, &path, &same).unwrap();
}

/// A row group that says other things of one of its columns.
fn group_says(column: usize, statistics: Statistics) -> String {
    let vfs = SimVfs::new(1);
    let sealed = sealed(&vfs);
    let record = with_metadata(&vfs, &sealed, |metadata| {
        let mut builder = metadata.into_builder();
        let groups = builder.take_row_groups().into_iter().map(|group| {
            let mut group = group.into_builder();
            let mut columns = group.take_columns();
            let changed = columns[column].clone().into_builder().set_statistics(statistics.clone());
            columns[column] = changed.build().unwrap();
            group.set_column_metadata(columns).build().unwrap()
        });
        let groups = groups.collect();
        builder.set_row_groups(groups).build()
    });
    let error = checked(&vfs, &sealed.1, &record).unwrap_err();
    assert!(error.contains("1-7.parquet") && error.contains("row group 0: "), "{error}");
    error
}

#[test]
fn a_row_group_that_lies_is_told_with_its_column() {
    let nulls = columns()[1].1.null_count() as u64;
    let integer = |min, max, nulls| Statistics::int64(Some(min), Some(max), None, Some(nulls), false);
    assert!(group_says(1, integer(-499, 508, nulls)).contains("\"integer\", row group 0: the value of row "));
    assert!(group_says(1, integer(-500, 507, nulls)).ends_with("is outside of the max"));
    assert!(group_says(1, integer(-501, 508, nulls)).ends_with("no row has the min"));
    assert!(group_says(1, integer(-500, 508, nulls + 1)).contains("rows are NULL, not "));
    let text =
        Statistics::byte_array(Some(ByteArray::from("0001")), Some(ByteArray::from("2")), None, Some(nulls), false);
    assert!(group_says(7, text).contains("\"text\", row group 0: the value of row "));
}

fn page_index(builder: &mut ParquetMetaDataBuilder) -> PageIndex {
    let index = builder.take_page_index().unwrap();
    index.as_any().downcast_ref::<PageIndex>().unwrap().clone()
}

/// The second page of a column says other things.
fn page_says(null: bool, min: i64, max: i64, nulls: i64) -> Result<(), String> {
    let vfs = SimVfs::new(1);
    let sealed = sealed(&vfs);
    let record = with_metadata(&vfs, &sealed, |metadata| {
        let mut builder = metadata.into_builder();
        let index = page_index(&mut builder);
        let Some(ColumnIndexMetaData::INT64(old)) = index.column_index(0, 1) else { panic!("a column of integers") };
        let mut pages = ColumnIndexBuilder::new(parquet::basic::Type::INT64);
        for page in 0..old.num_pages() as usize {
            let (null, min, max, nulls) = match page {
                1 => (null, min, max, nulls),
                _ => {
                    (false, *old.min_value(page).unwrap(), *old.max_value(page).unwrap(), old.null_count(page).unwrap())
                }
            };
            pages.append(null, min.to_le_bytes().to_vec(), max.to_le_bytes().to_vec(), nulls, None);
        }
        let mut index = index.into_builder();
        index.try_put_column_index(pages.build().unwrap(), 0, 1).unwrap();
        builder.set_page_index(Some(Arc::new(index.build()))).build()
    });
    checked(&vfs, &sealed.1, &record)
}

#[test]
fn a_page_that_lies_is_told_with_its_number() {
    let page = columns()[1].1.slice(super::super::PAGE_ROWS, super::super::PAGE_ROWS);
    let nulls = page.null_count() as i64;
    page_says(false, -500, 508, nulls).unwrap();
    let error = page_says(false, -500, 400, nulls).unwrap_err();
    assert!(error.contains("column \"integer\", row group 0, page 1: the value of row "), "{error}");
    assert!(page_says(false, -500, 600, nulls).unwrap_err().ends_with("page 1: no row has the max"));
    assert!(page_says(false, -500, 508, 0).unwrap_err().contains("are NULL, not 0"));
    assert!(page_says(true, -500, 508, nulls).unwrap_err().contains("are NULL, not all"));
}

/// The pages of a column are told otherwise; the bounds of its second page are left out, or not.
fn pages_say(left_out: bool, first_rows: [i64; 3]) -> Result<(), String> {
    let vfs = SimVfs::new(1);
    let sealed = sealed(&vfs);
    let record = with_metadata(&vfs, &sealed, |metadata| {
        let mut builder = metadata.into_builder();
        let index = page_index(&mut builder);
        let Some(ColumnIndexMetaData::INT64(old)) = index.column_index(0, 1) else { panic!("a column of integers") };
        let mut pages = ColumnIndexBuilder::new(parquet::basic::Type::INT64);
        for page in (0..3).filter(|page| !left_out || *page != 1) {
            let bounds = [old.min_value(page), old.max_value(page)].map(|bound| bound.unwrap().to_le_bytes());
            pages.append(false, bounds[0].to_vec(), bounds[1].to_vec(), old.null_count(page).unwrap(), None);
        }
        let mut offsets = index.offset_index(0, 1).unwrap().clone();
        let locations = offsets.page_locations.iter_mut();
        locations.zip(first_rows).for_each(|(page, row)| page.first_row_index = row);
        let mut index = index.into_builder();
        index.try_put_column_index(pages.build().unwrap(), 0, 1).unwrap();
        index.try_put_offset_index(offsets, 0, 1).unwrap();
        builder.set_page_index(Some(Arc::new(index.build()))).build()
    });
    // The largest value is in every page.
    let (segment, id) = (Arc::new(OpenSegment::open(&vfs, &sealed.1, &record).unwrap()), ColumnId(2));
    let projection = Projection::new(vec![ScanColumn { id, field: segment.field(id).unwrap(), missing: None }]);
    let largest = [ColumnPredicate { column: id, kind: PredicateKind::one_of([Scalar::Int(508)]) }];
    let view = PartView::whole(ReplicaId(1), Part::segment(7));
    let scan = SegmentScan::new(segment, view, projection, &largest, CommitSeq::MAX, ROW_GROUP_ROWS).unwrap();
    match scan.map(|batch| Ok(batch?.num_rows())).sum::<Result<usize>>() {
        Ok(count) => {
            assert_eq!(count, columns()[1].1.as_primitive::<Int64Type>().iter().filter(|it| *it == Some(508)).count());
        }
        Err(error) => assert!(!left_out && matches!(error, StorageError::Damaged { .. }), "{error}"),
    }
    checked(&vfs, &sealed.1, &record)
}

#[test]
fn a_page_index_that_readers_would_get_lost_in_is_damage() {
    let page = super::super::PAGE_ROWS as i64;
    pages_say(false, [0, page, 2 * page]).unwrap();
    let shapes = [
        (true, [0, page, 2 * page]),
        (false, [0, 2 * page, page]),
        (false, [1, page, 2 * page]),
        (false, [0, page, -1]),
    ];
    for (left_out, first_rows) in shapes {
        let error = pages_say(left_out, first_rows).unwrap_err();
        assert!(error.contains("the page index is wrong about column 1 of row group 0"), "{error}");
    }
    assert!(pages_say(false, [0, page, ROWS]).is_err());
}

#[test]
fn an_order_that_is_not_the_listed_one_is_told() {
    let vfs = SimVfs::new(1);
    let (record, path) = sealed(&vfs);
    let other = SegmentRecord { sort: vec![ColumnId(2)], ..record };
    assert!(checked(&vfs, &path, &other).unwrap_err().contains("row group 0 is sorted by "));
}
