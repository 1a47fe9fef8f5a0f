//! The directory of a sorted segment: for each series (rows that agree in all sort columns but the time) where it ends,
//! and its last row; in each slice of time, where there are several. A reader of few series finds their rows without looking at the others; who wants the last point of
//! each finds them all in one place.
//!
//! It is a Parquet file of its own, put between the row groups and the page index of the segment, where Parquet readers
//! do not look; the footer's `seriatim.series` tells `offset,length`. Its rows are the last rows of the series, in
//! order, in the stored form of the segment; a further column, `__end`, counts the rows up to and with each. The footer
//! has a `seriatim.series.untied` when no other row of a series has the time of its last one.

use super::slices::{SERIES_ROWS_MIN, series_of};
use super::{OpenSegment, READ_ROWS, STORED_SEQ, SegmentScan};
use crate::address::{Part, PartView};
use crate::encode::Column;
use crate::error::StorageError;
use crate::projection::{Projection, ScanColumn};
use arrow::array::{Array, ArrayRef, Int64Array, RecordBatch, UInt32Array};
use arrow::compute::kernels::cmp::eq;
use arrow::compute::{partition, take};
use arrow::datatypes::{DataType, Field, Schema};
use parquet::arrow::ArrowWriter;
use parquet::errors::Result;
use parquet::file::metadata::{KeyValue, ParquetMetaData};
use parquet::file::properties::WriterProperties;
use proto::{CommitSeq, ReplicaId, ScanTally};
use std::ops::Range;
use std::sync::Arc;

const END_COLUMN: &str = "__end";
const SERIES_KEY: &str = "seriatim.series";
const UNTIED_KEY: &str = "seriatim.series.untied";
/// The entries whose texts are in memory at once while a directory is written.
const WRITTEN_ENTRIES_MAX: usize = 4096;

pub(super) struct Directory {
    pub bytes: Vec<u8>,
    untied: bool,
}

/// Where the series of a new segment end.
pub(super) struct SeriesEnds {
    ends: Int64Array,
    /// The position that the last row of each series had before the sort.
    pub last_rows: UInt32Array,
    untied: bool,
}

impl SeriesEnds {
    /// `order` sorts the rows by `keys` and then by `times`. `None` when series are too short for a directory.
    pub(super) fn find(
        keys: &[ArrayRef],
        times: &ArrayRef,
        order: Option<&UInt32Array>,
    ) -> Result<Option<SeriesEnds>, StorageError> {
        let series = series_of(order, keys)?;
        if series.is_empty() || series.len() * SERIES_ROWS_MIN > times.len() {
            return Ok(None);
        }
        let (series, former) = (series.ranges(), |row: usize| order.map_or(row as u32, |order| order.value(row)));
        let times_from_end = |distance: usize| {
            let rows = series.iter().filter(|rows| rows.len() > 1).map(|rows| former(rows.end - distance));
            take(times, &UInt32Array::from(rows.collect::<Vec<_>>()), None)
        };
        let untied = !eq(&times_from_end(1)?, &times_from_end(2)?)?.has_true();
        let ends = Int64Array::from_iter_values(series.iter().map(|rows| rows.end as i64));
        let last_rows = UInt32Array::from_iter_values(series.iter().map(|rows| former(rows.end - 1)));
        Ok(Some(SeriesEnds { ends, last_rows, untied }))
    }

    /// `columns` are those of the segment's `schema`, with only the last rows.
    pub(super) fn directory(
        &self,
        schema: &Schema,
        columns: &[Column<'_>],
        properties: WriterProperties,
    ) -> Result<Directory> {
        let mut fields = schema.fields().to_vec();
        fields.push(Arc::new(Field::new(END_COLUMN, DataType::Int64, false)));
        let schema = Arc::new(Schema::new(fields));
        let mut writer = ArrowWriter::try_new(Vec::new(), Arc::clone(&schema), Some(properties))?;
        for start in (0..self.ends.len()).step_by(WRITTEN_ENTRIES_MAX) {
            let count = WRITTEN_ENTRIES_MAX.min(self.ends.len() - start);
            let ends: ArrayRef = Arc::new(self.ends.slice(start, count));
            let arrays = columns.iter().map(|column| column.plain(start, count)).chain([ends]).collect();
            writer.write(&RecordBatch::try_new(Arc::clone(&schema), arrays)?)?;
        }
        Ok(Directory { bytes: writer.into_inner()?, untied: self.untied })
    }
}

impl Directory {
    /// What the footer says of it, when it lies at `offset` in the file.
    pub(super) fn notes(&self, offset: usize) -> impl Iterator<Item = KeyValue> {
        let untied = self.untied.then(|| KeyValue::new(UNTIED_KEY.to_owned(), None));
        [note(offset, &self.bytes)].into_iter().chain(untied)
    }
}

fn note(offset: usize, bytes: &[u8]) -> KeyValue {
    KeyValue::new(SERIES_KEY.to_owned(), format!("{offset},{}", bytes.len()))
}

/// Whether the last row of each series is known to be the only one with its time. Older segments do not tell.
pub(super) fn is_untied(metadata: &ParquetMetaData) -> bool {
    metadata.file_metadata().key_value_metadata().into_iter().flatten().any(|pair| pair.key == UNTIED_KEY)
}

/// Where the directory lies in the file; `None` when the segment has none.
pub(super) fn place(metadata: &ParquetMetaData) -> Option<Range<u64>> {
    let pairs = metadata.file_metadata().key_value_metadata().into_iter().flatten();
    let text = pairs.filter(|pair| pair.key == SERIES_KEY).find_map(|pair| pair.value.as_deref())?;
    let (offset, length) = text.split_once(',')?;
    let offset = offset.parse::<u64>().ok()?;
    Some(offset..offset.checked_add(length.parse::<u64>().ok()?)?)
}

/// Whether the directory, if there is one, tells the truth about the rows. For `verify`; reads the whole segment.
///
/// # Errors
/// `Damaged` with the row that disagrees; the disk's.
pub fn check_series(segment: &Arc<OpenSegment>) -> Result<(), StorageError> {
    let lie = |row: u64| {
        let reason = format!("the directory of series is wrong about row {row}");
        Err(StorageError::damaged(segment.path(), segment.record.tail_offset, reason))
    };
    let sort = &segment.record.sort;
    let columns = segment.columns.iter().map(|column| column.id.unwrap_or(STORED_SEQ));
    let columns = columns.filter_map(|id| Some(ScanColumn { id, field: segment.field(id)?, missing: None }));
    let projection = Projection::new(columns.collect());
    let view = PartView::whole(ReplicaId(0), Part::segment(segment.record.number));
    let Some((told, ends)) = segment.last_rows(&projection, &ScanTally::default())? else { return Ok(()) };
    let keys = (0..projection.columns.len()).filter(|at| sort[..sort.len() - 1].contains(&projection.columns[*at].id));
    let keys = keys.collect::<Vec<_>>();
    let time = projection.columns.iter().position(|column| sort.last() == Some(&column.id));
    // The time of the row before the batch.
    let mut before: Option<ArrayRef> = None;
    let (mut rows, mut series) = (0, 0);
    for batch in SegmentScan::new(Arc::clone(segment), view, projection, &[], CommitSeq::MAX, READ_ROWS)? {
        let batch = batch?;
        let changes = partition(&keys.iter().map(|key| Arc::clone(batch.column(*key))).collect::<Vec<_>>())?.ranges();
        let last = batch.num_rows();
        for end in changes.into_iter().map(|range| range.end).filter(|end| *end < last) {
            if ends.values().binary_search(&((rows + end as u64) as i64)).is_err() {
                return lie(rows + end as u64);
            }
        }
        while series < ends.len() && ends.value(series) as u64 <= rows + last as u64 {
            let at = (ends.value(series) as u64 - 1 - rows) as usize;
            let starts = series.checked_sub(1).map_or(0, |before| ends.value(before) as u64) == rows + at as u64;
            let tied = time.filter(|_| !starts && is_untied(segment.parquet())).is_some_and(|time| {
                let times = batch.column(time);
                let earlier = at.checked_sub(1).map(|before| times.slice(before, 1)).or_else(|| before.clone());
                earlier.as_ref() == Some(&times.slice(at, 1))
            });
            if tied || batch.slice(at, 1) != told.slice(series, 1) {
                return lie(rows + at as u64);
            }
            series += 1;
        }
        rows += last as u64;
        before = time.map(|time| batch.column(time).slice(last - 1, 1));
        // The next batch goes on with the series of the last row, or begins with another one.
        let ended = series > 0 && ends.value(series - 1) as u64 == rows;
        let key_of = |rows: &RecordBatch, row| Ok::<_, StorageError>(rows.project(&keys)?.slice(row, 1));
        let goes_on = series < ends.len() && key_of(&batch, last - 1)? == key_of(&told, series)?;
        if !ended && !goes_on {
            return lie(rows - 1);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::blocks::BlockWriter;
    use super::super::{PAGE_ROWS, SegmentRecord, SegmentRows, check_statistics, same_seq};
    use super::*;
    use arrow::array::{Array, AsArray, StringArray, TimestampMicrosecondArray};
    use arrow::datatypes::Int64Type;
    use bytes::Bytes;
    use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
    use parquet::file::metadata::{
        FileMetaData, PageIndexPolicy, ParquetMetaDataBuilder, ParquetMetaDataReader, ParquetMetaDataWriter,
    };
    use parquet::file::writer::TrackedWrite;
    use proto::data_node::FIELD_ID;
    use proto::{ChunkLayout, ColumnId, ColumnPredicate, PredicateKind, Scalar, TableId};
    use std::io::Write;
    use std::path::{Path, PathBuf};
    use vfs::{SimVfs, Vfs};

    const CHUNK: ReplicaId = ReplicaId(7);
    /// Rows of each host. The second ends where a reader of the whole segment ends a batch.
    const HOSTS: [(&str, usize); 4] = [("a", 100), ("b", PAGE_ROWS - 100), ("c", 50), ("d", 70)];

    fn layout() -> ChunkLayout {
        let sort = vec![ColumnId(1), ColumnId(2)];
        ChunkLayout { table: TableId(1), sort, time: Some(ColumnId(2)), keys: Vec::new() }
    }

    /// Columns: 1 host, 2 time, 3 number, of that name. The last two rows of host `tied` have one time.
    fn sealed(vfs: &SimVfs, name: &str, tied: &str) -> (SegmentRecord, PathBuf) {
        let dir = Path::new("/node").join("segments");
        vfs.create_dir(Path::new("/node")).unwrap();
        vfs.create_dir(&dir).unwrap();
        let hosts = HOSTS.iter().flat_map(|(host, rows)| std::iter::repeat_n(*host, *rows));
        let arrays: Vec<ArrayRef> = vec![
            Arc::new(hosts.map(Some).collect::<StringArray>()),
            Arc::new(
                HOSTS
                    .iter()
                    .flat_map(|(host, rows)| {
                        let last = *rows as i64 - if *host == tied { 2 } else { 1 };
                        (0..*rows as i64).map(move |time| time.min(last))
                    })
                    .map(Some)
                    .collect::<TimestampMicrosecondArray>(),
            ),
            Arc::new((0..PAGE_ROWS as i64 + 120).map(Some).collect::<Int64Array>()),
        ];
        let fields = arrays.iter().zip(["host", "time", name]).zip(1..).map(|((array, name), id)| {
            Field::new(name, array.data_type().clone(), true).with_metadata([(FIELD_ID, format!("{id}"))])
        });
        let batch = RecordBatch::try_new(Arc::new(Schema::new(fields.collect::<Vec<_>>())), arrays).unwrap();
        let ids = (1..=3).map(ColumnId).collect();
        let batches = vec![(same_seq(CommitSeq(5), batch.num_rows()), batch)];
        let rows = SegmentRows { batches, ids, time: Some((0, PAGE_ROWS as i64)) };
        let (record, _) = super::super::write(vfs, &dir, CHUNK, 1, &layout(), rows).unwrap();
        let path = dir.join(record.file_name(CHUNK));
        (record, path)
    }

    /// The same segment with another directory, and checksums to match.
    fn with_directory(
        vfs: &SimVfs,
        (record, path): &(SegmentRecord, PathBuf),
        change: impl FnOnce(RecordBatch) -> RecordBatch,
    ) -> SegmentRecord {
        let bytes = Bytes::from(vfs.contents(path).unwrap());
        let reader = ParquetMetaDataReader::new().with_page_index_policy(PageIndexPolicy::Required);
        let metadata = reader.parse_and_finish(&bytes).unwrap();
        let place = place(&metadata).unwrap();
        assert_eq!(place.end, record.tail_offset);
        let entries = ParquetRecordBatchReaderBuilder::try_new(bytes.slice(place.start as usize..place.end as usize));
        let told = change(entries.unwrap().build().unwrap().next().unwrap().unwrap());
        let mut directory = ArrowWriter::try_new(Vec::new(), told.schema(), None).unwrap();
        directory.write(&told).unwrap();
        let directory = directory.into_inner().unwrap();

        vfs.remove(path).unwrap();
        let mut file = BlockWriter::new(vfs.create(path).unwrap());
        let mut tracked = TrackedWrite::new(&mut file);
        tracked.write_all(&bytes[..place.start as usize]).unwrap();
        tracked.write_all(&directory).unwrap();
        tracked.flush().unwrap();
        let untied = KeyValue::new(UNTIED_KEY.to_owned(), None);
        let (checksums, [large_blocks, block_bytes]) = tracked.inner_mut().end_body();
        tracked.write_all(&checksums).unwrap();
        let changed = [note(place.start as usize, &directory), large_blocks, block_bytes, untied];
        let footer = metadata.file_metadata();
        let pairs = footer.key_value_metadata().unwrap().iter();
        let pairs = pairs.filter(|pair| changed.iter().all(|other| other.key != pair.key)).cloned();
        let footer = FileMetaData::new(
            footer.version(),
            footer.num_rows(),
            footer.created_by().map(str::to_owned),
            Some(pairs.chain(changed.clone()).collect()),
            footer.schema_descr_ptr(),
            footer.column_orders().cloned(),
        );
        let mut parts = metadata.into_builder();
        let metadata = ParquetMetaDataBuilder::new(footer)
            .set_row_groups(parts.take_row_groups())
            .set_page_index(parts.take_page_index())
            .build();
        ParquetMetaDataWriter::new_with_tracked(tracked, &metadata).finish().unwrap();
        let (bytes, tail_offset, tail_crc) = file.finish().unwrap();
        SegmentRecord { bytes, tail_offset, tail_crc, ..record.clone() }
    }

    /// What is said of a segment whose directory was changed.
    fn told_of(change: impl FnOnce(RecordBatch) -> RecordBatch) -> Option<String> {
        told_of_rows("", change)
    }

    fn told_of_rows(tied: &str, change: impl FnOnce(RecordBatch) -> RecordBatch) -> Option<String> {
        let vfs = SimVfs::new(1);
        let sealed = sealed(&vfs, "number", tied);
        let record = with_directory(&vfs, &sealed, change);
        let path = &sealed.1;
        let segment = Arc::new(OpenSegment::open(&vfs, path, &record).unwrap());
        segment.verify_blocks().unwrap();
        check_statistics(&segment).unwrap();
        segment.verify_metadata().err().map(|error| error.to_string())
    }

    /// The entries with another value in a column.
    fn with_value(entries: RecordBatch, column: usize, change: impl FnOnce(&ArrayRef) -> ArrayRef) -> RecordBatch {
        let mut columns = entries.columns().to_vec();
        columns[column] = change(&columns[column]);
        RecordBatch::try_new(entries.schema(), columns).unwrap()
    }

    fn with_end(entries: RecordBatch, series: usize, by: i64) -> RecordBatch {
        let last = entries.num_columns() - 1;
        with_value(entries, last, |ends| {
            let mut ends = ends.as_primitive::<Int64Type>().values().to_vec();
            ends[series] += by;
            Arc::new(Int64Array::from(ends))
        })
    }

    fn without(entries: RecordBatch, series: u32) -> RecordBatch {
        let kept = (0..HOSTS.len() as u32).filter(|at| *at != series).collect::<UInt32Array>();
        arrow::compute::take_record_batch(&entries, &kept).unwrap()
    }

    #[test]
    fn a_directory_that_lies_is_named_with_the_row() {
        assert_eq!(told_of(|entries| entries), None);
        let lie = |told: Option<String>, row: usize| {
            let told = told.expect("the lie is found");
            let row = format!("the directory of series is wrong about row {row}");
            assert!(told.contains("7-1.parquet") && told.ends_with(&row), "{told} instead of: {row}");
        };
        let number = |entries| with_value(entries, 2, |_| Arc::new(Int64Array::from(vec![99, 8191, 8241, 0])));
        lie(told_of(number), PAGE_ROWS + 119);
        let host = |entries| with_value(entries, 0, |_| Arc::new(StringArray::from(vec!["a", "b", "x", "d"])));
        lie(told_of(host), PAGE_ROWS + 49);
        lie(told_of(|entries| with_end(entries, 0, -1)), 100);
        lie(told_of(|entries| with_end(entries, 2, 1)), PAGE_ROWS + 50);
        lie(told_of(|entries| without(entries, 0)), 100);
        // Its rows end together with a batch of the reader.
        lie(told_of(|entries| without(entries, 1)), PAGE_ROWS - 1);
        // The directory says that no other row has the time of the last one.
        lie(told_of_rows("c", |entries| entries), PAGE_ROWS + 49);
        for told in [told_of(|entries| with_end(entries, 3, 1)), told_of(|entries| without(entries, 3))] {
            let told = told.expect("the lie is found");
            assert!(told.contains("7-1.parquet") && told.contains("does not cover the rows"), "{told}");
        }
    }

    #[test]
    fn a_column_may_be_named_as_the_directory_names_its_own() {
        let vfs = SimVfs::new(1);
        let (record, path) = sealed(&vfs, END_COLUMN, "");
        let segment = Arc::new(OpenSegment::open(&vfs, &path, &record).unwrap());
        check_series(&segment).unwrap();
        let kind = PredicateKind::one_of([Scalar::Text("c".to_owned())]);
        let predicates = [ColumnPredicate { column: ColumnId(1), kind }];
        let series = segment.series(&predicates, &ScanTally::default()).unwrap().unwrap();
        let start = PAGE_ROWS as u32;
        let (rows, decided) = series.select(&predicates, std::slice::from_ref(&(0..record.rows as u32)));
        assert_eq!((rows.len(), &rows[0], decided), (1, &(start..start + 50), vec![0]));
    }
}
