//! Executions of one statement that a client has sent without waiting for their answers. They run as a batch
//! (`statements::gathered`), so they cost the messages of one. If that fails they run one by one, each with its own tag or error.

use super::measure::Measure;
use crate::audited::audit_statement;
use crate::session::Session;
use crate::statements::gathered::{Batch, Gathered};
use crate::statements::plan::write_of;
use datafusion::scalar::ScalarValue;
use proto::{Result, Shortcut};
use registry::failover::unless_ended;
use service::{Outcome, Prepared};
use std::sync::Arc;
use write::Batching;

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
        let fits = batch.has_plan(plan)
            || batch.statements.front().is_none_or(|first| {
                first.prepared.statement.text == prepared.statement.text
                    && [&batch.plans[0].0, plan].iter().all(|plan| plan.batching == Some(Batching::Rows))
            });
        if !fits || batch.is_full() {
            return false;
        }
        batch.push(prepared, plan, &parsed, params.to_vec());
        true
    }

    /// As `SqlSession::run_gathered`.
    pub(super) async fn run_batch(&mut self) -> Result<Vec<Outcome>> {
        let mut batch = std::mem::take(&mut self.protocol.batch);
        let Some((plan, _)) = batch.plans.first() else { return Ok(Vec::new()) };
        if !batch.runs_one_by_one && batch.saves_time() {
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
        let measure = Measure::start(&self.server);
        if !self.lock_and_renew(batch).await? {
            return Ok(None);
        }
        let Some(written) = self.try_batches(&mut [&mut *batch]).await? else { return Ok(None) };
        let (counts, outcomes): (Vec<u64>, Vec<Outcome>) = written.into_iter().unzip();
        for statement in &batch.statements {
            audit_statement(&self.txn, &parsed.statement, statement.prepared.statement.shown());
        }
        let tag = batch.plans[0].0.tag(counts.iter().sum());
        measure.of_batch(&tag, counts.len() as u32);
        execution.finish_batch(counts.len() as u64, &tag);
        Ok(Some(outcomes))
    }
}
