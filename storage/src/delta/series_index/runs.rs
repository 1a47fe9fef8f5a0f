//! Where the rows of each series of one metric are in a segment.

use super::cache::Subject;
use super::{Matches, Selector, position_column};
use crate::delta::KeyDictionary;
use arrow::array::{AsArray, RecordBatch, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::{Int64Type, UInt32Type};
use proto::{CommitSeq, ScanTally, in_place};
use segment::address::{Part, PartView};
use segment::projection::Projection;
use segment::{OpenSegment, READ_ROWS, SegmentScan, selected_pages};
use std::sync::{Arc, Weak};
use wal::error::Result;

/// The keys of one metric may take one part in so many of the cache's largest entry.
const DICTIONARY_PART: usize = 3;
/// Runs are not worth reading if an index of labels leaves at most one in so many of the metric's rows.
const NARROW_PART: usize = 4;

/// Neighbouring rows with the same key.
#[derive(Clone, Copy)]
pub(super) struct Run {
    /// A code, or a rank once the run has been selected.
    pub key: u32,
    pub start: u32,
    pub end: u32,
}

pub(super) struct Runs {
    keys: Weak<KeyDictionary>,
    /// Sorted by key.
    runs: Vec<Run>,
}

/// Marks a segment whose keys did not fit into the dictionary.
struct TooManyKeys;

impl Selector {
    /// Also returns the dictionary of their codes. `None` if that has no room, or if the segment is quick to scan without them.
    pub(super) fn runs(
        &self,
        segment: &Arc<OpenSegment>,
        tally: &ScanTally,
    ) -> Result<Option<(Arc<Runs>, Arc<KeyDictionary>)>> {
        let (cache, name, subject) = (&self.cache, &self.ranges_name, Subject::segment(&segment.record));
        let fresh = || {
            let keys = Arc::new(KeyDictionary::new(cache.bytes_max / DICTIONARY_PART));
            cache.put(name, Subject::Chunk, &keys, 0);
            keys
        };
        let keys = cache.get::<KeyDictionary>(name, Subject::Chunk).unwrap_or_else(fresh);
        let known = cache.get::<Runs>(name, subject);
        if let Some(runs) = known.filter(|runs| std::ptr::eq(runs.keys.as_ptr(), Arc::as_ptr(&keys))) {
            return Ok(Some((runs, keys)));
        }
        if cache.get::<TooManyKeys>(name, subject).is_some() || self.is_narrow(segment)? {
            return Ok(None);
        }
        let Some(runs) = in_place::blocking(|| self.read_runs(segment, &keys, tally))? else {
            // The dictionary may be full of series that have ended.
            fresh();
            cache.put(name, subject, &Arc::new(TooManyKeys), 0);
            return Ok(None);
        };
        let runs = Arc::new(Runs { keys: Arc::downgrade(&keys), runs });
        cache.put(name, subject, &runs, size_of_val(&runs.runs[..]));
        cache.put(name, Subject::Chunk, &keys, keys.bytes());
        Ok(Some((runs, keys)))
    }

    fn is_narrow(&self, segment: &Arc<OpenSegment>) -> Result<bool> {
        if self.test.labels().is_empty() || !segment.has_indexes() {
            return Ok(false);
        }
        let all = selected_pages(segment, &self.ranges)?.rows_count();
        Ok(selected_pages(segment, &self.key_predicates())?.rows_count() * NARROW_PART <= all)
    }

    fn read_runs(
        &self,
        segment: &Arc<OpenSegment>,
        keys: &KeyDictionary,
        tally: &ScanTally,
    ) -> Result<Option<Vec<Run>>> {
        let view = PartView::whole(self.chunk, Part::segment(segment.record.number));
        let (projection, mut all) = (Projection::new(vec![self.key.clone(), position_column()]), Vec::new());
        // The page cache keeps the dictionary, which neighbouring metrics share.
        let (pages, segment, ranges) = (selected_pages(segment, &self.ranges)?, Arc::clone(segment), &self.ranges);
        for rows in
            SegmentScan::of(segment, view, projection, ranges, pages, CommitSeq::MAX, READ_ROWS, Arc::default())?
        {
            let rows = rows?;
            tally.rows_read.add(rows.num_rows());
            let runs = runs_of(&rows);
            let entries = rows.column(0).as_dictionary::<UInt32Type>().values();
            let texts = take(entries, &UInt32Array::from_iter_values(runs.iter().map(|run| run.key)), None)?;
            let Some(codes) = keys.encode(texts.as_string()) else { return Ok(None) };
            for (run, code) in runs.into_iter().zip(&codes) {
                if let Some(key) = code {
                    append(&mut all, Run { key, ..run });
                }
            }
        }
        all.sort_by_key(|run| run.key);
        all.shrink_to_fit();
        Ok(Some(all))
    }
}

impl Runs {
    /// The runs of the matching keys, with their ranks.
    pub(super) fn select(&self, matches: &Matches) -> Vec<Run> {
        let (mut rest, mut found) = (&self.runs[..], Vec::new());
        for (rank, code) in matches.codes.iter().enumerate() {
            let code = *code as u32;
            if rest.first().is_some_and(|run| run.key < code) {
                rest = &rest[rest.partition_point(|run| run.key < code)..];
            }
            while let Some((run, later)) = rest.split_first().filter(|(run, _)| run.key == code) {
                found.push(Run { key: rank as u32, ..*run });
                rest = later;
            }
        }
        found
    }
}

/// The batch has keys and positions. The runs have its own codes.
fn runs_of(rows: &RecordBatch) -> Vec<Run> {
    let (codes, mut runs) = (rows.column(0).as_dictionary::<UInt32Type>().keys(), Vec::new());
    for (code, position) in codes.iter().zip(rows.column(1).as_primitive::<Int64Type>().values()) {
        if let Some(key) = code {
            append(&mut runs, Run { key, start: *position as u32, end: *position as u32 + 1 });
        }
    }
    runs
}

fn append(runs: &mut Vec<Run>, run: Run) {
    match runs.last_mut() {
        Some(last) if last.key == run.key && last.end == run.start => last.end = run.end,
        _ => runs.push(run),
    }
}
