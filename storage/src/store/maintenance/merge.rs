//! Compaction: some segments of a chunk are written anew, without the rows that no snapshot can see any more. It runs beside
//! sealing, readers and writers, who meet it only when the new segments take the place of the old ones.
//!
//! `plan` says what is due, and `schedule` what comes next. Here it is written by a `rewrite`, and `install` lists it. A segment whose
//! rows are all removed goes as a whole (`expiry`). Tiered segments stay as they are.

use super::plan::{Kind, Plan};
use super::windows::positions_bytes_max;
use crate::agenda::{Point, Watch};
use crate::error::{Result, StorageError};
use crate::manifest::deletes::{ChunkDeletes, emptied_by};
use crate::store::rewrite::{Merge, Positions, Rewrite, SortedRun, Source, Written};
use crate::store::state::{Job, State};
use crate::store::{Core, Store};
use proto::metrics::METRICS;
use proto::{ChunkLayout, CommitSeq, ReplicaId};
use segment::address::Part;
use segment::{SegmentRecord, WindowPlace};
use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// After this time the chunks that have changed meanwhile get their turn, and so does `seal_sorted`.
const ROUND_TIME: Duration = Duration::from_secs(10);
/// When the work of a compaction is lost, its chunk is left alone for so many times as long, and for at least this time.
const PAUSE_FACTOR: u32 = 4;
const PAUSE_MIN: Duration = Duration::from_secs(20);

impl Store {
    /// Compacts what is due, the newest chunks first; how many compactions there were. It may leave some of a long backlog.
    ///
    /// # Errors
    /// A full disk leaves everything as it was; so does a damaged segment, whose chunk is left alone from then on. A
    /// failed fsync stops the store.
    pub fn merge_due(&self) -> Result<usize, StorageError> {
        self.core.check()?;
        self.core.merge_due()
    }

    /// How many windows compaction has made since the store was opened.
    pub fn windows_count(&self) -> u64 {
        self.core.windows_count.load(Ordering::Relaxed)
    }
}

/// Segments to rewrite, as they were when this was decided.
pub(in crate::store) struct Compaction {
    pub(super) chunk: ReplicaId,
    pub(super) layout: ChunkLayout,
    pub(super) plan: Plan,
    pub(super) deletes: Arc<ChunkDeletes>,
    /// What was removed up to here is left out.
    pub(super) horizon: CommitSeq,
}

/// What a compaction has written. Dropping it removes the files that nobody lists.
pub(in crate::store) struct Output<'a> {
    core: &'a Core,
    pub(super) segments: Vec<SegmentRecord>,
    /// Removals of these segments.
    pub(super) carried: ChunkDeletes,
    /// One for each segment. `None`: they took too much memory, so nothing more can be carried over.
    pub(super) positions: Option<Vec<Positions>>,
    pub(super) unlisted: Vec<PathBuf>,
}

impl Drop for Output<'_> {
    fn drop(&mut self) {
        // What stays behind is removed at the next start. After a panic, the manifest may list these files.
        if !std::thread::panicking() {
            self.unlisted.iter().for_each(|path| drop(self.core.vfs.remove(path)));
        }
    }
}

impl Core {
    pub(in crate::store) fn merge_due(&self) -> Result<usize> {
        let mut history = self.merging.lock();
        let (mut agenda, watch) = {
            let mut state = self.state.lock();
            state.mark(self.clock.elapsed(), self.options.snapshot_age_max);
            let watch = self.watch(&state);
            (state.chunks.take_agenda(Job::Compaction, &watch), watch)
        };
        self.add_superseded(&mut agenda);
        let unheeded = self.watch(&self.state.lock());
        agenda.iter().for_each(|id| self.estimate_backlog(*id, &unheeded));
        let (mut merged, mut failure, end) = (0, None, self.clock.elapsed() + ROUND_TIME);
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
        while let Some(id) = agenda.last().copied()
            && self.clock.elapsed() < end
        {
            match compact(id, CommitSeq::ZERO) {
                true => merged += 1,
                false => _ = agenda.pop_last(),
            }
        }
        self.state.lock().chunks.put_on_agenda(Job::Compaction, agenda);
        while self.over_budget(&mut history).is_some_and(|(id, surplus)| compact(id, surplus)) {
            merged += 1;
        }
        failure.filter(|_| !self.closing.load(Ordering::SeqCst)).map_or(Ok(merged), Err)
    }

    /// Whether a compaction was due, and has been done. The history up to `surplus` goes even if the horizon has not passed it.
    pub(in crate::store) fn compact(&self, id: ReplicaId, surplus: CommitSeq, watch: &Watch) -> Result<bool> {
        let paused_until = self.state.lock().chunks.get(&id).map_or(Duration::ZERO, |it| it.compaction_paused_until);
        let is_paused = !watch.has_reached(Point::Time(paused_until));
        if self.closing.load(Ordering::SeqCst) || is_paused && surplus == CommitSeq::ZERO {
            return Ok(false);
        }
        let compaction = match self.expired(id, surplus, watch) {
            None if !is_paused => self.next_compaction(id, watch, false)?,
            expired => expired,
        };
        let Some(compaction) = compaction else { return Ok(false) };
        // Something may stand in its way.
        watch.poll();
        self.merge(&compaction)
    }

    /// Whether nothing stood in the way.
    pub(super) fn merge(&self, compaction: &Compaction) -> Result<bool> {
        let started = self.clock.elapsed();
        let output = self.write_compacted(compaction);
        METRICS.compactions.add(self.clock.elapsed().saturating_sub(started));
        let outcome = match output {
            Ok(output) => self.install(compaction, output).inspect_err(|error| self.stop_unless_full(error)),
            // An import, a move or a drop has taken an old segment away.
            Err(StorageError::Conflict(_)) => return Ok(false),
            Err(error) => Err(error),
        };
        if matches!(outcome, Ok(true)) && compaction.plan.kind.makes_window() {
            proto::mark!("compaction: windows are merged");
            self.windows_count.fetch_add(1, Ordering::Relaxed);
        }
        if matches!(compaction.plan.kind, Kind::Finish(_)) {
            self.finishing.lock().note_merge(started, self.clock.elapsed(), matches!(outcome, Ok(true)));
        }
        if !matches!(outcome, Ok(true))
            && let Some(chunk) = self.state.lock().chunks.get_mut(&compaction.chunk)
        {
            let (now, least) = (self.clock.elapsed(), if outcome.is_ok() { PAUSE_MIN } else { Duration::ZERO });
            chunk.compaction_paused_until = now + least.max(PAUSE_FACTOR * now.saturating_sub(started));
        }
        outcome
    }

    pub(in crate::store) fn write_compacted(&self, compaction: &Compaction) -> Result<Output<'_>> {
        let Compaction { chunk, layout, plan, deletes, horizon } = compaction;
        let (options, dir, is_window) = (&self.options, self.segments_dir(), plan.kind.makes_window());
        let erased = self.state.lock().chunks.get(chunk).map(|it| it.dropped.erased.clone()).unwrap_or_default();
        let rewrite = Rewrite {
            core: self,
            chunk: *chunk,
            layout,
            deletes: ChunkDeletes::clone(deletes),
            horizon: *horizon,
            erased,
            until: CommitSeq::MAX,
            segment_bytes: plan.segment_bytes(options),
            destination: plan.destination(options),
        };
        let left = plan.segments.iter().filter(|it| emptied_by(deletes, &it.record).is_none_or(|seq| seq > *horizon));
        let sources = left.cloned().map(Source::Listed).collect::<Vec<_>>();
        let runs = if is_window { rewrite.sorted_runs(sources)? } else { vec![SortedRun::unsorted(sources)] };
        // A segment that is rewritten alone keeps its place.
        let mut window = match &plan.segments[..] {
            [alone] if !is_window && alone.record.sort == layout.sort => alone.record.window,
            _ => None,
        };
        let (segments, carried, unlisted) = Default::default();
        let mut output = Output { core: self, segments, carried, positions: Some(Vec::new()), unlisted };
        let (mut merge, mut positions_bytes) = (Merge::new(&rewrite, runs, is_window)?, 0);
        while let Some(cut) = merge.next_cut()? {
            let number = self.next_number();
            if is_window {
                window = Some(WindowPlace::after(window, number));
                // As a large write does, it gives way to seals that are behind.
                self.delay_write();
            }
            self.intakes.note_compaction(*chunk, plan.segments.iter().map(|input| input.record.number), number);
            output.unlisted.push(dir.join(segment::file_name(*chunk, number)));
            let Written { record, deletes, positions } =
                merge.write(cut, &dir, number, window).inspect_err(|error| self.stop_unless_full(error))?;
            METRICS.segment_bytes.add(record.bytes);
            output.segments.push(record);
            plan.pass("d12");
            output.carried.extend((!deletes.all().is_empty()).then(|| (Part::segment(number), Arc::new(deletes))));
            positions_bytes += positions.bytes();
            match &mut output.positions {
                // The plan has only estimated their size.
                Some(all) if positions_bytes <= 2 * positions_bytes_max(options) => all.push(positions),
                all => *all = None,
            }
        }
        Ok(output)
    }

    /// After a write that has failed for any other reason than a full disk, nothing is known about what the disk holds.
    fn stop_unless_full(&self, error: &StorageError) {
        if matches!(error, StorageError::Io { .. }) && !error.is_disk_full() {
            self.poison(error.to_string());
        }
    }
}

/// Segments that removals name which are not sealed yet, or not even committed; and those that only the log names.
pub(super) fn claimed(state: &State, id: ReplicaId) -> HashSet<Part> {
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
