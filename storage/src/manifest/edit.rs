//! One atomic change of the manifest. The same code applies it when it is made and when the file is read.

use super::{ChunkRecord, Manifest};
use crate::manifest::deletes::DeletesRecord;
use proto::purge::DroppedColumns;
use proto::{ChunkLayout, CommitSeq, NodeIdentity, ReplicaId, TxnId};
use segment::SegmentRecord;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use wal::Lsn;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Edit {
    pub identity: Option<NodeIdentity>,
    pub chunks: Vec<ChunkEdit>,
    /// These replace all that is listed of their chunks.
    pub imported: Vec<(ReplicaId, ChunkRecord)>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tier_versions: Vec<(ReplicaId, CommitSeq)>,
    pub dropped: Vec<ReplicaId>,
    /// The store fills it in.
    pub progress: Progress,
}

/// It lists the chunk if that is new.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ChunkEdit {
    pub id: ReplicaId,
    pub layout: ChunkLayout,
    pub sealed_before: Option<Lsn>,
    /// Numbers of segments.
    pub removed: Vec<u64>,
    pub added: Vec<SegmentRecord>,
    pub deletes: Option<Replaced>,
    /// The chunk's horizon is raised to it.
    pub horizon: CommitSeq,
    /// They are added to the chunk's.
    #[serde(default, skip_serializing_if = "DroppedColumns::is_empty")]
    pub dropped: DroppedColumns,
}

/// The chunk has another deletes file, or none any more.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Replaced {
    pub by: Option<DeletesRecord>,
}

/// Where the store stood when an edit was made. Most fields replace those of `Manifest`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Progress {
    pub epoch_max: u64,
    pub commit_seq_max: CommitSeq,
    pub segment_next: u64,
    pub log_needed: Lsn,
    pub log_end: Lsn,
    pub vacuumed: CommitSeq,
    /// So many of the manifest's youngest commits stay, and `committed` follows them.
    pub committed_kept: usize,
    pub committed: Vec<(TxnId, CommitSeq)>,
    /// Those that have risen.
    pub horizons: Vec<(ReplicaId, CommitSeq)>,
}

impl ChunkEdit {
    /// It changes nothing but the layout.
    pub fn new(id: ReplicaId, layout: ChunkLayout) -> ChunkEdit {
        let (removed, added, dropped) = Default::default();
        ChunkEdit { id, layout, sealed_before: None, removed, added, deletes: None, horizon: CommitSeq::ZERO, dropped }
    }
}

impl Manifest {
    /// Panics if a new edit would lose rows, show them twice or bring them back. Edits that are read from the disk are not judged.
    pub(crate) fn assert_allows(&self, edit: &Edit) {
        for id in edit.chunks.iter().map(|chunk| chunk.id).chain(edit.imported.iter().map(|(id, _)| *id)) {
            assert!(!self.dropped.contains(id), "dropped chunk {id} is never listed again");
        }
        for ChunkEdit { id, sealed_before, removed, added, .. } in &edit.chunks {
            let listed = self.chunks.get(id);
            let segments = listed.into_iter().flat_map(|chunk| &chunk.segments);
            let mut numbers = segments.map(|segment| segment.number).collect::<BTreeSet<_>>();
            assert!(removed.iter().all(|number| numbers.remove(number)), "chunk {id} loses only listed segments");
            assert!(added.iter().all(|segment| numbers.insert(segment.number)), "chunk {id} lists a segment once");
            let goes_back = listed.zip(*sealed_before).is_some_and(|(chunk, before)| before < chunk.sealed_before);
            assert!(!goes_back, "recovery never replays the sealed rows of chunk {id}");
        }
    }

    pub(super) fn apply(&mut self, edit: Edit) {
        self.version += 1;
        self.identity = edit.identity.or(self.identity.take());
        edit.chunks.into_iter().for_each(|chunk| self.apply_to_chunk(chunk));
        self.chunks.extend(edit.imported);
        self.tier_versions.extend(edit.tier_versions);
        for id in edit.dropped {
            self.dropped.insert(id);
            self.chunks.remove(&id);
            self.tier_versions.remove(&id);
        }
        self.advance(edit.progress);
    }

    fn apply_to_chunk(&mut self, edit: ChunkEdit) {
        let chunk = self.chunks.entry(edit.id).or_insert_with(|| ChunkRecord {
            layout: edit.layout.clone(),
            sealed_before: Lsn(0),
            segments: Vec::new(),
            deletes: None,
            horizon: CommitSeq::ZERO,
            caught_up: CommitSeq::ZERO,
            dropped: DroppedColumns::default(),
        });
        chunk.layout = edit.layout;
        chunk.dropped.add(&edit.dropped);
        chunk.sealed_before = edit.sealed_before.unwrap_or(chunk.sealed_before);
        chunk.segments.retain(|segment| !edit.removed.contains(&segment.number));
        chunk.segments.extend(edit.added);
        if let Some(Replaced { by }) = edit.deletes {
            chunk.deletes = by;
        }
        chunk.horizon = chunk.horizon.max(edit.horizon);
    }

    fn advance(&mut self, progress: Progress) {
        self.epoch_max = progress.epoch_max;
        self.commit_seq_max = progress.commit_seq_max;
        self.segment_next = progress.segment_next;
        self.log_needed = progress.log_needed;
        self.log_end = progress.log_end;
        self.vacuumed = progress.vacuumed;
        self.committed.drain(..self.committed.len().saturating_sub(progress.committed_kept));
        self.committed.extend(progress.committed);
        for (id, horizon) in progress.horizons {
            self.chunks.entry(id).and_modify(|chunk| chunk.horizon = chunk.horizon.max(horizon));
        }
        self.exact_horizons = true;
    }

    /// How many of the first of these commits are the last that the manifest has.
    pub fn known_commits(&self, commits: &[(TxnId, CommitSeq)]) -> usize {
        let known = commits.iter().rposition(|commit| Some(commit) == self.committed.last()).map_or(0, |at| at + 1);
        if self.committed.ends_with(&commits[..known]) { known } else { 0 }
    }
}
