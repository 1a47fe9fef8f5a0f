//! The earliest and the latest row of each class of keys in a segment. One of them shows that the class has a row in a range of
//! time, unless that range lies between them.

use super::cache::Subject;
use super::{Listed, Selector, position_column};
use crate::delta::integers;
use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::{Int64Type, UInt32Type};
use proto::{ColumnPredicate, CommitSeq, PredicateKind, Scalar, ScanTally, in_place};
use segment::address::{Part, PartView};
use segment::projection::Projection;
use segment::{OpenSegment, READ_ROWS, SegmentScan, selected_pages};
use std::sync::Arc;
use wal::error::Result;

/// The witnesses of one segment may take one part in so many of the cache.
const WITNESSES_PART: usize = 16;
const CLASS_BYTES: usize = 96;

/// For each class, the time and the position of its earliest and its latest row.
type Witnesses = foldhash::HashMap<u128, [(i64, u32); 2]>;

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
                let bytes = read.as_ref().map_or(0, |all| all.len() * CLASS_BYTES);
                let read = Arc::new(read);
                self.cache.put(&self.name, subject, &read, bytes);
                read
            }
        };
        let Some(all) = &*known else { return Ok(None) };
        let is_shown = |position: u32| view.hidden.as_ref().is_none_or(|hidden| !hidden.contains(position));
        let mut positions = Vec::new();
        for (class, [first, last]) in all {
            if last.0 < *self.times.start() || first.0 > *self.times.end() || listed.contains(class) {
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

    /// `None` if there are too many.
    fn read_witnesses(&self, segment: &Arc<OpenSegment>, tally: &Arc<ScanTally>) -> Result<Option<Witnesses>> {
        let view = PartView::whole(self.chunk, Part::segment(segment.record.number));
        let projection = Projection::new(vec![self.key.clone(), self.time.clone(), position_column()]);
        let mut predicates = self.ranges.clone();
        predicates.push(ColumnPredicate { column: self.key.id, kind: PredicateKind::Test(Arc::clone(&self.test)) });
        let (selection, mut all) = (selected_pages(segment, &predicates)?, Witnesses::default());
        let (segment, tally) = (Arc::clone(segment), Arc::clone(tally));
        let scan =
            SegmentScan::of(segment, view, projection, &predicates, selection, CommitSeq::MAX, READ_ROWS, tally)?;
        for rows in scan.uncached() {
            if self.add_witnesses(&rows?, &mut all).is_none()
                || all.len() * CLASS_BYTES * WITNESSES_PART > self.cache.bytes_max
            {
                return Ok(None);
            }
        }
        Ok(Some(all))
    }

    /// `None` if a key or a time is NULL.
    fn add_witnesses(&self, rows: &RecordBatch, all: &mut Witnesses) -> Option<()> {
        let keys = rows.column(0).as_dictionary::<UInt32Type>();
        let times = integers(rows.column(1)).filter(|times| times.null_count() + keys.logical_null_count() == 0)?;
        let (texts, positions) = (keys.values().as_string::<i32>(), rows.column(2).as_primitive::<Int64Type>());
        let mut end = 0;
        for run in keys.keys().values().chunk_by(|a, b| a == b) {
            end += run.len();
            let key = texts.value(run[0] as usize);
            let Some(class) = self.test.class_of(key).filter(|_| self.is_in_ranges(key)) else { continue };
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

    fn is_in_ranges(&self, key: &str) -> bool {
        self.ranges.iter().all(|range| match &range.kind {
            PredicateKind::Range { min: Some(Scalar::Text(min)), .. } if key < min.as_str() => false,
            PredicateKind::Range { max: Some(Scalar::Text(max)), .. } => key <= max.as_str(),
            _ => true,
        })
    }
}
