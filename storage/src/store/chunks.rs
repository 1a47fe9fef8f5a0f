//! Whole chunks: their sizes, and their end.
//!
//! Doubtful cases of a drop
//! - The process dies before the files are removed. The manifest no longer lists them, so the next start removes them.
//! - A late write, or the log, still has rows for the chunk. The manifest remembers its id for ever, and the rows are ignored.
//! - A segment is in the bucket. Other replicas share it, so only the leader deletes it.

use super::Store;
use super::state::Chunk;
use crate::error::{Result, StorageError};
use crate::manifest::{Edit, deletes};
use proto::failpoint::Bug;
use proto::{ChunkStats, ColumnId, CommitSeq, ReplicaId};
use segment::Segment;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Chunk {
    /// The rows that the latest commit has left.
    pub(super) fn rows_count(&self) -> u64 {
        let sealed = self.segments.iter().map(|segment| segment.record.rows).sum::<u64>();
        sealed - deletes::count(&self.deletes) + self.delta.rows_count()
    }

    pub(super) fn tiered(&self) -> impl Iterator<Item = &Arc<Segment>> {
        self.segments.iter().filter(|segment| !segment.record.place.is_local())
    }

    /// The youngest commit of which something is there.
    pub(super) fn last_commit(&self) -> CommitSeq {
        let added = self.segments.iter().map(|segment| CommitSeq(segment.record.seq_max));
        let added = added.chain(self.delta.writes().map(|write| write.seq));
        let removed = self.deletes.values().filter_map(|deletes| deletes.last_commit(CommitSeq::MAX));
        let removed = removed.chain(self.removals.iter().map(|removal| removal.seq)).chain(self.retired.last_commit());
        added.chain(removed).max().unwrap_or_default()
    }
}

impl Store {
    /// Sizes of chunks; those that never had rows here are left out. Rows are those that the latest commit left.
    pub fn chunk_stats(&self, chunks: &[ReplicaId]) -> Result<Vec<ChunkStats>, StorageError> {
        self.core.check()?;
        let state = self.core.state.lock();
        let stats = chunks.iter().filter_map(|id| {
            let chunk = state.chunks.get(id)?;
            let records = chunk.segments.iter().map(|segment| &segment.record);
            let raw_bytes = records.clone().map(|record| record.raw_bytes).sum();
            let deletes_bytes = chunk.deletes_file.as_ref().map_or(0, |file| file.bytes);
            Some(ChunkStats {
                chunk: *id,
                rows: chunk.rows_count(),
                bucket_bytes: records.clone().filter(|it| it.place.key().is_some()).map(|record| record.bytes).sum(),
                disk_bytes: records.map(|record| record.bytes).sum::<u64>() + deletes_bytes,
                delta_bytes: chunk.delta_bytes() as u64,
                segments: chunk.segments.len() as u32,
                raw_bytes,
                caught_up: chunk.caught_up,
            })
        });
        Ok(stats.collect())
    }

    /// For each chunk, a commit after which none has added or removed a row. All commits so far are durable on return.
    pub fn last_commits(&self, chunks: &[ReplicaId]) -> Result<Vec<CommitSeq>, StorageError> {
        self.core.check()?;
        if !Bug::RefreshWithoutSync.is_on() {
            self.core.sync_committed()?;
        }
        let state = self.core.state.lock();
        let last = |id: &ReplicaId| {
            let Some(chunk) = state.chunks.get(id).filter(|chunk| chunk.damage.is_none()) else {
                return state.commit_seq_max;
            };
            // The horizon stands for removals that went with their rows.
            chunk.last_commit().max(chunk.horizon)
        };
        Ok(chunks.iter().map(last).collect())
    }

    /// All chunks that hold rows here.
    pub fn chunks(&self) -> Vec<ReplicaId> {
        let mut chunks = self.core.state.lock().chunks.walk().map(|(id, _)| id).collect::<Vec<_>>();
        chunks.sort();
        chunks
    }

    /// Those of its [`proto::ChunkLayout`].
    pub fn sort_and_time(&self, chunk: ReplicaId) -> Option<(Vec<ColumnId>, Option<ColumnId>)> {
        self.core.state.lock().chunks.get(&chunk).map(|chunk| (chunk.layout.sort.clone(), chunk.layout.time))
    }

    pub fn is_dropped(&self, chunk: ReplicaId) -> bool {
        self.core.state.lock().dropped.contains(chunk)
    }

    /// Removes chunks for ever: later writes and scans are refused, scans in progress go on, staged rows go nowhere.
    /// Idempotent; durable on return.
    pub fn drop_chunks(&self, chunks: &[ReplicaId]) -> Result<(), StorageError> {
        let core = &self.core;
        core.check()?;
        let mut durable = core.durable.lock();
        let _guard = core.stop_on_panic();
        let fresh = chunks.iter().copied().filter(|id| !durable.dropped.contains(*id)).collect::<BTreeSet<_>>();
        if fresh.is_empty() {
            return Ok(());
        }
        let edit = Edit { dropped: fresh.iter().copied().collect(), ..Edit::default() };
        // It is done to make room.
        core.with_reserve(|| core.edit_manifest(&mut durable, edit.clone()))?;
        let mut files = Vec::new();
        {
            let mut state = core.state.lock();
            for id in &fresh {
                state.dropped.insert(*id);
                state.damaged.remove(id);
                state.tiers.forget(*id);
                if let Some(chunk) = state.chunks.remove(id) {
                    state.bytes -= chunk.delta_bytes();
                    let own = chunk.segments.iter().filter(|segment| !segment.is_in_bucket());
                    files.extend(own.map(|segment| segment.path().to_owned()));
                    let deletes = chunk.deletes_file.map(|file| core.segments_dir().join(file.file_name(*id)));
                    files.extend(deletes);
                }
            }
        }
        drop(durable);
        core.changed.notify_all();
        for file in files {
            core.remove_later(&file);
        }
        Ok(())
    }
}
