//! Executions of one statement that a client has sent without waiting for their answers. They run as a single write, so they cost
//! the messages of one. If that fails, it is rolled back and they run one by one, each with its own tag or error.
//!
//! Invariants
//! - Gathering a statement has no effect. Rights, locks and the snapshot are those of the time when the batch runs.
//! - A batch waits for no row. It would take rows in another order than its client has chosen, and could cause a deadlock.
//! - The rows of an INSERT are computed once, so a statement that runs again draws no second number from a sequence. Only
//!   single rows that are computed together, a column at a time, are computed again if a value fails that is not immutable.

use super::measure::Measure;
use crate::audited::audit_statement;
use crate::session::Session;
use crate::state::Start;
use crate::statements::gathered::{Batch, Gathered};
use crate::statements::plan::{Plan, write_of};
use cluster::locks::Mode;
use datafusion::scalar::ScalarValue;
use proto::{Result, Shortcut, SqlState};
use registry::failover::unless_ended;
use service::{Outcome, Prepared};
use std::sync::Arc;
use write::{ComputedRows, Executions, ProposedRows};

/// Fewer statements find their rows quicker by key than by a join.
pub(super) const JOINED_STATEMENTS_MIN: usize = 4;

impl Session {
    /// As `SqlSession::gather`.
    pub(super) fn add_to_batch(&mut self, prepared: &Prepared, params: &[ScalarValue]) -> bool {
        let Some((plan, parsed)) = write_of(prepared) else { return false };
        // Cursors follow each change of their rows.
        let applies = plan.batching.is_some() && (self.cursors.is_empty() || plan.only_inserts_values());
        if !self.txn.variables.shortcuts().takes(Shortcut::PipelinedInserts, applies) {
            return false;
        }
        let batch = &mut self.protocol.batch;
        let Some(plan) = batch.admit(prepared, plan, parsed) else { return false };
        batch.bytes += prepared.statement.text.len() + params.iter().map(ScalarValue::size).sum::<usize>();
        batch.statements.push_back(Gathered { prepared: prepared.clone(), params: params.to_vec(), plan, rows: None });
        true
    }

    /// As `SqlSession::run_gathered`.
    pub(super) async fn run_batch(&mut self) -> Result<Vec<Outcome>> {
        let mut batch = std::mem::take(&mut self.protocol.batch);
        let Some((plan, _)) = batch.plans.first() else { return Ok(Vec::new()) };
        let statements_min = if plan.only_inserts_values() { 2 } else { JOINED_STATEMENTS_MIN };
        if !batch.runs_one_by_one && batch.statements.len() >= statements_min {
            self.txn.catch_up_to_write(&self.client, &mut self.writes, plan.table().id).await?;
            let cluster = Arc::clone(&self.txn.cluster);
            if let Some(outcomes) = unless_ended(&cluster, Box::pin(self.run_together(&mut batch))).await? {
                return Ok(outcomes);
            }
        }
        let Gathered { prepared, params, rows, .. } = batch.statements.pop_front().expect("a plan has a statement");
        self.writes.computed = rows;
        let outcome = self.execute_with_failover(&prepared, params).await?;
        self.writes.computed = None;
        if !batch.is_empty() {
            self.protocol.batch = Batch { runs_one_by_one: true, ..batch };
        }
        Ok(vec![outcome])
    }

    /// `None`: nothing is written.
    ///
    /// # Errors
    /// Those that the first statement would have before it writes, and those of the rollback.
    async fn run_together(&mut self, batch: &mut Batch) -> Result<Option<Vec<Outcome>>> {
        let (first, parsed) = (batch.statements[0].prepared.clone(), Arc::clone(&batch.plans[0].1));
        self.enter();
        self.begin_statement(&first, &parsed).await?;
        let execution = self.client.start_command(&self.txn, &parsed.statement, &first);
        let measure = Measure::start(&self.server, self.txn.pid, first.statement.shown());
        if !self.lock_and_renew(batch).await? {
            return Ok(None);
        }
        let start = Start::from_here(&mut self.txn, &self.client, &self.nesting, false).await?;
        let (transaction, mut proposed) = (self.txn.handle(), None);
        transaction.lock().await.set_waiting(false);
        let written = self.write_batch(batch, &mut proposed).await;
        transaction.lock().await.set_waiting(true);
        let plan = &batch.plans[0].0;
        let (counts, outcomes): (Vec<u64>, Vec<Outcome>) = match written {
            Ok(written) => written.into_iter().unzip(),
            Err(error) => {
                proto::mark!("retry: a batch runs one by one");
                debug_assert!(error.code != SqlState::INTERNAL_ERROR, "{error}");
                self.writes.pending_keys.lock().forget_statement();
                start.roll_back(&mut self.txn, &mut self.client).await.map_err(|_| error)?;
                for (at, statement) in batch.statements.iter_mut().enumerate() {
                    let rows = proposed.as_ref().and_then(|rows| rows.of_statement(at));
                    statement.rows = rows.map(|rows| ComputedRows::new(plan, rows));
                }
                return Ok(None);
            }
        };
        for statement in &batch.statements {
            audit_statement(&self.txn, &parsed.statement, statement.prepared.statement.shown());
        }
        let tag = plan.tag(counts.iter().sum());
        measure.of_batch(&tag, counts.len() as u32);
        execution.inspect(|execution| execution.finish_batch(counts.len() as u64, &tag));
        Ok(Some(outcomes))
    }

    /// Returns whether the session may run all plans, which are then current. Otherwise the first statement finds out why not.
    pub(super) async fn lock_and_renew(&mut self, batch: &mut Batch) -> Result<bool> {
        let first = Arc::clone(&batch.plans[0].0);
        if self.txn.check_writable(first.writing().command()).is_err()
            || first.target().check_rights(self).await.is_err()
        {
            return Ok(false);
        }
        self.txn.lock_for_rows(first.table(), Mode::RowExclusive).await?;
        for (at, (plan, parsed)) in batch.plans.iter_mut().enumerate() {
            let user = batch.statements.iter().find(|it| it.plan == at).and_then(|it| Plan::of(&it.prepared));
            if let Some(Plan::Shared { shape, .. }) = user
                && !shape.still_holds(self).await
            {
                return Ok(false);
            }
            if !write::is_current(self, plan).await {
                let Ok(renewed) = write::plan_again(self, &parsed.statement, plan).await else { return Ok(false) };
                *plan = Arc::new(renewed);
            }
            let is_alike = plan.batching == first.batching && plan.table().id == first.table().id;
            if !is_alike || plan.target().check_rights(self).await.is_err() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Stages the rows of all statements, which are `proposed` if they are known. Otherwise that is set once they are computed.
    pub(super) async fn write_batch(
        &mut self,
        batch: &mut Batch,
        proposed: &mut Option<ProposedRows>,
    ) -> Result<Vec<(u64, Outcome)>> {
        let mut all = Vec::new();
        for run in batch.statements.make_contiguous().chunk_by(|a, b| a.plan == b.plan) {
            let ((plan, parsed), params) = (&batch.plans[run[0].plan], run.iter().map(Gathered::values).collect());
            all.push(Executions { plan: Arc::clone(plan), statement: &parsed.statement, params });
        }
        if proposed.is_none() {
            *proposed = ProposedRows::of(self, &all).await?;
        }
        let mut plans = std::mem::take(&mut self.protocol.joined_plans);
        let outcomes = write::run_batch(self, &all, proposed.as_ref(), &mut plans).await;
        self.protocol.joined_plans = plans;
        let outcomes = outcomes?;
        write::check_pending(self, false).await.map(|()| outcomes)
    }
}
