//! The column in which a scan finds its rows by bisection: the first sort column, or else the time within each long series.
//!
//! Statistics cannot narrow such times, because a page in which one series ends and the next begins has the first and the last time.
//! Without the search, an hour of all series would cost their whole history in a segment that was filled series by series.

use crate::OpenSegment;
use crate::encodings::PAGE_ROWS;
use crate::error::Result;
use crate::pages::ColumnPages;
use crate::prune::{Selection, append};
use arrow::array::Int64Array;
use proto::{ColumnId, ColumnPredicate, PredicateKind, ScanTally};
use std::collections::BTreeMap;
use std::ops::Range;

/// Shorter series are quicker to filter than to search one by one.
const SERIES_ROWS_MIN: u32 = 1024;

pub(super) struct Search {
    /// The column's position in the file.
    pub root: usize,
    /// Its open predicates.
    kinds: Vec<PredicateKind>,
    /// `None` for the first sort column, which ascends across the series.
    series_ends: Option<Int64Array>,
}

/// What a scan has to search in.
pub(super) struct Searchable<'a> {
    pub segment: &'a OpenSegment,
    pub pages: &'a BTreeMap<usize, ColumnPages>,
    pub predicates: &'a [ColumnPredicate],
    pub selection: &'a Selection,
}

pub(super) fn is_range(kind: &PredicateKind) -> bool {
    matches!(kind, PredicateKind::Range { .. })
}

impl Searchable<'_> {
    /// `None` unless one of the column's predicates allows a search.
    pub fn first_column(&self) -> Option<Search> {
        let search = self.column(*self.segment.record.sort.first()?)?;
        let allows =
            |kind: &PredicateKind| is_range(kind) || matches!(kind, PredicateKind::OneOf(_)) || crate::can_skip(kind);
        search.kinds.iter().any(allows).then_some(search)
    }

    /// `None` unless the time has a range, and the scan has many rows of long series.
    pub fn times(&self, tally: &ScanTally) -> Result<Option<Search>> {
        let record = &self.segment.record;
        let is_long = record.series.as_ref().is_some_and(|profile| profile.run_length >= SERIES_ROWS_MIN);
        let [_, .., time] = record.sort[..] else { return Ok(None) };
        if !is_long || self.selection.rows_count() <= PAGE_ROWS || self.segment.is_in_bucket() {
            return Ok(None);
        }
        let Some(mut search) = self.column(time) else { return Ok(None) };
        search.kinds.retain(is_range);
        if search.kinds.is_empty() || self.pages[&search.root].may_have_nulls() {
            return Ok(None);
        }
        Ok(self.segment.series_ends(tally)?.map(|ends| Search { series_ends: Some(ends), ..search }))
    }

    fn column(&self, column: ColumnId) -> Option<Search> {
        let root =
            self.segment.root(column).filter(|root| self.pages.get(root).is_some_and(ColumnPages::is_searchable))?;
        let open = self.selection.open.iter().map(|at| &self.predicates[*at]).filter(|it| it.column == column);
        Some(Search { root, kinds: open.map(|predicate| predicate.kind.clone()).collect(), series_ends: None })
    }
}

impl Search {
    /// Those of the rows that lie in all ranges of the predicates.
    pub fn narrow(&self, pages: &mut ColumnPages, rows: &[Range<u32>]) -> Result<Vec<Range<u32>>> {
        let Some(ends) = self.series_ends.as_ref().map(Int64Array::values) else {
            return pages.searched(rows, &self.kinds);
        };
        let (mut pieces, mut found) = (Vec::new(), Vec::new());
        for mut rest in rows.iter().cloned() {
            while !rest.is_empty() {
                let end = rest.end.min(ends[ends.partition_point(|end| *end <= i64::from(rest.start))] as u32);
                pieces.push(rest.start..end);
                rest.start = end;
            }
        }
        let left = pages.searched(&pieces, &self.kinds)?.into_iter().filter(|rows| !rows.is_empty());
        left.for_each(|rows| append(&mut found, rows));
        Ok(found)
    }
}
