//! Reads the segments of a chunk through the index of series. A segment that needs no index, or that it cannot serve, is scanned
//! as usual.

use super::runs::Run;
use super::{Listed, Matches, Selector, position_column};
use crate::delta::ScanRequest;
use arrow::array::{ArrayRef, AsArray, DictionaryArray, RecordBatch, UInt32Array};
use arrow::datatypes::{DataType, Int64Type};
use proto::bucket::Fetch;
use proto::{ColumnPredicate, CommitSeq, ScanTally};
use segment::address::PartView;
use segment::projection::Projection;
use segment::{OpenSegment, ReadAhead, SegmentScan, Selection, selected, selected_pages};
use std::sync::Arc;
use wal::error::Result;

pub struct IndexScan {
    selector: Selector,
    projection: Projection,
    /// The same with positions in place of the keys, which are at `key_at`.
    keyless: Projection,
    key_at: usize,
    time_at: usize,
    predicates: Vec<ColumnPredicate>,
    snapshot: CommitSeq,
    batch_rows: usize,
    tally: Arc<ScanTally>,
    segments: std::vec::IntoIter<(Arc<OpenSegment>, PartView)>,
    current: Option<Current>,
    ahead: ReadAhead,
    /// Those of the last segment, which the cache may not have kept.
    matches: Option<Arc<Matches>>,
    listed: Listed,
}

struct Current {
    rows: SegmentScan,
    /// If the rows are keyless: their runs in the order of the rows, and the keys by rank.
    keys: Option<(Vec<Run>, ArrayRef)>,
    /// The classes of the rows count as listed. A range of time within a window has no witnesses, and would read all its segments.
    notes_classes: bool,
}

impl IndexScan {
    pub fn new(
        selector: Selector,
        mut segments: Vec<(Arc<OpenSegment>, PartView)>,
        request: &ScanRequest,
        projection: &Projection,
        listed: Listed,
    ) -> IndexScan {
        let mut columns = request.columns.clone();
        let [key_at, time_at] = [selector.key.id, selector.time.id]
            .map(|id| columns.iter().position(|column| column.id == id).expect("the request has the key and the time"));
        columns[key_at] = position_column();
        if selector.is_listing {
            // Where the range of time cuts a segment, all rows of the unlisted classes may be read. So those segments come last.
            let is_outside = |time: i64| !selector.times.contains(&time);
            segments.sort_by_key(|(it, _)| it.record.time.map(|(min, max)| (is_outside(max), is_outside(min))));
        }
        IndexScan {
            selector,
            projection: projection.clone(),
            keyless: Projection::new(columns),
            key_at,
            time_at,
            predicates: request.predicates.clone(),
            snapshot: request.snapshot,
            batch_rows: request.batch_rows,
            tally: Arc::clone(&request.tally),
            segments: segments.into_iter(),
            current: None,
            ahead: ReadAhead::default(),
            matches: None,
            listed,
        }
    }

    /// What the next batch needs from the bucket. The index describes all times, so only the ranges of the key narrow that.
    pub fn awaited(&mut self) -> Option<Fetch> {
        self.ahead.awaited(self.segments.as_slice().iter(), |(segment, _)| {
            let pages = segment.is_in_bucket().then(|| selected_pages(segment, &self.selector.ranges))?.ok()?;
            segment.fetch_rows(&pages, &self.projection, self.snapshot, &self.tally)
        })
    }

    /// `None` if the segment has no wanted rows.
    fn open(&mut self, segment: Arc<OpenSegment>, view: PartView) -> Result<Option<Current>> {
        let has_keys = segment.field(self.selector.key.id).is_some_and(|field| *field.data_type() == DataType::Utf8);
        let is_long = has_keys && self.selector.has_long_series(&segment.record);
        let has_runs = has_keys && self.selector.has_one_metric && !is_long;
        let keys = if has_runs { self.runs(&segment, &view)? } else { None };
        let has_witnesses = has_keys && self.selector.is_listing && segment.record.seq_max <= self.snapshot.0;
        let mut predicates = self.predicates.clone();
        let selection = if let Some((runs, _)) = &keys {
            predicates.retain(|predicate| predicate.column != self.selector.key.id);
            self.selection_of(runs, &segment, &predicates)?
        } else if has_witnesses
            && let Some(rows) = self.selector.witnesses(&segment, &view, &mut self.listed, &self.tally)?
        {
            Selection::at(rows.into_iter())
        } else {
            selected(&segment, &predicates, &self.tally)?
        };
        self.tally.segment(view.chunk, segment.record.number, !selection.rows.is_empty());
        if selection.rows.is_empty() {
            return Ok(None);
        }
        let projection = if keys.is_some() { self.keyless.clone() } else { self.projection.clone() };
        let tally = Arc::clone(&self.tally);
        let rows =
            SegmentScan::of(segment, view, projection, &predicates, selection, self.snapshot, self.batch_rows, tally)?;
        Ok(Some(Current { rows, keys, notes_classes: is_long && self.selector.is_listing }))
    }

    fn runs(&mut self, segment: &Arc<OpenSegment>, view: &PartView) -> Result<Option<(Vec<Run>, ArrayRef)>> {
        let Some((all, keys)) = self.selector.runs(segment, &self.tally)? else { return Ok(None) };
        self.matches.take_if(|known| !known.covers(&keys.dictionary));
        let matches = Arc::clone(self.matches.get_or_insert_with(|| self.selector.matches(&keys.dictionary)));
        let mut runs = if self.selector.is_listing {
            let is_whole = self.selector.covers(&segment.record) && segment.record.seq_max <= self.snapshot.0;
            let mut unlisted = matches.unlisted(&mut self.listed);
            let mut runs = if unlisted.is_empty() { Vec::new() } else { all.select(&matches) };
            runs.retain_mut(|run| {
                if !is_whole || view.hidden.as_ref().is_some_and(|hidden| hidden.contains(run.start)) {
                    return unlisted.wants(run.key);
                }
                run.end = run.start + 1;
                unlisted.take(run.key)
            });
            runs
        } else {
            all.select(&matches)
        };
        runs.sort_unstable_by_key(|run| run.start);
        Ok(Some((runs, matches.keys.clone().expect("the selector has one metric"))))
    }

    /// The rows of the runs, without the pages of other times.
    fn selection_of(
        &self,
        runs: &[Run],
        segment: &Arc<OpenSegment>,
        predicates: &[ColumnPredicate],
    ) -> Result<Selection> {
        let of_series = Selection::of(runs.iter().map(|run| run.start..run.end));
        self.tally.rows_skipped_by_series.add(segment.record.rows as usize - of_series.rows_count());
        if runs.is_empty() || self.selector.covers(&segment.record) {
            return Ok(of_series);
        }
        let mut selection = selected(segment, predicates, &Arc::default())?;
        selection.restrict(&of_series.rows);
        self.tally.rows_skipped_by_statistics.add(of_series.rows_count() - selection.rows_count());
        Ok(selection)
    }

    fn with_keys(&self, rows: RecordBatch) -> Result<RecordBatch> {
        let Some(Current { keys: Some((runs, keys)), .. }) = &self.current else { return Ok(rows) };
        let positions = rows.column(self.key_at).as_primitive::<Int64Type>().values();
        let mut at = positions.first().map_or(0, |first| runs.partition_point(|run| i64::from(run.end) <= *first));
        let ranks = positions.iter().map(|position| {
            while i64::from(runs[at].end) <= *position {
                at += 1;
            }
            runs[at].key
        });
        let (ranks, mut columns) = (UInt32Array::from(ranks.collect::<Vec<u32>>()), rows.columns().to_vec());
        columns[self.key_at] = Arc::new(DictionaryArray::try_new(ranks, Arc::clone(keys))?);
        Ok(RecordBatch::try_new(Arc::clone(&self.projection.schema), columns)?)
    }

    fn step(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            if let Some(rows) = self.current.as_mut().and_then(|current| current.rows.next()) {
                let rows = self.with_keys(rows?)?;
                if self.current.as_ref().is_some_and(|current| current.notes_classes) {
                    self.selector.note_classes(rows.column(self.key_at), rows.column(self.time_at), &mut self.listed);
                }
                return Ok(Some(rows));
            }
            self.current = None;
            if !self.segments.as_slice().is_empty() && !self.ahead.may_begin() {
                return Ok(Some(RecordBatch::new_empty(Arc::clone(&self.projection.schema))));
            }
            let Some((segment, view)) = self.segments.next() else { return Ok(None) };
            self.current = self.open(segment, view)?;
            // Indexing a segment takes a while, and the reader must be able to stop.
            if self.current.is_none() {
                return Ok(Some(RecordBatch::new_empty(Arc::clone(&self.projection.schema))));
            }
        }
    }
}

impl Iterator for IndexScan {
    type Item = Result<RecordBatch>;

    fn next(&mut self) -> Option<Result<RecordBatch>> {
        self.step().transpose()
    }
}
