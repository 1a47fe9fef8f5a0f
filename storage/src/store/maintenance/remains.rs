//! What the store still has of removed rows and dropped columns.

use crate::error::Result;
use crate::manifest::deletes::{self, ChunkDeletes};
use crate::store::Core;
use crate::store::state::Chunk;
use proto::purge::{Columns, Remains};
use proto::{CommitSeq, ReplicaId, ScanTally};
use segment::Segment;
use segment::address::{Part, PartDeletes};
use std::sync::Arc;

impl Core {
    /// It opens segments only to look for columns.
    pub(super) fn remains(&self, replicas: Vec<(ReplicaId, Columns)>) -> Vec<Remains> {
        let log_start = self.log.start();
        let logged = self.state.lock().logged_removals.first_commits(log_start);
        let all = replicas.into_iter().filter_map(|(id, wanted)| {
            let rows = self.state.lock().chunks.get(&id).map(|chunk| removed_rows(id, chunk))?;
            Some(Remains { first_logged: logged.get(&id).copied(), columns: self.stored_columns(id, &wanted), ..rows })
        });
        all.collect()
    }

    /// Those of the wanted columns that some rows have, or may have because their segment cannot be read.
    fn stored_columns(&self, id: ReplicaId, wanted: &Columns) -> Columns {
        let (wanted, mut found, segments) = {
            let state = self.state.lock();
            let Some(chunk) = state.chunks.get(&id) else { return Columns::new() };
            let wanted = wanted - &chunk.absent_columns;
            let blocks = chunk.delta.blocks().iter().chain(chunk.retired.removed_after(CommitSeq::ZERO));
            let ids = blocks.flat_map(|block| block.rows.ids.iter().copied());
            let found = ids.filter(|column| wanted.contains(column)).collect::<Columns>();
            (wanted, found, Arc::clone(&chunk.segments))
        };
        for segment in segments.iter() {
            let unfound = &wanted - &found;
            found.extend(self.columns_in(id, segment, &unfound).unwrap_or(unfound));
        }
        // No new row has a dropped column. An import or a move that brings other rows has changed the segments.
        if found != wanted
            && let Some(chunk) = self.state.lock().chunks.get_mut(&id).filter(|it| Arc::ptr_eq(&it.segments, &segments))
        {
            chunk.absent_columns.extend(&wanted - &found);
        }
        found
    }

    /// Those of the wanted columns that the segment has. One that has just been replaced counts as having all.
    pub(super) fn columns_in(&self, id: ReplicaId, segment: &Arc<Segment>, wanted: &Columns) -> Result<Columns> {
        if wanted.is_empty() {
            return Ok(Columns::new());
        }
        let open = self.open_segment(id, segment, &ScanTally::default())?;
        Ok(wanted.iter().copied().filter(|column| open.as_ref().is_none_or(|it| it.field(*column).is_some())).collect())
    }
}

fn removed_rows(id: ReplicaId, chunk: &Chunk) -> Remains {
    let blocks = || chunk.delta.blocks().iter().chain(chunk.retired.removed_after(CommitSeq::ZERO));
    let local = chunk.segments.iter().filter(|segment| segment.record.place.is_local());
    let sealed = local.filter_map(|segment| first_removal(&chunk.deletes, segment));
    Remains {
        replica: id,
        table: chunk.layout.table,
        removed_count: deletes::count(&chunk.deletes) + blocks().map(|block| block.deletes().all().len()).sum::<u64>(),
        first_local: blocks().filter_map(|block| first_commit(block.deletes())).chain(sealed).min(),
        first_tiered: chunk.tiered().filter_map(|segment| first_removal(&chunk.deletes, segment)).min(),
        first_logged: None,
        columns: Columns::new(),
    }
}

/// The first commit that has removed a row of the segment.
pub(super) fn first_removal(deletes: &ChunkDeletes, segment: &Segment) -> Option<CommitSeq> {
    first_commit(deletes.get(&Part::segment(segment.record.number))?)
}

fn first_commit(removed: &PartDeletes) -> Option<CommitSeq> {
    removed.running_counts().next().map(|(seq, _)| seq)
}
