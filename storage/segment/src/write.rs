//! Making a segment: rows of several commits in, one sorted, durable file out.

use super::blocks::BlockWriter;
use super::columns::{set_properties, store, told_schema};
use super::dictionary::{codes_or_values, expanded_bytes, expanded_schema, is_diverse, is_text, united};
use super::slices::{Sliced, slice};
use super::sort::sorted_rows;
use super::{PAGE_ROWS, ROW_GROUP_ROWS, SEQ_COLUMN, SegmentRecord, file_name, parquet_error, series};
use crate::error::{Result, StorageError};
use arrow::array::{Array, ArrayRef, Int64Array, RecordBatch, UInt32Array};
use arrow::compute::{concat, max, min, take};
use arrow::datatypes::{DataType, Field, Schema};
use encodings::packed_column::{ColumnPacker, packable};
use parquet::arrow::arrow_writer::{ArrowRowGroupWriterFactory, ArrowWriterOptions, compute_leaves};
use parquet::arrow::{ARROW_SCHEMA_META_KEY, ArrowWriter, encode_arrow_schema};
use parquet::basic::{Compression, ZstdLevel};
use parquet::errors::ParquetError;
use parquet::file::metadata::{KeyValue, SortingColumn};
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesBuilder, WriterVersion};
use parquet::file::writer::SerializedFileWriter;
#[cfg(test)]
use proto::CommitSeq;
use proto::{ChunkLayout, ColumnId, ReplicaId};
use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;
use vfs::Vfs;

/// Rows to seal. All batches have the same columns (ids and types), in the same order; at least one row in all.
/// Any batch may have a text column as `Dictionary(UInt32, Utf8)`.
pub struct SegmentRows {
    /// With the commit sequence of each row.
    pub batches: Vec<(Int64Array, RecordBatch)>,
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
}

/// The sequences of rows that were committed together.
#[cfg(test)]
pub fn same_seq(seq: CommitSeq, rows: usize) -> Int64Array {
    vec![seq.0 as i64; rows].into()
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
    let seqs = rows.batches.iter().flat_map(|(seqs, _)| min(seqs).into_iter().chain(max(seqs)));
    let (seq_min, seq_max) = seqs.fold((u64::MAX, 0), |(min, max), seq| (min.min(seq as u64), max.max(seq as u64)));
    let columns = rows.batches.iter().flat_map(|(_, batch)| batch.columns());
    let raw_bytes = columns.map(|column| expanded_bytes(column) as u64).sum();
    let positions =
        layout.sort.iter().map(|id| rows.ids.iter().position(|other| other == id)).collect::<Option<Vec<_>>>();
    // A chunk whose batch lacks a sort column (it was added later) is not sorted: every row counts as NULL there.
    let positions = positions.unwrap_or_default();
    let sort = positions.iter().map(|position| rows.ids[*position]).collect::<Vec<_>>();
    let (rows_count, time) = (rows.batches.iter().map(|(_, batch)| batch.num_rows() as u64).sum(), rows.time);
    let series_keys = match (layout.time, sort.split_last()) {
        (Some(time), Some((last, keys))) if *last == time => keys.len(),
        _ => 0,
    };
    let (batch, Sliced { order, ends }) = stored_batch(rows, &positions, series_keys)?;
    let starts = std::iter::once(0).chain(ends.iter().copied());
    let slices = starts.zip(&ends).map(|(start, end)| start..*end).collect::<Vec<_>>();
    let schema = expanded_schema(&batch.schema());

    let path = dir.join(file_name(chunk, number));
    let series_properties = properties(&schema, &[]).set_statistics_enabled(EnabledStatistics::None).build();
    let diverse = (0..batch.num_columns()).map(|at| !positions.contains(&at) && is_diverse(batch.column(at)));
    let (diverse, properties) = (diverse.collect::<Vec<_>>(), properties(&schema, &positions).build());
    // Numbers are given again when an earlier try failed before the manifest listed it.
    if vfs.exists(&path).map_err(StorageError::io("look for", &path))? {
        vfs.remove(&path).map_err(StorageError::io("remove", &path))?;
    }
    let file = vfs.create(&path).map_err(StorageError::io("create", &path))?;
    let failed = |error| parquet_error(&path, error);
    let options = ArrowWriterOptions::new().with_properties(properties).with_skip_arrow_metadata(true);
    let writer =
        ArrowWriter::try_new_with_options(BlockWriter::new(file), Arc::clone(&schema), options).map_err(failed)?;
    let (mut writer, others) = writer.into_serialized_writer().map_err(failed)?;
    let mut packer = ColumnPacker::new().map_err(StorageError::io("compress", &path))?;
    for slice in slices {
        for start in slice.clone().step_by(ROW_GROUP_ROWS) {
            let rows = batch.slice(start, ROW_GROUP_ROWS.min(slice.end - start));
            write_row_group(&mut writer, &others, &mut packer, &rows, &diverse).map_err(failed)?;
        }
    }
    let keys = &positions[..series_keys];
    let directory = positions.last().map(|time| series::write(&batch, keys, *time, series_properties)).transpose();
    if let Some(directory) = directory.map_err(failed)?.flatten() {
        let offset = writer.bytes_written();
        writer.write_all(&directory.bytes).map_err(StorageError::io("write", &path))?;
        directory.notes(offset).for_each(|note| writer.append_key_value_metadata(note));
    }
    writer.flush().map_err(StorageError::io("write", &path))?;
    let blocks = writer.inner_mut().end_body();
    writer.append_key_value_metadata(blocks);
    let schema = encode_arrow_schema(&told_schema(&schema));
    writer.append_key_value_metadata(KeyValue::new(ARROW_SCHEMA_META_KEY.to_owned(), schema));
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
    };
    Ok((record, order))
}

/// Integers and texts are encoded by `encodings`, all other columns by the parquet crate. `diverse` columns get bloom filters.
fn write_row_group(
    writer: &mut SerializedFileWriter<BlockWriter>,
    others: &ArrowRowGroupWriterFactory,
    packer: &mut ColumnPacker,
    rows: &RecordBatch,
    diverse: &[bool],
) -> Result<(), ParquetError> {
    let leaves = writer.schema_descr().columns().to_vec();
    let mut leaves = leaves.iter().zip(others.create_column_writers(writer.flushed_row_groups().len())?);
    let mut next = || leaves.next().expect("every array has its leaves in the schema");
    let mut group = writer.next_row_group()?;
    for ((field, array), is_diverse) in rows.schema().fields().iter().zip(rows.columns()).zip(diverse) {
        if is_text(field.data_type()) {
            let (bytes, close) = packer.texts(next().0, array, *is_diverse)?;
            group.append_column(&bytes, close)?;
            continue;
        }
        if packable(field.data_type()) {
            let (bytes, close) = packer.column(next().0, array)?;
            group.append_column(&bytes, close)?;
            continue;
        }
        for leaf in compute_leaves(field, array)? {
            let (_, mut column) = next();
            column.write(&leaf)?;
            column.close()?.append_to_row_group(&mut group)?;
        }
    }
    group.close().map(drop)
}

/// All rows in one batch: sorted, in stored form, with `__seq`; and their order. The first `series_keys` of the columns they
/// are sorted by tell series, if any do.
fn stored_batch(rows: SegmentRows, sort: &[usize], series_keys: usize) -> Result<(RecordBatch, Sliced)> {
    let schema = rows.batches[0].1.schema();
    let whole = |column: usize| -> Result<ArrayRef> {
        let parts = rows.batches.iter().map(|(_, batch)| batch.column(column)).collect::<Vec<_>>();
        Ok(match is_text(parts[0].data_type()) {
            true => united(&parts, sort.contains(&column))?,
            false => concat(&parts.iter().map(|part| part.as_ref()).collect::<Vec<_>>())?,
        })
    };
    let sort_columns = sort.iter().map(|column| whole(*column)).collect::<Result<Vec<_>>>()?;
    let keys = sort_columns.iter().map(codes_or_values).collect::<Vec<_>>();
    let order = sorted_rows(&keys)?;
    let sliced = match keys.last() {
        Some(time) if series_keys > 0 => {
            let key_bytes = sort_columns[..series_keys].iter().map(super::dictionary::entry_bytes).sum();
            slice(order, &keys[..series_keys], time, key_bytes)?
        }
        _ => Sliced { order, ends: vec![rows.batches.iter().map(|(_, batch)| batch.num_rows()).sum()] },
    };
    drop(keys);
    let (order, mut sort_columns) = (&sliced.order, sort_columns.into_iter().map(Some).collect::<Vec<_>>());
    let ordered = |array: ArrayRef, order: &Option<UInt32Array>| -> Result<ArrayRef> {
        Ok(order.as_ref().map_or(Ok(Arc::clone(&array)), |order| take(&array, order, None))?)
    };
    let mut names = HashSet::from([SEQ_COLUMN.to_owned()]);
    let (mut fields, mut arrays) = (Vec::new(), Vec::new());
    for (column, id) in rows.ids.iter().enumerate() {
        let key = sort.iter().position(|key| *key == column);
        let unsorted = key.and_then(|key| sort_columns[key].take()).map_or_else(|| whole(column), Ok)?;
        let (mut field, array) = store(schema.field(column), &ordered(unsorted, order)?);
        // A column that some of the rows were written to when it could not be NULL may have lost that constraint since.
        field.set_nullable(rows.batches.iter().any(|(_, batch)| batch.schema_ref().field(column).is_nullable()));
        if !names.insert(field.name().clone()) {
            field.set_name(format!("{}#{id}", field.name()));
        }
        fields.push(field);
        arrays.push(array);
    }
    let seqs = rows.batches.iter().map(|(seqs, _)| seqs as &dyn Array).collect::<Vec<_>>();
    let seqs = concat(&seqs)?;
    drop(rows);
    fields.push(Field::new(SEQ_COLUMN, DataType::Int64, false));
    arrays.push(ordered(seqs, order)?);
    Ok((RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays)?, sliced))
}

fn properties(schema: &Schema, sort: &[usize]) -> WriterPropertiesBuilder {
    let sorted_by =
        |column: &usize| SortingColumn { column_idx: *column as i32, descending: false, nulls_first: false };
    let sorting = sort.iter().map(sorted_by).collect::<Vec<_>>();
    let properties = WriterProperties::builder()
        .set_writer_version(WriterVersion::PARQUET_2_0)
        // In the form that parquet.thrift wants: other readers look in it for versions with known faults.
        .set_created_by(concat!("seriatim version ", env!("CARGO_PKG_VERSION")).to_owned())
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .set_max_row_group_row_count(Some(ROW_GROUP_ROWS))
        .set_data_page_row_count_limit(PAGE_ROWS)
        .set_write_batch_size(PAGE_ROWS)
        .set_statistics_enabled(EnabledStatistics::Page)
        .set_sorting_columns(Some(sorting).filter(|columns| !columns.is_empty()));
    schema.fields().iter().fold(properties, |properties, field| set_properties(properties, field))
}
