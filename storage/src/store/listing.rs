//! Edits of the manifest. Each also records where the store stands, so that the log can be cut.
//!
//! Doubtful cases
//! - The process dies between the edit and the cut. The log is only longer than needed, and replay skips what is sealed.
//! - A transaction begins during the edit. Its records lie after `log_end`, and the cut is never later than that.
//! - A recovered vote begins before the cut. Its abort did not fit on the disk, so it is aborted again and needs no rows.
//! - The store is poisoned meanwhile. Its memory may lack rows that the log has, so the edit is refused.

use super::Core;
use super::state::{Chunk, Job, State};
use crate::agenda::Watch;
use crate::error::{Result, StorageError};
use crate::manifest::{Edit, Manifest, ManifestFile, Progress};
use proto::CommitSeq;
use std::collections::HashMap;
use std::sync::atomic::Ordering;
use wal::Lsn;

/// With no more chunks, a debug build checks how much of the log is needed against a walk of them all.
const CHECKED_CHUNKS_MAX: usize = 32;

impl Core {
    /// Makes the edit durable.
    pub(super) fn edit_manifest(&self, durable: &mut ManifestFile, mut edit: Edit) -> Result<()> {
        let _guard = self.stop_on_panic();
        edit.progress = self.progress(durable, &edit);
        if let Some(reason) = self.poison.get() {
            return Err(StorageError::Poisoned(reason.clone()));
        }
        durable.assert_allows(&edit);
        // The manifest names positions of the log. Were the log's unsynced tail lost in a power cut, later records would
        // come to lie before them, and be taken for sealed.
        self.with_reserve(|| self.sync_log(edit.progress.log_end))?;
        durable.append(edit).inspect_err(|error| {
            if !error.is_disk_full() {
                self.poison(error.to_string());
            }
        })?;
        self.indexing.wake();
        // Not the disk's own error: the manifest is durable, so nobody may take back the files it lists.
        self.log.truncate_before(durable.log_needed).map_err(|error| {
            self.poison(error.to_string());
            StorageError::Poisoned(error.to_string())
        })?;
        let start = self.log.start();
        self.state.lock().logged_removals.forget_before(start);
        Ok(())
    }

    fn progress(&self, manifest: &Manifest, edit: &Edit) -> Progress {
        let state = &mut *self.state.lock();
        let log_end = self.log.end();
        // Recovery brings back vacuumed rows of transactions whose first records have been cut off.
        let log_needed = state.log_needed(edit).unwrap_or(log_end).min(log_end).max(manifest.log_needed);
        let keeps_open = state.txns.values().all(|txn| txn.recovered || txn.first_lsn >= log_needed);
        assert!(keeps_open, "the log is never cut within an open transaction");
        // The edit may fail, so a chunk stays until the manifest is seen to have its horizon.
        state.unlisted_horizons.retain(|id| {
            manifest.chunks.get(id).zip(state.chunks.get(id)).is_some_and(|(listed, now)| listed.horizon < now.horizon)
        });
        let edited = edit.chunks.iter().map(|chunk| chunk.id).chain(edit.imported.iter().map(|(id, _)| *id));
        state.unlisted_horizons.extend(edited);
        let horizons = state.unlisted_horizons.iter().filter_map(|id| Some((*id, state.chunks.get(id)?.horizon)));
        let horizons = horizons.filter(|(_, horizon)| *horizon > CommitSeq::ZERO).collect();
        let committed = state.ended.committed();
        let committed_kept = manifest.known_commits(committed);
        Progress {
            epoch_max: state.epoch_max,
            commit_seq_max: state.commit_seq_max,
            segment_next: self.numbers.load(Ordering::SeqCst),
            log_needed,
            log_end,
            vacuumed: state.vacuumed,
            committed_kept,
            committed: committed[committed_kept..].to_vec(),
            horizons,
        }
    }
}

impl State {
    /// Once the edit is durable, the log is needed from here on. `None`: nothing in memory needs it.
    pub(super) fn log_needed(&mut self, edit: &Edit) -> Option<Lsn> {
        for id in self.chunks.take_agenda(Job::Listing, &Watch::default()) {
            let chunk = self.chunks.get(&id);
            self.log_starts.set(id, chunk.and_then(|chunk| chunk.log_needed(Lsn(0))));
            self.unlisted_horizons.extend(chunk.filter(|chunk| chunk.horizon > CommitSeq::ZERO).map(|_| id));
        }
        let sealed = edit.chunks.iter().filter_map(|chunk| Some((chunk.id, chunk.sealed_before?)));
        let imported = edit.imported.iter().map(|(id, record)| (*id, record.sealed_before));
        let sealed = sealed.chain(imported).collect::<HashMap<_, _>>();
        let of_chunk = |id| self.chunks.get(&id)?.log_needed(sealed.get(&id).copied().unwrap_or_default());
        let of_others = self.log_starts.iter().find(|(_, id)| !sealed.contains_key(id)).map(|(lsn, _)| lsn);
        let of_chunks = sealed.keys().copied().filter_map(of_chunk).chain(of_others).min();
        debug_assert!(
            self.chunks.walk().len() > CHECKED_CHUNKS_MAX
                || of_chunks == self.chunks.walk().filter_map(|(id, _)| of_chunk(id)).min()
        );
        self.txns.values().map(|txn| txn.first_lsn).chain(of_chunks).min()
    }
}

impl Chunk {
    /// From where on it needs the log, if the commits before `sealed_before` do not count.
    fn log_needed(&self, sealed_before: Lsn) -> Option<Lsn> {
        let writes = self.delta.writes().map(|write| (write.commit_lsn, write.first_lsn));
        let removals = self.removals.iter().map(|removal| (removal.commit_lsn, removal.first_lsn));
        let adopted = self.adopted.iter().map(|adopted| (adopted.commit_lsn, adopted.first_lsn));
        let all = writes.chain(removals).chain(adopted).chain(self.retired.log_positions());
        all.filter(|(commit, _)| *commit >= sealed_before).map(|(_, first)| first).min()
    }
}
