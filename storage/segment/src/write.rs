//! Making a segment: rows of several commits in, one sorted, durable file out.

use super::blocks::BlockWriter;
use super::columns::told_schema;
use super::dictionary::expanded_bytes;
use super::encode::{Column, Encoded, Encoder, properties};
use super::profile::{SeriesProfile, WindowPlace, key_range, values_of};
use super::series::{Directory, SeriesEnds};
use super::slices::{Finish, Sliced, slice};
use super::sort::sorted_rows;
use super::{KeyRange, Place, ROW_GROUP_ROWS, SEQ_COLUMN, SegmentRecord, file_name, parquet_error};
use crate::error::{Result, StorageError};
use arrow::array::{ArrayRef, Int64Array, RecordBatch, UInt32Array};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::arrow::{ARROW_SCHEMA_META_KEY, ArrowWriter, encode_arrow_schema};
use parquet::file::metadata::KeyValue;
use parquet::file::properties::EnabledStatistics;
#[cfg(test)]
use proto::CommitSeq;
use proto::{ChunkLayout, ColumnId, ReplicaId};
use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use vfs::Vfs;

/// Rows to seal. All batches have the same columns (ids and types), in the same order; at least one row in all.
/// Any batch may have a text column as `Dictionary(UInt32, Utf8)`.
pub struct SegmentRows {
    /// With the commit sequence of each row.
    pub batches: Vec<(Seqs, RecordBatch)>,
    /// One per column.
    pub ids: Vec<ColumnId>,
    /// Smallest and largest time, when the layout has a time column.
    pub time: Option<(i64, i64)>,
}

impl SegmentRows {
    /// Notes the smallest and largest time of rows that are added.
    pub fn include_times(&mut self, times: Option<(i64, i64)>) {
        self.time = self.time.into_iter().chain(times).reduce(|(low, high), (a, b)| (low.min(a), high.max(b)));
    }

    fn column(&self, at: usize, is_key: bool) -> Result<Column<'_>> {
        Column::of(&self.batches.iter().map(|(_, batch)| batch.column(at)).collect::<Vec<_>>(), is_key)
    }

    fn runs(&self) -> impl Iterator<Item = (i64, usize)> {
        self.batches.iter().flat_map(|(seqs, _)| {
            let (each, runs): (&[i64], &[(i64, usize)]) = match seqs {
                Seqs::Each(each) => (&each.values()[..], &[]),
                Seqs::Runs(runs) => (&[], &runs[..]),
            };
            each.iter().map(|seq| (*seq, 1)).chain(runs.iter().copied().filter(|(_, count)| *count > 0))
        })
    }

    fn count(&self) -> usize {
        self.batches.iter().map(|(_, batch)| batch.num_rows()).sum()
    }

    fn seqs(&self) -> ArrayRef {
        let mut seqs = Vec::with_capacity(self.count());
        self.runs().for_each(|(seq, count)| seqs.extend(std::iter::repeat_n(seq, count)));
        assert_eq!(seqs.len(), self.count(), "each row has a sequence");
        Arc::new(Int64Array::from(seqs))
    }

    /// The fields of the columns, with distinct names.
    fn fields(&self) -> Vec<Field> {
        let mut names = HashSet::from([SEQ_COLUMN.to_owned()]);
        let fields = self.ids.iter().enumerate().map(|(at, id)| {
            let mut field = self.batches[0].1.schema_ref().field(at).clone();
            // A column that some of the rows were written to when it could not be NULL may have lost that constraint since.
            field.set_nullable(self.batches.iter().any(|(_, batch)| batch.schema_ref().field(at).is_nullable()));
            if !names.insert(field.name().clone()) {
                field.set_name(format!("{}#{id}", field.name()));
            }
            field
        });
        fields.collect()
    }
}

/// The commit sequences of the rows of a batch.
pub enum Seqs {
    Each(Int64Array),
    /// Each sequence with the number of its rows.
    Runs(Vec<(i64, usize)>),
}

/// The sequences of rows that were committed together.
#[cfg(test)]
pub fn same_seq(seq: CommitSeq, rows: usize) -> Seqs {
    Seqs::Runs(vec![(seq.0 as i64, rows)])
}

/// What a new segment becomes a part of.
#[derive(Clone, Copy, Default)]
pub struct Destination {
    /// A segment of a window is not cut into slices of time, unless the window has a `finish`.
    pub window: Option<WindowPlace>,
    pub finish: Option<Finish>,
    /// Other programs read it together with more files, and cast all to the types of the first. So its floats stay floats and
    /// its numerics become texts, which takes more room than decimals of a scale that its own values decide.
    pub is_shared: bool,
}

impl Destination {
    /// For the window of a finished chunk. Series of at least `dense_rows_min` rows are cut into slices of at least `slice_rows_min`, so
    /// that a reader of one moment of all series meets about this share of the rows. With a share of 1, there are no slices.
    pub fn finished(moment_share: f64, dense_rows_min: usize, slice_rows_min: usize) -> Destination {
        Destination { finish: Some(Finish { moment_share, dense_rows_min, slice_rows_min }), ..Destination::default() }
    }
}

/// A segment that is ready to be written.
struct Contents {
    schema: SchemaRef,
    columns: Vec<Encoded>,
    directory: Option<Directory>,
    order: Option<UInt32Array>,
    keys: Option<KeyRange>,
    profile: Option<SeriesProfile>,
}

/// Writes a segment file, durable but for its name: the caller syncs the directory. Gives the former positions of its
/// rows, counted through all batches, in their new order; `None` when that is the order they had.
///
/// # Errors
/// The disk's. The file may then be there in part; nobody lists it.
pub fn write(
    vfs: &dyn Vfs,
    dir: &Path,
    chunk: ReplicaId,
    number: u64,
    layout: &ChunkLayout,
    rows: SegmentRows,
) -> Result<(SegmentRecord, Option<UInt32Array>)> {
    write_in(Destination::default(), vfs, dir, chunk, number, layout, rows)
}

/// As `write`.
///
/// # Errors
/// As `write`.
pub fn write_in(
    destination: Destination,
    vfs: &dyn Vfs,
    dir: &Path,
    chunk: ReplicaId,
    number: u64,
    layout: &ChunkLayout,
    rows: SegmentRows,
) -> Result<(SegmentRecord, Option<UInt32Array>)> {
    let seqs = rows.runs().map(|(seq, _)| seq);
    let (seq_min, seq_max) = seqs.fold((u64::MAX, 0), |(min, max), seq| (min.min(seq as u64), max.max(seq as u64)));
    let columns = rows.batches.iter().flat_map(|(_, batch)| batch.columns());
    let raw_bytes = columns.map(|column| expanded_bytes(column) as u64).sum();
    // Rows that are older than a sort column all have the same value there, so the other columns order them.
    let positions =
        layout.sort.iter().filter_map(|id| rows.ids.iter().position(|other| other == id)).collect::<Vec<_>>();
    let sort = positions.iter().map(|position| rows.ids[*position]).collect::<Vec<_>>();
    let (rows_count, time) = (rows.count() as u64, rows.time);
    let series_keys = match (layout.time, sort.split_last()) {
        (Some(time), Some((last, keys))) if *last == time => keys.len(),
        _ => 0,
    };
    let path = dir.join(file_name(chunk, number));
    let serves_lookups = layout.time.is_none() && !layout.keys.is_empty();
    let Contents { schema, mut columns, directory, order, keys, profile } =
        contents(&rows, &positions, series_keys, destination, serves_lookups, &path)?;
    drop(rows);

    let properties = properties(&schema, &positions).build();
    // Numbers are given again when an earlier try failed before the manifest listed it.
    if vfs.exists(&path).map_err(StorageError::io("look for", &path))? {
        vfs.remove(&path).map_err(StorageError::io("remove", &path))?;
    }
    let file = vfs.create(&path).map_err(StorageError::io("create", &path))?;
    let failed = |error| parquet_error(&path, error);
    let options = ArrowWriterOptions::new().with_properties(properties).with_skip_arrow_metadata(true);
    let writer =
        ArrowWriter::try_new_with_options(BlockWriter::new(file), Arc::clone(&schema), options).map_err(failed)?;
    let (mut writer, _) = writer.into_serialized_writer().map_err(failed)?;
    for _ in 0..columns[0].groups_count() {
        let mut group = writer.next_row_group().map_err(failed)?;
        columns.iter_mut().try_for_each(|column| column.move_next_to(&mut group)).map_err(failed)?;
        group.close().map_err(failed)?;
    }
    if let Some(directory) = directory {
        let offset = writer.bytes_written();
        writer.write_all(&directory.bytes).map_err(StorageError::io("write", &path))?;
        directory.notes(offset).for_each(|note| writer.append_key_value_metadata(note));
    }
    writer.flush().map_err(StorageError::io("write", &path))?;
    let (checksums, notes) = writer.inner_mut().end_body();
    writer.write_all(&checksums).map_err(StorageError::io("write", &path))?;
    notes.into_iter().for_each(|note| writer.append_key_value_metadata(note));
    let told = encode_arrow_schema(&told_schema(&schema));
    writer.append_key_value_metadata(KeyValue::new(ARROW_SCHEMA_META_KEY.to_owned(), told));
    let groups = writer.flushed_row_groups().to_vec();
    let writer = writer.into_inner().map_err(failed)?;
    let (bytes, tail_offset, tail_crc) = writer.finish().map_err(StorageError::io("write", &path))?;
    let rows = rows_count;
    let record = SegmentRecord {
        number,
        rows,
        bytes,
        raw_bytes,
        seq_min,
        seq_max,
        is_spilled: false,
        time,
        sort,
        tail_offset,
        tail_crc,
        place: Place::Local,
        keys,
        ranges: None,
        window: destination.window,
        series: profile.map(Box::new),
    };
    Ok((record.with_ranges(layout.time, &schema, &groups), order))
}

/// Sorts and encodes the rows, with `__seq`. The first `series_keys` of the columns they are sorted by tell series, if any do.
fn contents(
    rows: &SegmentRows,
    sort: &[usize],
    series_keys: usize,
    destination: Destination,
    serves_lookups: bool,
    path: &Path,
) -> Result<Contents> {
    let is_in_window = destination.window.is_some();
    let keys = sort.iter().map(|at| rows.column(*at, true)).collect::<Result<Vec<_>>>()?;
    let (sliced, profile, series) = arrange(&keys, series_keys, destination, rows.count())?;
    let range = keys.first().filter(|_| is_in_window || series_keys > 0).and_then(key_range);
    let last_rows = series.as_ref().map_or_else(|| Vec::<u32>::new().into(), |series| series.last_rows.clone());
    let group_rows = if is_in_window && series.is_some() { keys[0].group_rows() } else { ROW_GROUP_ROWS };
    let mut encoder = Encoder::new(&sliced, group_rows, serves_lookups).map_err(StorageError::io("compress", path))?;
    let (mut fields, mut done) = (rows.fields(), BTreeMap::new());
    fields.push(Field::new(SEQ_COLUMN, DataType::Int64, false));
    // The keys come first, which frees their memory for the others.
    let others = (0..fields.len()).filter(|at| !sort.contains(at)).map(|at| match at < rows.ids.len() {
        true => (at, rows.column(at, false)),
        false => (at, Ok(Column { values: rows.seqs(), entries: None })),
    });
    for (at, column) in sort.iter().copied().zip(keys.into_iter().map(Ok)).chain(others) {
        let (field, column) = column?.stored(&fields[at], destination.is_shared);
        let encoded =
            encoder.encode(&field, &column, sort.contains(&at)).map_err(|error| parquet_error(path, error))?;
        done.insert(at, (field, encoded, column.only(&last_rows)?));
    }
    let (fields, columns, last): (Vec<Field>, Vec<Encoded>, Vec<Column<'_>>) = done.into_values().collect();
    let schema = Arc::new(Schema::new(fields));
    let properties = properties(&schema, &[]).set_statistics_enabled(EnabledStatistics::None).build();
    let directory = series.map(|series| series.directory(&schema, &last, properties)).transpose();
    Ok(Contents {
        schema,
        columns,
        directory: directory.map_err(|error| parquet_error(path, error))?,
        order: sliced.order,
        keys: range,
        profile,
    })
}

/// The order of the rows, the profile of their series, and the ends of these if they get a directory.
fn arrange(
    sort: &[Column<'_>],
    series_keys: usize,
    destination: Destination,
    rows_count: usize,
) -> Result<(Sliced, Option<SeriesProfile>, Option<SeriesEnds>)> {
    let all = values_of(sort);
    let whole = Sliced { order: sorted_rows(&all)?, ends: vec![rows_count] };
    let Some(time) = all.last().filter(|_| series_keys > 0) else { return Ok((whole, None, None)) };
    let (keys, profile) = (&all[..series_keys], SeriesProfile::of(&sort[..series_keys], whole.order.as_ref())?);
    let key_bytes = sort[..series_keys].iter().map(Column::entry_bytes).sum();
    let (sliced, moment_rows) = match (destination.window, destination.finish) {
        (None, _) => (slice(whole.order, keys, time, key_bytes)?, None),
        (Some(_), None) => (whole, None),
        (Some(_), Some(finish)) => {
            let (sliced, moment_rows) = finish.slice(whole.order, keys, time)?;
            (sliced, Some(moment_rows as u32))
        }
    };
    let profile = SeriesProfile { moment_rows, ..profile.sliced(keys, sliced.order.as_ref(), sliced.ends.len())? };
    let series = SeriesEnds::find(keys, time, sliced.order.as_ref())?;
    Ok((sliced, Some(profile), series))
}
