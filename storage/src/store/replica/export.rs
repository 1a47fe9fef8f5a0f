//! A range of a replica's commits as frames, read as they are taken. A segment that lies within the range goes as the file it
//! is; of other segments and of the delta go the rows within it; of older rows, which were removed.
//!
//! A whole copy for another replica keeps the places of tiered segments, and has only references to those in the bucket. Any other
//! export is complete in itself, and says nothing of tiers.

use super::Head;
use super::history::{History, ObjectAccess, Run, Versions, overlaps};
use super::identity::group_of;
use crate::error::{Result, StorageError};
use crate::store::Store;
use arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, Schema};
use bytes::{BufMut, Bytes};
use proto::failpoint::Bug;
use proto::purge::Columns;
use proto::{CommitSeq, MESSAGE_BYTES_MAX, ReplicaId};
use segment::address::PartDeletes;
use segment::{OpenSegment, Place, SegmentRecord};
use std::collections::HashMap;
use std::iter::once;
use std::ops::RangeInclusive;
use std::sync::Arc;
use wal::replication::frame::{self, ExportHead, bad};
use wal::replication::hints::{HINTED_REMOVALS, holds_hints};
use wal::replication::identity;

/// Of a file, in one frame.
pub(super) const PIECE_BYTES: usize = 1 << 20;
/// The stored values of hinted removals that make one frame.
const FRAME_VALUES_MAX: usize = 256;
/// An import keeps the identities of removed rows in memory and searches for each. Beyond this, files are cheaper.
const REMOVALS_MAX: usize = 1 << 20;
/// An identity takes about 200 bytes there, so that all take a tenth of the memory budget.
const BUDGET_BYTES_PER_REMOVAL: usize = 2048;

pub type Frames = Box<dyn Iterator<Item = Result<Bytes>> + Send>;

type Seqs = RangeInclusive<CommitSeq>;

impl Store {
    /// The commits behind `after`, up to and with `until`. All from the beginning, when rows that were removed in between
    /// cannot be named any more, or are very many: the first frame tells (`ExportHead`).
    ///
    /// # Errors
    /// As `scan` at the snapshot `until`, here or from the frames.
    pub fn export(&self, id: ReplicaId, after: CommitSeq, until: CommitSeq) -> Result<Frames, StorageError> {
        self.export_with(ObjectAccess::Uncached, id, after, until)
    }

    /// As `export`, for another replica of the same cluster. It never reads the bucket: if the commits have touched a segment there,
    /// it starts from the beginning.
    pub fn export_for_replica(
        &self,
        id: ReplicaId,
        after: CommitSeq,
        until: CommitSeq,
    ) -> Result<Frames, StorageError> {
        self.export_with(ObjectAccess::Unopened, id, after, until)
    }

    fn export_with(&self, access: ObjectAccess, id: ReplicaId, after: CommitSeq, until: CommitSeq) -> Result<Frames> {
        let seqs = CommitSeq(after.0 + 1)..=until;
        let history =
            self.core.history_with(access, id, None, |segment, deletes| is_touched(segment, deletes, &seqs))?;
        history.check_snapshot(until)?;
        let removals = history
            .runs
            .iter()
            .flat_map(|run| run.deletes().within(seqs.clone()))
            .map(|(_, rows)| rows.len())
            .sum::<u64>();
        let table = history.layout.as_ref().map(|layout| layout.table);
        let has_forgotten = history.horizon > after && !table.is_some_and(holds_hints) && !Bug::HorizonIgnored.is_on();
        if after > CommitSeq::ZERO
            && (has_forgotten || removals > removals_max() as u64 || !history.unopened.is_empty())
        {
            return self.export_with(access, id, CommitSeq::ZERO, until);
        }
        if history.unopened.iter().any(|(segment, _)| segment.seq_max > until.0) {
            return Err(StorageError::CatchUp { replica: id, reason: "the source was tiered after the copy began" });
        }
        // What this node could still lose must not be found on another.
        if !Bug::ExportWithoutSync.is_on() {
            self.core.sync_committed()?;
        }
        let tier_version =
            history.tier_version.filter(|_| access == ObjectAccess::Unopened && after == CommitSeq::ZERO);
        let first_removal = (access != ObjectAccess::Unopened).then(|| first_removal(&history, &seqs));
        let (horizon, layout, dropped) = (history.horizon, history.layout, history.dropped);
        let ignored = dropped.ignored.clone();
        let begin = Head::Begin(ExportHead { after, until, horizon, layout, tier_version, dropped, first_removal });
        let references =
            history.unopened.into_iter().flat_map(move |(record, deletes)| reference(record, &deletes, until));
        let frames = move |run: Run| match table == Some(HINTED_REMOVALS) {
            true => or_error(removal_frames(&run, seqs.clone())),
            false => or_error(frames_of(&run, seqs.clone(), tier_version.is_some(), &ignored)),
        };
        let runs = references.map(Ok).chain(history.runs.into_iter().flat_map(frames));
        let core = Arc::downgrade(&self.core);
        let runs = runs.inspect(move |frame| {
            if let (Err(error), Some(core)) = (frame, core.upgrade()) {
                core.note_damage(id, error);
            }
        });
        Ok(Box::new(once(Ok(frame::encode(&begin, &[]))).chain(runs).chain(once(Ok(frame::encode(&Head::End, &[]))))))
    }
}

/// See `ExportHead::first_removal`. A column counts as removed at the horizon, which its erasure has raised.
fn first_removal(history: &History, seqs: &Seqs) -> CommitSeq {
    let rows = history.runs.iter().filter_map(|run| run.deletes().within(seqs.clone()).next().map(|(seq, _)| seq));
    let has_erased = history.runs.iter().any(|run| history.dropped.erased.iter().any(|id| run.has_column(*id)));
    rows.chain(has_erased.then_some(history.horizon)).min().unwrap_or(CommitSeq::MAX)
}

pub(super) fn removals_max() -> usize {
    proto::budget::share(BUDGET_BYTES_PER_REMOVAL, 0..=REMOVALS_MAX)
}

/// Whether these commits have added or removed rows of the segment.
pub(super) fn is_touched(segment: &SegmentRecord, deletes: &PartDeletes, seqs: &Seqs) -> bool {
    overlaps(segment, seqs) || deletes.within(seqs.clone()).next().is_some()
}

fn or_error(frames: Result<Frames>) -> Frames {
    frames.unwrap_or_else(|error| Box::new(once(Err(error))))
}

pub(super) fn frames_of(run: &Run, seqs: Seqs, keeps_place: bool, ignored: &Columns) -> Result<Frames> {
    if let Run::Segment(_, segment, deletes) = run
        && [segment.record.seq_min, segment.record.seq_max].iter().all(|seq| seqs.contains(&CommitSeq(*seq)))
    {
        let record = segment.record.clone();
        let record = if keeps_place { record } else { SegmentRecord { place: Place::Local, ..record } };
        return Ok(file(segment, record, deletes, &seqs));
    }
    let removed = run
        .deletes()
        .within(seqs.clone())
        .flat_map(|(seq, rows)| rows.into_owned().into_iter().map(move |row| (row, seq)));
    let removed = removed.collect::<HashMap<_, _>>();
    let mut changed = run.added_by(&seqs, &Arc::default())?;
    changed.extend(removed.keys());
    let (batches, ignored) = (run.at(&changed)?, ignored.clone());
    let changes = move |versions: Versions| -> Result<Frames> {
        let mut frames = Vec::new();
        rows(&versions.filtered(|seq, _| seqs.contains(&seq))?, &removed, &mut frames)?;
        let older = versions.filtered(|seq, position| seq < *seqs.start() && removed.contains_key(&position))?;
        if let Some(group) = group_of(&older, None, &ignored)?.filter(|_| !Bug::RemovalsNotExported.is_on()) {
            let by = older.positions.iter().map(|position| removed[position]).collect();
            frames.push(frame::encode(&Head::Removals { by }, &identity::encode(&[group])));
        }
        Ok(Box::new(frames.into_iter().map(Ok)))
    };
    Ok(Box::new(batches.flat_map(move |versions| or_error(versions.and_then(&changes)))))
}

/// The importer lists the file as `record`.
pub(super) fn file(segment: &Arc<OpenSegment>, record: SegmentRecord, deletes: &PartDeletes, seqs: &Seqs) -> Frames {
    let head = frame::encode(&Head::Segment(record), &[]);
    let bytes =
        Arc::clone(segment).file_bytes(PIECE_BYTES as u64).map(|piece| Ok(frame::encode(&Head::FileBytes, &piece?)));
    Box::new(once(Ok(head)).chain(bytes).chain(deletes_frames(deletes, seqs).into_iter().map(Ok)))
}

pub(super) fn reference(record: SegmentRecord, deletes: &PartDeletes, until: CommitSeq) -> Vec<Bytes> {
    once(frame::encode(&Head::Reference(record), &[]))
        .chain(deletes_frames(deletes, &(CommitSeq::ZERO..=until)))
        .collect()
}

fn deletes_frames(deletes: &PartDeletes, seqs: &Seqs) -> Vec<Bytes> {
    let mut payloads = Vec::<Vec<u8>>::new();
    for (seq, rows) in deletes.within(seqs.clone()) {
        let mut payload = payloads.pop_if(|last| last.len() < PIECE_BYTES).unwrap_or_default();
        payload.put_u64_le(seq.0);
        rows.serialize_into(&mut payload).expect("memory takes every write");
        payloads.push(payload);
    }
    payloads.iter().map(|payload| frame::encode(&Head::SegmentDeletes, payload)).collect()
}

/// Adds as many frames as it takes for each to fit into a message.
fn rows(versions: &Versions, removed: &HashMap<u32, CommitSeq>, frames: &mut Vec<Bytes>) -> Result<()> {
    let Some(middle) = versions.positions.get(versions.positions.len() / 2) else { return Ok(()) };
    let added = Int64Array::from_iter_values(versions.seqs.iter().map(|seq| seq.0 as i64));
    let removed_by = versions.positions.iter().map(|position| removed.get(position).map_or(0, |seq| seq.0 as i64));
    let commits = [added, Int64Array::from_iter_values(removed_by)].map(|seqs| Arc::new(seqs) as ArrayRef);
    let fields = ["added", "removed"].map(|name| Arc::new(Field::new(name, DataType::Int64, false)));
    let schema = Schema::new([&versions.batch.schema().fields()[..], &fields].concat());
    let batch = RecordBatch::try_new(Arc::new(schema), [versions.batch.columns(), &commits].concat())?;
    let body = proto::ipc::encode_body(&batch).map_err(|error| StorageError::BadWrite(error.message))?;
    if body.len() > MESSAGE_BYTES_MAX / 2 && batch.num_rows() > 1 {
        rows(&versions.filtered(|_, position| position < *middle)?, removed, frames)?;
        return rows(&versions.filtered(|_, position| position >= *middle)?, removed, frames);
    }
    let packed = zstd::bulk::compress(&body, 1).expect("any bytes can be packed");
    frames.push(frame::encode(&Head::Rows { ids: versions.ids.clone() }, &packed));
    Ok(())
}

/// The removals of these commits that a run of hinted removals holds.
fn removal_frames(run: &Run, seqs: RangeInclusive<CommitSeq>) -> Result<Frames> {
    let frames_of = move |versions: Versions| -> Result<Frames> {
        let values = cast(versions.batch.column(0), &DataType::Binary)?;
        let values = values.as_binary::<i32>().iter().zip(&versions.seqs);
        let values = values.filter(|(_, seq)| seqs.contains(*seq)).collect::<Vec<_>>();
        let mut frames = Vec::new();
        for values in values.chunks(FRAME_VALUES_MAX) {
            let (mut groups, mut by) = (Vec::new(), Vec::new());
            for (value, seq) in values.iter().copied() {
                for group in identity::decode(value.ok_or_else(|| bad("would lack a removal"))?)? {
                    by.extend(std::iter::repeat_n(*seq, group.rows.len()));
                    groups.push(group);
                }
            }
            frames.push(frame::encode(&Head::Removals { by }, &identity::encode(&groups)));
        }
        Ok(Box::new(frames.into_iter().map(Ok)))
    };
    Ok(Box::new(run.matching(&[])?.flat_map(move |versions| or_error(versions.and_then(&frames_of)))))
}
