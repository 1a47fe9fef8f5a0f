//! Sealing: a chunk's delta becomes segments, and its removals a deletes file. Readers and writers go on meanwhile; they
//! meet the change in two short critical sections.
//!
//! Which rows? Those whose commit record lies before a position that no commit in flight can still write behind
//! (`Phase::Committing`). So "commit record before `sealed_before`" names exactly the rows in segments, in memory and at
//! the next recovery. Which removals? The same: and so the position is taken so low that no row before it is removed by
//! a logged transaction that is open, or commits behind it. While the rows move, who wants to remove one waits.
//!
//! The same position tells which adopted segments the seal lists (`spill`). Retired writes get segments of their own, which
//! readers of the present never open.
//!
//! Doubtful cases
//! - The process dies before the edit of the manifest. The log still has the rows, and the next start removes the files.
//! - The edit fails. The files are removed only if the disk was full, because after any other failure it may be durable.
//! - The chunk is dropped meanwhile. That is checked under the lock of the manifest, and the files are removed.

use super::relocation::Relocation;
use super::state::{Chunk, Phase, State, Txn};
use super::{Core, Store};
use crate::delta::{DeltaBlock, SharedEntries, Stamp};
use crate::error::{Result, SYNC, StorageError};
use crate::manifest::deletes::{self, ChunkDeletes, DeletesRecord};
use crate::manifest::{ChunkEdit, Edit, Replaced};
use crate::redo::Removal;
use parking_lot::MutexGuard;
use proto::metrics::METRICS;
use proto::{ChunkLayout, ReplicaId};
use segment::address::Part;
use segment::{Segment, SegmentRecord, SegmentRows, Shape};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use wal::Lsn;

/// Dictionary-encoded rows of one segment may be so many times `segment_bytes_max` once they are decoded.
const DECODED_FACTOR: usize = 4;
/// How long writers are held up for the commits in flight, and how long they are left alone if those do not end.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
const DRAIN_PAUSE: Duration = Duration::from_secs(20);

impl Store {
    /// Seals what the chunk holds unsealed; whether there was anything.
    ///
    /// # Errors
    /// A full disk leaves everything as it was; a failed fsync stops the store. `Damaged` when the chunk is closed.
    pub fn seal(&self, chunk: ReplicaId) -> Result<bool, StorageError> {
        self.core.check()?;
        self.core.seal(chunk, Cause::Asked)
    }
}

/// Why a chunk is sealed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// Addresses that scans have given out become invalid.
    Asked,
    /// Those addresses are translated for a while.
    Due,
    /// Memory runs short. As `Due`, and transactions that remove or lock the rows are unlogged, so that the rows can move.
    Pressed,
}

/// What one seal moves.
struct Sealing {
    cause: Cause,
    adopted: Vec<SegmentRecord>,
    before: Lsn,
    layout: ChunkLayout,
    blocks: Vec<DeltaBlock>,
    retired: Vec<DeltaBlock>,
    /// All removals of rows in segments that are to be in the deletes file.
    deletes: ChunkDeletes,
    /// There are some that no deletes file holds yet.
    deletes_due: bool,
}

/// Files of a seal, that nobody lists yet.
#[derive(Default)]
struct Written {
    segments: Vec<SegmentRecord>,
    /// Removals of the new segments.
    carried: ChunkDeletes,
    deletes_file: Option<DeletesRecord>,
    paths: Vec<PathBuf>,
    relocations: Vec<Relocation>,
}

impl Core {
    pub(super) fn seal(&self, id: ReplicaId, cause: Cause) -> Result<bool> {
        self.seal_under(&self.sealing.lock(), id, cause)
    }

    /// For the holder of `sealing`. Segments that it has marked as moving stay so.
    pub(super) fn seal_under(&self, _sealing: &MutexGuard<()>, id: ReplicaId, cause: Cause) -> Result<bool> {
        let _guard = self.stop_on_panic();
        let _moving = self.moving();
        self.state.lock().chunks.get(&id).map_or(Ok(()), |chunk| chunk.check())?;
        let Some(sealing) = self.sealable(id, cause) else { return Ok(false) };
        let started = self.clock.elapsed();
        let sealed = self.write_sealed(id, &sealing).and_then(|written| {
            METRICS.segment_bytes.add(written.segments.iter().map(|segment| segment.bytes).sum());
            self.list_sealed(id, &sealing, written)
        });
        if let Some(chunk) = self.state.lock().chunks.get_mut(&id) {
            chunk.moving_before = Lsn(0);
        }
        self.changed.notify_all();
        self.intakes.review(id, &sealing.blocks);
        METRICS.seals.add(self.clock.elapsed().saturating_sub(started));
        sealed
    }

    /// `None` when there is nothing to seal.
    fn sealable(&self, id: ReplicaId, cause: Cause) -> Option<Sealing> {
        let mut state = self.state.lock();
        self.drain(&mut state, id);
        if cause == Cause::Pressed {
            unlog_claimants(&mut state, id);
        }
        let before = self.movable_before(&state, id)?;
        let chunk = state.chunks.get_mut(&id)?;
        let (blocks, retired) = (chunk.delta.before(before), chunk.retired.before(before));
        let deletes_due = !retired.is_empty() || chunk.removals.iter().any(|removal| removal.commit_lsn < before);
        let adopted = chunk.adopted.iter().filter(|adopted| adopted.commit_lsn < before);
        let adopted = adopted.map(|adopted| adopted.segment.record.clone()).collect::<Vec<_>>();
        if blocks.is_empty() && adopted.is_empty() && !deletes_due {
            return None;
        }
        chunk.moving_before = before;
        let later = chunk.removals.iter().filter(|removal| removal.commit_lsn >= before);
        let deletes = deletes::without(&chunk.deletes, &later.map(|removal| removal.seq).collect());
        Some(Sealing { cause, adopted, before, layout: chunk.layout.clone(), blocks, retired, deletes, deletes_due })
    }

    /// Each version of a row is removed by the commit that adds the next. So a claim on the newest one keeps all retired ones from
    /// being sealed, and a busy row is always claimed. This stops new claims, and waits for those that cannot be unlogged.
    fn drain(&self, state: &mut MutexGuard<State>, id: ReplicaId) {
        let started = self.clock.elapsed();
        let is_due = |chunk: &&mut Chunk| !chunk.retired.is_empty() && chunk.undrained_until <= started;
        let Some(chunk) = state.chunks.get_mut(&id).filter(is_due) else { return };
        chunk.moving_before = Lsn(u64::MAX);
        let is_drained = self.await_claimants(state, id) && self.await_commits(state);
        if let Some(chunk) = state.chunks.get_mut(&id) {
            chunk.moving_before = Lsn(0);
            chunk.undrained_until = if is_drained { started } else { started + DRAIN_PAUSE };
        }
        self.changed.notify_all();
    }

    /// Unlogs the transactions that remove or lock rows which are moving, and waits for those that have voted. `false`: in vain.
    pub(super) fn await_claimants(&self, state: &mut MutexGuard<State>, id: ReplicaId) -> bool {
        self.wait_briefly(state, |state| {
            let Some(chunk) = state.chunks.get(&id) else { return false };
            let needs_addresses = |txn: &Txn| {
                !txn.is_unlogged()
                    && txn.claims(id).flat_map(|rows| &rows.parts).any(|(part, _)| chunk.is_moving(*part))
            };
            state.txns.filter_mut(|txn| txn.may_spill() && needs_addresses(txn)).for_each(|(_, txn)| txn.unlog());
            state.txns.values().any(needs_addresses)
        })
    }

    /// Waits for the commits in flight, which would keep a seal from taking all that is committed now. `false`: in vain.
    pub(super) fn await_commits(&self, state: &mut MutexGuard<State>) -> bool {
        let end = self.log.end();
        let is_earlier = |txn: &Txn| matches!(txn.phase, Phase::Committing { floor } if floor < end);
        self.wait_briefly(state, |state| state.txns.values().any(is_earlier))
    }

    pub(super) fn wait_briefly(&self, state: &mut MutexGuard<State>, is_busy: impl FnMut(&mut State) -> bool) -> bool {
        !self.changed.wait_while_for(state, is_busy, DRAIN_TIMEOUT.min(self.options.lock_wait_max) / 2).timed_out()
    }

    /// The log position up to which the chunk's changes can be sealed.
    fn movable_before(&self, state: &State, id: ReplicaId) -> Option<Lsn> {
        let chunk = state.chunks.get(&id)?;
        let in_flight = state.txns.values().filter_map(|txn| match txn.phase {
            Phase::Committing { floor } => Some(floor),
            _ => None,
        });
        let mut before = in_flight.min().unwrap_or_else(|| self.log.end());
        let first_write = |before: Lsn, removal: &Arc<Removal>| {
            let writes = removal.parts.iter().filter_map(|(part, _)| chunk.delta.find(*part));
            writes.map(|(_, write, _)| write.commit_lsn).fold(before, Lsn::min)
        };
        before = state
            .txns
            .values()
            .filter(|txn| !txn.is_unlogged())
            .flat_map(|txn| txn.claims(id))
            .fold(before, first_write);
        loop {
            let former = before;
            // From the newest on, one pass follows all versions of a row.
            for removal in chunk.removals.iter().rev() {
                if removal.commit_lsn >= before {
                    before = first_write(before, &removal.removal);
                }
            }
            before = chunk.retired.boundary(before);
            if before == former {
                return Some(before);
            }
        }
    }

    fn write_sealed(&self, id: ReplicaId, sealing: &Sealing) -> Result<Written> {
        let mut written = Written::default();
        self.write_files(id, sealing, &mut written).map_err(|error| {
            self.remove_written(&written);
            if matches!(error, StorageError::Io { .. }) && !error.is_disk_full() {
                // A full disk is survived; after any other failure nothing is known about what the disk holds.
                self.poison(error.to_string());
            }
            error
        })?;
        Ok(written)
    }

    fn write_files(&self, id: ReplicaId, sealing: &Sealing, written: &mut Written) -> Result<()> {
        let (vfs, dir) = (self.vfs.as_ref(), self.segments_dir());
        let [current, retired] =
            [&sealing.blocks, &sealing.retired].map(|all| segments_of(all, self.options.segment_bytes_max));
        for (at, blocks) in current.iter().chain(&retired).enumerate() {
            let number = self.next_number();
            let rows = rows_of(blocks, number);
            written.paths.push(dir.join(segment::file_name(id, number)));
            let (record, order) = segment::write(vfs, &dir, id, number, &sealing.layout, rows)?;
            let removed = blocks.iter().map(|block| (block.len() as usize, Some(block.deletes())));
            let carried = deletes::carried(removed, order.as_ref().map(|order| &order.values()[..]));
            if !carried.all().is_empty() {
                written.carried.insert(Part::segment(number), Arc::new(carried));
            }
            written.segments.push(record);
            if at < current.len() {
                written.relocations.push(Relocation::new(id, number, blocks, order.as_ref()));
            }
        }
        if sealing.deletes_due {
            let mut all = sealing.deletes.clone();
            all.extend(written.carried.iter().map(|(part, rows)| (*part, Arc::clone(rows))));
            if !all.is_empty() {
                let file = self.write_deletes(id, &all)?;
                written.paths.push(dir.join(file.file_name(id)));
                written.deletes_file = Some(file);
            }
        }
        vfs.sync_dir(&dir).map_err(StorageError::io(SYNC, &dir))
    }

    /// Makes the files part of the chunk, and the rows leave the delta.
    fn list_sealed(&self, id: ReplicaId, sealing: &Sealing, written: Written) -> Result<bool> {
        let before = sealing.before;
        let blocks = || sealing.blocks.iter().chain(&sealing.retired);
        let rows_count = blocks().map(|block| u64::from(block.len())).sum::<u64>();
        assert_eq!(written.segments.iter().map(|it| it.rows).sum::<u64>(), rows_count, "a seal writes every row");
        let removed_count = blocks().map(|block| block.deletes().all().len()).sum::<u64>();
        assert_eq!(deletes::count(&written.carried), removed_count, "a seal keeps every removal");
        let mut durable = self.durable.lock();
        if durable.dropped.contains(id) {
            self.remove_written(&written);
            return Ok(false);
        }
        let sealed = ChunkEdit {
            sealed_before: Some(before),
            added: [&sealing.adopted[..], &written.segments[..]].concat(),
            deletes: sealing.deletes_due.then(|| Replaced { by: written.deletes_file.clone() }),
            ..ChunkEdit::new(id, sealing.layout.clone())
        };
        let edit = Edit { chunks: vec![sealed], ..Edit::default() };
        if let Err(error) = self.edit_manifest(&mut durable, edit) {
            if error.is_disk_full() {
                self.remove_written(&written);
            }
            return Err(error);
        }
        let dir = self.segments_dir();
        let mut state = self.state.lock();
        let chunk = state.chunks.get_mut(&id).expect("a chunk leaves only with the manifest locked");
        let former = match sealing.deletes_due {
            true => std::mem::replace(&mut chunk.deletes_file, written.deletes_file),
            false => None,
        };
        let added = written.segments.into_iter().map(|record| Segment::new(record, &dir, id));
        chunk.segments = Arc::new(chunk.segments.iter().cloned().chain(added).collect());
        let bytes = chunk.delta_bytes();
        chunk.leave_delta(before, written.carried);
        chunk.delta_since = self.clock.elapsed();
        let is_addressed = state.chunks[&id].is_addressed(self.clock.elapsed(), state.oldest_read);
        state.bytes = state.bytes + state.chunks[&id].delta_bytes() - bytes;
        for relocation in written.relocations {
            state.relocate(&relocation);
            if is_addressed && sealing.cause != Cause::Asked {
                state.relocations.keep(relocation, &self.options);
            }
        }
        drop(state);
        drop(durable);
        former.into_iter().for_each(|file| self.remove_later(&dir.join(file.file_name(id))));
        Ok(true)
    }

    /// Files nobody lists; what stays behind is removed at the next start.
    fn remove_written(&self, written: &Written) {
        written.paths.iter().for_each(|path| drop(self.vfs.remove(path)));
    }
}

impl Chunk {
    /// Forgets what was sealed.
    fn leave_delta(&mut self, before: Lsn, carried: ChunkDeletes) {
        self.delta.forget_before(before);
        self.retired.forget_before(before);
        Arc::make_mut(&mut self.deletes).extend(carried);
        self.removals.retain(|removal| removal.commit_lsn >= before);
        self.removals.shrink_to_fit();
        self.removals_bytes = self.removals.iter().map(|removal| removal.removal.bytes).sum();
        self.adopted.retain(|adopted| adopted.commit_lsn >= before);
        self.sealed_before = before;
    }
}

/// Unlogs the transactions that remove or lock unsealed rows of the chunk, and have not voted.
fn unlog_claimants(state: &mut State, id: ReplicaId) {
    let chunk = state.chunks.get(&id);
    state
        .txns
        .filter_mut(|entry| entry.may_spill() && claims_delta(chunk, id, entry))
        .for_each(|(_, entry)| entry.unlog());
}

fn claims_delta(chunk: Option<&Chunk>, id: ReplicaId, txn: &Txn) -> bool {
    chunk.is_some_and(|chunk| {
        txn.claims(id).flat_map(|rows| &rows.parts).any(|(part, _)| chunk.delta.find(*part).is_some())
    })
}

/// The rows of the segment with this number, which takes over the stamp of the blocks. Texts stay dictionary-encoded.
pub(super) fn rows_of(blocks: &[&DeltaBlock], number: u64) -> SegmentRows {
    if let Some(stamp) = Stamp::common(blocks.iter().map(|block| block.rows.stamp.clone())) {
        stamp.put_on(number);
    }
    let entries = SharedEntries::default();
    let batches = blocks.iter().map(|block| (block.seqs(), block.rows.encoded(&entries))).collect();
    let mut rows = SegmentRows { batches, ids: blocks[0].rows.ids.clone(), time: None };
    blocks.iter().for_each(|block| rows.include_times(block.rows.time));
    rows
}

/// Blocks that can share a segment, in groups up to `bytes_max`: rows without a column that was added later must not be
/// mixed with rows that have it, or they would lose the value they read as.
pub(super) fn segments_of(blocks: &[DeltaBlock], bytes_max: usize) -> Vec<Vec<&DeltaBlock>> {
    let mut groups: Vec<(Shape, usize, Vec<&DeltaBlock>)> = Vec::new();
    for block in blocks.iter().filter(|block| block.len() > 0) {
        let rows = &block.rows;
        let types = rows.schema.fields().iter().map(|field| field.data_type().clone());
        let shape = rows.ids.iter().copied().zip(types).collect::<Shape>();
        let more = rows.bytes.max(rows.plain_bytes / DECODED_FACTOR);
        match groups.iter_mut().find(|(other, bytes, _)| *other == shape && bytes + more <= bytes_max) {
            Some((_, bytes, group)) => {
                *bytes += more;
                group.push(block);
            }
            None => groups.push((shape, more, vec![block])),
        }
    }
    groups.into_iter().map(|(.., group)| group).collect()
}
