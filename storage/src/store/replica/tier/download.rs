//! Tiered segments come back as the files that they are, and keep their numbers. So addresses, removals and indexes stay valid.

use super::{Pace, busy, check_goal};
use crate::error::{Result, SYNC, StorageError};
use crate::manifest::{ChunkEdit, Edit};
use crate::store::Core;
use crate::store::replica::Import;
use crate::store::replica::export::PIECE_BYTES;
use crate::store::state::{Chunk, State};
use proto::{CommitSeq, ReplicaId};
use segment::{Place, Segment, SegmentRecord};
use std::sync::Arc;
use wal::replication::ExportHead;

impl Core {
    pub(super) fn download(self: &Arc<Self>, id: ReplicaId, version: CommitSeq, pace: Pace) -> Result<()> {
        let (segments, dir) = (tiered(&self.state.lock(), id)?, self.segments_dir());
        let mut copies = Import::new(self, id, ExportHead::default());
        for segment in &segments {
            let note = |error: &StorageError| self.note_damage(id, error);
            let open = Arc::new(segment.open_uncached(self.vfs.as_ref()).inspect_err(note)?);
            copies.begin_file(SegmentRecord { place: Place::Local, ..segment.record.clone() })?;
            open.file_bytes(8 * PIECE_BYTES as u64).try_for_each(|piece| copies.append(&piece.inspect_err(note)?))?;
            pace(segment.record.bytes)?;
        }
        self.vfs
            .sync_dir(&dir)
            .map_err(StorageError::io(SYNC, &dir))
            .inspect_err(|error| self.poison(error.to_string()))?;

        let _no_seal = self.sealing.lock();
        self.list_downloaded(&mut copies, &segments, version)
    }

    fn list_downloaded(&self, copies: &mut Import, segments: &[Arc<Segment>], version: CommitSeq) -> Result<()> {
        let (mut durable, id) = (self.durable.lock(), copies.id);
        let _guard = self.stop_on_panic();
        {
            let state = self.state.lock();
            check_goal(&state, id, version)?;
            if state.importing.contains(&id)
                || !tiered(&state, id)?.iter().map(Arc::as_ptr).eq(segments.iter().map(Arc::as_ptr))
            {
                return Err(busy());
            }
        }
        let change = durable.chunks.get(&id).map(|listed| ChunkEdit {
            removed: copies.segments.iter().map(|record| record.number).collect(),
            added: copies.segments.clone(),
            ..ChunkEdit::new(id, listed.layout.clone())
        });
        let edit = Edit { chunks: Vec::from_iter(change), tier_versions: vec![(id, version)], ..Edit::default() };
        // After any other failure the manifest on the disk may list the new files.
        self.edit_manifest(&mut durable, edit).inspect_err(|error| copies.unlisted.retain(|_| error.is_disk_full()))?;
        copies.unlisted = segments.iter().filter(|it| !it.is_in_bucket()).map(|it| it.path().to_owned()).collect();
        let added = segments.iter().zip(&copies.segments).map(|(former, record)| {
            let mut segment = self.places.segment(id, record.clone());
            Arc::get_mut(&mut segment).expect("it is new").indexes = Arc::clone(&former.indexes);
            segment
        });
        let mut state = self.state.lock();
        if let Some(chunk) = state.chunks.get_mut(&id) {
            let kept = chunk.segments.iter().filter(|segment| segment.record.place.is_local()).cloned();
            chunk.segments = Arc::new(added.chain(kept).collect());
        }
        state.tiers.note_move(id, version);
        Ok(())
    }
}

fn tiered(state: &State, id: ReplicaId) -> Result<Vec<Arc<Segment>>> {
    let chunk = state.chunks.get(&id);
    chunk.map_or(Ok(()), Chunk::check)?;
    Ok(chunk.into_iter().flat_map(|chunk| chunk.tiered()).cloned().collect())
}
