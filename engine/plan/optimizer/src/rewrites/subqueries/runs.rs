//! Runs of an inner plan, for one outer row or for a batch. A physical plan serves one run at a time, because its operators have state.
//! A run for one row gives its plan back if it has read it to its end and the plan can be reset. All other plans serve once.

use crate::rewrites::fallback::give_up_if_internal;
use crate::rewrites::subqueries::batch::{self, BatchPlan};
use crate::rewrites::subqueries::node::Apply;
use crate::rewrites::subqueries::outer::OuterRows;
use crate::rewrites::subqueries::pace::Pace;
use crate::rewrites::subqueries::tables::TableOf;
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::execution::{SessionState, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execute_stream;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use datafusion::physical_plan::metrics::Count;
use functions::error::from_datafusion;
use functions::options::shortcuts;
use functions::raise;
use futures::StreamExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use proto::{Error, Shortcut, SqlState};
use resources::cooperative::Scheduling;
use resources::memo::Part;
use semantics::plans::Plan;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The planner's part in running an inner plan.
pub trait InnerPlans: Sync {
    /// Makes a plan that is ready to run. `plan` is optimised already. The plan for a batch runs only once.
    fn planned<'a>(
        &self,
        plan: &'a LogicalPlan,
        state: &'a SessionState,
        is_for_batch: bool,
    ) -> BoxFuture<'a, Result<Plan>>;

    /// The estimated rows of the largest scan in a plan with joins, or 0 if nothing is known.
    fn largest_scan<'a>(&self, plan: &'a LogicalPlan, state: &'a SessionState) -> BoxFuture<'a, usize>;

    /// Whether the plan can be run again when its operators are reset.
    fn is_reusable(&self, plan: &Plan) -> bool;

    fn table_of(&self) -> TableOf;
}

/// An optimised inner plan, with what all executions of its `Apply` share.
pub struct Inner {
    plan: LogicalPlan,
    state: SessionState,
    plans: &'static dyn InnerPlans,
    number: usize,
    is_scalar: bool,
    /// The plan for one row that was made first, for EXPLAIN.
    pub first: Plan,
    idle: Mutex<Option<Plan>>,
    /// It is made for the first batch.
    batch: OnceLock<Option<BatchPlan>>,
    pace: Mutex<Pace>,
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Inner").field(&self.number).finish()
    }
}

impl Inner {
    pub fn new(
        apply: &Apply,
        plan: LogicalPlan,
        first: Plan,
        state: SessionState,
        plans: &'static dyn InnerPlans,
    ) -> Inner {
        let (number, is_scalar, idle) = (apply.number, apply.kind.is_scalar(), Mutex::new(Some(Arc::clone(&first))));
        let (batch, pace) = (OnceLock::new(), Mutex::new(Pace::START));
        Inner { plan, state, plans, number, is_scalar, first, idle, batch, pace }
    }

    /// How many outer rows the next run should take.
    pub fn rows_wanted(&self) -> usize {
        let is_allowed = shortcuts(self.state.config_options()).allows(Shortcut::SubqueryBatches);
        if is_allowed && !matches!(self.batch.get(), Some(None)) { self.pace.lock().rows() } else { 1 }
    }

    fn batch_plan(&self, outer: &RecordBatch) -> Result<Option<&BatchPlan>> {
        let (row, mut given_up) = ((self.number, outer.schema_ref().as_ref()), Ok(()));
        let plan = || {
            let made = BatchPlan::new(&self.plan, row, self.is_scalar, &self.state, self.plans.table_of());
            made.map_err(|error| given_up = give_up_if_internal("planning a batch", from_datafusion(error))).ok()
        };
        let plan = || shortcuts(self.state.config_options()).attempt(Shortcut::SubqueryBatches, plan);
        let plan = self.batch.get_or_init(|| tree::stack::with_large_stack(plan)).as_ref();
        given_up.map(|()| plan)
    }
}

/// What one execution lends to its runs.
pub struct Run<'a> {
    pub inner: &'a Inner,
    pub context: &'a Arc<TaskContext>,
    /// It grows by the rows that are found.
    pub memory: &'a MemoryReservation,
    pub runs_count: &'a Count,
    pub given_up_count: &'a Count,
}

/// A run fails if it yields more.
pub struct Bounds {
    pub rows_max: usize,
    pub bytes_max: usize,
}

impl Run<'_> {
    /// All rows of the inner plan for one outer row.
    ///
    /// # Errors
    /// Of execution; 21000 for a second row where a value is wanted.
    pub async fn single(&self, row: RecordBatch) -> Result<Part> {
        let (inner, started) = (self.inner, self.elapsed());
        self.runs_count.add(1);
        let idle = inner.idle.lock().take();
        let plan = match idle {
            Some(plan) => plan,
            None => inner.plans.planned(&inner.plan, &inner.state, false).await?,
        };
        let bounds = Bounds { rows_max: if inner.is_scalar { 1 } else { usize::MAX }, bytes_max: usize::MAX };
        let rows = self.collected(&plan, OuterRows::with(self.context, inner.number, row), bounds).await?;
        if shortcuts(inner.state.config_options()).takes(Shortcut::SubqueryCache, inner.plans.is_reusable(&plan)) {
            *inner.idle.lock() = Some(reset_plan_states(plan)?);
        }
        inner.pace.lock().ran_alone(self.elapsed().saturating_sub(started));
        Ok(Part::whole(rows))
    }

    /// The same for several rows. With `None`, they have to be asked for again, and [`Inner::rows_wanted`] is then 1.
    ///
    /// # Errors
    /// Only those that end the statement whatever its rows are, such as a lost node. Under test, also internal ones.
    pub async fn batch(&self, outer: &RecordBatch) -> Result<Option<Vec<Part>>> {
        let (count, pace) = (outer.num_rows(), &self.inner.pace);
        let plan = if count >= batch::ROWS_MIN { self.inner.batch_plan(outer)? } else { None };
        let Some(plan) = plan else {
            pace.lock().go_alone(count);
            return Ok(None);
        };
        if plan.loses(self.inner.plans, &self.inner.state).await {
            pace.lock().go_alone(usize::MAX);
            return Ok(None);
        }
        let started = self.elapsed();
        match self.in_time(count, self.completed(plan, outer)).await.map(|ran| ran.map_err(from_datafusion)) {
            Some(Ok(parts)) => {
                pace.lock().ran_batch(
                    count,
                    parts.iter().map(Part::bytes).sum(),
                    self.elapsed().saturating_sub(started),
                );
                return Ok(Some(parts));
            }
            Some(Err(error)) if matches!(&error.code.as_str()[..2], "08" | "40" | "57") => return Err(raise(error)),
            Some(Err(error)) => {
                give_up_if_internal("running a batch", error)?;
                proto::mark!("subqueries: a failed batch is repeated row by row");
                pace.lock().failed(count);
            }
            None => {
                proto::mark!("subqueries: a slow batch is repeated row by row");
                pace.lock().was_slow(count);
            }
        }
        self.given_up_count.add(1);
        Ok(None)
    }

    async fn completed(&self, plan: &BatchPlan, outer: &RecordBatch) -> Result<Vec<Part>> {
        let mut parts = Vec::with_capacity(outer.num_rows());
        for (row, part) in plan.run(outer, self).await?.into_iter().enumerate() {
            parts.push(match part {
                Some(part) => part,
                None => self.single(outer.slice(row, 1)).await?,
            });
        }
        Ok(parts)
    }

    /// Plans and runs a part of a batch.
    ///
    /// # Errors
    /// Of planning and execution.
    pub async fn once(&self, plan: &LogicalPlan, bounds: Bounds) -> Result<RecordBatch> {
        self.runs_count.add(1);
        let plan = self.inner.plans.planned(plan, &self.inner.state, true).await?;
        self.collected(&plan, Arc::clone(self.context), bounds).await
    }

    async fn collected(&self, plan: &Plan, context: Arc<TaskContext>, bounds: Bounds) -> Result<RecordBatch> {
        let (mut batches, mut rows, mut bytes) = (Vec::new(), 0, 0);
        let mut stream = execute_stream(Arc::clone(plan), context)?;
        while let Some(batch) = stream.next().await {
            let batch = proto::footprint::detached(&batch?).map_err(raise)?;
            (rows, bytes) = (rows + batch.num_rows(), bytes + batch.get_array_memory_size());
            if rows > bounds.rows_max {
                return Err(too_many_rows());
            }
            if bytes > bounds.bytes_max {
                return Err(DataFusionError::ResourcesExhausted("the rows of a sub-query".to_owned()));
            }
            self.memory.try_grow(batch.get_array_memory_size())?;
            batches.push(batch);
        }
        drop(stream);
        // Whoever wants to end this has a chance here: a run over rows in memory never waits.
        tokio::task::yield_now().await;
        Ok(concat_batches(&plan.schema(), &batches)?)
    }

    /// `None` if the `work` for a batch of `rows` takes too long.
    async fn in_time<T>(&self, rows: usize, work: impl Future<Output = T>) -> Option<T> {
        let (started, runs_before, mut work) = (self.elapsed(), self.runs_count.value(), std::pin::pin!(work));
        loop {
            let end = started + self.inner.pace.lock().time_for(rows, self.runs_count.value() - runs_before);
            let left = end.checked_sub(self.elapsed()).filter(|left| !left.is_zero())?;
            if let Ok(done) = tokio::time::timeout(left, &mut work).await {
                return Some(done);
            }
        }
    }

    fn elapsed(&self) -> Duration {
        let scheduling = self.context.session_config().get_extension::<Scheduling>();
        scheduling.map_or(Duration::ZERO, |scheduling| scheduling.clock.elapsed())
    }
}

pub fn too_many_rows() -> DataFusionError {
    let message = "more than one row returned by a subquery used as an expression";
    raise(Error::new(SqlState::CARDINALITY_VIOLATION, message))
}
