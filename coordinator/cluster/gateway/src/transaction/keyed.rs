//! A write of one row by its key. The primary replica finds and changes the row, and the others get what it has staged.

use super::actions::Action;
use super::migration::Effect;
use super::state::Transaction;
use crate::ingest::{Addresses, Blocks};
use bytes::Bytes;
use catalog::ChunkKey;
use definitions::{ChunkDef, TableDef};
use proto::failpoint::Bug;
use proto::metrics::METRICS;
use proto::{Changed, ChunkWrite, Result, Slot, WriteKind, boxed};
use std::sync::Arc;

/// A write by key, and its place.
pub struct KeyedChange<'a> {
    pub table: &'a TableDef,
    /// As [`Transaction::chunk_of_key`] gave it.
    pub chunk: Arc<ChunkDef>,
    pub time: i64,
    /// The row gets no successor.
    pub is_delete: bool,
    /// That of a `WriteKind::Change`. With several replicas it must ask for the row's identity.
    pub body: Bytes,
}

impl KeyedChange<'_> {
    fn write(&self) -> ChunkWrite {
        let (chunk, layout) = (self.chunk.replicas[0].id, self.table.layout());
        ChunkWrite::new(chunk, layout, WriteKind::Change, self.body.clone())
    }
}

impl Transaction {
    /// The chunk of a key, with the replicas to write to. `None`: the statement needs its query.
    ///
    /// # Errors
    /// As `write`.
    #[boxed]
    pub async fn chunk_of_key(&mut self, table: &TableDef, time: i64, slot: Slot) -> Result<Option<Arc<ChunkDef>>> {
        let sub = self.staging.sub();
        self.follow_replicas().await?;
        // A hand-over has come after the statement fixed its own changes, so the primary may not show them.
        if self.staging.sub() != sub || self.needs_actions(table) {
            return Ok(None);
        }
        let has_all_columns = self.view.table_by_id(table.id).is_some_and(|now| now.next_column == table.next_column);
        let Some(chunk) = self.view.chunks(table.id).find(time, slot).cloned() else { return Ok(None) };
        // The newest catalog lacks a chunk that was dropped, and one that this transaction is adding.
        let key = ChunkKey::of(&chunk);
        let is_added = || self.touched.contains_key(&chunk.id) && self.base.chunk(key).is_none();
        let exists = self.followed.chunk(key).is_some() || is_added();
        if !has_all_columns || !exists {
            return Ok(None);
        }
        let held = self.touched.get(&chunk.id).cloned().unwrap_or_else(|| self.first_holders(&chunk));
        // Cursors follow rows by their addresses, and for several replicas the answer has an identity instead.
        if held.replicas.len() > 1 && !self.watches.is_empty() {
            return Ok(None);
        }
        let primary = &held.replicas[0];
        Ok((self.can_write_to(&primary.node) && self.cluster.nodes.is_sound(primary)).then_some(held))
    }

    /// Makes the change, and ends its statement as `flush` does. `None`: nothing has happened, and the statement needs its query.
    ///
    /// # Errors
    /// As `replace`.
    #[boxed]
    pub async fn change_by_key(&mut self, change: &KeyedChange<'_>) -> Result<Option<Changed>> {
        let replicas = &change.chunk.replicas;
        let primary = self.cluster.nodes.link(&replicas[0].node)?;
        self.announce();
        let changed = match self.staging.change(primary.clone(), change.write(), replicas.len() > 1).await {
            Ok(changed) => changed,
            Err(error) => {
                self.lend_reads();
                return Err(Box::pin(self.staging.waiter().refused(&primary, &[change.write()], error)).await);
            }
        };
        if let Some(changed) = changed.as_ref().filter(|changed| !changed.writes.is_empty()) {
            self.note_change(change)?;
            if changed.writes[0].kind == WriteKind::Delete && !self.watches.is_empty() {
                self.tell_watches(change.table, &Addresses::of_write(&changed.writes[0])?).await?;
            }
            self.watches.note_table(self.staging.sub(), &self.view, change.table.id);
            let mut blocks = Blocks::default();
            for (rank, replica) in replicas.iter().skip(1).enumerate() {
                for write in changed.writes.iter().filter(|_| !Bug::ChangeStaysOnPrimary.is_on()) {
                    blocks.add(&change.chunk, rank, &replica.node, ChunkWrite { chunk: replica.id, ..write.clone() });
                }
            }
            self.send(blocks.finish()).await?;
        }
        self.flush().await?;
        Ok(changed)
    }

    /// Leaves the change to the commit, if that comes next and a single node has the chunk. The commit then fails with `40001`
    /// unless one row is changed. `false`: nothing has happened.
    ///
    /// # Errors
    /// As `write`.
    #[boxed]
    pub async fn change_at_commit(&mut self, change: &KeyedChange<'_>) -> Result<bool> {
        let may_wait = self.staging.commits_next_block() && self.watches.is_empty();
        let ([only], true) = (&change.chunk.replicas[..], may_wait) else { return Ok(false) };
        self.note_change(change)?;
        let mut blocks = Blocks::default();
        blocks.add(&change.chunk, 0, &only.node, change.write());
        self.send(blocks.finish()).await.map(|()| true)
    }

    fn note_change(&mut self, change: &KeyedChange<'_>) -> Result<()> {
        let KeyedChange { table, chunk, time, is_delete, .. } = change;
        // A node may have come or gone during the call.
        if self.touch(chunk)?.replicas != chunk.replicas {
            self.set_holders(Arc::clone(chunk));
        }
        self.note_effect(chunk.table, Effect::Removal);
        self.note_action(chunk.table, if *is_delete { Action::Delete } else { Action::Update });
        METRICS.rows_written.add(u64::from(!is_delete));
        match table.hypertable {
            Some(_) if *is_delete && Bug::RemovalsUnmarked.is_on() => {}
            Some(_) => self.note_written(chunk, self.has_aggregates(table).then_some(std::slice::from_ref(time))),
            None if *is_delete => self.own_keys.note_removal(table.id),
            None => {}
        }
        Ok(())
    }
}
