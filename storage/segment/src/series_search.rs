//! Finds the series that meet predicates in a segment's directory. Ranges and lists of the first key are found by binary search.
//! Each further predicate sees only the series that are left.

use super::matching::matches;
use super::prune::{append, intersect};
use super::skip_scan::bisect;
use arrow::array::{Array, ArrayRef, AsArray, Int64Array, StringArray, UInt32Array};
use arrow::compute::take;
use proto::{ColumnId, ColumnPredicate, PredicateKind, ScalarRef};
use std::ops::Range;

/// A directory in memory.
pub(super) struct Series {
    /// The keys of the series, as readers see them.
    keys: Vec<(ColumnId, ArrayRef)>,
    pub(super) ends: Int64Array,
    /// If the first key is a text: the entries in which it ascends and is not NULL. Each slice of time has one such run.
    runs: Vec<Range<u32>>,
}

impl Series {
    /// `ends` ascend, and cover the rows of the segment.
    pub(super) fn new(keys: Vec<(ColumnId, ArrayRef)>, ends: Int64Array) -> Series {
        let runs =
            keys.first().and_then(|(_, first)| first.as_string_opt::<i32>()).map(ascending_runs).unwrap_or_default();
        Series { keys, ends, runs }
    }

    /// Those of `rows` whose series may match, and the positions of the predicates that all of them satisfy.
    pub(super) fn select(&self, predicates: &[ColumnPredicate], rows: &[Range<u32>]) -> (Vec<Range<u32>>, Vec<usize>) {
        let series_of = |row: u32| self.ends.values().partition_point(|end| *end <= i64::from(row)) as u32;
        let (mut left, mut decided) = (Vec::new(), Vec::new());
        rows.iter().for_each(|rows| append(&mut left, series_of(rows.start)..series_of(rows.end - 1) + 1));
        let mut order = (0..predicates.len()).collect::<Vec<_>>();
        order.sort_by_key(|at| matches!(predicates[*at].kind, PredicateKind::Test(_)));
        for at in order {
            let ColumnPredicate { column, kind } = &predicates[at];
            let Some(key) = self.keys.iter().position(|(id, _)| id == column) else { continue };
            if let (0, PredicateKind::Test(test), Some(keys)) = (key, kind, self.keys[0].1.as_string_opt::<i32>()) {
                let sorted = self.runs.iter().flat_map(|run| intersect(&left, std::slice::from_ref(run)));
                left =
                    sorted.flat_map(|sorted| crate::skip_scan(&**test, sorted, |at| keys.value(at as usize))).collect();
            }
            let searched = if key == 0 { self.search(kind) } else { None };
            let found =
                searched.map(|found| intersect(&left, &found)).or_else(|| tested(kind, &self.keys[key].1, &left));
            if let Some(found) = found {
                left = found;
                decided.push(at);
            }
        }
        let start = |series: u32| series.checked_sub(1).map_or(0, |before| self.ends.value(before as usize) as u32);
        let found = left.iter().map(|series| start(series.start)..start(series.end)).collect::<Vec<_>>();
        (intersect(rows, &found), decided)
    }

    /// The series whose first key matches. `None` unless binary search is the way to find them.
    fn search(&self, kind: &PredicateKind) -> Option<Vec<Range<u32>>> {
        let keys = self.keys[0].1.as_string_opt::<i32>()?;
        let mut found = Vec::new();
        for run in &self.runs {
            let series = bisect(kind, run.clone(), |at| ScalarRef::Bytes(keys.value(at as usize).as_bytes()))?;
            series.into_iter().for_each(|series| append(&mut found, series));
        }
        Some(found)
    }
}

/// Those of the series whose key matches.
fn tested(kind: &PredicateKind, keys: &ArrayRef, series: &[Range<u32>]) -> Option<Vec<Range<u32>>> {
    if let [only] = series {
        let found = matches(kind, &keys.slice(only.start as usize, only.len()))?;
        let runs = found.values().set_slices().map(|(start, end)| only.start + start as u32..only.start + end as u32);
        return Some(runs.collect());
    }
    let (series, mut left) = (UInt32Array::from(series.iter().cloned().flatten().collect::<Vec<u32>>()), Vec::new());
    let found = matches(kind, &take(keys, &series, None).ok()?)?;
    found.values().set_indices().for_each(|at| append(&mut left, series.value(at)..series.value(at) + 1));
    Some(left)
}

fn ascending_runs(keys: &StringArray) -> Vec<Range<u32>> {
    let mut runs = Vec::<Range<u32>>::new();
    for at in (0..keys.len()).filter(|at| keys.is_valid(*at)) {
        match runs.last_mut() {
            Some(run) if run.end as usize == at && keys.value(at - 1) <= keys.value(at) => run.end += 1,
            _ => runs.push(at as u32..at as u32 + 1),
        }
    }
    runs
}
