//! Runs of an inner plan. A physical plan can be used for one run at a time: its operators and the results of its scalar
//! sub-queries are shared by all who execute it. So a run takes a plan, and gives it back when it has read it to its
//! end; one that is dropped on the way loses it, as tasks of it may still be at work. Who finds none makes another. Plans
//! with joins serve once.

use crate::outer::OuterRows;
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::execution::{SessionState, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execute_stream;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use functions::options::shortcuts;
use functions::raise;
use futures::StreamExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use proto::{Error, Shortcut, SqlState};
use semantics::plans::Plan;
use std::fmt;
use std::sync::Arc;

/// The planner's part in running an inner plan.
pub trait InnerPlans: Sync {
    /// Makes a plan that is ready to run. `plan` is optimised already.
    fn planned<'a>(&self, plan: &'a LogicalPlan, state: &'a SessionState) -> BoxFuture<'a, Result<Plan>>;

    /// Whether the plan can be run again when its operators are reset.
    fn is_reusable(&self, plan: &Plan) -> bool;
}

/// An optimised inner plan, and what is needed to make physical ones of it.
pub struct Inner {
    plan: LogicalPlan,
    state: SessionState,
    plans: &'static dyn InnerPlans,
}

impl Inner {
    pub fn new(plan: LogicalPlan, state: SessionState, plans: &'static dyn InnerPlans) -> Inner {
        Inner { plan, state, plans }
    }

    /// # Errors
    /// Of planning.
    pub async fn planned(&self) -> Result<Plan> {
        self.plans.planned(&self.plan, &self.state).await
    }
}

pub struct Runs {
    inner: Inner,
    /// Nobody uses these.
    idle: Mutex<Vec<Plan>>,
    /// For EXPLAIN.
    first: Plan,
}

impl fmt::Debug for Runs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Runs").field(&self.idle.lock().len()).finish()
    }
}

impl Runs {
    pub fn new(inner: Inner, first: Plan) -> Runs {
        Runs { inner, idle: Mutex::new(vec![Arc::clone(&first)]), first }
    }

    /// The plan that was made first.
    pub fn first(&self) -> Plan {
        Arc::clone(&self.first)
    }

    /// All rows of the inner plan for an outer row of `Apply` number `number`. `memory` grows by what they take.
    ///
    /// # Errors
    /// Of execution; 21000 for more than `rows_max` rows.
    pub async fn run(
        &self,
        context: &TaskContext,
        number: usize,
        row: RecordBatch,
        rows_max: Option<usize>,
        memory: &MemoryReservation,
    ) -> Result<RecordBatch> {
        let idle = self.idle.lock().pop();
        let plan = match idle {
            Some(plan) => plan,
            None => self.inner.planned().await?,
        };
        let (mut batches, mut rows) = (Vec::new(), 0);
        let mut stream = execute_stream(Arc::clone(&plan), OuterRows::with(context, number, row))?;
        while let Some(batch) = stream.next().await {
            let batch = batch?;
            rows += batch.num_rows();
            if rows_max.is_some_and(|most| rows > most) {
                let message = "more than one row returned by a subquery used as an expression";
                return Err(raise(Error::new(SqlState::CARDINALITY_VIOLATION, message)));
            }
            let batch = proto::footprint::detached(&batch).map_err(raise)?;
            memory.try_grow(batch.get_array_memory_size())?;
            batches.push(batch);
        }
        drop(stream);
        // What it holds, such as a join's table, goes now.
        let schema = plan.schema();
        if shortcuts(context.session_config().options())
            .takes(Shortcut::SubqueryCache, self.inner.plans.is_reusable(&plan))
        {
            self.idle.lock().push(reset_plan_states(plan)?);
        }
        // Whoever wants to end this has a chance here: a run over rows in memory never waits.
        tokio::task::yield_now().await;
        Ok(concat_batches(&schema, &batches)?)
    }
}
