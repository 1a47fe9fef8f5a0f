//! `CatalogState::apply` for chunks, and for the gaps that dropped ones leave.

use crate::{CatalogState, Gate, errors};
use definitions::ChunkDef;
use proto::{ChunkId, Result, TableId};
use std::sync::Arc;

impl CatalogState {
    pub(super) fn add_chunk(&mut self, chunk: &Arc<ChunkDef>) -> Result<()> {
        self.existing_table(chunk.table)?;
        if let Some(conflict) = self.chunks(chunk.table).conflict(chunk) {
            return Err(errors::changed_meanwhile("the table's partitioning").detail(conflict));
        }
        let chunks = self.chunks.get_or_default(chunk.table);
        // A chunk out of a backup must not share the sets of its original.
        let local = chunk.tier.is_some().then(|| Arc::new(ChunkDef { tier: None, ..ChunkDef::clone(chunk) }));
        Arc::make_mut(chunks).insert(local.unwrap_or_else(|| Arc::clone(chunk)));
        self.next_chunk = self.next_chunk.max(chunk.id.0 + 1);
        self.replica_ids_taken(&chunk.replicas);
        Ok(())
    }

    pub(super) fn drop_chunk(&mut self, table: TableId, id: ChunkId) -> Result<Arc<ChunkDef>> {
        let chunks = self.chunks.get_mut(&table);
        let chunk = chunks.and_then(|chunks| Arc::make_mut(chunks).remove(id));
        let chunk = chunk.ok_or_else(|| errors::changed_meanwhile(&format!("chunk {id}")))?;
        self.follow_dropped_chunk(&chunk);
        self.add_garbage_of(&chunk);
        Ok(chunk)
    }

    pub(super) fn open_gap(&mut self, dropped: &ChunkDef) {
        if self.allows(Gate::Gaps) {
            let mut gaps = self.gaps.remove(&dropped.table).unwrap_or_default();
            Arc::make_mut(&mut gaps).open(dropped);
            self.gaps.insert(dropped.table, gaps);
        }
    }

    pub(super) fn close_gap(&mut self, table: TableId, chunk: ChunkId, time: proto::TimeRange, slots: proto::SlotSet) {
        if let Some(gaps) = self.gaps.get_mut(&table) {
            Arc::make_mut(gaps).close(chunk, time, slots);
        }
    }

    pub(super) fn mark_chunk(&mut self, table: TableId, id: ChunkId, compressed: bool) -> Result<()> {
        let known = self.chunks(table).get(id).map(|chunk| ChunkDef { compressed, ..ChunkDef::clone(chunk) });
        let marked = known.ok_or_else(|| errors::changed_meanwhile(&format!("chunk {id}")))?;
        self.replace_chunk(marked);
        Ok(())
    }
}
