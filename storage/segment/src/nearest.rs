//! The rows of some series that are nearest to a bound on the time. Times ascend within a series, so bisection finds them.
//!
//! Statistics cannot: a page in which one series ends and the next begins has both the first and the last time.

use super::blocks::BlockReader;
use super::pages::ColumnPages;
use super::{OpenSegment, Selection};
use crate::error::Result;
use arrow::array::AsArray;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use proto::{ColumnId, ColumnPredicate, PredicateKind, ScanTally};
use std::ops::Range;
use std::slice::from_ref;
use std::sync::Arc;

/// What to look for. Removed rows, and those of later commits, count like all others.
pub struct NearestRows<'a> {
    /// They have made the selection.
    pub predicates: &'a [ColumnPredicate],
    pub time: ColumnId,
    /// Otherwise the last rows are the nearest.
    pub earliest: bool,
    /// Of each series. It gets at least one, if it has any within the predicates' range of time.
    pub rows_max: u32,
    /// Each costs a page of times.
    pub series_max: usize,
    pub is_cached: bool,
}

/// A selection in two parts. Rows outside of the predicates' range of time may be in neither.
pub struct Split {
    pub nearest: Selection,
    pub others: Selection,
    /// None of the others is nearer.
    pub others_time: Option<i64>,
}

impl NearestRows<'_> {
    /// `None` unless the segment is on this node, and its directory shows that the rows belong to few series.
    ///
    /// # Errors
    /// As a scan.
    pub fn split(&self, segment: &Arc<OpenSegment>, rows: &Selection, tally: &Arc<ScanTally>) -> Result<Option<Split>> {
        let (Some(all), Some(mut times)) = (self.pieces(segment, rows)?, self.times(segment, tally)) else {
            return Ok(None);
        };
        let kinds = self.predicates.iter().filter(|it| it.column == self.time).map(|it| &it.kind);
        let kinds = kinds.filter(|kind| matches!(kind, PredicateKind::Range { .. })).cloned().collect::<Vec<_>>();
        let (mut nearest, mut others, mut others_times) = (Vec::new(), Vec::new(), Vec::new());
        for mut pieces in all {
            if self.earliest {
                pieces.reverse();
            }
            while let Some(piece) = pieces.pop() {
                let found = times.searched(from_ref(&piece), &kinds)?;
                let mut found = found.into_iter().filter(|rows| !rows.is_empty());
                let Some(first) = found.next() else { continue };
                let Range { start, end } = first.start..found.next_back().map_or(first.end, |last| last.end);
                let count = self.rows_max.min(end - start);
                let (near, rest, farthest) = match self.earliest {
                    true => (start..start + count, start + count..end, start + count - 1),
                    false => (end - count..end, start..end - count, end - count),
                };
                let time = cast(&times.read(from_ref(&(farthest..farthest + 1)))?, &DataType::Int64)?;
                others_times.push(time.as_primitive::<Int64Type>().value(0));
                nearest.push(near);
                others.extend(pieces.drain(..).chain([rest]));
            }
        }
        others.sort_unstable_by_key(|rows| rows.start);
        let [nearest, others] =
            [nearest, others].map(|part| Selection { open: rows.open.clone(), ..Selection::of(part.into_iter()) });
        let others_time = others_times.into_iter().reduce(if self.earliest { i64::min } else { i64::max });
        Ok(Some(Split { nearest, others, others_time }))
    }

    /// The selected rows of each series, page by page.
    fn pieces(&self, segment: &OpenSegment, selection: &Selection) -> Result<Option<Vec<Vec<Range<u32>>>>> {
        if segment.is_in_bucket() || segment.record.sort.last() != Some(&self.time) || selection.rows.is_empty() {
            return Ok(None);
        }
        let Some(series) = segment.series(self.predicates, &ScanTally::default())? else { return Ok(None) };
        let (ends, mut all, mut series_end) = (series.ends.values(), Vec::<Vec<Range<u32>>>::new(), 0);
        for mut rows in selection.rows.iter().cloned() {
            while !rows.is_empty() {
                if rows.start >= series_end {
                    if all.len() == self.series_max {
                        return Ok(None);
                    }
                    series_end = ends[ends.partition_point(|end| *end <= i64::from(rows.start))] as u32;
                    all.push(Vec::new());
                }
                let end = rows.end.min(series_end).min(segment.page_end(rows.start));
                all.last_mut().expect("the first row begins a series").push(rows.start..end);
                rows.start = end;
            }
        }
        Ok(Some(all))
    }

    /// `None` if a time may be NULL, or is not stored as an integer.
    fn times(&self, segment: &Arc<OpenSegment>, tally: &Arc<ScanTally>) -> Option<ColumnPages> {
        let root = segment.root(self.time)?;
        segment.metadata.schema().field(root).data_type().is_primitive().then_some(())?;
        let input = Arc::new(BlockReader::new(Arc::clone(segment), Arc::clone(tally)));
        let mut times =
            ColumnPages::new(segment, &input, root, false).filter(|it| it.is_searchable() && !it.may_have_nulls())?;
        times.is_cached = self.is_cached;
        Some(times)
    }
}
