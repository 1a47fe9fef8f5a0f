//! One snapshot of a replica as an export for another cluster, in which this cluster's commit sequences mean nothing.
//!
//! The files stay as they are. Each is listed as a spilled segment is, so that one commit has added all its rows and nobody reads its
//! `__seq`. The same commit removes the rows that the snapshot does not show.

use super::Head;
use super::export::{Frames, file};
use super::history::Run;
use crate::error::{Result, StorageError};
use crate::store::Store;
use proto::{ChunkLayout, CommitSeq, ReplicaId};
use roaring::RoaringBitmap;
use segment::address::PartDeletes;
use segment::{Place, SegmentRecord};
use std::iter::once;
use std::sync::Arc;
use wal::replication::frame::{self, ExportHead};

impl Store {
    /// The rows of `snapshot` as if `commit` had written them with this layout, and their number.
    ///
    /// # Errors
    /// As `scan`, here or from the frames. `CatchUp` if the replica has unsealed rows, which imports never leave.
    pub fn export_snapshot(
        &self,
        id: ReplicaId,
        snapshot: CommitSeq,
        commit: CommitSeq,
        layout: ChunkLayout,
    ) -> Result<(Frames, u64), StorageError> {
        let history = self.core.history(id, None, |segment, _| segment.seq_min <= snapshot.0)?;
        history.check_snapshot(snapshot)?;
        let (mut files, mut rows_count) = (Vec::new(), 0);
        for run in &history.runs {
            let Run::Segment(_, segment, _) = run else {
                return Err(StorageError::CatchUp { replica: id, reason: "the source has unsealed rows" });
            };
            let hidden = hidden_at(run, snapshot)?;
            // This also leaves out every segment with a column that was added later, whose id the other cluster will give again.
            if hidden.len() == segment.record.rows {
                continue;
            }
            rows_count += segment.record.rows - hidden.len();
            let mut deletes = PartDeletes::default();
            deletes.add(commit, &hidden);
            let (seq_min, seq_max, place) = (commit.0, commit.0, Place::Local);
            let record = SegmentRecord { seq_min, seq_max, is_spilled: true, place, ..segment.record.clone() };
            files.push(file(segment, record, &deletes, &(commit..=commit)));
        }
        let head = ExportHead { until: commit, layout: Some(layout), ..ExportHead::default() };
        let [begin, end] = [Head::Begin(head), Head::End].map(|head| frame::encode(&head, &[]));
        let frames: Frames = Box::new(once(Ok(begin)).chain(files.into_iter().flatten()).chain(once(Ok(end))));
        Ok((frames, rows_count))
    }
}

/// The positions of the rows that were added after the snapshot, or removed up to it.
fn hidden_at(run: &Run, snapshot: CommitSeq) -> Result<RoaringBitmap> {
    let (seqs, mut hidden) = (CommitSeq::ZERO..=snapshot, RoaringBitmap::new());
    hidden.insert_range(0..run.rows_count());
    hidden -= run.added_by(&seqs, &Arc::default())?;
    for (_, rows) in run.deletes().within(seqs) {
        hidden |= rows.as_ref();
    }
    Ok(hidden)
}
