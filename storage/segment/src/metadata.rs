//! What the footer and the directory of series tell about rows, for readers that want that in place of the rows.

use super::columns::{Stored, comparable, restore};
use super::{OpenSegment, PAGE_ROWS, Selection, series};
use crate::address::PartView;
use crate::error::Result;
use crate::projection::{Projection, ScanColumn};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch, UInt64Array, new_null_array};
use arrow::compute::{cast, nullif};
use arrow::datatypes::{DataType, Float64Type};
use parquet::arrow::arrow_reader::statistics::StatisticsConverter;
use proto::{ColumnMetadata, CommitSeq, LastPoint, MetadataSink, PartsMetadata, ScanTally};
use std::ops::Range;
use std::sync::Arc;

/// Each range of a scan makes an array for each column. That costs more than reading and hiding so many rows between two ranges.
const BRIDGED_ROWS_MAX: u32 = 32;
const BRIDGED_RANGES_MIN: usize = 256;

impl OpenSegment {
    /// Offers the row groups to the sink, and returns the rows of those that it declines. The reader's snapshot has all commits of
    /// the segment.
    pub fn offer(
        &self,
        sink: &dyn MetadataSink,
        view: &PartView,
        projection: &Projection,
        tally: &ScanTally,
    ) -> Vec<Range<u32>> {
        let groups = self.group_starts.iter().zip(self.parquet().row_groups());
        let groups = groups.map(|(start, group)| *start..start + group.num_rows() as u32).collect::<Vec<_>>();
        let hidden =
            |rows: &Range<u32>| view.hidden.as_ref().map_or(0, |hidden| hidden.range_cardinality(rows.clone()));
        let column = |wanted: &ScanColumn| {
            self.described(wanted).unwrap_or_else(|| {
                let unknown = new_null_array(wanted.value_type(), groups.len());
                ColumnMetadata { nulls: UInt64Array::new_null(groups.len()), mins: unknown.clone(), maxes: unknown }
            })
        };
        let parts = PartsMetadata {
            chunk: view.chunk,
            rows: groups.iter().map(|rows| rows.len() as u64).collect(),
            hidden: groups.iter().map(hidden).collect(),
            columns: projection.columns.iter().map(column).collect(),
        };
        let mut declined = Vec::new();
        for (at, is_taken) in sink.offer(&parts).into_iter().enumerate() {
            match is_taken {
                true => tally.rows_from_metadata.add((parts.rows[at] - parts.hidden[at]) as usize),
                false => declined.push(groups[at].clone()),
            }
        }
        declined
    }

    /// What the footer says about the column in each row group.
    pub fn described(&self, wanted: &ScanColumn) -> Option<ColumnMetadata> {
        let (root, ty) = (self.root(wanted.id)?, wanted.value_type());
        let field = self.field(wanted.id).filter(|field| field.data_type() == ty && !ty.is_nested())?;
        let (groups, stored) = (self.parquet().row_groups(), self.columns[root].stored);
        let told = StatisticsConverter::try_new(field.name(), self.metadata.schema(), self.metadata.parquet_schema());
        let told = told.ok()?.with_missing_null_counts_as_zero(false);
        let bound = |values: Option<ArrayRef>, is_exact: Option<BooleanArray>| {
            let values = values.filter(|_| comparable(ty) && stored != Stored::FloatWithNan);
            let values = values.filter(|values| values.data_type() == self.metadata.schema().field(root).data_type());
            let values = values.zip(is_exact).and_then(|(values, is_exact)| exact(&values, &is_exact));
            values.map_or_else(|| new_null_array(ty, groups.len()), |values| restore(stored, values))
        };
        Some(ColumnMetadata {
            nulls: told.row_group_null_counts(groups).ok()?,
            mins: bound(told.row_group_mins(groups).ok(), told.row_group_is_min_value_exact(groups).ok()),
            maxes: bound(told.row_group_maxes(groups).ok(), told.row_group_is_max_value_exact(groups).ok()),
        })
    }

    /// The last row of each series in each slice of time, and the position of each. `None` without a directory of series.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn last_positions(
        &self,
        projection: &Projection,
        tally: &ScanTally,
    ) -> Result<Option<(RecordBatch, Vec<u32>)>> {
        let Some((rows, ends)) = self.last_rows(projection, tally)? else { return Ok(None) };
        Ok(Some((rows, ends.values().iter().map(|end| (end - 1) as u32).collect())))
    }

    /// Where the page of a row ends, or would if it were full. Pages of long texts may end sooner.
    pub(super) fn page_end(&self, row: u32) -> u32 {
        let next_group = self.group_starts.partition_point(|start| *start <= row);
        let start = row - (row - self.group_starts[next_group - 1]) % PAGE_ROWS as u32;
        start.saturating_add(PAGE_ROWS as u32).min(self.group_starts.get(next_group).copied().unwrap_or(u32::MAX))
    }

    /// Where the next row group begins, or `u32::MAX`.
    pub(super) fn group_end(&self, row: u32) -> u32 {
        let next_group = self.group_starts.partition_point(|start| *start <= row);
        self.group_starts.get(next_group).copied().unwrap_or(u32::MAX)
    }

    /// Whether each row of `last_positions` is known to be the only one of its series with its time.
    pub fn is_untied(&self) -> bool {
        series::is_untied(self.parquet())
    }
}

/// Whether the last rows of its series are all that `last_point` wants of the segment, and the reader sees it whole.
pub fn tells_last(
    segment: &OpenSegment,
    view: &PartView,
    projection: &Projection,
    last_point: &LastPoint,
    snapshot: CommitSeq,
) -> bool {
    let by_series = segment.record.sort.split_last().is_some_and(|(time, keys)| {
        *time == last_point.time && last_point.of.iter().all(|column| keys.contains(column))
    });
    let whole = segment.record.seq_max <= snapshot.0 && view.hidden.is_none() && !projection.addresses();
    let untied = !last_point.ties || series::is_untied(segment.parquet());
    by_series && whole && untied && series::place(segment.parquet()).is_some()
}

/// The last row of each series, of a segment that tells them.
///
/// # Errors
/// When the directory of series cannot be read.
pub fn last_rows(segment: &OpenSegment, projection: &Projection, tally: &ScanTally) -> Result<Option<RecordBatch>> {
    let Some((rows, _)) = segment.last_rows(projection, tally)? else { return Ok(None) };
    tally.rows_read.add(rows.num_rows());
    tally.rows_skipped_by_last.add(segment.record.rows as usize - rows.num_rows());
    Ok(Some(rows))
}

/// NULL for bounds that no row may have: shortened texts, and zeros, which Parquet gives a sign of its own.
fn exact(bounds: &ArrayRef, is_exact: &BooleanArray) -> Option<ArrayRef> {
    let floats = bounds.data_type().is_floating().then(|| cast(bounds, &DataType::Float64)).transpose().ok()?;
    let is_zero =
        |at: usize| floats.as_ref().is_some_and(|floats| floats.as_primitive::<Float64Type>().value(at) == 0.0);
    let is_unknown = is_exact.iter().enumerate().map(|(at, is_exact)| is_exact != Some(true) || is_zero(at));
    nullif(bounds.as_ref(), &BooleanArray::from(is_unknown.collect::<Vec<_>>())).ok()
}

impl Selection {
    /// Keeps only the rows in these ascending ranges.
    pub fn restrict(&mut self, rows: &[Range<u32>]) {
        self.rows = super::prune::intersect(&self.rows, rows);
    }

    pub fn has_any_of(&self, rows: &Range<u32>) -> bool {
        let first = self.rows.partition_point(|range| range.end <= rows.start);
        self.rows.get(first).is_some_and(|range| range.start < rows.end)
    }

    /// Joins the ranges of an index that lie close together. The view then hides the rows between them.
    pub fn bridge_gaps(&mut self, view: &mut PartView) {
        if !self.is_scattered || self.rows.len() < BRIDGED_RANGES_MIN {
            return;
        }
        let mut gaps = roaring::RoaringBitmap::new();
        self.rows.dedup_by(|next, last| {
            let is_close = next.start - last.end <= BRIDGED_ROWS_MAX;
            if is_close {
                gaps.insert_range(last.end..next.start);
                last.end = next.end;
            }
            is_close
        });
        if !gaps.is_empty() {
            *Arc::make_mut(view.hidden.get_or_insert_default()) |= gaps;
        }
    }

    /// Leaves out the pages in which the reader sees no selected row. A queue has many at its head.
    pub fn skip_hidden(&mut self, segment: &OpenSegment, view: &PartView) {
        let Some(hidden) = &view.hidden else { return };
        for mut range in std::mem::take(&mut self.rows) {
            while !range.is_empty() {
                let page = range.start..segment.page_end(range.start).min(range.end);
                range.start = page.end;
                if !hidden.contains_range(page.clone()) {
                    super::prune::append(&mut self.rows, page);
                }
            }
        }
    }
}
