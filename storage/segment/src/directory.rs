//! Reads a segment's directory of series, which `series` describes: its footer, and then only the columns that are wanted. They
//! are kept decoded.

use super::blocks::{BLOCK_BYTES, Excerpt};
use super::columns::restore;
use super::page_cache::{CachedPage, SegmentPages};
use super::series_search::Series;
use super::{OpenSegment, PAGE_ROWS, parquet_error, series};
use crate::error::{Result, StorageError};
use crate::projection::Projection;
use arrow::array::{Array, ArrayRef, AsArray, Int64Array, RecordBatch, RecordBatchReader};
use arrow::compute::concat_batches;
use arrow::datatypes::Int64Type;
use bytes::Bytes;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder};
use parquet::errors::ParquetError;
use proto::{ColumnId, ColumnPredicate, ScanTally};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A Parquet file ends with the length of its footer and four letters.
const END_BYTES: usize = 8;
/// The footer of a narrow table is no longer, and takes one read.
const FOOTER_GUESS_BYTES: u64 = 2 << 10;
/// A directory saves a reader of few rows about this part of what it costs to load.
pub(super) const SEARCHES_PER_LOAD: u32 = 8;

impl OpenSegment {
    /// Whether to look for series in the directory, once statistics have left so many rows. The first readers of a page or two
    /// search those, because most segments of a long history are closed again before their directory has paid off.
    pub(super) fn is_worth_directory(&self, rows_count: usize) -> bool {
        let is_small = || series::place(self.parquet()).is_none_or(|place| place.end - place.start <= BLOCK_BYTES);
        let is_popular = || self.searches_count.fetch_add(1, Ordering::Relaxed) >= SEARCHES_PER_LOAD;
        rows_count > 0 && (self.series.get().is_some() || rows_count > 2 * PAGE_ROWS || is_popular() || is_small())
    }

    /// The keys of the series, if there is a directory and a predicate is about them.
    pub(super) fn series(&self, predicates: &[ColumnPredicate], tally: &ScanTally) -> Result<Option<Arc<Series>>> {
        let sort = &self.record.sort;
        let keys = &sort[..sort.len().saturating_sub(1)];
        if !predicates.iter().any(|predicate| keys.contains(&predicate.column)) {
            return Ok(None);
        }
        let Some(place) = series::place(self.parquet()) else { return Ok(None) };
        if let Some(series) = self.series.get() {
            tally.bytes_remembered.add((place.end - place.start) as usize);
            return Ok(Some(Arc::clone(series)));
        }
        // The open segment keeps them, so the cache need not.
        let (columns, ends) = self.entries(&place, keys, None, tally)?;
        let keys = keys.iter().zip(columns).map(|(id, column)| column.map(|column| (*id, column)));
        let keys = keys.collect::<Option<Vec<_>>>().ok_or_else(|| self.wrong_directory("lacks a key"))?;
        let series = self.series.get_or_init(|| {
            let keys_bytes = keys.iter().map(|(_, key)| key.get_buffer_memory_size()).sum::<usize>();
            self.note_use(keys_bytes + ends.get_buffer_memory_size());
            Arc::new(Series::new(keys, ends))
        });
        Ok(Some(Arc::clone(series)))
    }

    /// Where each series ends. `None` without a directory.
    pub(super) fn series_ends(&self, tally: &ScanTally) -> Result<Option<Int64Array>> {
        if let Some(series) = self.series.get() {
            return Ok(Some(series.ends.clone()));
        }
        let Some(place) = series::place(self.parquet()) else { return Ok(None) };
        Ok(Some(self.entries(&place, &[], self.pages.as_ref(), tally)?.1))
    }

    /// The last row of each series as the reader wants it, and where each series ends. `None` without a directory.
    pub(super) fn last_rows(
        &self,
        projection: &Projection,
        tally: &ScanTally,
    ) -> Result<Option<(RecordBatch, Int64Array)>> {
        let Some(place) = series::place(self.parquet()) else { return Ok(None) };
        let ids = projection.columns.iter().map(|column| column.id).collect::<Vec<_>>();
        let (columns, ends) = self.entries(&place, &ids, self.pages.as_ref(), tally)?;
        Ok(Some((projection.batch(ends.len(), |wanted| columns[wanted].clone())?, ends)))
    }

    /// Those of the columns that the segment has, as readers see them, and the ends of the series.
    fn entries(
        &self,
        place: &Range<u64>,
        ids: &[ColumnId],
        cache: Option<&SegmentPages>,
        tally: &ScanTally,
    ) -> Result<(Vec<Option<ArrayRef>>, Int64Array)> {
        // No page begins within the directory, so its first offsets can name its columns.
        let offset = |root: usize| place.start as i64 + root as i64;
        // The ends are found by their place: a column of the table may have their name.
        let ends_root = self.columns.len();
        let roots = ids.iter().filter_map(|id| self.root(*id)).chain([ends_root]).collect::<BTreeSet<_>>();
        let (mut found, mut missing) = (BTreeMap::<usize, ArrayRef>::new(), Vec::new());
        for root in roots {
            match cache.and_then(|cache| cache.get(offset(root))) {
                Some(CachedPage::Decoded(values)) => _ = found.insert(root, values),
                _ => missing.push(root),
            }
        }
        if missing.is_empty() {
            tally.bytes_remembered.add((place.end - place.start) as usize);
        } else {
            let read = self.read_directory(place, &missing, tally)?;
            for (root, values) in missing.into_iter().zip(read.columns()) {
                let values = match self.columns.get(root) {
                    Some(column) => restore(column.stored, Arc::clone(values)),
                    None => Arc::clone(values),
                };
                if let Some(cache) = cache {
                    cache.offer(offset(root), CachedPage::Decoded(Arc::clone(&values)));
                }
                found.insert(root, values);
            }
        }
        let ends = found[&ends_root].as_primitive_opt::<Int64Type>().filter(|ends| {
            let ends = ends.values();
            ends.last() == Some(&(self.record.rows as i64)) && ends[0] > 0 && ends.is_sorted_by(|a, b| a < b)
        });
        let ends = ends.ok_or_else(|| self.wrong_directory("does not cover the rows"))?.clone();
        Ok((ids.iter().map(|id| self.root(*id).map(|root| Arc::clone(&found[&root]))).collect(), ends))
    }

    /// These columns, which ascend, in stored form.
    fn read_directory(&self, place: &Range<u64>, roots: &[usize], tally: &ScanTally) -> Result<RecordBatch> {
        let failed = |error: ParquetError| parquet_error(self.path(), error);
        let length = place.end - place.start;
        // Offsets count from the start of the directory.
        let blocks = |range: &Range<u64>| self.file.blocks(&(place.start + range.start..place.start + range.end));
        let read = |range: Range<u64>| -> Result<(u64, Bytes)> {
            let (bytes, whole) = (self.file.read(place.start + range.start..place.start + range.end)?, blocks(&range));
            tally.bytes_read.add((whole.end - whole.start) as usize);
            Ok((range.start, bytes))
        };
        let read_last = |bytes: u64| {
            read(blocks(&(length.saturating_sub(bytes)..length)).start.saturating_sub(place.start)..length)
        };

        let mut last = read_last(FOOTER_GUESS_BYTES)?;
        let end = last.1.last_chunk::<END_BYTES>().ok_or_else(|| self.wrong_directory("is cut off"))?;
        let footer_bytes = u64::from(u32::from_le_bytes([end[0], end[1], end[2], end[3]])) + END_BYTES as u64;
        if footer_bytes > last.1.len() as u64 {
            last = read_last(footer_bytes)?;
        }
        let footer = Excerpt { length, parts: vec![last.clone()] };
        let metadata = ArrowReaderMetadata::load(&footer, ArrowReaderOptions::new()).map_err(failed)?;
        if metadata.schema().fields().len() != self.columns.len() + 1 {
            return Err(self.wrong_directory("has other columns than the segment"));
        }

        let mask = ProjectionMask::roots(metadata.parquet_schema(), roots.iter().copied());
        let columns = metadata.metadata().row_groups().iter().flat_map(|group| group.columns().iter().enumerate());
        let mut ranges = Vec::<Range<u64>>::new();
        for (_, column) in columns.filter(|(leaf, _)| mask.leaf_included(*leaf)) {
            let (start, bytes) = column.byte_range();
            let range = start..start + bytes;
            match ranges.last_mut() {
                _ if start >= last.0 => {}
                Some(before) if blocks(&range).start <= blocks(before).end => before.end = range.end,
                _ => ranges.push(range),
            }
        }
        let mut parts = ranges.into_iter().map(read).collect::<Result<Vec<_>>>()?;
        parts.push(last);
        let builder = ParquetRecordBatchReaderBuilder::new_with_metadata(Excerpt { length, parts }, metadata);
        let reader =
            builder.with_projection(mask).with_batch_size(self.record.rows as usize).build().map_err(failed)?;
        let schema = reader.schema();
        let batches = reader.collect::<Result<Vec<_>, _>>().map_err(|error| failed(error.into()))?;
        Ok(concat_batches(&schema, &batches)?)
    }

    fn wrong_directory(&self, reason: &str) -> StorageError {
        StorageError::damaged(self.path(), self.record.tail_offset, format!("the directory of series {reason}"))
    }
}
