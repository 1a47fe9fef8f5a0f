//! Executions of one write that wait to run together, and how they run. They come from a pipeline, from the sessions of a group, or
//! from a routine.
//!
//! Invariants
//! - Gathering a statement has no effect. Rights, locks and the snapshot are those of the time when the batch runs.
//! - A batch waits for no row. It would take rows in another order than its author has chosen, and could cause a deadlock.
//! - The rows of an INSERT are computed once, so a statement that runs again draws no second number from a sequence. Only
//!   single rows that are computed together, a column at a time, are computed again if a value fails that is not immutable.

use super::cache::parsed_of;
use super::plan::Plan;
use crate::session::Session;
use crate::state::Start;
use cluster::locks::Mode;
use datafusion::scalar::ScalarValue;
use proto::footprint::array_bytes;
use proto::{Result, SqlState};
use service::{Outcome, Prepared, Statement};
use std::collections::VecDeque;
use std::sync::Arc;
use syntax::Parsed;
use write::{ComputedRows, Executions, ProposedRows, WritePlan};

/// Fewer statements find their rows quicker by key than by a join.
pub const JOINED_STATEMENTS_MIN: usize = 4;
const STATEMENTS_MAX: usize = 8192;
/// Of their texts and parameters.
const BYTES_MAX: usize = 8 << 20;
const PLANS_MAX: usize = 32;

/// The statements that were gathered and are not answered yet.
#[derive(Default)]
pub struct Batch {
    pub statements: VecDeque<Gathered>,
    pub plans: Vec<(Arc<WritePlan>, Arc<Parsed>)>,
    pub bytes: usize,
    pub runs_one_by_one: bool,
}

pub struct Gathered {
    pub prepared: Prepared,
    pub params: Vec<ScalarValue>,
    /// The position of its plan.
    pub plan: usize,
    pub rows: Option<ComputedRows>,
}

impl Gathered {
    /// Those of the plan's parameters.
    pub fn values(&self) -> &[ScalarValue] {
        if let Some(Plan::Shared { values, .. }) = Plan::of(&self.prepared) { values } else { &self.params }
    }
}

impl Batch {
    pub fn is_empty(&self) -> bool {
        self.statements.is_empty()
    }

    /// Whether the statement is one of these, perhaps with other constants.
    pub fn has_shape_of(&self, statement: &Statement) -> bool {
        self.statements.front().is_some_and(|first| first.prepared.statement.text == statement.text)
            || parsed_of(statement).is_some_and(|own| self.plans.iter().any(|(_, parsed)| Arc::ptr_eq(parsed, &own)))
    }

    pub fn is_full(&self) -> bool {
        self.statements.len() >= STATEMENTS_MAX || self.bytes >= BYTES_MAX || self.plans.len() >= PLANS_MAX
    }

    pub fn has_plan(&self, plan: &Arc<WritePlan>) -> bool {
        self.position(plan).is_some()
    }

    fn position(&self, plan: &Arc<WritePlan>) -> Option<usize> {
        self.plans.iter().position(|(known, _)| Arc::ptr_eq(known, plan))
    }

    /// A further plan must treat its rows as the first one does.
    pub fn push(&mut self, prepared: &Prepared, plan: &Arc<WritePlan>, parsed: &Arc<Parsed>, params: Vec<ScalarValue>) {
        let plan = self.position(plan).unwrap_or_else(|| {
            self.plans.push((Arc::clone(plan), Arc::clone(parsed)));
            self.plans.len() - 1
        });
        self.bytes += prepared.statement.text.len() + params.iter().map(value_bytes).sum::<usize>();
        self.statements.push_back(Gathered { prepared: prepared.clone(), params, plan, rows: None });
    }

    /// Whether it has enough statements to be quicker than they are one by one.
    pub fn saves_time(&self) -> bool {
        let only_inserts = self.plans.first().is_some_and(|(plan, _)| plan.only_inserts_values());
        self.statements.len() >= if only_inserts { 2 } else { JOINED_STATEMENTS_MIN }
    }

    /// Gives each statement the rows that were computed for it.
    fn keep_rows(&mut self, proposed: &ProposedRows) {
        for (at, statement) in self.statements.iter_mut().enumerate() {
            statement.rows = proposed.of_statement(at).map(|rows| ComputedRows::new(&self.plans[0].0, rows));
        }
    }
}

/// A record or an array may be a slice of many rows, all of which `ScalarValue::size` would count.
fn value_bytes(value: &ScalarValue) -> usize {
    match value {
        ScalarValue::Struct(record) => size_of::<ScalarValue>() + array_bytes(&**record),
        ScalarValue::List(array) => size_of::<ScalarValue>() + array_bytes(&**array),
        other => other.size(),
    }
}

impl Session {
    /// Writes batches that have passed [`Session::lock_and_renew`], one after the other, and returns the outcomes of the last one.
    /// `None`: all are rolled back, and their statements are to run one by one.
    ///
    /// # Errors
    /// Of earlier statements whose rows are still on their way, and of the rollback.
    pub async fn try_batches(&mut self, batches: &mut [&mut Batch]) -> Result<Option<Vec<(u64, Outcome)>>> {
        let start = Start::from_here(&mut self.txn, &self.client, &self.nesting, false).await?;
        let (transaction, mut all_proposed, mut written) = (self.txn.handle(), Vec::new(), Ok(Vec::new()));
        transaction.lock().await.set_waiting(false);
        for batch in batches.iter_mut() {
            let mut proposed = None;
            written = self.write_batch(batch, &mut proposed).await;
            all_proposed.push(proposed);
            if written.is_err() {
                break;
            }
        }
        transaction.lock().await.set_waiting(true);
        let error = match written {
            Ok(outcomes) => return Ok(Some(outcomes)),
            Err(error) => error,
        };
        proto::mark!("retry: a batch runs one by one");
        debug_assert!(error.code != SqlState::INTERNAL_ERROR, "{error}");
        self.writes.pending_keys.lock().forget_statement();
        self.writes.fired.lock().clear();
        start.roll_back(&mut self.txn, &mut self.client).await.map_err(|_| error)?;
        for (batch, proposed) in batches.iter_mut().zip(all_proposed) {
            if let Some(proposed) = proposed {
                batch.keep_rows(&proposed);
            }
        }
        Ok(None)
    }

    /// Returns whether the session may run all plans, which are then current. Otherwise the first statement finds out why not.
    pub async fn lock_and_renew(&mut self, batch: &mut Batch) -> Result<bool> {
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
    pub async fn write_batch(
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
        write::run_deferred_checks(self, false).await.map(|()| outcomes)
    }
}
