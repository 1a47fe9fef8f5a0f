//! The writes that routines have reached and not run yet. They form one batch for each table (`statements::gathered`).
//!
//! Invariants
//! - The writes of different batches commute, so the batches may run one after the other.
//! - If a batch fails, all are rolled back, and all writes run one by one in the order in which they were reached. So the first
//!   error is that of the first write that fails, and the notices after that write are not sent.

use super::batchable::Batchable;
use super::statement::{Statement, begin};
use crate::session::Session;
use crate::statements::gathered::{Batch, Gathered};
use catalog::{CatalogState, FunctionDef};
use datafusion::scalar::ScalarValue;
use proto::Result;
use std::sync::Arc;
use tree::Function;

/// Each has the limits of a batch.
const TABLES_MAX: usize = 8;

#[derive(Default)]
pub struct GatheredWrites {
    tables: Vec<TableWrites>,
    count: usize,
}

#[derive(Default)]
struct TableWrites {
    batch: Batch,
    /// One for each plan of the batch.
    writes: Vec<Arc<Batchable>>,
    /// One for each statement of the batch, with its number among those of all batches.
    origins: Vec<(usize, Origin)>,
}

/// Where a write was reached.
pub struct Origin {
    /// It has exactly one.
    pub statements: Arc<[Statement]>,
    pub routine: Option<Arc<FunctionDef>>,
    /// How many notices the client had before it.
    pub notices_count: usize,
}

impl GatheredWrites {
    pub fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    /// Whether the write can be added without running the others first.
    pub fn admits(&self, write: &Batchable, catalog: &CatalogState) -> bool {
        let own = self.position(write);
        let has_room = own.map_or(self.tables.len() < TABLES_MAX, |at| !self.tables[at].batch.is_full());
        let others = self.tables.iter().enumerate().filter(|(at, _)| Some(*at) != own);
        has_room && others.flat_map(|(_, table)| &table.writes).all(|other| write.commutes_with(other, catalog))
    }

    /// As [`Batchable::may_follow`], for all.
    pub fn may_follow(&self, function: &Function) -> bool {
        self.tables.iter().flat_map(|table| &table.writes).all(|write| write.may_follow(function))
    }

    fn position(&self, write: &Batchable) -> Option<usize> {
        self.tables.iter().position(|table| table.writes[0].shares_batch_with(write))
    }

    /// The write is admitted. `values` are those of its variables.
    pub fn push(&mut self, write: &Arc<Batchable>, values: Vec<ScalarValue>, origin: Origin) {
        let at = self.position(write).unwrap_or_else(|| {
            self.tables.push(TableWrites::default());
            self.tables.len() - 1
        });
        let table = &mut self.tables[at];
        if !table.batch.has_plan(&write.plan) {
            table.writes.push(Arc::clone(write));
        }
        table.batch.push(&write.prepared, &write.plan, &write.parsed, values);
        table.origins.push((self.count, origin));
        self.count += 1;
    }

    /// Returns how many rows the last one has changed.
    ///
    /// # Errors
    /// Of the first write that fails. `blamed` is then its routine.
    pub async fn run(mut self, session: &mut Session, blamed: &mut Option<Arc<FunctionDef>>) -> Result<u64> {
        if self.tables.iter().any(|table| table.batch.saves_time())
            && let Some(rows_count) = Box::pin(self.run_together(session)).await?
        {
            return Ok(rows_count);
        }
        let mut all = Vec::with_capacity(self.count);
        for TableWrites { batch, writes, origins } in self.tables {
            for (statement, (number, origin)) in batch.statements.into_iter().zip(origins) {
                all.push((number, origin, Arc::clone(&writes[statement.plan].variables), statement));
            }
        }
        all.sort_by_key(|(number, ..)| *number);
        let mut rows_count = 0;
        for (_, origin, variables, Gathered { params, rows, .. }) in all {
            session.writes.computed = rows;
            let answer = origin.statements[0].run_keeping(session, &variables, params, 0).await;
            session.writes.computed = None;
            if answer.is_err() {
                session.client.notices.truncate(origin.notices_count);
                *blamed = origin.routine;
            }
            rows_count = answer?.touched;
        }
        Ok(rows_count)
    }

    /// `None`: nothing is written.
    async fn run_together(&mut self, session: &mut Session) -> Result<Option<u64>> {
        let may_read = self.tables.iter().any(|table| !table.writes[0].plan.only_inserts_values());
        begin(&mut session.txn, &mut session.nesting, &self.tables[0].writes[0].parsed, may_read).await?;
        for TableWrites { batch, writes, .. } in &mut self.tables {
            // The writes of a table that was redefined meanwhile may no longer commute with the others.
            if !session.lock_and_renew(batch).await? || !writes.iter().all(|write| batch.has_plan(&write.plan)) {
                return Ok(None);
            }
        }
        // The last write decides the row count, and what `lastval` gives.
        self.tables.sort_by_key(|table| table.origins.last().map(|(number, _)| *number));
        let mut batches = self.tables.iter_mut().map(|table| &mut table.batch).collect::<Vec<_>>();
        let outcomes = session.try_batches(&mut batches).await?;
        Ok(outcomes.and_then(|outcomes| outcomes.last().map(|(rows_count, _)| *rows_count)))
    }
}
