//! The steps of a purge, which takes removed rows and dropped columns out of every file, however few they are. The leader says
//! when, and up to which commit. `remains` tells it what is left.
//!
//! A segment is rewritten by an ordinary compaction, so the doubtful cases of `install` hold here too.
//!
//! Doubtful cases
//! - The purge's horizon is ahead of the store's, because the table's history is given up. The chunk's horizon rises with each row
//!   or column that goes, so an older snapshot is refused, and a replica that is behind gets a whole copy.
//! - A step arrives late, or from a deposed leader. A horizon that was safe once stays safe, and marks on columns are only added.
//! - An open transaction keeps the log. It is unlogged, and logged anew before its vote. One that has voted keeps the log.
//! - The process dies while the log is cut. Files go only after the manifest has said that nothing needs them (`listing`).
//! - A replica is told to erase a column that it does not ignore. It has lost a step, so it refuses, and the leader begins again.
//! - An import replaces the chunk meanwhile. It keeps the marks on columns, and the next survey finds what it has brought back.
//! - The disk has no room for a segment's copy. The segment stays, so that a purge never takes the room of new rows.
//! - A reader fetches a former object after the sweep. It stays in the cache until the next one.

use super::merge::Compaction;
use super::plan::{Kind, Plan};
use super::remains::first_removal;
use crate::error::{Result, StorageError};
use crate::manifest::deletes::{ChunkDeletes, emptied_by};
use crate::manifest::{ChunkEdit, Edit};
use crate::store::seal::Cause;
use crate::store::{Core, Store};
use proto::purge::{Columns, DroppedColumns, PurgeAnswer, PurgeStep};
use proto::{CommitSeq, ReplicaId};
use segment::Segment;
use segment::address::Part;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use wal::Lsn;

/// After this time a step begins no further segment, so that little is done for a caller that has gone.
const STEP_TIME: Duration = Duration::from_secs(10);
/// A seal stops before the commits in flight, so a busy chunk may need another.
const SEALS_MAX: usize = 3;

impl Store {
    /// # Errors
    /// Those of `seal` and `merge_due`. What was done before stays done.
    pub fn purge(&self, step: PurgeStep) -> Result<PurgeAnswer, StorageError> {
        let (core, mut answer) = (&self.core, PurgeAnswer::default());
        core.check()?;
        match step {
            PurgeStep::Survey(replicas) => answer.remains = core.remains(replicas),
            PurgeStep::CutLog => answer.is_unfinished = !core.cut_log()?,
            PurgeStep::IgnoreColumns(id, ignored) => {
                core.give_up(id, CommitSeq::ZERO, &DroppedColumns { ignored, erased: Columns::new() })?;
            }
            PurgeStep::EraseColumns { replica, columns, horizon } => core.erase_columns(replica, columns, horizon)?,
            PurgeStep::Rewrite { replica, due, horizon } => {
                assert!(due <= horizon, "a rewrite leaves out the rows that it is made for");
                core.release_tiered_rows(replica, horizon)?;
                answer.is_unfinished = !core.purge_segments(replica, due, horizon)?;
            }
            PurgeStep::Sweep => core.sweep_traces()?,
        }
        Ok(answer)
    }
}

impl Core {
    /// Whether all records so far have gone.
    fn cut_log(&self) -> Result<bool> {
        let former_end = self.log.end();
        self.with_reserve(|| self.log.begin_file())?;
        let cut = self.log.end();
        self.state.lock().logged_removals.cut = cut;
        // Most transactions end by themselves within that time, which saves them being logged twice.
        self.await_transactions(cut);
        self.release_log_before(cut)?;
        self.await_transactions(cut);
        for _ in 0..SEALS_MAX {
            for id in self.chunks_needing_log(cut) {
                self.check()?;
                self.seal(id, Cause::Pressed)?;
            }
        }
        self.with_reserve(|| self.edit_manifest(&mut self.durable.lock(), Edit::default()))?;
        Ok(self.log.start() >= former_end)
    }

    /// Waits briefly for those that need the log before this position.
    fn await_transactions(&self, position: Lsn) {
        self.wait_briefly(&mut self.state.lock(), |state| state.txns.values().any(|txn| txn.first_lsn < position));
    }

    fn chunks_needing_log(&self, before: Lsn) -> Vec<ReplicaId> {
        let mut state = self.state.lock();
        // This brings `log_starts` up to date.
        state.log_needed(&Edit::default());
        let ids = state.log_starts.iter().take_while(|(start, _)| *start < before).map(|(_, id)| id);
        ids.filter(|id| state.chunks.get(id).is_some_and(|chunk| chunk.damage.is_none())).collect()
    }

    fn erase_columns(&self, id: ReplicaId, columns: Columns, horizon: CommitSeq) -> Result<()> {
        if self.state.lock().chunks.get(&id).is_some_and(|chunk| !columns.is_subset(&chunk.dropped.ignored)) {
            return Err(StorageError::CatchUp { replica: id, reason: "it still names its rows by a dropped column" });
        }
        self.give_up(id, horizon, &DroppedColumns { ignored: columns.clone(), erased: columns })
    }

    /// A move to the tier leaves out the rows that were removed up to the chunk's horizon.
    fn release_tiered_rows(&self, id: ReplicaId, horizon: CommitSeq) -> Result<()> {
        let last = self.state.lock().chunks.get(&id).and_then(|chunk| {
            let removed = chunk.tiered().filter_map(|it| chunk.deletes.get(&Part::segment(it.record.number)));
            removed.filter_map(|rows| rows.last_commit(horizon)).max()
        });
        last.map_or(Ok(()), |last| self.give_up(id, last, &DroppedColumns::default()))
    }

    /// Raises the chunk's horizon, and adds to its dropped columns.
    fn give_up(&self, id: ReplicaId, horizon: CommitSeq, dropped: &DroppedColumns) -> Result<()> {
        let mut durable = self.durable.lock();
        let _guard = self.stop_on_panic();
        let layout = match self.state.lock().chunks.get(&id) {
            Some(chunk) => chunk.check().map(|()| chunk.layout.clone())?,
            None => return Ok(()),
        };
        let change = ChunkEdit { horizon, dropped: dropped.clone(), ..ChunkEdit::new(id, layout) };
        self.edit_manifest(&mut durable, Edit { chunks: vec![change], ..Edit::default() })?;
        let mut state = self.state.lock();
        let chunk = state.chunks.get_mut(&id).expect("a chunk leaves only with the manifest locked");
        chunk.horizon = chunk.horizon.max(horizon);
        chunk.dropped.add(dropped);
        Ok(())
    }

    /// Whether it has tried every segment.
    fn purge_segments(&self, id: ReplicaId, due: CommitSeq, horizon: CommitSeq) -> Result<bool> {
        self.seal(id, Cause::Pressed)?;
        let (deadline, mut tried) = (self.clock.elapsed() + STEP_TIME, HashSet::new());
        loop {
            self.check()?;
            let _one_at_a_time = self.merging.lock();
            let Some(compaction) = self.next_purge(id, due, horizon, &mut tried)? else { return Ok(true) };
            let is_rewritten = self.merge(&compaction).inspect_err(|error| self.note_damage(id, error))?;
            if is_rewritten && self.clock.elapsed() > deadline {
                return Ok(false);
            }
        }
    }

    fn next_purge(
        &self,
        id: ReplicaId,
        due: CommitSeq,
        horizon: CommitSeq,
        tried: &mut HashSet<u64>,
    ) -> Result<Option<Compaction>> {
        let Some(chunk) = self.candidates(id) else { return Ok(None) };
        let erased = self.state.lock().chunks.get(&id).map(|it| &it.dropped.erased - &it.absent_columns);
        let erased = erased.unwrap_or_default();
        for segment in chunk.segments.iter().filter(|segment| tried.insert(segment.record.number)) {
            let has_rows = first_removal(&chunk.deletes, segment).is_some_and(|seq| seq <= due);
            if (has_rows || !self.columns_in(id, segment, &erased)?.is_empty())
                && self.has_room_to_copy(segment, &chunk.deletes, horizon)
            {
                let plan = Plan { kind: Kind::Combine, segments: vec![Arc::clone(segment)] };
                let (layout, deletes) = (chunk.layout.clone(), Arc::clone(&chunk.deletes));
                return Ok(Some(Compaction { chunk: id, layout, plan, deletes, horizon }));
            }
        }
        Ok(None)
    }

    fn has_room_to_copy(&self, segment: &Segment, deletes: &ChunkDeletes, horizon: CommitSeq) -> bool {
        emptied_by(deletes, &segment.record).is_some_and(|seq| seq <= horizon)
            || self.has_disk_room(&self.segments_dir(), segment.record.bytes)
    }

    fn sweep_traces(&self) -> Result<()> {
        self.remove_garbage();
        self.purge_indexes()?;
        let mut durable = self.durable.lock();
        // Earlier edits have the smallest and the largest values of former segments.
        durable.checkpoint().inspect_err(|error| self.poison(error.to_string()))?;
        let segments = durable.chunks.values().flat_map(|chunk| &chunk.segments);
        let keys = segments.filter_map(|record| record.place.key()).map(str::to_owned).collect::<Vec<_>>();
        drop(durable);
        self.options.bucket.iter().for_each(|bucket| bucket.retain_cached(&keys));
        Ok(())
    }
}
