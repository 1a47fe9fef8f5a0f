//! The chunks that a transaction's rows go to. Those that are missing are listed, fetched from the leader in one
//! round trip, and added to the transaction's catalog. Then the rows are routed again.

use super::journal::Noted;
use super::state::Transaction;
use crate::ingest::{missing_chunks, route};
use arrow::array::RecordBatch;
use catalog::{CatalogChange, Placement};
use cluster::errors::wrong_answer;
use cluster::leader::{Answer, IdKind, Notice, Request, Sites};
use cluster::placement::{Site, plan_chunk};
use definitions::{ChunkDef, TableDef};
use futures::future::join_all;
use proto::failpoint::Bug;
use proto::{ChunkId, Error, NodeName, Result, Slot, TableId};
use std::sync::Arc;

/// About how many columns and chunks the requests of one round trip describe.
const ASKED_MAX: usize = 8192;

/// The rows of each chunk of a table, with the chunk as `touch` gives it.
type Routed = Vec<(Arc<ChunkDef>, RecordBatch)>;

impl Transaction {
    pub(crate) async fn route(&mut self, batches: &[(&TableDef, &RecordBatch)]) -> Result<Vec<Routed>> {
        let mut all = Vec::with_capacity(batches.len());
        while let Some(&(table, batch)) = batches.get(all.len()) {
            let mut is_missing = false;
            let routed = route(table, batch.clone(), &mut |time, slot| {
                let chunk = self.view.chunks(table.id).find(time, slot).cloned();
                is_missing = chunk.is_none();
                self.touch(&chunk.ok_or_else(|| Error::internal("a row has no chunk"))?)
            });
            if is_missing {
                Box::pin(self.add_missing_chunks(&batches[all.len()..])).await?;
            } else {
                all.push(routed?);
            }
        }
        Ok(all)
    }

    /// Adds chunks for the first batch, and for as many others as one round trip serves.
    async fn add_missing_chunks(&mut self, batches: &[(&TableDef, &RecordBatch)]) -> Result<()> {
        self.announce();
        let (mut asked, mut asked_count) = (Vec::new(), 0);
        for &(table, batch) in batches {
            let points = missing_chunks(table, batch, self.view.chunks(table.id))?;
            if points.is_empty() {
                continue;
            }
            asked_count += table.columns.len() + points.len();
            if self.has_truncated(table.id) && !Bug::TruncateSharesChunks.is_on() {
                points.into_iter().try_for_each(|point| self.add_private_chunk(table, point))?;
            } else {
                asked.push((table, points));
            }
            if asked_count >= ASKED_MAX {
                break;
            }
        }
        let mut calls = Vec::new();
        for &(table, ref points) in &asked {
            let (Placement { nodes, factor }, left_out) =
                (self.view.placement(table), self.staging.left_out().keys().cloned().collect());
            let sites = Box::new(Sites { table: table.clone(), nodes, factor, left_out, points: points.clone() });
            calls.push(Request::NewChunks { txn: self.id.number, sites });
        }
        // They leave together only if they are all made first.
        let calls = calls.into_iter().map(|request| self.cluster.leader.call(request)).collect::<Vec<_>>();
        let (answers, mut outcome) = (join_all(calls).await, Ok(()));
        // Even after an error, each chunk that the leader has given is either noted or released.
        for ((table, points), answer) in asked.into_iter().zip(answers) {
            outcome = outcome.and(answer.and_then(|answer| self.add_chunks(table, points, answer)));
        }
        outcome
    }

    /// On return there is a chunk at each of these times and slots.
    fn add_chunks(&mut self, table: &TableDef, points: Vec<(i64, Slot)>, answer: Answer) -> Result<()> {
        let Answer::Chunks(chunks) = answer else { return Err(wrong_answer()) };
        let mut unused = chunks.iter().map(|chunk| (table.id, chunk.id)).collect::<Vec<_>>();
        let added = points.into_iter().zip(chunks).try_for_each(|(point, chunk)| self.add_chunk(table, point, chunk));
        unused.retain(|chunk| !self.shared.contains(chunk));
        self.release_chunks(unused);
        added
    }

    fn add_chunk(&mut self, table: &TableDef, point: (i64, Slot), chunk: Arc<ChunkDef>) -> Result<()> {
        if self.view.chunks(table.id).find(point.0, point.1).is_some() {
            return Ok(());
        }
        // What this transaction has dropped must not come back through its own later rows.
        if self.base.chunks(table.id).contains(&chunk)
            || self.touched.contains_key(&chunk.id)
            || chunk.replicas.iter().any(|replica| self.view.is_garbage(replica))
        {
            return self.add_private_chunk(table, point);
        }
        if self.shared.insert((table.id, chunk.id)) {
            self.journal.push(self.staging.sub(), Noted::Shared(table.id, chunk.id));
        }
        self.touch(&chunk)?;
        self.change(CatalogChange::AddChunk(chunk))
    }

    /// Its commit then discards every chunk that others have added to the table by that time, so it must share none with them.
    fn has_truncated(&self, table: TableId) -> bool {
        // The partials of an aggregate go with the rows of its hypertable.
        let source = self.view.aggregate_in(table).map_or(table, |aggregate| aggregate.hypertable);
        self.changes.iter().any(|change| match change {
            CatalogChange::Truncate(other) => *other == table || self.view.ancestors(source).any(|it| it.id == *other),
            _ => false,
        })
    }

    fn add_private_chunk(&mut self, table: &TableDef, point: (i64, Slot)) -> Result<()> {
        if self.view.chunks(table.id).find(point.0, point.1).is_some() {
            return Ok(());
        }
        let chunk = Arc::new(self.private_chunk(table, point, self.cluster.clock.now_us())?);
        self.touch(&chunk)?;
        self.change(CatalogChange::AddChunk(chunk))
    }

    /// Plans a chunk that nobody else may use.
    pub(crate) fn private_chunk(
        &mut self,
        table: &TableDef,
        (time, slot): (i64, Slot),
        now_us: i64,
    ) -> Result<ChunkDef> {
        let is_up = &|node: &NodeName| self.can_write_to(node);
        let (placement, servers) = (self.view.placement(table), self.view.servers());
        let site = Site { table, placement: &placement, servers, time, slot, now_us, is_up };
        let id = ChunkId(self.cluster.try_new_id(IdKind::Chunk)?);
        let chunk = plan_chunk(&site, id, &[self.view.chunks(table.id)], || self.cluster.new_replica_id())?;
        // No rows may be staged under placeholder ids.
        self.cluster.check()?;
        self.private.insert(id);
        self.journal.push(self.staging.sub(), Noted::Private(id));
        Ok(chunk)
    }

    pub(crate) fn release_chunks(&self, chunks: Vec<(TableId, ChunkId)>) {
        if !chunks.is_empty() {
            self.cluster.leader.notify(Notice::ReleaseChunks { txn: self.id.number, chunks });
        }
    }
}
