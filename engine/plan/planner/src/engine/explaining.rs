//! EXPLAIN: plans a query without the plan cache, and with ANALYZE watches it run.

use super::planning::{Planned, Work};
use super::session_calls::{only_calls_first, waits_for_session};
use super::{Engine, Prepared, QueryResult, attempts};
use crate::context::QueryContext;
use crate::explain::{self, Analyzed, ExplainOptions, Explained};
use crate::prepare::with_record_fields;
use crate::prometheus::show_scans;
use arrow::array::RecordBatch;
use datafusion::common::ScalarValue;
use definitions::Settings;
use functions::error::from_datafusion;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use proto::{Result, boxed};
use semantics::plans::Plan;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

/// A plan that is to be shown.
pub struct Analysis {
    plan: Plan,
    planning: Duration,
    /// About the continuous aggregates that could answer it.
    notes: Vec<String>,
    settings: Settings,
    /// What its run has shown so far. `None` if it does not run.
    analyzed: Option<Arc<Mutex<Analyzed>>>,
}

impl Analysis {
    pub fn explained(&self, options: &ExplainOptions) -> Explained {
        let analyzed = self.analyzed.as_ref().map(|analyzed| *analyzed.lock());
        let mut explained =
            explain::explanation(self.plan.as_ref(), self.planning, analyzed.as_ref(), options, &self.settings);
        if !self.notes.is_empty() {
            explained.root.tell("Continuous Aggregate", explain::Value::List(self.notes.clone()));
        }
        explained
    }
}

impl Engine {
    /// What `EXPLAIN` shows; with `analyze`, after running it.
    ///
    /// # Errors
    /// As [`Engine::run`]; with `analyze` also the errors of execution.
    #[boxed]
    pub async fn explain(
        &self,
        prepared: &Prepared,
        params: &[ScalarValue],
        context: &QueryContext,
        options: &ExplainOptions,
    ) -> Result<Explained> {
        if !options.analyze {
            let (_, _, analysis) = self.plan_to_show(prepared, params, context, false).await?;
            return Ok(analysis.explained(options));
        }
        let (mut result, analysis) = self.run_analyzed(prepared, params, context).await?;
        while result.stream.try_next().await?.is_some() {}
        Ok(analysis.explained(options))
    }

    /// As [`Engine::run`], and with the same errors. The analysis is complete when all rows have been read.
    #[boxed]
    pub async fn run_analyzed(
        &self,
        prepared: &Prepared,
        params: &[ScalarValue],
        context: &QueryContext,
    ) -> Result<(QueryResult, Analysis)> {
        let (engine, planned, analysis) = self.plan_to_show(prepared, params, context, true).await?;
        let calls_session = waits_for_session(&planned.plan);
        let only_calls_first = calls_session && only_calls_first(&planned.plan);
        let (clock, started) = (Arc::clone(&self.clock), self.clock.elapsed());
        let mut rows = engine.queued(planned, calls_session, None, context)?;
        let analyzed = Arc::new(Mutex::new(Analyzed { rows: 0, execution: Duration::ZERO }));
        let analysis = Analysis { analyzed: Some(Arc::clone(&analyzed)), ..analysis };
        let watched = stream::poll_fn(move |task| {
            let next = ready!(rows.poll_next_unpin(task));
            let mut analyzed = analyzed.lock();
            analyzed.rows += next.iter().flatten().map(RecordBatch::num_rows).sum::<usize>();
            analyzed.execution = clock.elapsed().saturating_sub(started);
            Poll::Ready(next)
        });
        let (columns, stream) = (prepared.columns.clone(), with_record_fields(watched.boxed(), &prepared.columns));
        Ok((QueryResult { columns, stream, direct: None, calls_session, only_calls_first }, analysis))
    }

    /// The engine that is returned is the one for this query.
    async fn plan_to_show(
        &self,
        prepared: &Prepared,
        params: &[ScalarValue],
        context: &QueryContext,
        will_run: bool,
    ) -> Result<(Engine, Planned, Analysis)> {
        let mut engine = self.for_query(context);
        engine.statistics.is_for_explain = true;
        let started = self.clock.elapsed();
        let prepared = &*self.with_rows(prepared, params, context)?;
        let planned = self.bounded_async(context, Box::pin(engine.plan(prepared, params, context))).await?;
        let planned = planned.interruptible()?;
        let plan = Arc::clone(&planned.plan);
        let Work::Operators(task) = &planned.work else { unreachable!("only a cached plan runs without operators") };
        show_scans(&plan, task, will_run).await?;
        if !will_run {
            attempts::plan_first_guesses(&plan, task).await.map_err(from_datafusion)?;
        }
        let (planning, notes) = (self.clock.elapsed() - started, planned.scope.notes());
        Ok((
            engine,
            planned,
            Analysis { plan, planning, notes, settings: Settings::clone(&context.settings), analyzed: None },
        ))
    }
}
