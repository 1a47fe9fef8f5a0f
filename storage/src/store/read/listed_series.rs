//! The last rows of series that a scan lists. The search reads only keys and times, from the bound outwards, and drops each series
//! when no unread row can be nearer. It needs nothing from earlier scans. First rows are found in the same way.
//!
//! A rank is a time, or its complement if first rows are meant. A greater rank is nearer.
//!
//! Invariants
//! - A series' best rank is that of a row which the scan sees, within its bounds on the time.
//! - Rows with the best rank stay wanted. So ties are kept, and a chunk may be searched again.

use super::visible::Visible;
use crate::delta::series_index::Listed;
use crate::delta::{DeltaScan, DeltaView, integers, is_integer};
use crate::error::Result;
use crate::store::ScanRequest;
use arrow::array::{Array, AsArray, RecordBatch};
use arrow::compute::{SortOptions, partition};
use arrow::datatypes::{DataType, Field, Int64Type};
use proto::{
    ColumnId, ColumnPredicate, KeyList, LastPoint, MovingBound, PredicateKind, RankedParts, Scalar, ScalarRef, SortKey,
};
use segment::address::PartView;
use segment::projection::{Projection, ScanColumn};
use segment::{NearestRows, OpenSegment, SegmentRecord, SegmentScan, selected, tells_last};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// More series are quicker to find among the remembered ones of each segment.
const LISTED_MAX: usize = 1024;

/// All chunks of a scan share it. A series is a number with a digit for each column, which is a position in that column's list.
pub(super) struct ListedSeries {
    wanted: LastPoint,
    lists: Vec<KeyList>,
    times: RangeInclusive<i64>,
    /// By series. It is the least rank until a row is found.
    best: Vec<AtomicI64>,
}

/// The series that may have their last row in a segment.
pub(super) struct Lacking {
    series: Vec<usize>,
    /// The rows of these series satisfy them, as far as they lie within the bounds.
    predicates: Vec<ColumnPredicate>,
}

impl ListedSeries {
    /// `None` unless the predicates list a few texts or integers for each column of the series.
    pub(super) fn of(request: &ScanRequest, wanted: &LastPoint, times: RangeInclusive<i64>) -> Option<ListedSeries> {
        let list = |id: &ColumnId| {
            let ty = request.columns.iter().find(|column| column.id == *id)?.value_type();
            let own = request.predicates.iter().filter(|predicate| predicate.column == *id);
            let list = own.filter_map(|predicate| predicate.kind.keys()).min_by_key(KeyList::len)?;
            let is_comparable = match ty {
                DataType::Utf8 => list.as_texts().is_some(),
                _ => is_integer(ty) && list.as_ints().is_some(),
            };
            (is_comparable || list.is_empty()).then_some(list)
        };
        let lists = wanted.of.iter().map(list).collect::<Option<Vec<_>>>()?;
        let count = lists.iter().map(KeyList::len).reduce(usize::saturating_mul)?;
        (count <= LISTED_MAX).then(|| {
            let best = (0..count).map(|_| AtomicI64::new(i64::MIN)).collect();
            ListedSeries { wanted: wanted.clone(), lists, times, best }
        })
    }

    /// `None` if the record tells that the segment has no last row.
    pub(super) fn lacking(&self, record: &SegmentRecord) -> Option<Lacking> {
        let reach = record.time.map_or(i64::MAX, |(min, max)| self.flipped(min).max(self.flipped(max)));
        let series = (0..self.best.len()).filter(|series| self.best_of(*series) <= reach).collect::<Vec<_>>();
        if series.is_empty() {
            return None;
        }
        let [min, max] = [self.times.start(), self.times.end()].map(|time| Some(Scalar::Int(*time)));
        let mut predicates =
            vec![ColumnPredicate { column: self.wanted.time, kind: PredicateKind::Range { min, max } }];
        let mut stride = self.best.len();
        for (column, list) in self.wanted.of.iter().zip(&self.lists) {
            stride /= list.len();
            let places = series.iter().map(|series| series / stride % list.len()).collect::<BTreeSet<_>>();
            let keys = list.iter().enumerate().filter(|(place, _)| places.contains(place)).map(|(_, key)| key);
            predicates.push(ColumnPredicate { column: *column, kind: PredicateKind::one_of(keys) });
        }
        record.may_match(Some(self.wanted.time), &predicates).then_some(Lacking { series, predicates })
    }

    /// Whether the rows of a series lie together in the segment. Otherwise a series without rows would cost all its keys.
    pub(super) fn can_search(&self, record: &SegmentRecord) -> bool {
        record.sort.first().is_some_and(|first| self.wanted.of.contains(first))
    }

    /// Notes the ranks of the rows in memory. The scan of the delta finds these rows again.
    pub(super) fn search_delta(&self, request: &ScanRequest, visible: &Visible) -> Result<()> {
        let views = visible.delta.iter().filter_map(|block| DeltaView::at(block, request.snapshot)).collect::<Vec<_>>();
        if views.is_empty() || self.best.is_empty() {
            return Ok(());
        }
        let (projection, own) = (Projection::new(self.columns(request)), visible.hidden.own.as_deref());
        let alone = ScanRequest { bound: None, shared: None, tally: Arc::default(), ..request.clone() };
        let scan = DeltaScan::new(views, &alone, &projection, None, own, None, &mut Listed::default())?;
        for rows in scan.into_iter().flatten() {
            self.note(&rows?, |_, _, _| ())?;
        }
        Ok(())
    }

    /// The positions of the segment's rows that are the best so far, in ascending order. It reads the pages with the nearest times
    /// first, until each series has a better row than the other pages can have.
    pub(super) fn search(
        &self,
        segment: &Arc<OpenSegment>,
        view: &PartView,
        request: &ScanRequest,
        read_count: &mut usize,
    ) -> Result<Vec<u32>> {
        let Some(lacking) = self.lacking(&segment.record) else { return Ok(Vec::new()) };
        let (wanted, predicates, mut columns) = (&self.wanted, &lacking.predicates, self.columns(request));
        let mut selection = selected(segment, predicates, &Arc::default())?;
        selection.skip_hidden(segment, view);
        let is_cached = !request.shared.as_ref().is_some_and(|shared| shared.bypasses_page_cache);
        // The directory knows of ties only in the very last rows.
        let is_at_end = !wanted.earliest && segment.record.time.is_some_and(|(_, max)| max <= *self.times.end());
        let (time, earliest) = (wanted.time, wanted.earliest);
        let search = NearestRows { predicates, time, earliest, rows_max: 1, series_max: usize::MAX, is_cached };
        if (is_at_end || !wanted.ties)
            && tells_last(segment, view, &Projection::new(columns.clone()), wanted, request.snapshot)
            && let Some(split) = search.split(segment, &selection, &request.tally)?
        {
            selection = split.nearest;
        }
        request.tally.segment(request.chunk, segment.record.number, !selection.rows.is_empty());
        if selection.rows.is_empty() {
            return Ok(Vec::new());
        }

        let bound = MovingBound::new(wanted.time, SortOptions::new(!wanted.earliest, false), true);
        let ty = segment.field(wanted.time).map_or(DataType::Null, |field| field.data_type().clone());
        let pages = segment.ranked_pages(&bound, &ty).into_iter().filter(|(_, page)| selection.has_any_of(page));
        let mut pages = RankedParts::new(&bound, pages);
        columns.push(integer_column(ColumnId::ROW));
        let (projection, mut candidates) = (Projection::new(columns), Vec::<(u32, usize, i64)>::new());
        while pages.best().is_some() {
            let (mut rows, mut portion) = (selection.clone(), pages.pop_portion());
            portion.sort_unstable_by_key(|page| page.start);
            rows.restrict(&portion);
            *read_count += rows.rows_count();
            let scan = SegmentScan::of(
                Arc::clone(segment),
                view.clone(),
                projection.clone(),
                predicates,
                rows,
                request.snapshot,
                request.batch_rows,
                Arc::clone(&request.tally),
            )?;
            for batch in if is_cached { scan } else { scan.uncached() } {
                let batch = batch?;
                let positions = batch.column(batch.num_columns() - 1).as_primitive::<Int64Type>();
                self.note(&batch, |row, series, rank| candidates.push((positions.value(row) as u32, series, rank)))?;
            }
            let worst = lacking.series.iter().map(|series| self.best_of(*series)).min();
            bound.move_to(bound.rank(worst.map(|rank| SortKey::integer(self.flipped(rank)))), None);
        }
        candidates.retain(|(_, series, rank)| *rank == self.best_of(*series));
        candidates.sort_unstable();
        Ok(candidates.into_iter().map(|(position, ..)| position).collect())
    }

    /// The keys without dictionaries, and then the time. Each chunk has its own value for a column that no row stores.
    fn columns(&self, request: &ScanRequest) -> Vec<ScanColumn> {
        let column = |id: &ColumnId| {
            let own = request.columns.iter().find(|column| column.id == *id);
            let mut column = own.cloned().unwrap_or_else(|| integer_column(*id));
            let ty = column.value_type().clone();
            column.field.set_data_type(ty);
            column
        };
        self.wanted.of.iter().chain([&self.wanted.time]).map(column).collect()
    }

    /// Calls `found` with the position, the series and the rank of each row that is the best of its series so far.
    fn note(&self, rows: &RecordBatch, mut found: impl FnMut(usize, usize, i64)) -> Result<()> {
        let Some(times) = integers(rows.column(self.lists.len())) else { return Ok(()) };
        let keys = &rows.columns()[..self.lists.len()];
        let numbers = keys.iter().map(integers).collect::<Vec<_>>();
        let series_of = |row: usize| {
            self.lists.iter().zip(keys).zip(&numbers).try_fold(0, |series, ((list, keys), numbers)| {
                let key = keys.is_valid(row).then(|| match numbers {
                    Some(numbers) => ScalarRef::Int(numbers.value(row)),
                    None => ScalarRef::Bytes(keys.as_string::<i32>().value(row).as_bytes()),
                })?;
                Some(series * list.len() + list.between(key, key).next()?)
            })
        };
        let is_wanted = |row: &usize| times.is_valid(*row) && self.times.contains(&times.value(*row));
        for run in partition(keys)?.ranges() {
            let Some(series) = series_of(run.start) else { continue };
            let ranks = run.filter(is_wanted).map(|row| (self.flipped(times.value(row)), row));
            let Some(best) = ranks.clone().map(|(rank, _)| rank).max() else { continue };
            if best >= self.best[series].fetch_max(best, Ordering::Relaxed) {
                ranks.filter(|(rank, _)| *rank == best).for_each(|(_, row)| found(row, series, best));
            }
        }
        Ok(())
    }

    fn best_of(&self, series: usize) -> i64 {
        self.best[series].load(Ordering::Relaxed)
    }

    /// The rank of a time, or the time of a rank.
    fn flipped(&self, value: i64) -> i64 {
        if self.wanted.earliest { !value } else { value }
    }
}

fn integer_column(id: ColumnId) -> ScanColumn {
    ScanColumn { id, field: Field::new("", DataType::Int64, true), missing: None }
}
