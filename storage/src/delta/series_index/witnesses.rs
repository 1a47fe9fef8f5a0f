//! The earliest and the latest row of each class of keys in a segment. One of them shows that the class has a row in a range of
//! time, unless that range lies between them.
//!
//! Of long series, only the last rows are looked at. The segment's directory has them, so no page is read.

use super::cache::Subject;
use super::{Listed, Selector, position_column};
use crate::delta::integers;
use arrow::array::{Array, ArrayRef, AsArray, Int64Array, RecordBatch};
use arrow::datatypes::{Int64Type, UInt32Type};
use proto::{CommitSeq, PredicateKind, Scalar, ScanTally, in_place};
use segment::address::{Part, PartView};
use segment::projection::Projection;
use segment::{OpenSegment, READ_ROWS, SegmentScan, selected_pages};
use std::sync::Arc;
use wal::error::Result;

/// The witnesses of one segment may take one part in so many of the cache's largest entry.
const WITNESSES_PART: usize = 16;
const CLASS_BYTES: usize = 96;

/// For each class, the time and the position of its earliest and its latest row.
type ClassRows = foldhash::HashMap<u128, [(i64, u32); 2]>;

struct Witnesses {
    classes: ClassRows,
    /// They were chosen among the last rows of the series, so a class may have earlier ones.
    are_last_rows: bool,
}

impl Selector {
    /// The positions of a row for each class that was not listed yet, ascending. `None` if only a scan can find them. The reader's
    /// snapshot has all commits of the segment.
    pub(super) fn witnesses(
        &self,
        segment: &Arc<OpenSegment>,
        view: &PartView,
        listed: &mut Listed,
        tally: &Arc<ScanTally>,
    ) -> Result<Option<Vec<u32>>> {
        let subject = Subject::segment(&segment.record);
        let known = match self.cache.get::<Option<Witnesses>>(&self.name, subject) {
            Some(known) => known,
            None => {
                let read = in_place::blocking(|| self.read_witnesses(segment, tally))?;
                let bytes = read.as_ref().map_or(0, |all| all.classes.len() * CLASS_BYTES);
                let read = Arc::new(read);
                self.cache.put(&self.name, subject, &read, bytes);
                read
            }
        };
        let Some(all) = &*known else { return Ok(None) };
        let is_shown = |position: u32| view.hidden.as_ref().is_none_or(|hidden| !hidden.contains(position));
        let mut positions = Vec::new();
        for (class, [first, last]) in &all.classes {
            let is_later = first.0 > *self.times.end() && !all.are_last_rows;
            if last.0 < *self.times.start() || is_later || listed.contains(class) {
                continue;
            }
            let found = [last, first].into_iter().find(|row| self.times.contains(&row.0) && is_shown(row.1));
            // The scan also returns the rows of the classes that were noted so far.
            let Some((_, position)) = found else { return Ok(None) };
            listed.insert(*class);
            positions.push(*position);
        }
        positions.sort_unstable();
        Ok(Some(positions))
    }

    /// Adds the classes of rows that the reader gets.
    pub(super) fn note_classes(&self, keys: &ArrayRef, times: &ArrayRef, listed: &mut Listed) {
        let (keys, Some(times)) = (keys.as_dictionary::<UInt32Type>(), integers(times)) else { return };
        let (texts, mut noted) = (keys.values().as_string::<i32>(), None);
        for (code, time) in keys.keys_iter().zip(&times) {
            if code != noted && time.is_some_and(|time| self.times.contains(&time)) {
                noted = code;
                listed.extend(code.filter(|at| texts.is_valid(*at)).and_then(|at| self.class_of(texts.value(at))));
            }
        }
    }

    /// `None` if there are too many.
    fn read_witnesses(&self, segment: &Arc<OpenSegment>, tally: &Arc<ScanTally>) -> Result<Option<Witnesses>> {
        let projection = Projection::new(vec![self.key.clone(), self.time.clone(), position_column()]);
        let last_rows = self.last_rows(segment, &projection, tally)?;
        let (are_last_rows, mut all) = (last_rows.is_some(), ClassRows::default());
        let scan = (!are_last_rows).then(|| self.matching_rows(segment, projection, tally)).transpose()?;
        for rows in last_rows.map(Ok).into_iter().chain(scan.into_iter().flatten()) {
            if self.add_witnesses(&rows?, &mut all).is_none()
                || all.len() * CLASS_BYTES * WITNESSES_PART > self.cache.bytes_max
            {
                return Ok(None);
            }
        }
        Ok(Some(Witnesses { classes: all, are_last_rows }))
    }

    /// The key, the time and the position of each series' last row. `None` unless the series are long, and have a directory.
    fn last_rows(&self, segment: &OpenSegment, wanted: &Projection, tally: &ScanTally) -> Result<Option<RecordBatch>> {
        if !self.has_long_series(&segment.record) {
            return Ok(None);
        }
        let stored = Projection::new(vec![self.key.clone(), self.time.clone()]);
        let Some((rows, positions)) = segment.last_positions(&stored, tally)? else { return Ok(None) };
        let mut columns = rows.columns().to_vec();
        columns.push(Arc::new(Int64Array::from_iter_values(positions.into_iter().map(i64::from))));
        Ok(Some(RecordBatch::try_new(Arc::clone(&wanted.schema), columns)?))
    }

    /// Of all times, and with the removed ones.
    fn matching_rows(
        &self,
        segment: &Arc<OpenSegment>,
        projection: Projection,
        tally: &Arc<ScanTally>,
    ) -> Result<SegmentScan> {
        let view = PartView::whole(self.chunk, Part::segment(segment.record.number));
        let predicates = self.key_predicates();
        let (selection, tally) = (selected_pages(segment, &predicates)?, Arc::clone(tally));
        SegmentScan::of(Arc::clone(segment), view, projection, &predicates, selection, CommitSeq::MAX, READ_ROWS, tally)
            .map(SegmentScan::uncached)
    }

    /// `None` if a key or a time is NULL.
    fn add_witnesses(&self, rows: &RecordBatch, all: &mut ClassRows) -> Option<()> {
        let keys = rows.column(0).as_dictionary::<UInt32Type>();
        let times = integers(rows.column(1)).filter(|times| times.null_count() + keys.logical_null_count() == 0)?;
        let (texts, positions) = (keys.values().as_string::<i32>(), rows.column(2).as_primitive::<Int64Type>());
        let mut end = 0;
        for run in keys.keys().values().chunk_by(|a, b| a == b) {
            end += run.len();
            let Some(class) = self.class_of(texts.value(run[0] as usize)) else { continue };
            let (rows, row) = (end - run.len()..end, |row: usize| (times.value(row), positions.value(row) as u32));
            let (first, last) = match times.values()[rows.clone()].is_sorted() {
                true => (row(rows.start), row(end - 1)),
                false => (rows.clone().map(row).min()?, rows.map(row).max()?),
            };
            let known = all.entry(class).or_insert([first, last]);
            *known = [known[0].min(first), known[1].max(last)];
        }
        Some(())
    }

    /// `None` if the key fails the test, or is outside of the ranges.
    fn class_of(&self, key: &str) -> Option<u128> {
        let is_in_ranges = self.ranges.iter().all(|range| match &range.kind {
            PredicateKind::Range { min: Some(Scalar::Text(min)), .. } if key < min.as_str() => false,
            PredicateKind::Range { max: Some(Scalar::Text(max)), .. } => key <= max.as_str(),
            _ => true,
        });
        if is_in_ranges { self.test.class_of(key) } else { None }
    }
}
