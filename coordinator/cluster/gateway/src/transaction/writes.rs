//! A transaction's rows, removals and locks on their way to the replicas of their chunks.
//!
//! Each replica judges unique keys and conflicting removals by itself. `staging::ranks` says in which order they are asked.

use super::actions::Action;
use super::journal::Noted;
use super::migration::Effect;
use super::state::Transaction;
use crate::ingest;
use crate::ingest::{Addresses, Block, Blocks};
use arrow::array::RecordBatch;
use catalog::{CatalogChange, CatalogState};
use cluster::errors::is_node_failure;
use cluster::leader::Request;
use definitions::{ChunkDef, TableDef};
use proto::failpoint::Bug;
use proto::metrics::METRICS;
use proto::upsert::Overwrite;
use proto::{
    ChunkWrite, Error, NodeName, NodeTransactions, Reaction, ReplicaId, Result, Shortcut, SqlState, WriteKind, boxed,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Chunks one transaction may write to. More is a wrong chunk interval, and would exhaust nodes and catalog.
const CHUNKS_MAX: usize = 10_000;

/// New rows with all columns of their table, in its order.
pub struct TableRows<'a> {
    pub table: &'a TableDef,
    pub rows: RecordBatch,
    /// As in [`Transaction::upsert`].
    pub overwrite: Option<&'a Overwrite>,
}

impl Transaction {
    /// Rows for `table`, whose columns the batch has in order. Some may still be on their way to the nodes on return;
    /// how many is bounded, so that a fast client waits for slow nodes. Returns the number of rows.
    ///
    /// # Errors
    /// 23502 for NULL where none may be, the nodes' errors. After one, go back to a savepoint or abort.
    #[boxed]
    pub async fn write(&mut self, table: &TableDef, batch: RecordBatch) -> Result<u64> {
        if self.hold(&[TableRows { table, rows: batch.clone(), overwrite: None }])? {
            return Ok(batch.num_rows() as u64);
        }
        self.send_load().await?;
        self.note_inserts(table, &batch, None);
        self.write_successors(table, batch).await
    }

    pub(super) fn note_inserts(&mut self, table: &TableDef, rows: &RecordBatch, overwrite: Option<&Overwrite>) {
        if rows.num_rows() > 0 {
            self.note_action(table.id, Action::Insert);
            if overwrite.is_some() {
                self.note_action(table.id, Action::Update);
            }
        }
    }

    /// As `write`, for rows that may be the new versions of removed ones.
    #[boxed]
    pub async fn write_successors(&mut self, table: &TableDef, batch: RecordBatch) -> Result<u64> {
        let rows_count = batch.num_rows() as u64;
        self.send_rows(&[TableRows { table, rows: batch, overwrite: None }]).await.map(|()| rows_count)
    }

    /// Whether `upsert` may be called. Cursors follow rows by their addresses, which it does not learn.
    pub fn can_upsert(&self, table: &TableDef) -> bool {
        self.watches.is_empty()
            && !self.needs_actions(table)
            && self.view.table_by_id(table.id).is_some_and(|now| now.next_column == table.next_column)
    }

    /// As `write`, but the rows replace the committed rows that have their keys.
    ///
    /// # Errors
    /// As `write` and `remove`. 23505 for a row that a node has not replaced.
    #[boxed]
    pub async fn upsert(&mut self, table: &TableDef, batch: RecordBatch, overwrite: &Overwrite) -> Result<u64> {
        self.note_inserts(table, &batch, Some(overwrite));
        let rows_count = batch.num_rows() as u64;
        self.send_rows(&[TableRows { table, rows: batch, overwrite: Some(overwrite) }]).await.map(|()| rows_count)
    }

    /// As `write` or `upsert` for each table, and on return all keys are checked. Each node gets one call, as far as a block holds
    /// its rows. After [`Transaction::begin_load`], this and `write` may only hold the rows.
    ///
    /// # Errors
    /// As `upsert`. If the future is dropped, call `give_up_waiting`, and go back to a savepoint or abort.
    #[boxed]
    pub async fn write_all(&mut self, tables: &[TableRows<'_>]) -> Result<()> {
        if self.hold(tables)? {
            return Ok(());
        }
        self.send_load().await?;
        self.send_all(tables).await
    }

    #[boxed]
    pub(super) async fn send_all(&mut self, tables: &[TableRows<'_>]) -> Result<()> {
        tables.iter().for_each(|one| self.note_inserts(one.table, &one.rows, one.overwrite));
        let are_combined = self.staging.shortcuts.takes(Shortcut::CombinedWrites, true);
        for together in tables.chunks(if are_combined { usize::MAX } else { 1 }) {
            self.send_rows(together).await?;
            if together.iter().any(|rows| rows.table.checks_keys()) {
                self.staging.flush().await?;
            }
        }
        self.check_holders()
    }

    pub(super) async fn send_rows(&mut self, tables: &[TableRows<'_>]) -> Result<()> {
        self.follow_replicas().await?;
        let ranked = tables.iter().any(|rows| rows.table.checks_keys() || rows.overwrite.is_some());
        let blocks = self.routed(tables, ranked, false).await?;
        self.send(blocks).await
    }

    /// With `keeps_keys`, the rows take over the unique keys of rows that the transaction removes.
    async fn routed(&mut self, tables: &[TableRows<'_>], ranked: bool, keeps_keys: bool) -> Result<Vec<Block>> {
        let mut parts = Vec::with_capacity(tables.len());
        for whole @ TableRows { table, rows, .. } in tables {
            METRICS.rows_written.add(rows.num_rows() as u64);
            if table.partition.is_empty() {
                parts.push((whole, self.stored_form(table, rows.clone()).await?, None));
                continue;
            }
            let split = self.cluster.router(&self.view, table)?.split(rows)?;
            for (partition, rows) in split {
                parts.push((whole, self.stored_form(&partition, rows).await?, Some(partition)));
            }
        }
        let batches = parts
            .iter()
            .map(|(whole, rows, partition)| (partition.as_deref().unwrap_or(whole.table), rows))
            .collect::<Vec<_>>();
        let (all, mut blocks) = (self.route(&batches).await?, Blocks::default());
        for (((table, rows), routed), (whole, ..)) in batches.into_iter().zip(all).zip(&parts) {
            if !table.referenced_by.is_empty() {
                self.cache_written_keys(table, rows);
            }
            if !routed.is_empty() {
                self.note_effect(table.id, Effect::Insert);
                if whole.overwrite.is_some() {
                    self.note_effect(table.id, Effect::Removal);
                }
            }
            if !keeps_keys && !table.keys.is_empty() {
                self.free_keys.note(routed.iter().map(|(chunk, _)| chunk.id));
            }
            self.note_times(table, &routed)?;
            blocks.add_rows(&table.layout(), routed, whole.overwrite, ranked)?;
        }
        Ok(blocks.finish())
    }

    /// Checks and notes the rows of a table that has no partitions, and adds their computed keys.
    async fn stored_form(&mut self, table: &TableDef, batch: RecordBatch) -> Result<RecordBatch> {
        let batch = ingest::check(table, batch)?;
        self.note_unchecked(table, &batch);
        self.watches.note_table(self.staging.sub(), &self.view, table.id);
        self.cluster.with_computed_keys(table, batch).await
    }

    fn note_times(&mut self, table: &TableDef, routed: &[(Arc<ChunkDef>, RecordBatch)]) -> Result<()> {
        let Some((at, _)) = table.time_column() else { return Ok(()) };
        let has_aggregates = self.has_aggregates(table);
        for (chunk, rows) in routed {
            let times = has_aggregates.then(|| definitions::continuous::times_of(rows.column(at))).transpose()?;
            self.note_written(chunk, times.as_ref().map(|times| &times.values()[..]));
        }
        Ok(())
    }

    /// Only then is it worth knowing at which times rows change.
    pub(super) fn has_aggregates(&self, table: &TableDef) -> bool {
        self.view.aggregates_over(table.id).next().is_some()
    }

    /// Lets the waiter judge a duplicate key by what the transaction has read.
    pub(super) fn lend_reads(&mut self) {
        if let Some(reads) = &self.reads {
            self.staging.waiter().reads = Some((Arc::clone(reads), self.snapshot.seq(), Arc::clone(&self.base)));
        }
    }

    /// The blocks are sorted by rank.
    pub(super) async fn send(&mut self, blocks: Vec<Block>) -> Result<()> {
        self.lend_reads();
        let blocks = blocks.into_iter().map(|block| Ok((self.cluster.nodes.link(&block.node)?, block)));
        let blocks = blocks.collect::<Result<Vec<_>>>()?;
        if self.staging.may_try_at_once(&blocks) {
            let Some(sub) = Box::pin(self.staging.try_at_once(blocks.clone())).await? else {
                return self.check_holders();
            };
            proto::mark!("retry: combined writes met another transaction");
            // Others may already wait for the keys that the attempt had won.
            self.cluster.leader.call(Request::RolledBack { txn: self.id.number, sub }).await?;
        }
        self.staging.send_ranked(blocks).await?;
        self.check_holders()
    }

    /// Removes rows and writes their successors: in one call to each replica where a single node has both, else all removals
    /// first, so that keys are free when the new rows come.
    ///
    /// # Errors
    /// As `remove` and `write`.
    #[boxed]
    pub async fn replace(&mut self, table: &TableDef, rows: &Addresses, new: RecordBatch) -> Result<()> {
        let mut removals = self.claims(table, rows, WriteKind::Delete).await?;
        let blocks = self.routed(&[TableRows { table, rows: new, overwrite: None }], true, rows.keeps_keys).await?;
        let go_together = |(rank, (removal, block)): (usize, (&Block, &Block))| {
            [removal.rank, block.rank] == [rank; 2] && removal.node == block.node && block.has_room_for(&removal.writes)
        };
        if removals.len() == blocks.len() && removals.iter().zip(&blocks).enumerate().all(go_together) {
            for (removal, block) in removals.iter_mut().zip(blocks) {
                removal.is_replicated &= block.is_replicated;
                removal.writes.extend(block.writes);
            }
            return self.send(removals).await;
        }
        self.send_claims(removals).await?;
        self.staging.flush().await?;
        self.send(blocks).await
    }

    /// Removes rows of `table`, none of them named twice: one node after the other, so that two who want the same rows do not
    /// wait for each other. Those of a single node may still be on their way on return, as with `write`.
    ///
    /// # Errors
    /// 40001 when a row was changed or moved since it was read. After one, go back to a savepoint or abort.
    #[boxed]
    pub async fn remove(&mut self, table: &TableDef, rows: &Addresses) -> Result<()> {
        self.claim(table, rows, WriteKind::Delete).await
    }

    /// Removes rows, or locks them until the transaction ends.
    ///
    /// # Errors
    /// As `remove`.
    #[boxed]
    pub async fn claim(&mut self, table: &TableDef, rows: &Addresses, kind: WriteKind) -> Result<()> {
        let claims = self.claims(table, rows, kind).await?;
        self.send_claims(claims).await
    }

    /// Waits for the open transactions that remove or update these rows, and takes no lock. Returns whether all rows are still at
    /// their addresses. If they are not, the newest snapshot shows what has become of them.
    ///
    /// # Errors
    /// Those of waiting for a lock; 40001 when the replica that was read is gone.
    #[boxed]
    pub async fn outlast_removers(&mut self, table: &TableDef, rows: &Addresses) -> Result<bool> {
        let writes = rows.writes(&table.layout(), WriteKind::Delete)?;
        let (mut read, mut by_node) = (self.chunks_of(table, &writes), BTreeMap::<NodeName, Vec<ChunkWrite>>::new());
        for write in writes {
            let (chunk, node) = read.remove(&write.chunk).ok_or_else(replica_gone)?;
            self.check_not_dropped(&chunk)?;
            by_node.entry(node).or_default().push(write);
        }
        let (txn, waiter, mut are_unchanged) = (self.id, self.staging.waiter().clone(), true);
        for (node, mut writes) in by_node {
            self.staging.attach_shortcuts(&mut writes);
            let link = self.cluster.nodes.link(&node)?;
            let check = || {
                let (link, writes) = (link.clone(), writes.clone());
                async move { link.check_unremoved(txn, writes).await }
            };
            let checked = match waiter.repeat(txn, &writes, None, check).await {
                Err(error) if error.code == SqlState::SERIALIZATION_FAILURE => {
                    are_unchanged = false;
                    waiter.await_changes(&link, &writes).await
                }
                checked => checked,
            };
            checked.map_err(gone_if_failed)?;
        }
        Ok(are_unchanged)
    }

    /// The addresses of those rows that others hold against a lock of this kind, as the replicas that were read know it. It may
    /// miss some. So it ignores a node that fails, which the attempt to lock the rows reports.
    ///
    /// # Errors
    /// The rows are too many for one message.
    #[boxed]
    pub async fn held(&mut self, table: &TableDef, rows: &Addresses, kind: WriteKind) -> Result<Vec<(i64, i64, i64)>> {
        let mut writes = rows.writes(&table.layout(), kind)?;
        self.staging.attach_shortcuts(&mut writes);
        let (mut read, mut by_node) = (self.chunks_of(table, &writes), BTreeMap::<NodeName, Vec<ChunkWrite>>::new());
        for write in writes {
            if let Some((_, node)) = read.remove(&write.chunk) {
                by_node.entry(node).or_default().push(write);
            }
        }
        let mut held = Vec::new();
        for (node, writes) in by_node {
            let Ok(link) = self.cluster.nodes.link(&node) else { continue };
            held.extend(link.held(self.id, writes).await.unwrap_or_default());
        }
        Ok(held)
    }

    /// An address means something only to the replica that was read. The others get what that one says of the row.
    async fn claims(&mut self, table: &TableDef, rows: &Addresses, kind: WriteKind) -> Result<Vec<Block>> {
        // A successor would lack the values of columns that the statement does not know.
        if self.view.table_by_id(table.id).is_some_and(|now| now.next_column > table.next_column) {
            return Err(redefined(&table.name));
        }
        self.follow_replicas().await?;
        let mut blocks = Blocks::default();
        if kind == WriteKind::Delete && !self.watches.is_empty() {
            Box::pin(self.tell_watches(table, rows)).await?;
        }
        let mut to_identify = BTreeMap::<NodeName, (Vec<Arc<ChunkDef>>, Vec<ChunkWrite>)>::new();
        let times = if self.has_aggregates(table) { rows.times_by_replica() } else { BTreeMap::new() };
        let writes = rows.writes(&table.layout(), kind)?;
        let mut read = self.chunks_of(table, &writes);
        for mut write in writes {
            let (chunk, read_at) = read.remove(&write.chunk).ok_or_else(replica_gone)?;
            if chunk.table != table.id {
                write.layout = self.view.table_by_id(chunk.table).ok_or_else(replica_gone)?.layout();
            }
            let held = self.touch(&chunk)?;
            if kind == WriteKind::Delete {
                self.note_effect(chunk.table, Effect::Removal);
            }
            if kind == WriteKind::Delete && table.hypertable.is_none() && !rows.keeps_keys {
                self.own_keys.note_removal(chunk.table);
            }
            if kind == WriteKind::Delete && table.hypertable.is_some() && !Bug::RemovalsUnmarked.is_on() {
                self.note_written(&chunk, times.get(&write.chunk).map(Vec::as_slice));
            }
            match &held.replicas[..] {
                [only] if only.id == write.chunk => blocks.add(&held, 0, &read_at, write),
                _ => to_identify.entry(read_at).or_default().extend([(held, write)]),
            }
        }
        for (node, (chunks, mut writes)) in to_identify {
            self.staging.attach_shortcuts(&mut writes);
            let bodies = self.cluster.nodes.link(&node)?.identify(self.id, writes.clone()).await;
            let bodies = bodies.map_err(gone_if_failed)?;
            for ((held, write), identities) in chunks.iter().zip(writes).zip(bodies) {
                for (rank, replica) in held.replicas.iter().enumerate() {
                    let body = if replica.id == write.chunk { write.body.clone() } else { identities.clone() };
                    blocks.add(held, rank, &replica.node, ChunkWrite { chunk: replica.id, body, ..write.clone() });
                }
            }
        }
        Ok(blocks.finish())
    }

    /// The chunk that each write's replica belongs to, or did when the statement began, and the replica's node.
    pub(crate) fn chunks_of(
        &self,
        table: &TableDef,
        writes: &[ChunkWrite],
    ) -> BTreeMap<ReplicaId, (Arc<ChunkDef>, NodeName)> {
        let find = |id: ReplicaId| {
            [&self.view, &self.followed].into_iter().find_map(|catalog| {
                let chunk = catalog
                    .chunk_of_replica(id)
                    .filter(|chunk| catalog.ancestors(chunk.table).any(|it| it.id == table.id))?;
                Some((id, (Arc::clone(chunk), chunk.replica(id)?.node.clone())))
            })
        };
        writes.iter().filter_map(|write| find(write.chunk)).collect()
    }

    async fn send_claims(&mut self, claims: Vec<Block>) -> Result<()> {
        let several = claims.len() > 1;
        for block in claims {
            self.staging.send(self.cluster.nodes.link(&block.node)?, block).await?;
            if several {
                self.staging.flush().await?;
            }
        }
        self.check_holders()
    }

    /// Adds a chunk for this range of time, with the age and the mark of the `former` one. The hypertable has no space dimension,
    /// the caller has excluded its other writers, and rows must follow.
    ///
    /// # Errors
    /// `40001` if the range is not free; as `write` if no node can take the chunk.
    #[boxed]
    pub async fn add_successor(&mut self, table: &TableDef, time: proto::TimeRange, former: &ChunkDef) -> Result<()> {
        self.follow_replicas().await?;
        let placed = self.private_chunk(table, (time.start(), proto::slots::NULL_SLOT), former.created_us)?;
        let chunk = Arc::new(ChunkDef { time, compressed: former.compressed, ..placed });
        self.rewrites.successors.insert(chunk.id);
        self.touch(&chunk)?;
        self.change(CatalogChange::AddChunk(chunk))
    }

    /// Notes that the chunk is written to, and against which keys its rows are checked. Gives it with the replicas to write to.
    pub(crate) fn touch(&mut self, chunk: &Arc<ChunkDef>) -> Result<Arc<ChunkDef>> {
        let sub = self.staging.sub();
        if !self.touched.contains_key(&chunk.id) {
            if self.touched.len() == CHUNKS_MAX && self.restored().is_none() {
                let text = format!("a transaction cannot write to more than {CHUNKS_MAX} chunks");
                let hint = "Use a longer chunk time interval, or several transactions.";
                return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text).hint(hint));
            }
            self.check_not_dropped(chunk)?;
            if self.first_snapshot.is_none() {
                self.announce();
                self.first_snapshot = Some(Arc::clone(self.snapshot()));
            }
            self.set_holders(self.first_holders(chunk));
        }
        if let Some(table) = self.base.table_by_id(chunk.table) {
            self.keys.entry(chunk.table).or_insert_with(|| {
                self.journal.push(sub, Noted::Keys(chunk.table));
                table.keys.clone()
            });
        }
        Ok(Arc::clone(&self.touched[&chunk.id]))
    }

    /// The snapshot still shows the rows of a chunk that was dropped since, but they must not be locked or count as duplicates.
    fn check_not_dropped(&self, chunk: &ChunkDef) -> Result<()> {
        let has_chunk = |catalog: &CatalogState| catalog.chunks(chunk.table).contains(chunk);
        let newest = self.cluster.catalog();
        if Arc::ptr_eq(&newest, &self.base) || has_chunk(&newest) || !has_chunk(&self.base) {
            return Ok(());
        }
        Err(Error::new(
            SqlState::SERIALIZATION_FAILURE,
            "could not serialize access due to a concurrent drop of chunks",
        ))
    }
}

/// For a statement that was planned for the table as it was before.
pub fn redefined(table: &str) -> Error {
    let text = format!("could not serialize access due to a concurrent change of table \"{table}\"");
    Error::new(SqlState::SERIALIZATION_FAILURE, text).hint("The transaction might succeed if retried.")
}

/// For an error of the replica that was read.
fn gone_if_failed(error: Error) -> Error {
    if is_node_failure(&error) { replica_gone().detail(error.message) } else { error }
}

/// The statement can run again, and reads another one then.
fn replica_gone() -> Error {
    let text = "could not serialize access: the replica that was read has moved or is not available";
    Error::new(SqlState::SERIALIZATION_FAILURE, text).reaction(Reaction::Abort)
}
