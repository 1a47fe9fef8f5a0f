//! Runs of an inner plan, for one outer row or for a batch. A physical plan serves one run at a time, because its operators have state.
//! A run for one row gives its plan back if it has read it to its end and the plan can be reset. All other plans serve once.
//! After some runs for single rows, the further ones read small tables from memory.

use crate::apply::batch::{self, BatchPlan};
use crate::apply::idle_plans::UsedPlan;
use crate::apply::inner::{Inner, Logical, Version};
use crate::apply::kept_scans;
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execute_stream;
use datafusion::physical_plan::metrics::Count;
use functions::error::from_datafusion;
use functions::raise;
use futures::StreamExt;
use optimizer::rewrites::fallback::give_up_if_internal;
use optimizer::rewrites::subqueries::outer::OuterRows;
use proto::{Error, Shortcut, SqlState};
use resources::cooperative::Scheduling;
use resources::memo::Part;
use semantics::plans::Plan;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tree::stack::with_large_stack;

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
    /// Execution fails, or with `21000` there is a second row where one value is wanted.
    pub async fn single(&self, row: RecordBatch) -> Result<Part> {
        let (inner, allowed) = (self.inner, self.inner.shortcuts);
        let keeping = inner.pace.lock().take_keeping();
        if let Some(runs_count) = keeping.filter(|_| allowed.allows(Shortcut::SubqueryCache)) {
            Box::pin(self.keep_small_tables(runs_count)).await?;
        }
        let (version, started) = (Arc::clone(&inner.latest.lock()), self.elapsed());
        self.runs_count.add(1);
        let idle = version.idle.take()?;
        let used = match idle {
            Some(used) => used,
            None => UsedPlan::new(Box::pin(self.another_plan(&version)).await?),
        };
        let row = Arc::new(row);
        let held = Arc::downgrade(&row);
        let bounds = Bounds { rows_max: if inner.is_scalar { 1 } else { usize::MAX }, bytes_max: usize::MAX };
        let rows = self.collected(&used.plan, OuterRows::with(self.context, inner.number, row), bounds).await?;
        if allowed.takes(Shortcut::SubqueryCache, inner.plans.is_reusable(&used.plan)) {
            version.idle.put(used, held)?;
        }
        inner.pace.lock().ran_alone(self.elapsed().saturating_sub(started));
        Ok(Part::whole(rows))
    }

    async fn another_plan(&self, version: &Version) -> Result<Plan> {
        if let Some(copy) = version.copy(self.context)? {
            return Ok(copy);
        }
        self.inner.replans_count.fetch_add(1, Ordering::Relaxed);
        let Logical { plan, state } = version.logical(self.context).await?;
        self.inner.plans.planned(plan, state, false).await
    }

    /// Reads the small tables, in about half the time that `runs_count` single runs have taken, and lets further runs use their rows.
    async fn keep_small_tables(&self, runs_count: usize) -> Result<()> {
        let (inner, table_of) = (self.inner, self.inner.plans.table_of());
        let old = Arc::clone(&inner.latest.lock());
        let old = old.logical(self.context).await?;
        let scans = with_large_stack(|| kept_scans::stored_scans(&old.plan, table_of));
        let (share, mut kept, mut reservations) = (runs_count / scans.len().max(1), Vec::new(), Vec::new());
        for scan in scans {
            let memory = MemoryConsumer::new("kept rows of a sub-query").register(self.context.memory_pool());
            let (plan, uncounted) = (kept_scans::first_rows(scan.clone())?, Count::new());
            let run = Run { memory: &memory, runs_count: &uncounted, ..*self };
            let bounds = Bounds { rows_max: kept_scans::ROWS_MAX, bytes_max: kept_scans::BYTES_MAX };
            let read = self.in_time(share, run.once(&plan, bounds)).await;
            match read {
                Some(Ok(rows)) => {
                    kept.push((scan, rows));
                    reservations.push(memory);
                }
                // A run that needs the rows meets a lasting failure again.
                Some(Err(error)) => give_up_if_internal("keeping a table", from_datafusion(error))?,
                None => {}
            }
        }
        let plan = with_large_stack(|| kept_scans::with_rows(old.plan.clone(), &kept))?;
        let mut state = old.state.clone();
        if !with_large_stack(|| kept_scans::reads_stored_table(&plan, table_of)) {
            // Further streams would cost each run a task and an exchange.
            state.config_mut().options_mut().execution.target_partitions = 1;
        }
        if !kept.is_empty() || state.config().target_partitions() != old.state.config().target_partitions() {
            inner.kept_memory.lock().extend(reservations);
            *inner.latest.lock() = Arc::new(Version::new(Logical { plan, state }, None, inner.plans));
        }
        Ok(())
    }

    /// The inner rows for several outer rows. With `None`, they have to be asked for again, and [`Inner::rows_wanted`] is then 1.
    ///
    /// # Errors
    /// Only those that end the statement whatever its rows are, such as a lost node. Under test, also internal ones.
    pub async fn batch(&self, outer: &RecordBatch) -> Result<Option<Vec<Part>>> {
        let (count, pace) = (outer.num_rows(), &self.inner.pace);
        let are_few = count < batch::ROWS_MIN || pace.lock().are_few(count);
        let plan = if are_few { None } else { self.inner.batch_plan(outer, self.context).await? };
        let Some(plan) = plan else {
            pace.lock().go_alone(count);
            return Ok(None);
        };
        if plan.loses(self.inner.plans, &self.inner.original.logical(self.context).await?.state).await {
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
    /// Planning or execution fails.
    pub async fn once(&self, plan: &LogicalPlan, bounds: Bounds) -> Result<RecordBatch> {
        self.runs_count.add(1);
        let state = &self.inner.original.logical(self.context).await?.state;
        let plan = self.inner.plans.planned(plan, state, true).await?;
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
