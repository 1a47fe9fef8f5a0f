//! Scans that select series by their keys, as PromQL does.
//!
//! A segment of long series needs no other index than its directory of series. The manifest's ranges leave about one segment of a
//! window, and a search in its directory finds the rows. An index for the whole chunk would save little more, and each compaction would
//! have to rewrite it.
//!
//! The newest rows are in the delta and in segments of short series. Each of these has all keys, and may have no directory. For them,
//! queries build an index in memory of the metrics that they read, unless a segment's index of labels leaves few of those rows.
//!
//! 1. The sealed keys of a metric are kept once for the whole chunk, in a dictionary. For each segment, `runs` tell where the rows
//!    of each key are. After that, a `scan` decodes no keys.
//! 2. A selector is tested once for each entry of such a dictionary, or of the delta's. These `matches` are extended when it grows.
//! 3. A listing needs one row of each class of keys. `witnesses` has such rows for each segment that is read without runs.
//!    The matches find them once for each block of the delta.
//!
//! All this lives in one bounded `cache`. It describes every stored row, so each scan still applies its own snapshot, removals and
//! range of time.

mod cache;
mod matches;
mod runs;
mod scan;
mod witnesses;

pub use cache::SeriesCache;
pub(crate) use matches::Matches;
pub use scan::IndexScan;

use crate::delta::ScanRequest;
use arrow::datatypes::{DataType, Field};
use proto::{ColumnId, ColumnPredicate, PredicateKind, ReplicaId, Scalar, ValueTest};
use segment::SegmentRecord;
use segment::address::is_address;
use segment::projection::{ScanColumn, is_coded};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Series that have so many rows together are long. Finding the key of one then costs less than reading its rows.
const LONG_SERIES_ROWS: u32 = 64;

/// The classes of which a listing has a row already.
pub type Listed = foldhash::HashSet<u128>;

/// The predicates of a scan that the index serves.
pub struct Selector {
    cache: Arc<SeriesCache>,
    chunk: ReplicaId,
    pub key: ScanColumn,
    time: ScanColumn,
    times: RangeInclusive<i64>,
    /// Ranges of the key.
    ranges: Vec<ColumnPredicate>,
    test: Arc<dyn ValueTest>,
    /// These name the ranges in the cache, without and with the test.
    ranges_name: Arc<str>,
    name: Arc<str>,
    has_one_metric: bool,
    /// One row of each class is enough.
    pub is_listing: bool,
}

impl Selector {
    /// `None` if the index is of no use to the scan.
    pub fn of(request: &ScanRequest, time: ColumnId, cache: &Arc<SeriesCache>) -> Option<Selector> {
        let (key, test, told) = request.predicates.iter().find_map(|predicate| match &predicate.kind {
            PredicateKind::Test(test) => Some((predicate.column, test, test.selector()?)),
            _ => None,
        })?;
        let (mut ranges, mut times, mut others_count) = (Vec::new(), i64::MIN..=i64::MAX, 0);
        let bound = |value: &Option<Scalar>, open: i64| match value {
            Some(Scalar::Int(value)) => Some(*value),
            Some(_) => None,
            None => Some(open),
        };
        for predicate in &request.predicates {
            match &predicate.kind {
                PredicateKind::Range { .. } if predicate.column == key => ranges.push(predicate.clone()),
                PredicateKind::Range { min, max } if predicate.column == time => {
                    times = bound(min, i64::MIN)?.max(*times.start())..=bound(max, i64::MAX)?.min(*times.end());
                }
                PredicateKind::Test(other) if Arc::ptr_eq(other, test) => {}
                _ => others_count += 1,
            }
        }
        let has_one_metric = told.has_one_metric && !ranges.is_empty();
        let is_listing = request.last_point.is_some();
        let is_served = if is_listing { told.is_listing && others_count == 0 } else { has_one_metric };
        let has_sink = request.shared.as_ref().is_some_and(|shared| shared.sink.is_some());
        if !is_served || has_sink || request.columns.iter().any(|column| is_address(column.id)) {
            return None;
        }
        let column = |id: ColumnId| request.columns.iter().find(|column| column.id == id).cloned();
        let ranges_name = format!("{} {key} {ranges:?}", request.chunk);
        Some(Selector {
            cache: Arc::clone(cache),
            chunk: request.chunk,
            key: column(key).filter(|key| is_coded(key.field.data_type()))?,
            time: column(time)?,
            times,
            ranges,
            test: Arc::clone(test),
            name: format!("{ranges_name} {is_listing} {}", told.text).into(),
            ranges_name: ranges_name.into(),
            has_one_metric,
            is_listing,
        })
    }

    fn key_predicates(&self) -> Vec<ColumnPredicate> {
        let test = ColumnPredicate { column: self.key.id, kind: PredicateKind::Test(Arc::clone(&self.test)) };
        self.ranges.iter().cloned().chain([test]).collect()
    }

    fn has_long_series(&self, segment: &SegmentRecord) -> bool {
        segment.sort == [self.key.id, self.time.id]
            && segment.series.as_ref().is_some_and(|series| series.run_length >= LONG_SERIES_ROWS)
    }

    fn covers(&self, segment: &SegmentRecord) -> bool {
        segment.time.is_some_and(|(min, max)| self.times.contains(&min) && self.times.contains(&max))
    }
}

/// The position of each row in its segment.
fn position_column() -> ScanColumn {
    ScanColumn { id: ColumnId::ROW, field: Field::new("position", DataType::Int64, false), missing: None }
}
