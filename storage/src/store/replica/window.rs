//! The scan of a window: the rows that some commits have added or removed. All replicas yield the same ones, each in its own order.
//!
//! It opens only the segments that these commits have touched. Of one that also has other commits, it first reads the sequences of
//! the pages that may have a wanted row, and then the other columns of the wanted rows alone.

use super::history::{Run, Versions, overlaps, versions_of};
use crate::error::{Result, StorageError};
use crate::store::{ScanRequest, Store};
use arrow::array::{ArrayRef, BooleanArray, Int64Array, RecordBatch, UInt32Array};
use arrow::compute::take;
use proto::failpoint::Bug;
use proto::{ColumnId, CommitSeq, ScanTally, ScanWindow};
use roaring::RoaringBitmap;
use segment::Selection;
use segment::projection::Projection;
use std::iter::{empty, once};
use std::ops::RangeInclusive;
use std::sync::Arc;

type Changes = Box<dyn Iterator<Item = Result<RecordBatch>> + Send>;

/// What is wanted of each run of one chunk.
#[derive(Clone)]
struct WindowScan {
    /// It ends before the chunk is dropped, and may be empty.
    seqs: RangeInclusive<CommitSeq>,
    /// The commit that counts as removing all rows that are left by then.
    dropped_by: Option<CommitSeq>,
    with_transient: bool,
    projection: Projection,
    batch_rows: usize,
    tally: Arc<ScanTally>,
}

impl Store {
    /// The changes of a window that ends at the request's snapshot. They are durable. It ignores the request's hints and transaction,
    /// and gives no addresses.
    ///
    /// # Errors
    /// As `scan` at the snapshot with which the window begins, here or from the batches.
    pub fn changes(&self, request: &ScanRequest, window: &ScanWindow) -> Result<Changes, StorageError> {
        let dropped_by = window.dropped.get(&request.chunk).copied();
        let until = dropped_by.map_or(request.snapshot, |seq| CommitSeq(seq.0.saturating_sub(1)));
        let seqs = CommitSeq(window.after.0.saturating_add(1))..=until;
        let history = self.core.history(request.chunk, None, |segment, deletes| {
            dropped_by.is_some() || overlaps(segment, &seqs) || deletes.within(seqs.clone()).next().is_some()
        })?;
        if !Bug::WindowIgnoresHorizon.is_on() {
            history.check_snapshot(window.after)?;
        }
        // A crash must not roll back an asynchronous commit that has been passed on.
        if !Bug::WindowWithoutSync.is_on() {
            self.core.sync_committed()?;
        }
        request.tally.chunk(request.chunk, !history.runs.is_empty());
        let (projection, tally) = (Projection::new(request.columns.clone()), Arc::clone(&request.tally));
        let (with_transient, batch_rows) = (window.with_transient, request.batch_rows);
        let scan = WindowScan { seqs, dropped_by, with_transient, projection, batch_rows, tally };
        Ok(Box::new(history.runs.into_iter().flat_map(move |run| or_error(scan.changes_of(&run)))))
    }
}

impl WindowScan {
    fn changes_of(&self, run: &Run) -> Result<Changes> {
        let (mut positions, mut removed) = (run.added_by(&self.seqs, &self.tally)?, Vec::new());
        for (seq, rows) in run.deletes().within(self.seqs.clone()) {
            removed.extend(rows.iter().map(|position| (position, seq)));
        }
        removed.sort_unstable();
        positions.extend(removed.iter().map(|(position, _)| *position));
        if self.dropped_by.is_some() {
            let mut left = RoaringBitmap::new();
            left.insert_range(0..run.rows_count());
            left -= &*run.deletes().hidden(*self.seqs.end());
            positions |= left;
        }
        let versions = match run {
            _ if positions.is_empty() => return Ok(Box::new(empty())),
            Run::Block(_) => run.at(&positions)?,
            Run::Segment(replica, segment, _) => {
                self.tally.segment(*replica, segment.record.number, true);
                let stored = self.projection.columns.iter().filter(|column| segment.field(column.id).is_some());
                let rows = Selection::at(positions.iter());
                versions_of(*replica, segment, stored.cloned().collect(), &[], rows, Arc::clone(&self.tally))?
            }
        };
        let scan = self.clone();
        Ok(Box::new(versions.flat_map(move |versions| match versions {
            Ok(versions) => scan.batches(&versions, &removed),
            Err(error) => vec![Err(error)],
        })))
    }

    /// `removed` has the window's removals from the run, sorted by position.
    fn batches(&self, versions: &Versions, removed: &[(u32, CommitSeq)]) -> Vec<Result<RecordBatch>> {
        let (mut additions, mut removals, mut transient) = (Vec::new(), Vec::new(), Vec::new());
        for (row, (added_by, position)) in (0..).zip(versions.seqs.iter().zip(&versions.positions)) {
            let found = removed.binary_search_by_key(position, |(position, _)| *position);
            let removed_by = found.ok().map(|at| removed[at].1).or(self.dropped_by);
            if added_by <= self.seqs.end() && removed_by != Some(*added_by) {
                additions.extend(self.seqs.contains(added_by).then_some((row, *added_by)));
                removals.extend(removed_by.map(|seq| (row, seq)));
            } else if self.with_transient && self.seqs.contains(added_by) {
                transient.push((row, *added_by));
            }
        }
        let mut batches = Vec::new();
        for (rows, are_added) in [(additions, Some(true)), (removals, Some(false)), (transient, None)] {
            batches.extend(rows.chunks(self.batch_rows).map(|rows| self.batch(versions, rows, are_added)));
        }
        batches
    }

    fn batch(&self, versions: &Versions, rows: &[(u32, CommitSeq)], are_added: Option<bool>) -> Result<RecordBatch> {
        let indices = UInt32Array::from_iter_values(rows.iter().map(|(row, _)| *row));
        let columns = self.projection.columns.iter().map(|column| -> Result<Option<ArrayRef>> {
            let values: ArrayRef = match (column.id, versions.ids.iter().position(|id| *id == column.id)) {
                (ColumnId::CHANGED_BY, _) => {
                    Arc::new(Int64Array::from_iter_values(rows.iter().map(|(_, seq)| seq.0 as i64)))
                }
                (ColumnId::IS_ADDED, _) => Arc::new(BooleanArray::from(vec![are_added; rows.len()])),
                (_, Some(at)) if rows.len() == versions.seqs.len() => Arc::clone(versions.batch.column(at)),
                (_, Some(at)) => take(versions.batch.column(at), &indices, None)?,
                (_, None) => return Ok(None),
            };
            Ok(Some(values))
        });
        let columns = columns.collect::<Result<Vec<_>>>()?;
        self.projection.batch(rows.len(), |at| columns[at].clone())
    }
}

fn or_error(changes: Result<Changes>) -> Changes {
    changes.unwrap_or_else(|error| Box::new(once(Err(error))))
}
