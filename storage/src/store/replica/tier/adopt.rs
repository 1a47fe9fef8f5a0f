//! A rewritten chunk takes the place of a replica that is in use.
//!
//! It is optimistic, like a compaction. The replica's commits since the rewrite are copied without a lock, and the copy is thrown away
//! if another commit arrives meanwhile. Writers wait only for the edit of the manifest. One that comes with an old address is refused,
//! and finds its row again.

use super::{busy, check_goal, unusable};
use crate::error::{Result, SYNC, StorageError};
use crate::manifest::{Edit, deletes};
use crate::store::Core;
use crate::store::replica::Import;
use crate::store::replica::export::{frames_of, is_touched};
use crate::store::replica::history::ObjectAccess;
use crate::store::replica::install::{Listing, writers};
use crate::store::state::{Chunk, State};
use parking_lot::MutexGuard;
use proto::{CommitSeq, ReplicaId};
use std::sync::Arc;
use std::time::Duration;
use wal::Lsn;

const TRIES_MAX: usize = 8;
/// Enough for the commits in flight. Other chunks should not wait for a long transaction.
const IDLE_WAIT_MAX: Duration = Duration::from_millis(200);

/// Each commit and each import changes it. The highest sequence would not do, because commits arrive in any order.
type Revision = Option<(Lsn, CommitSeq)>;

impl Core {
    pub(super) fn adopt(self: &Arc<Self>, mut rewritten: Import, version: CommitSeq) -> Result<()> {
        let (id, dir) = (rewritten.id, self.segments_dir());
        for _ in 0..TRIES_MAX {
            let copied = revision(&*self.when_idle(id)?, id);
            let mut import = self.with_later_commits(&rewritten)?;
            let listing = import.listing_with(Vec::new()).map_err(|error| match error {
                StorageError::CatchUp { reason, .. } => unusable(reason),
                other => other,
            })?;
            self.vfs
                .sync_dir(&dir)
                .map_err(StorageError::io(SYNC, &dir))
                .inspect_err(|error| self.poison(error.to_string()))?;

            let (_no_seal, _moving) = (self.sealing.lock(), self.moving());
            if self.hold_writers(&mut import, copied, version)? {
                import.unlisted.append(&mut rewritten.unlisted);
                let listed = self.list_adopted(&mut import, listing, version);
                self.release_writers(id);
                return listed;
            }
            proto::mark!("retry: a chunk was written during its adoption");
        }
        Err(busy())
    }

    pub(super) fn when_idle(&self, id: ReplicaId) -> Result<MutexGuard<'_, State>> {
        let (mut state, limit) = (self.state.lock(), IDLE_WAIT_MAX.min(self.options.lock_wait_max));
        self.changed.wait_while_for(&mut state, |state| is_written(state, id), limit);
        if is_written(&state, id) { Err(busy()) } else { Ok(state) }
    }

    fn with_later_commits(self: &Arc<Self>, rewritten: &Import) -> Result<Import> {
        let (id, seqs) = (rewritten.id, CommitSeq(rewritten.head.until.0 + 1)..=CommitSeq::MAX);
        let history = self
            .history_with(ObjectAccess::Uncached, id, None, |segment, deletes| is_touched(segment, deletes, &seqs))?;
        if history.horizon > rewritten.head.until {
            return Err(unusable("the replica no longer knows which rows were removed since"));
        }
        let mut import = Import::new(self, id, rewritten.head.clone());
        (import.segments, import.deletes) = (rewritten.segments.clone(), rewritten.deletes.clone());
        import.head.layout = history.layout.or(import.head.layout.take());
        for run in &history.runs {
            for frame in frames_of(run, seqs.clone(), false, &history.dropped.ignored)? {
                import.push(&frame.inspect_err(|error| self.note_damage(id, error))?)?;
            }
        }
        import.end()?;
        Ok(import)
    }

    /// `false` if the replica has changed since it was copied, or is about to.
    fn hold_writers(&self, import: &mut Import, copied: Revision, version: CommitSeq) -> Result<bool> {
        let (mut state, id) = (self.state.lock(), import.id);
        check_goal(&state, id, version)?;
        if revision(&state, id) != copied || is_written(&state, id) {
            return Ok(false);
        }
        if let Some(chunk) = state.chunks.get_mut(&id) {
            let rows = import.segments.iter().map(|record| record.rows).sum::<u64>() - deletes::count(&import.deletes);
            if rows != chunk.rows_count() {
                return Err(unusable(&format!("it would have {rows} rows instead of {}", chunk.rows_count())));
            }
            let head = &mut import.head;
            // An adoption brings no commit that the replica lacks, so it has caught up no further.
            (head.until, head.horizon) = (chunk.caught_up, head.horizon.max(chunk.horizon));
            head.layout = Some(chunk.layout.clone());
            chunk.moving_before = Lsn(u64::MAX);
        }
        state.tiers.adopting = Some(id);
        Ok(true)
    }

    fn list_adopted(&self, import: &mut Import, listing: Listing, version: CommitSeq) -> Result<()> {
        let (mut durable, id) = (self.durable.lock(), import.id);
        let _guard = self.stop_on_panic();
        check_goal(&self.state.lock(), id, version)?;
        assert!(writers(&self.state.lock(), id).is_empty(), "no transaction has addresses of the rows that move");
        let change =
            import.record(&listing, &durable).map(|record| (self.files_replaced(&durable, id, &record), record));
        let imported = change.iter().map(|(_, record)| (id, record.clone())).collect();
        let edit = Edit { imported, tier_versions: vec![(id, version)], ..Edit::default() };
        // After any other failure the manifest on the disk may list the new files.
        self.edit_manifest(&mut durable, edit).inspect_err(|error| import.unlisted.retain(|_| error.is_disk_full()))?;
        let mut state = self.state.lock();
        if let Some((former, record)) = change {
            import.show(&mut state, listing, record, former);
        }
        state.tiers.note_move(id, version);
        state.relocations.count += 1;
        Ok(())
    }

    fn release_writers(&self, id: ReplicaId) {
        let mut state = self.state.lock();
        state.tiers.adopting = None;
        if let Some(chunk) = state.chunks.get_mut(&id) {
            chunk.end_move();
        }
        self.changed.notify_all();
    }
}

fn revision(state: &State, id: ReplicaId) -> Revision {
    state.chunks.get(&id).map(|chunk| (chunk.last_write.1, chunk.caught_up))
}

fn is_written(state: &State, id: ReplicaId) -> bool {
    state.importing.contains(&id)
        || !writers(state, id).is_empty()
        || state.chunks.get(&id).is_some_and(Chunk::is_scanned_for_addresses)
}
