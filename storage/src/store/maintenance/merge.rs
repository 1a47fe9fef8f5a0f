//! Merging: small segments of a chunk become one, and rows that no snapshot can see any more are left out. Beside
//! sealing, readers and writers; all meet it only when the new segment takes the place of the old ones.
//!
//! Which segments? Four or more of about one size and the same columns; or one of which more than a fifth is removed for
//! good; or one that is asked for (`reorder`). What a merge has in memory is bounded by `segment_bytes_max`. A segment
//! whose rows are all removed goes as a whole (`expiry`), and is mixed with others only if it is tiny. Tiered segments stay as they are.
//!
//! Optimistic: if by then somebody removed a row of the old segments, or may be about to, the new one is thrown away and
//! made again later. A removal whose log record names an old segment is never outlived by it: such segments wait until
//! the removal is sealed.
//!
//! Doubtful cases
//! - A scan still reads an old segment. An open file outlives its name, and a scan that finds it gone takes the new list.
//! - A snapshot is older than the rows that were left out. The same edit raises the chunk's horizon, so the read is refused.
//! - An import or a move has replaced the old segments. `claim` no longer finds them, and the new one is thrown away.

use crate::agenda::{Point, Watch};
use crate::error::{Result, SYNC, StorageError};
use crate::manifest::deletes::{self, ChunkDeletes, DeletesRecord};
use crate::manifest::{ChunkEdit, Edit, Replaced};
use crate::store::state::{Chunk, Job, State};
use crate::store::{Core, Store, StoreOptions};
use arrow::array::{Array, AsArray, DictionaryArray, RecordBatch, RecordBatchOptions, UInt32Array};
use arrow::compute::{cast, partition, take};
use arrow::datatypes::{DataType, Field, Int64Type, Schema, UInt32Type};
use proto::metrics::METRICS;
use proto::{ChunkLayout, ColumnId, CommitSeq, ReplicaId, ScanTally};
use segment::address::{Part, PartDeletes, PartView};
use segment::projection::{Projection, ScanColumn};
use segment::{OpenSegment, READ_ROWS, SEQ, Segment, SegmentRecord, SegmentRows, SegmentScan, Seqs};
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Segments merge when the largest is at most this many times the smallest.
const SIZE_FACTOR: u64 = 4;
/// Segments below it count as equally small.
const SMALL_BYTES: u64 = 1 << 20;
/// The same in a chunk that is being filled. There the result of a compaction would be rewritten for every few tiny segments.
const FILLING_SMALL_BYTES: u64 = 16 << 10;
/// For so long after a seal, or after the first rows since, a chunk counts as being filled.
const FILLING_TIME: Duration = Duration::from_secs(60);
/// A segment is rewritten when one in so many of its rows is removed for good.
const REMOVED_PART: u64 = 5;
/// A segment of removed rows stays apart if it has so many.
const APART_ROWS_MIN: u64 = 1024;
/// A chunk with more small segments is merged even if somebody may hold addresses of its rows.
const PINNED_SEGMENTS_MAX: usize = 64;

impl Store {
    /// Merges what is due, and leaves removed rows out; how many merges there were.
    ///
    /// # Errors
    /// A full disk leaves everything as it was; so does a damaged segment, whose chunk is left alone from then on. A
    /// failed fsync stops the store.
    pub fn merge_due(&self) -> Result<usize, StorageError> {
        self.core.check()?;
        self.core.merge_due()
    }
}

/// Segments to merge, as they were when this was decided.
pub(in crate::store) struct Merging {
    layout: ChunkLayout,
    /// Somebody asked for it: rows move even if their addresses are held.
    asked: bool,
    inputs: Vec<Arc<OpenSegment>>,
    /// Removals of each.
    deletes: Vec<Option<Arc<PartDeletes>>>,
    /// What was removed up to here is left out.
    horizon: CommitSeq,
}

/// What a merge made. Nobody lists it yet.
struct Merged {
    /// `None`: no row is left.
    segment: Option<SegmentRecord>,
    carried: ChunkDeletes,
    /// The youngest commit whose removals were left out.
    left_out: CommitSeq,
}

impl Core {
    pub(in crate::store) fn merge_due(&self) -> Result<usize> {
        let mut history = self.merging.lock();
        let (agenda, watch) = {
            let mut state = self.state.lock();
            state.mark(self.clock.elapsed(), self.options.snapshot_age_max);
            let watch = self.watch(&state);
            (state.chunks.take_agenda(Job::Compaction, &watch), watch)
        };
        let (mut merged, mut failure) = (0, None);
        let mut compact = |id, surplus| {
            let outcome = self.compact(id, surplus, &watch);
            let mut state = self.state.lock();
            state.chunks.defer(Job::Compaction, id, &watch);
            outcome.unwrap_or_else(|error| {
                if let Some(chunk) = state.chunks.get_mut(&id) {
                    chunk.unmergeable = !error.is_disk_full();
                }
                drop(state);
                self.note_damage(id, &error);
                failure.get_or_insert(error);
                false
            })
        };
        for id in agenda {
            while compact(id, CommitSeq::ZERO) {
                merged += 1;
            }
        }
        while self.over_budget(&mut history).is_some_and(|(id, surplus)| compact(id, surplus)) {
            merged += 1;
        }
        failure.map_or(Ok(merged), Err)
    }

    /// Whether a compaction was due, and has been done. The history up to `surplus` goes even if the horizon has not passed it.
    pub(in crate::store) fn compact(&self, id: ReplicaId, surplus: CommitSeq, watch: &Watch) -> Result<bool> {
        if self.closing.load(Ordering::SeqCst) {
            return Ok(false);
        }
        let due = self.expired(id, surplus, watch).transpose().or_else(|| self.mergeable(id, watch).transpose());
        let Some(merging) = due.transpose()? else { return Ok(false) };
        // Something may stand in its way.
        watch.poll();
        self.merge(id, &merging)
    }

    /// Whether nothing stood in the way.
    pub(in crate::store) fn merge(&self, id: ReplicaId, merging: &Merging) -> Result<bool> {
        let started = self.clock.elapsed();
        let gathered = merging.gather(id)?;
        let number = self.next_number();
        self.intakes.note_compaction(id, merging.inputs.iter().map(|input| input.record.number), number);
        let merged = gathered.write(self, id, number, &merging.layout);
        METRICS.compactions.add(self.clock.elapsed().saturating_sub(started));
        let listed = merged.and_then(|merged| {
            METRICS.segment_bytes.add(merged.segment.as_ref().map_or(0, |segment| segment.bytes));
            self.list_merged(id, merging, merged)
        });
        listed.inspect_err(|error| {
            // After any other failure the manifest on the disk may list it; an unlisted file goes at the next start.
            if error.is_disk_full() {
                drop(self.vfs.remove(&self.segments_dir().join(segment::file_name(id, number))));
            }
            if matches!(error, StorageError::Io { .. }) && !error.is_disk_full() {
                // Nothing is known about what the disk holds.
                self.poison(error.to_string());
            }
        })
    }

    /// `None` when nothing is due.
    fn mergeable(&self, id: ReplicaId, watch: &Watch) -> Result<Option<Merging>> {
        let now = self.clock.elapsed();
        let (layout, segments, deletes, horizon, small_bytes) = {
            let state = self.state.lock();
            let Some(chunk) = state.chunks.get(&id).filter(|chunk| chunk.damage.is_none() && !chunk.unmergeable) else {
                return Ok(None);
            };
            let horizon = state.horizon(now, self.options.snapshot_age_max);
            let is_filling = chunk.segments.len() >= self.options.merge_segments_min
                && !watch.has_reached(Point::Time(chunk.delta_since + FILLING_TIME));
            let small_bytes = if is_filling { FILLING_SMALL_BYTES } else { SMALL_BYTES };
            let mut segments = chunk.segments.to_vec();
            segments.retain(|segment| segment.record.place.is_local());
            if due(&segments, &chunk.deletes, watch, small_bytes, &self.options).is_empty() {
                return Ok(None);
            }
            if is_held(&state, id, now, &self.options) {
                watch.poll();
                return Ok(None);
            }
            let claimed = watch_claimed(&state, id, watch);
            segments.retain(|segment| !claimed.contains(&Part::segment(segment.record.number)));
            (chunk.layout.clone(), segments, Arc::clone(&chunk.deletes), horizon, small_bytes)
        };
        let mut shapes: Vec<(u128, Vec<Arc<Segment>>)> = Vec::new();
        for segment in segments {
            let shape = match segment.shape_hash.get() {
                Some(known) => *known,
                None => {
                    let Some(open) = self.open_segment(id, &segment, &ScanTally::default())? else { return Ok(None) };
                    *segment.shape_hash.get_or_init(|| open.shape_hash())
                }
            };
            match shapes.iter_mut().find(|(other, _)| *other == shape) {
                Some((_, same)) => same.push(segment),
                None => shapes.push((shape, vec![segment])),
            }
        }
        let chosen = shapes.iter().map(|(_, same)| due(same, &deletes, watch, small_bytes, &self.options));
        let Some(chosen) = chosen.into_iter().find(|chosen| !chosen.is_empty()) else { return Ok(None) };
        let inputs = self.open_segments(id, chosen.iter(), &ScanTally::default())?;
        Ok(inputs.map(|inputs| Merging::new(layout, false, inputs, &deletes, horizon)))
    }

    /// Puts the new segment in the place of the old ones; whether nothing stood in the way.
    fn list_merged(&self, id: ReplicaId, merging: &Merging, merged: Merged) -> Result<bool> {
        merging.assert_preserved(&merged);
        let _guard = self.stop_on_panic();
        let _no_seal = self.sealing.lock();
        let _moving = self.moving();
        let Some(deletes) = self.claim(id, merging, &merged) else {
            merged.segment.iter().for_each(|record| self.remove_later(&self.segments_dir().join(record.file_name(id))));
            return Ok(false);
        };
        let listed = self.replace_segments(id, merging, merged, deletes);
        if let Some(chunk) = self.state.lock().chunks.get_mut(&id) {
            chunk.end_move();
        }
        self.changed.notify_all();
        listed
    }

    /// Keeps everybody off the old segments' rows. All removals of segments that are to be in the chunk's deletes file;
    /// `None` when the merge came too late.
    fn claim(&self, id: ReplicaId, merging: &Merging, merged: &Merged) -> Option<ChunkDeletes> {
        let mut state = self.state.lock();
        if state.importing.contains(&id) {
            return None;
        }
        let claimed = claimed(&state, id);
        let is_held = is_held(&state, id, self.clock.elapsed(), &self.options);
        let chunk = state.chunks.get_mut(&id)?;
        let unchanged = merging.parts().zip(&merging.deletes).all(|(part, before)| {
            let same = match (chunk.deletes.get(&part), before) {
                (Some(now), Some(before)) => Arc::ptr_eq(now, before),
                (now, before) => now.is_none() && before.is_none(),
            };
            same && !claimed.contains(&part) && chunk.rows_of(part).is_some()
        });
        // Nobody can claim a row that is removed.
        let moves_rows = merged.segment.is_some();
        if !unchanged || moves_rows && !merging.asked && is_held {
            return None;
        }
        chunk.moving.extend(merging.parts().filter(|_| moves_rows));
        let unsealed = chunk.removals.iter().map(|removal| removal.seq).collect();
        let mut deletes = deletes::without(&chunk.deletes, &unsealed);
        let old = merging.parts().collect::<HashSet<_>>();
        deletes.retain(|part, _| !old.contains(part));
        deletes.extend(merged.carried.iter().map(|(part, rows)| (*part, Arc::clone(rows))));
        Some(deletes)
    }

    fn replace_segments(&self, id: ReplicaId, merging: &Merging, merged: Merged, all: ChunkDeletes) -> Result<bool> {
        let dir = self.segments_dir();
        let mut durable = self.durable.lock();
        if durable.dropped.contains(id) {
            merged.segment.iter().for_each(|record| self.remove_later(&dir.join(record.file_name(id))));
            return Ok(false);
        }
        let deletes_file = match all.is_empty() {
            true => None,
            false => Some(self.write_deletes(id, &all)?),
        };
        self.vfs.sync_dir(&dir).map_err(StorageError::io(SYNC, &dir))?;
        let old = merging.inputs.iter().map(|input| input.record.number).collect::<BTreeSet<_>>();
        let listed = durable.chunks.get(&id).expect("a chunk with segments is listed");
        let layout = if merging.asked { &merging.layout } else { &listed.layout };
        let compacted = ChunkEdit {
            removed: old.iter().copied().collect(),
            added: merged.segment.iter().cloned().collect(),
            deletes: Some(Replaced { by: deletes_file.clone() }),
            horizon: merged.left_out,
            ..ChunkEdit::new(id, layout.clone())
        };
        let edit = Edit { chunks: vec![compacted], ..Edit::default() };
        if let Err(error) = self.edit_manifest(&mut durable, edit) {
            if error.is_disk_full() {
                deletes_file.iter().for_each(|file| drop(self.vfs.remove(&dir.join(file.file_name(id)))));
            }
            return Err(error);
        }
        let mut state = self.state.lock();
        let chunk = state.chunks.get_mut(&id).expect("a chunk leaves only with the manifest locked");
        let kept = chunk.segments.iter().filter(|segment| !old.contains(&segment.record.number)).cloned();
        let added = merged.segment.into_iter().map(|record| Segment::new(record, &dir, id));
        chunk.segments = Arc::new(kept.chain(added).collect());
        let deletes = Arc::make_mut(&mut chunk.deletes);
        merging.parts().for_each(|part| drop(deletes.remove(&part)));
        deletes.extend(merged.carried);
        chunk.horizon = chunk.horizon.max(merged.left_out);
        let former = std::mem::replace(&mut chunk.deletes_file, deletes_file);
        drop(state);
        drop(durable);
        merging.inputs.iter().for_each(|input| self.remove_later(input.path()));
        former.into_iter().for_each(|file| self.remove_later(&dir.join(file.file_name(id))));
        Ok(true)
    }

    /// A new deletes file; removed again when it cannot be written whole.
    pub(in crate::store) fn write_deletes(&self, id: ReplicaId, all: &ChunkDeletes) -> Result<DeletesRecord> {
        let (dir, number) = (self.segments_dir(), self.next_number());
        deletes::write(self.vfs.as_ref(), &dir, id, number, all)
            .inspect_err(|_| drop(self.vfs.remove(&dir.join(deletes::file_name(id, number)))))
    }
}

impl Merging {
    pub(in crate::store) fn new(
        layout: ChunkLayout,
        asked: bool,
        inputs: Vec<Arc<OpenSegment>>,
        deletes: &ChunkDeletes,
        horizon: CommitSeq,
    ) -> Merging {
        let deletes = inputs.iter().map(|input| deletes.get(&Part::segment(input.record.number)).cloned()).collect();
        Merging { layout, asked, inputs, deletes, horizon }
    }

    fn parts(&self) -> impl Iterator<Item = Part> {
        self.inputs.iter().map(|input| Part::segment(input.record.number))
    }

    fn assert_preserved(&self, merged: &Merged) {
        let rows_in = self.inputs.iter().map(|input| input.record.rows).sum::<u64>();
        let removed_in = self.deletes.iter().flatten().map(|deletes| deletes.all().len()).sum::<u64>();
        let rows_out = merged.segment.as_ref().map_or(0, |segment| segment.rows);
        let removed_out = deletes::count(&merged.carried);
        assert_eq!(rows_in - removed_in, rows_out - removed_out, "a compaction keeps the number of visible rows");
        assert!(merged.left_out <= self.horizon, "a compaction keeps the history after its horizon");
    }

    fn gather(&self, id: ReplicaId) -> Result<Gathered> {
        let ids = self.inputs[0].shape().into_iter().map(|(id, _)| id).collect::<Vec<_>>();
        let rows = SegmentRows { batches: Vec::new(), ids, time: None };
        let mut gathered = Gathered { rows, deletes: Vec::new(), left_out: CommitSeq::ZERO };
        for (input, deletes) in self.inputs.iter().zip(&self.deletes) {
            let gone = deletes.as_ref().map(|deletes| deletes.hidden(self.horizon)).filter(|gone| !gone.is_empty());
            let left_out = deletes.as_ref().and_then(|deletes| deletes.last_commit(self.horizon));
            gathered.left_out = gathered.left_out.max(left_out.unwrap_or(CommitSeq::ZERO));
            let count = input.record.rows - gone.as_ref().map_or(0, |gone| gone.len());
            if count == 0 {
                continue;
            }
            let left = deletes.as_ref().map(|deletes| match &gone {
                Some(gone) => deletes.leaving_out(gone),
                None => PartDeletes::clone(deletes),
            });
            gathered.deletes.push((count as usize, left));
            let view = PartView { chunk: id, part: Part::segment(input.record.number), hidden: gone };
            if read(input, view, &mut gathered.rows)? != count {
                return Err(StorageError::damaged(input.path(), 0, "its number of rows differs from the manifest's"));
            }
            gathered.rows.include_times(input.record.time);
        }
        Ok(gathered)
    }
}

/// All rows of a merge, in memory.
struct Gathered {
    rows: SegmentRows,
    /// Of each old segment: how many of its rows are left, and which of those are removed.
    deletes: Vec<(usize, Option<PartDeletes>)>,
    left_out: CommitSeq,
}

impl Gathered {
    fn write(self, core: &Core, id: ReplicaId, number: u64, layout: &ChunkLayout) -> Result<Merged> {
        let Gathered { rows, deletes, left_out } = self;
        let mut carried = ChunkDeletes::new();
        if rows.batches.is_empty() {
            return Ok(Merged { segment: None, carried, left_out });
        }
        let (record, order) = segment::write(core.vfs.as_ref(), &core.segments_dir(), id, number, layout, rows)?;
        let deletes = deletes.iter().map(|(rows, deletes)| (*rows, deletes.as_ref()));
        let deletes = deletes::carried(deletes, order.as_ref().map(|order| &order.values()[..]));
        if !deletes.all().is_empty() {
            carried.insert(Part::segment(number), Arc::new(deletes));
        }
        Ok(Merged { segment: Some(record), carried, left_out })
    }
}

/// Adds what the view shows of a segment to the rows, and returns how many it has added.
fn read(input: &Arc<OpenSegment>, view: PartView, rows: &mut SegmentRows) -> Result<u64> {
    let column = |id: &ColumnId| {
        let field = input.field(*id).expect("segments of one shape have the same columns");
        ScanColumn { id: *id, field, missing: None }.encoded()
    };
    let mut columns = rows.ids.iter().map(column).collect::<Vec<_>>();
    columns.push(ScanColumn { id: SEQ, field: Field::new("seq", DataType::Int64, false), missing: None });
    let (projection, mut count) = (Projection::new(columns), 0);
    for batch in SegmentScan::new(Arc::clone(input), view, projection, &[], CommitSeq::MAX, READ_ROWS)? {
        let mut batch = batch?;
        count += batch.num_rows() as u64;
        let seqs = batch.remove_column(rows.ids.len());
        rows.batches.push((Seqs::Each(seqs.as_primitive::<Int64Type>().clone()), without_repeats(&batch)?));
    }
    Ok(count)
}

/// Texts of plain pages come as a dictionary with an entry for each row. Runs of them, such as the labels of a series, get one
/// entry; others become plain.
fn without_repeats(batch: &RecordBatch) -> Result<RecordBatch> {
    let (mut fields, mut columns) = (Vec::new(), Vec::new());
    for (field, column) in batch.schema_ref().fields().iter().zip(batch.columns()) {
        let mut column = Arc::clone(column);
        if column.as_dictionary_opt::<UInt32Type>().is_some_and(|codes| codes.values().len() == codes.len()) {
            column = cast(&column, &DataType::Utf8)?;
            let runs = partition(std::slice::from_ref(&column))?.ranges();
            if 2 * runs.len() <= column.len() {
                let entries =
                    take(&column, &UInt32Array::from_iter_values(runs.iter().map(|run| run.start as u32)), None)?;
                let codes = runs.iter().zip(0u32..).flat_map(|(run, code)| std::iter::repeat_n(code, run.len()));
                let codes = UInt32Array::new(codes.collect(), column.nulls().cloned());
                column = Arc::new(DictionaryArray::try_new(codes, entries)?);
            }
        }
        fields.push(field.as_ref().clone().with_data_type(column.data_type().clone()));
        columns.push(column);
    }
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options)?)
}

/// Segments that removals name which are not sealed yet, or not even committed; and those that only the log names.
pub(in crate::store) fn claimed(state: &State, id: ReplicaId) -> HashSet<Part> {
    let staged = state.txns.values().flat_map(|txn| txn.claims(id));
    let unsealed = state.chunks.get(&id).into_iter().flat_map(|chunk| &chunk.removals).map(|removal| &removal.removal);
    let adopted = state.chunks.get(&id).into_iter().flat_map(|chunk| &chunk.adopted);
    let adopted = adopted.map(|adopted| Part::segment(adopted.segment.record.number));
    staged.chain(unsealed).flat_map(|removal| removal.parts.iter().map(|(part, _)| *part)).chain(adopted).collect()
}

/// As `claimed`. A rollback ends claims without changing the chunk.
pub(super) fn watch_claimed(state: &State, id: ReplicaId, watch: &Watch) -> HashSet<Part> {
    if state.txns.values().any(|txn| txn.claims(id).next().is_some()) {
        watch.poll();
    }
    claimed(state, id)
}

/// The segments to merge now, of some that may be merged; none when none are due.
fn due(
    segments: &[Arc<Segment>],
    deletes: &ChunkDeletes,
    watch: &Watch,
    small_bytes: u64,
    options: &StoreOptions,
) -> Vec<Arc<Segment>> {
    let is_emptied = |segment: &Segment| deletes::emptied_by(deletes, &segment.record).is_some();
    let worn = segments.iter().filter(|segment| !is_emptied(segment)).find(|segment| {
        let is_much = |count: u64| count * REMOVED_PART > segment.record.rows;
        let removed = deletes.get(&Part::segment(segment.record.number));
        let counts = removed.filter(|it| is_much(it.all().len())).into_iter().flat_map(|it| it.running_counts());
        counts.take_while(|(seq, _)| watch.has_reached(Point::Horizon(*seq))).any(|(_, count)| is_much(count))
    });
    if let Some(worn) = worn {
        return vec![Arc::clone(worn)];
    }
    let mut sized = segments.iter().filter(|it| it.record.rows < APART_ROWS_MIN || !is_emptied(it)).collect::<Vec<_>>();
    sized.sort_by_key(|segment| segment.record.raw_bytes);
    for (at, smallest) in sized.iter().enumerate() {
        let (bytes_max, mut bytes) = (smallest.record.raw_bytes.max(small_bytes) * SIZE_FACTOR, 0);
        let run = sized[at..].iter().take_while(|segment| {
            bytes += segment.record.raw_bytes;
            segment.record.raw_bytes <= bytes_max && bytes <= options.segment_bytes_max as u64
        });
        let run = run.map(|segment| Arc::clone(segment)).collect::<Vec<_>>();
        if run.len() >= options.merge_segments_min {
            return run;
        }
    }
    Vec::new()
}

/// Whether compaction waits for those who hold addresses. A long statement is waited for however many segments there are, as
/// it would have to start again.
fn is_held(state: &State, id: ReplicaId, now: Duration, options: &StoreOptions) -> bool {
    let Some(chunk) = state.chunks.get(&id) else { return false };
    let small_bytes = (options.segment_bytes_max / options.merge_segments_min) as u64;
    let small = chunk.segments.iter().filter(|it| it.record.raw_bytes < small_bytes && it.record.place.is_local());
    let small = small.filter(|segment| deletes::emptied_by(&chunk.deletes, &segment.record).is_none());
    chunk.is_addressed(now, state.horizon(now, options.snapshot_age_max).max(state.oldest_read))
        && (small.count() <= PINNED_SEGMENTS_MAX
            || chunk.is_scanned_for_addresses()
            || state.txns.values().any(|txn| txn.is_unlogged() && !txn.removals(id).is_empty()))
}

impl Chunk {
    /// Whether somebody may hold addresses of its rows. No writer has a snapshot older than `horizon`.
    pub(in crate::store) fn is_addressed(&self, now: Duration, horizon: CommitSeq) -> bool {
        self.pinned_until > now
            || self.is_scanned_for_addresses()
            || self.address_scans.load(Ordering::Relaxed) > horizon.0
    }

    pub(in crate::store) fn is_scanned_for_addresses(&self) -> bool {
        Arc::strong_count(&self.address_scans) > 1
    }
}
