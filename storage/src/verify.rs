//! Reads everything that a data node's directory holds, and says what is wrong with it. The tests of `store` call it after their faults.
//!
//! Invariants
//! - It changes nothing. The store must be closed.
//! - It knows the formats but not the store, so it does not repeat the store's mistakes.

use crate::manifest::deletes::{self, DeletesRecord};
use crate::manifest::directory::{LOG_DIR, SEGMENTS_DIR, index_files, last_tier_dir};
use crate::manifest::{ChunkRecord, Manifest};
use crate::redo::{Kind, decode};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::{cast, concat, max, min};
use arrow::datatypes::{DataType, Field, Int64Type};
use bytes::Bytes;
use proto::{ChunkLayout, ColumnId, CommitSeq, ReplicaId, TxnId};
use segment::address::{Part, PartView};
use segment::projection::{Projection, ScanColumn};
use segment::{KeyRange, OpenSegment, Place, SEQ, SegmentRecord, SegmentScan, check_order};
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use vfs::Vfs;
use wal::error::{Result, StorageError};
use wal::{Log, Lsn};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    pub path: PathBuf,
    pub message: String,
}

/// Checksums of manifest, log, segments and deletes files; row counts, order, ranges and commit bounds of segments against
/// the manifest, their statistics against their values; that removed rows exist; that indexes match their segments.
/// It includes the tier directory, but not the bucket.
pub fn verify(vfs: &dyn Vfs, dir: &Path) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut note = |path: &Path, outcome: Result<()>| {
        let found = outcome.err().map(|error| Problem { path: path.to_owned(), message: error.to_string() });
        problems.extend(found);
    };
    let log = dir.join(LOG_DIR);
    let mut spilled = Spilled::default();
    let mut read_log = |durable_end| Log::verify(vfs, &log, durable_end, &mut |lsn, bytes| spilled.read(lsn, &bytes));
    let manifest = match Manifest::load(vfs, dir) {
        Ok(Some(manifest)) => Ok(manifest),
        Ok(None) => Err(StorageError::damaged(dir, 0, "there is no manifest")),
        Err(error) => Err(error),
    };
    match manifest {
        Err(error) => {
            note(&log, read_log(Lsn(0)).map(drop));
            note(dir, Err(error));
        }
        Ok(manifest) => {
            note(&log, read_log(manifest.log_end).and_then(|held| manifest.check_log(&log, held)));
            for (commit_lsn, (id, layout, records)) in &spilled.committed {
                let is_sealed = manifest.chunks.get(id).is_some_and(|chunk| *commit_lsn < chunk.sealed_before);
                for record in records.iter().filter(|_| !is_sealed && !manifest.dropped.contains(*id)) {
                    let path = dir.join(SEGMENTS_DIR).join(record.file_name(*id));
                    note(&path, verify_segment(vfs, &path, *id, layout, record));
                }
            }
            match index_files(vfs, dir) {
                Ok(files) => files.iter().for_each(|path| note(path, verify_index(vfs, path, &manifest))),
                Err(error) => note(dir, Err(error)),
            }
            for (id, chunk) in &manifest.chunks {
                for record in &chunk.segments {
                    match segment_path(vfs, dir, *id, record) {
                        Ok(Some(path)) => note(&path, verify_segment(vfs, &path, *id, &chunk.layout, record)),
                        other => note(dir, other.map(drop)),
                    }
                }
                if let Some(record) = &chunk.deletes {
                    let segments = dir.join(SEGMENTS_DIR);
                    note(&segments.join(record.file_name(*id)), verify_deletes(vfs, &segments, *id, chunk, record));
                }
            }
        }
    }
    problems
}

type Segments = (ReplicaId, ChunkLayout, Vec<SegmentRecord>);

/// The segments that the log names.
#[derive(Default)]
struct Spilled {
    open: HashMap<TxnId, Vec<Segments>>,
    /// With the position of the commit record.
    committed: Vec<(Lsn, Segments)>,
}

impl Spilled {
    fn read(&mut self, lsn: Lsn, bytes: &Bytes) -> Result<()> {
        let record = decode(bytes).map_err(|reason| StorageError::Replay { lsn, reason: reason.to_owned() })?;
        match record.kind {
            Kind::Segments(id, layout, records) => self.open.entry(record.txn).or_default().push((id, layout, records)),
            Kind::Reset => drop(self.open.remove(&record.txn)),
            Kind::Commit(_) => self
                .committed
                .extend(self.open.remove(&record.txn).into_iter().flatten().map(|segments| (lsn, segments))),
            _ => {}
        }
        Ok(())
    }
}

/// `None` for a segment in the bucket.
fn segment_path(vfs: &dyn Vfs, dir: &Path, id: ReplicaId, record: &SegmentRecord) -> Result<Option<PathBuf>> {
    let folder = match record.place {
        Place::Local => dir.join(SEGMENTS_DIR),
        Place::Directory => last_tier_dir(vfs, dir)?.join(SEGMENTS_DIR),
        Place::Object(_) => return Ok(None),
    };
    Ok(Some(folder.join(record.file_name(id))))
}

fn verify_segment(
    vfs: &dyn Vfs,
    path: &Path,
    id: ReplicaId,
    layout: &ChunkLayout,
    record: &SegmentRecord,
) -> Result<()> {
    let segment = Arc::new(OpenSegment::open(vfs, path, record)?);
    segment.verify_blocks()?;
    let wrong = |reason: String| StorageError::damaged(path, 0, format!("chunk {id}: {reason}"));
    let sort = record.sort.iter().map(|column| {
        let field = segment.field(*column).ok_or_else(|| wrong(format!("the sort column {column} is missing")))?;
        Ok(ScanColumn { id: *column, field, missing: None })
    });
    let mut columns = sort.collect::<Result<Vec<_>>>()?;
    let sorted = columns.len();
    columns.push(ScanColumn { id: SEQ, field: Field::new("seq", DataType::Int64, false), missing: None });
    let projection = Projection::new(columns);
    let view = PartView::whole(id, Part::segment(record.number));
    let mut rows = 0;
    let starts = segment.group_starts().to_vec();
    let mut before: Option<Vec<ArrayRef>> = None;
    segment.verify_metadata()?;
    let time = layout.time.zip(record.time.map(|(low, high)| KeyRange::Int(low, high)));
    let keys = record.sort.first().copied().zip(record.keys.clone());
    let ranges = time.into_iter().chain(keys).map(|(column, range)| (column, Some(range)));
    for (column, range) in ranges.chain(record.ranges.as_deref().unwrap_or_default().iter().cloned()) {
        if !is_within(&segment, &view, column, range.as_ref())? {
            return Err(wrong(format!("column {column} is not within its listed range {range:?}")));
        }
    }
    for batch in SegmentScan::new(segment, view, projection, &[], CommitSeq::MAX, segment::READ_ROWS)? {
        let batch = batch?;
        if let Some((low, high)) = extremes(batch.column(sorted))?
            && ((low as u64) < record.seq_min || high as u64 > record.seq_max)
        {
            let listed = record.seq_min..=record.seq_max;
            return Err(wrong(format!("commits {low}..={high} are outside of the listed {listed:?}")));
        }
        let sorted = &batch.columns()[..sorted];
        let seam = before.filter(|_| starts.binary_search(&(rows as u32)).is_err());
        let seam = seam.map(|before| meeting(&before, sorted)).transpose()?;
        let torn = seam.map(|seam| check_order(&seam)).transpose()?.flatten().map(|_| 0);
        if let Some(row) = torn.map_or_else(|| unsorted(sorted, rows as u32, &starts), |row| Ok(Some(row)))? {
            return Err(wrong(format!("row {} is out of order", rows + row as u64)));
        }
        before = Some(sorted.iter().map(|column| column.slice(column.len() - 1, 1)).collect());
        rows += batch.num_rows() as u64;
    }
    match rows == record.rows {
        true => Ok(()),
        false => Err(wrong(format!("{rows} rows instead of the listed {}", record.rows))),
    }
}

/// Whether the segment has the column, and no value outside of the range. Without a range, all must be NULL.
fn is_within(segment: &Arc<OpenSegment>, view: &PartView, id: ColumnId, range: Option<&KeyRange>) -> Result<bool> {
    let Some(field) = segment.field(id) else { return Ok(false) };
    let projection = Projection::new(vec![ScanColumn { id, field, missing: None }]);
    for batch in
        SegmentScan::new(Arc::clone(segment), view.clone(), projection, &[], CommitSeq::MAX, segment::READ_ROWS)?
    {
        let values = Arc::clone(batch?.column(0));
        let is_inside = match range {
            None => values.null_count() == values.len(),
            Some(KeyRange::Int(min, max)) => extremes(&values)?.is_none_or(|(low, high)| *min <= low && high <= *max),
            Some(KeyRange::Text(ends)) => {
                let texts = cast(&values, &DataType::Utf8)?;
                let listed = ends.0.as_str()..=ends.1.as_str();
                texts.as_string::<i32>().iter().flatten().all(|text| listed.contains(&text))
            }
        };
        if !is_inside {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The first row of a batch that is smaller than the one before it in its row group; the batch begins with row `first` of the
/// segment, and row groups at `starts`.
fn unsorted(columns: &[ArrayRef], first: u32, starts: &[u32]) -> Result<Option<usize>> {
    let rows = columns.first().map_or(0, |column| column.len());
    let inside = starts.iter().filter_map(|start| start.checked_sub(first)).map(|start| start as usize);
    let cuts =
        [0].into_iter().chain(inside.filter(|start| (1..rows).contains(start))).chain([rows]).collect::<Vec<_>>();
    for cut in cuts.windows(2) {
        let part = columns.iter().map(|column| column.slice(cut[0], cut[1] - cut[0])).collect::<Vec<_>>();
        if let Some(row) = check_order(&part)? {
            return Ok(Some(cut[0] + row));
        }
    }
    Ok(None)
}

/// The last row of a batch and the first of the next.
fn meeting(last: &[ArrayRef], next: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
    let pairs = last.iter().zip(next).map(|(last, next)| Ok(concat(&[last.as_ref(), next.slice(0, 1).as_ref()])?));
    pairs.collect()
}

/// A file whose segment has gone is no problem, because the store removes it. Nor is one of an earlier release.
fn verify_index(vfs: &dyn Vfs, path: &Path, manifest: &Manifest) -> Result<()> {
    let is_listed = segment::segment_of_index(path).is_some_and(|(id, number)| {
        manifest.chunks.get(&id).is_some_and(|chunk| chunk.segments.iter().any(|record| record.number == number))
    });
    if is_listed { segment::check_index(vfs, path) } else { Ok(()) }
}

fn verify_deletes(vfs: &dyn Vfs, dir: &Path, id: ReplicaId, chunk: &ChunkRecord, record: &DeletesRecord) -> Result<()> {
    let deletes = deletes::load(vfs, dir, id, record)?;
    deletes::check(&deletes, &chunk.segments).map_err(|reason| {
        let path = dir.join(record.file_name(id));
        StorageError::damaged(&path, 0, format!("chunk {id}: {reason}"))
    })
}

/// The smallest and the largest value, unless all are NULL.
fn extremes(values: &ArrayRef) -> Result<Option<(i64, i64)>> {
    let integers = cast(values, &DataType::Int64)?;
    let integers = integers.as_primitive::<Int64Type>();
    Ok(min(integers).zip(max(integers)))
}
