//! Edits of the manifest. Each also records where the store stands, so that the log can be cut.

use super::Core;
use crate::error::{Result, StorageError};
use crate::manifest::{Edit, Manifest, ManifestFile, Progress};
use proto::{CommitSeq, ReplicaId};
use std::collections::HashSet;
use std::sync::atomic::Ordering;
use wal::Lsn;

impl Core {
    /// Makes the edit durable. `leaving` are the rows that are about to leave the delta: those of the chunk whose commit record
    /// lies before the position.
    pub(super) fn edit_manifest(
        &self,
        durable: &mut ManifestFile,
        leaving: Option<(ReplicaId, Lsn)>,
        mut edit: Edit,
    ) -> Result<()> {
        edit.progress = self.progress(durable, leaving, &edit);
        // The manifest names positions of the log. Were the log's unsynced tail lost in a power cut, later records would
        // come to lie before them, and be taken for sealed.
        self.sync_log(edit.progress.log_end)?;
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
        })
    }

    fn progress(&self, manifest: &Manifest, leaving: Option<(ReplicaId, Lsn)>, edit: &Edit) -> Progress {
        let edited = edit.chunks.iter().map(|chunk| chunk.id).chain(edit.imported.iter().map(|(id, _)| *id));
        let edited = edited.collect::<HashSet<_>>();
        let has_risen = |(id, horizon): &(ReplicaId, CommitSeq)| {
            *horizon > CommitSeq::ZERO
                && (edited.contains(id) || manifest.chunks.get(id).is_some_and(|listed| listed.horizon < *horizon))
        };
        let state = self.state.lock();
        let mut horizons =
            state.chunks.iter().map(|(id, chunk)| (*id, chunk.horizon)).filter(has_risen).collect::<Vec<_>>();
        horizons.sort_unstable();
        let (log_end, mut committed) = (self.log.end(), state.ended.committed());
        let committed_kept = manifest.known_commits(&committed);
        Progress {
            epoch_max: state.epoch_max,
            commit_seq_max: state.commit_seq_max,
            segment_next: self.numbers.load(Ordering::SeqCst),
            // Recovery brings back vacuumed rows of transactions whose first records have been cut off.
            log_needed: state.log_needed(leaving).unwrap_or(log_end).min(log_end).max(manifest.log_needed),
            log_end,
            vacuumed: state.vacuumed,
            committed_kept,
            committed: committed.split_off(committed_kept),
            horizons,
        }
    }
}
