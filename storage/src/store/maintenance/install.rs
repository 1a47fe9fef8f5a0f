//! The new segments of a compaction take the place of the old ones, with one edit of the manifest.
//!
//! 1. New claims on the old rows wait. Open transactions that have one are unlogged, and those that have voted are waited for.
//! 2. Removals of old rows that only the log has are sealed. Their records name the old segments, so a replay would lose them.
//! 3. The removals that have come since the compaction began are carried over, into the chunk's new deletes file.
//! 4. After the edit, the claims of open transactions follow their rows. Addresses that scans have given out are translated for a while.
//!
//! Doubtful cases
//! - The process dies before the edit. The old segments and all their removals are listed, and the next start removes the new files.
//! - It dies after the edit. The log names old rows only in removals that are sealed, and in transactions that have not voted.
//! - A transaction that has voted stays undecided. The writers go on, and after a few tries the new segments are thrown away.
//! - A scan still reads an old segment. An open file outlives its name, and a scan that finds it gone takes the new list.
//! - A snapshot is older than the rows that were left out. The same edit raises the chunk's horizon, so the read is refused.
//! - An import or a move has replaced the old segments. They are no longer found, and the new ones are thrown away.

use super::merge::{Compaction, Output};
use super::plan::Kind;
use crate::error::{Result, SYNC, StorageError};
use crate::manifest::deletes::{self, ChunkDeletes, DeletesRecord};
use crate::manifest::{ChunkEdit, Edit, Replaced};
use crate::store::Core;
use crate::store::relocation::Relocation;
use crate::store::seal::Cause;
use crate::store::state::State;
use parking_lot::MutexGuard;
use proto::{CommitSeq, ReplicaId};
use segment::Segment;
use segment::address::{Part, PartDeletes};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use wal::Lsn;

const TRIES_MAX: usize = 8;
/// Writers are left alone for so long between two tries.
const RETRY_DELAY: Duration = Duration::from_secs(1);

impl Core {
    /// Whether nothing stood in the way.
    pub(in crate::store) fn install(&self, compaction: &Compaction, mut output: Output) -> Result<bool> {
        let (id, old) = (compaction.chunk, compaction.plan.parts().collect::<BTreeSet<_>>());
        for _ in 0..TRIES_MAX {
            let (_guard, sealing, moving) = (self.stop_on_panic(), self.sealing.lock(), self.moving());
            if !are_listed(&self.state.lock(), id, &old) {
                return Ok(false);
            }
            let outcome = match self.settle(&sealing, id, &old, !output.segments.is_empty()) {
                Ok(true) => self.replace_segments(compaction, &old, &mut output).map(Some),
                unsettled => unsettled.map(|_| None),
            };
            if let Some(chunk) = self.state.lock().chunks.get_mut(&id) {
                chunk.end_move();
            }
            self.changed.notify_all();
            drop((sealing, moving));
            if let Some(is_listed) = outcome? {
                return Ok(is_listed);
            }
            proto::mark!("retry: a compaction waits for a transaction that has voted");
            let delay = RETRY_DELAY.min(self.options.lock_wait_max);
            self.changed.wait_while_for(&mut self.state.lock(), |_| self.check().is_ok(), delay);
            self.check()?;
        }
        Ok(false)
    }

    /// Keeps everybody off the old rows. `true`: no commit removes one from now on, and the log needs the address of none.
    fn settle(&self, sealing: &MutexGuard<()>, id: ReplicaId, old: &BTreeSet<Part>, moves_rows: bool) -> Result<bool> {
        let mut state = self.state.lock();
        // Nobody can claim a row that is removed.
        if let Some(chunk) = state.chunks.get_mut(&id).filter(|_| moves_rows) {
            chunk.moving.extend(old);
        }
        if !self.await_claimants(&mut state, id) {
            return Ok(false);
        }
        if !has_logged_removals(&state, id, old) {
            return Ok(true);
        }
        // A seal stops at the first write of which a logged transaction claims a row.
        if let Some(chunk) = state.chunks.get_mut(&id) {
            chunk.moving_before = Lsn(u64::MAX);
        }
        if !(self.await_claimants(&mut state, id) && self.await_commits(&mut state)) {
            return Ok(false);
        }
        drop(state);
        self.seal_under(sealing, id, Cause::Pressed)?;
        Ok(!has_logged_removals(&self.state.lock(), id, old))
    }

    /// Carries over what was removed since the compaction began. Returns all removals that are to be in the chunk's deletes file;
    /// `None` if the chunk has been dropped, or if rows would have to be found whose positions were not kept.
    fn carry_removals(
        &self,
        compaction: &Compaction,
        old: &BTreeSet<Part>,
        output: &mut Output,
    ) -> Option<ChunkDeletes> {
        let (state, id) = (self.state.lock(), compaction.chunk);
        let chunk = state.chunks.get(&id)?;
        let now = Arc::clone(&chunk.deletes);
        let unsealed = chunk.removals.iter().map(|removal| removal.seq).collect::<BTreeSet<_>>();
        let claims = state.txns.values().flat_map(|txn| txn.claims(id));
        let is_claimed = claims.flat_map(|rows| &rows.parts).any(|(part, _)| old.contains(part));
        drop(state);
        let (mut later, mut removed_count) = (ChunkDeletes::new(), 0);
        for (part, removed) in old.iter().filter_map(|part| Some((*part, now.get(part)?))) {
            let before = compaction.deletes.get(&part);
            let rows = before.map_or_else(|| removed.all().clone(), |before| removed.all() - before.all());
            later.extend((!rows.is_empty()).then(|| (part, Arc::new(removed.only(&rows)))));
            removed_count += removed.all().len();
        }
        if is_claimed || !later.is_empty() {
            for (record, positions) in output.segments.iter().zip(output.positions.as_ref()?) {
                if later.keys().any(|part| positions.has(*part)) {
                    let carried = output.carried.entry(Part::segment(record.number)).or_default();
                    positions.carry(&later, CommitSeq::MAX, Arc::<PartDeletes>::make_mut(carried));
                }
            }
            output.carried.retain(|_, removed| !removed.all().is_empty());
        }
        let rows_in = compaction.plan.segments.iter().map(|input| input.record.rows).sum::<u64>();
        let rows_out = output.segments.iter().map(|record| record.rows).sum::<u64>();
        let visible_count = rows_out - deletes::count(&output.carried);
        assert_eq!(rows_in - removed_count, visible_count, "a compaction keeps the number of visible rows");
        let mut all = deletes::without(&now, &unsealed);
        all.retain(|part, _| !old.contains(part));
        all.extend(output.carried.iter().map(|(part, rows)| (*part, Arc::clone(rows))));
        Some(all)
    }

    fn replace_segments(&self, compaction: &Compaction, old: &BTreeSet<Part>, output: &mut Output) -> Result<bool> {
        let Compaction { chunk: id, plan, .. } = compaction;
        let (id, dir) = (*id, self.segments_dir());
        let Some(all) = self.carry_removals(compaction, old, output) else { return Ok(false) };
        let mut durable = self.durable.lock();
        if durable.dropped.contains(id) {
            return Ok(false);
        }
        let deletes_file = (!all.is_empty()).then(|| self.write_deletes(id, &all)).transpose()?;
        output.unlisted.extend(deletes_file.iter().map(|file| dir.join(file.file_name(id))));
        self.vfs.sync_dir(&dir).map_err(StorageError::io(SYNC, &dir))?;
        let removed = old.iter().filter_map(|part| compaction.deletes.get(part));
        let left_out = removed.filter_map(|removed| removed.last_commit(compaction.horizon)).max().unwrap_or_default();
        let listed = durable.chunks.get(&id).expect("a chunk with segments is listed");
        let layout = if plan.kind == Kind::Reorder { &compaction.layout } else { &listed.layout };
        let compacted = ChunkEdit {
            removed: plan.segments.iter().map(|input| input.record.number).collect(),
            added: output.segments.clone(),
            deletes: Some(Replaced { by: deletes_file.clone() }),
            horizon: left_out,
            ..ChunkEdit::new(id, layout.clone())
        };
        let edit = Edit { chunks: vec![compacted], ..Edit::default() };
        plan.pass("d13");
        // After any other failure the manifest on the disk may list the new files.
        self.edit_manifest(&mut durable, edit).inspect_err(|error| output.unlisted.retain(|_| error.is_disk_full()))?;
        output.unlisted.clear();

        let mut state = self.state.lock();
        let chunk = state.chunks.get_mut(&id).expect("a chunk leaves only with the manifest locked");
        let kept = chunk.segments.iter().filter(|it| !old.contains(&Part::segment(it.record.number))).cloned();
        let added = output.segments.iter().map(|record| Segment::new(record.clone(), &dir, id));
        chunk.segments = Arc::new(kept.chain(added).collect());
        let deletes = Arc::make_mut(&mut chunk.deletes);
        deletes.retain(|part, _| !old.contains(part));
        deletes.append(&mut output.carried);
        chunk.horizon = chunk.horizon.max(left_out);
        let former = std::mem::replace(&mut chunk.deletes_file, deletes_file);
        self.follow_rows(&mut state, compaction, output);
        drop(state);
        drop(durable);
        for input in &plan.segments {
            plan.pass("d14");
            self.remove_later(input.path());
        }
        former.into_iter().for_each(|file| self.remove_later(&dir.join(file.file_name(id))));
        Ok(true)
    }

    fn follow_rows(&self, state: &mut State, compaction: &Compaction, output: &mut Output) {
        let id = compaction.chunk;
        let is_addressed = state.chunks[&id].is_addressed(self.clock.elapsed(), state.oldest_read);
        state.relocations.count += 1;
        for (record, positions) in output.segments.iter().zip(output.positions.take().unwrap_or_default()) {
            let relocation = Relocation::of_compaction(id, record.number, positions);
            state.relocate(&relocation);
            if is_addressed && compaction.plan.kind != Kind::Reorder {
                state.relocations.keep(relocation, &self.options);
            }
        }
    }

    /// A new deletes file; removed again when it cannot be written whole.
    pub(in crate::store) fn write_deletes(&self, id: ReplicaId, all: &ChunkDeletes) -> Result<DeletesRecord> {
        let (dir, number) = (self.segments_dir(), self.next_number());
        deletes::write(self.vfs.as_ref(), &dir, id, number, all)
            .inspect_err(|_| drop(self.vfs.remove(&dir.join(deletes::file_name(id, number)))))
    }
}

/// Whether the chunk has all these segments in its data directory. Under `sealing`, only a drop changes that.
fn are_listed(state: &State, id: ReplicaId, old: &BTreeSet<Part>) -> bool {
    let segments = state.chunks.get(&id).into_iter().flat_map(|chunk| chunk.segments.iter());
    let found = segments.filter(|it| it.record.place.is_local() && old.contains(&Part::segment(it.record.number)));
    found.count() == old.len() && !state.importing.contains(&id)
}

fn has_logged_removals(state: &State, id: ReplicaId, old: &BTreeSet<Part>) -> bool {
    let removals = state.chunks.get(&id).into_iter().flat_map(|chunk| &chunk.removals);
    removals.flat_map(|it| &it.removal.parts).any(|(part, _)| old.contains(part))
}
