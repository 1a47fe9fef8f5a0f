//! The operator that tries one guess after the other. It can be executed any number of times.

use super::first_rows::{collected, has_all_rows};
use super::remainder::remainder;
use super::search::{Verdict, widen};
use super::{Enough, Rows, Widening};
use crate::fragment::answer::conformed;
use arrow::array::{Array, RecordBatch};
use arrow::datatypes::SchemaRef;
use datafusion::common::stats::Precision;
use datafusion::common::{Result, ScalarValue, Statistics};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execution_plan::SchedulingType;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, PlanProperties, SendableRecordBatchStream, execute_stream};
use functions::error::{from_datafusion, raise};
use futures::future::{BoxFuture, ready};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use proto::{Error, SqlState};
use resources::Spool;
use semantics::plans::{Plan, unordered};
use semantics::{local_operator, operator_methods};
use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// However often the guesses of a statement have missed, one run in so many tries them again.
const RETRY_MISSES: usize = 32;

/// One plan of a [`Widening`]. All runs of a cached statement share it.
#[derive(Debug)]
pub struct Attempt {
    pub plan: LogicalPlan,
    /// Whether the planner should keep a template for later runs.
    pub is_cached: AtomicBool,
    pub template: Mutex<Option<Arc<dyn Any + Send + Sync>>>,
}

/// The planner's part. A `&'static` one is an extension of the task's config.
pub trait AttemptPlanner: Sync {
    /// Makes a plan that is ready for one run. Also tells whether it is expected to read little. The values that were
    /// `found` follow the parameters of the statement.
    fn planned<'a>(
        &self,
        attempt: &'a Attempt,
        found: &'a [ScalarValue],
        context: &'a TaskContext,
    ) -> BoxFuture<'a, Result<(Plan, bool)>>;

    /// Whether the guess is a number of time slices, and the conditions of this run leave not many more.
    fn saves_little(&self, attempt: &Attempt, context: &TaskContext) -> bool;
}

#[derive(Debug, Clone)]
pub struct WideningExec {
    /// The last one has no guess.
    attempts: Arc<[Attempt]>,
    enough: Enough,
    estimated_rows: usize,
    /// Whether the latest plan, in any run of the statement, was expected to read little.
    is_small: Arc<AtomicBool>,
    /// How many runs of the statement in a row have ended with the plain plan, after guesses or without trying them.
    misses: Arc<AtomicUsize>,
    /// For EXPLAIN: how many plans were made, and the latest.
    latest: Arc<Mutex<Option<(u64, Plan)>>>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl WideningExec {
    pub fn new(widening: &Widening, is_cached: bool) -> WideningExec {
        let attempts = widening.guesses.iter().chain([&widening.plain]).map(|plan| Attempt {
            plan: plan.clone(),
            is_cached: is_cached.into(),
            template: Mutex::default(),
        });
        let properties = unordered(Arc::clone(widening.plain.schema().inner()), 1);
        WideningExec {
            attempts: attempts.collect(),
            enough: widening.enough,
            estimated_rows: widening.estimated_rows(),
            is_small: Arc::default(),
            misses: Arc::default(),
            latest: Arc::default(),
            properties: Arc::new(properties.with_scheduling_type(SchedulingType::Cooperative)),
            metrics: ExecutionPlanMetricsSet::new(),
        }
    }

    pub fn is_small(&self) -> bool {
        self.is_small.load(Ordering::Relaxed)
    }

    /// The number of runs so far, and the plan of the latest.
    pub fn latest(&self) -> Option<(u64, Plan)> {
        self.latest.lock().clone()
    }

    /// The plan that EXPLAIN shows if it runs nothing.
    ///
    /// # Errors
    /// Of planning.
    pub async fn first_plan(&self, context: &TaskContext) -> Result<Plan> {
        let number = if self.enough == Enough::Parameters { self.guesses_count() } else { 0 };
        Ok(self.planned(number, &[], context).await?.0)
    }

    /// This is also the number of the attempt without a guess.
    fn guesses_count(&self) -> usize {
        self.attempts.len() - 1
    }

    /// The number of the attempt that ends the search.
    fn last_number(&self) -> usize {
        self.guesses_count() - usize::from(matches!(self.enough, Enough::ReaderStops(_)))
    }

    /// Whether this run begins with the plain plan, because that reads little and the last runs have needed it. The lookup of an id
    /// is such a case. The guesses are tried ever more rarely, so a few misses leave out only a few.
    fn skips_guesses(&self) -> bool {
        let misses = self.misses.load(Ordering::Relaxed);
        let is_retry = misses.is_power_of_two() || misses.is_multiple_of(RETRY_MISSES);
        matches!(self.enough, Enough::Rows(_) | Enough::Values) && self.is_small() && !is_retry
    }

    /// Plans the attempt with this number, or the last one in its place. Also tells whether the plan has a guess.
    async fn planned(&self, number: usize, found: &[ScalarValue], context: &TaskContext) -> Result<(Plan, bool)> {
        let (planner, plain) = (planner(context), self.guesses_count());
        let is_guess = number < plain && !planner.saves_little(&self.attempts[number], context);
        // The plan before may hold the table of a join.
        let runs_count = self.latest.lock().take().map_or(0, |(count, _)| count);
        let (plan, is_small) =
            planner.planned(&self.attempts[if is_guess { number } else { plain }], found, context).await?;
        self.is_small.store(is_small, Ordering::Relaxed);
        *self.latest.lock() = Some((runs_count + 1, Arc::clone(&plan)));
        Ok((plan, is_guess))
    }

    /// Runs one attempt, and returns the rows to pass on. Earlier attempts have passed on `given` rows.
    async fn run(
        self,
        guess: Option<usize>,
        given: usize,
        context: Arc<TaskContext>,
    ) -> Result<(Option<Rows>, Verdict<usize>)> {
        let (plan, is_guess) = self.planned(guess.unwrap_or(self.last_number()), &[], &context).await?;
        let rows = execute_stream(Arc::clone(&plan), Arc::clone(&context))?;
        if !is_guess || guess.is_none() {
            self.misses.fetch_add(usize::from(guess != Some(0)), Ordering::Relaxed);
            return Ok((Some(after(given, rows.boxed())), Verdict::Enough));
        }
        let (batches, memory) = match collected(rows, &context).await.map_err(from_datafusion) {
            Err(error) if may_come_from_guess(&error) => {
                proto::mark!("retry: a guess has failed");
                return Ok((None, Verdict::GiveUp(given)));
            }
            outcome => outcome.map_err(raise)?,
        };
        let count = batches.iter().map(RecordBatch::num_rows).sum::<usize>();
        let is_enough = match self.enough {
            Enough::Rows(wanted) => count >= wanted,
            Enough::Values => batches.iter().flat_map(RecordBatch::columns).all(|it| it.logical_null_count() == 0),
            Enough::ReaderStops(_) => false,
            Enough::Parameters => return Ok((Some(self.with_parameters(batches, &context).await?), Verdict::Enough)),
        };
        let rows = stream::iter(batches).map(move |batch| {
            let _kept = &memory;
            Ok(batch)
        });
        let rows = Some(after(given, rows.boxed()));
        Ok(match self.enough {
            _ if is_enough || has_all_rows(&plan) => {
                self.misses.store(0, Ordering::Relaxed);
                (rows, Verdict::Enough)
            }
            // All new rows tie, and those of the next guess probably would too.
            Enough::ReaderStops(_) if count <= given => (rows, Verdict::GiveUp(given)),
            Enough::ReaderStops(_) => (rows, Verdict::TooSmall(count)),
            _ => (None, Verdict::TooSmall(given)),
        })
    }

    /// The rows of the guesses. If there are `count` and the reader wants more, the other rows of the plain plan follow.
    fn continued(self, guessed: Rows, count: usize, context: Arc<TaskContext>) -> Rows {
        let given = Arc::new(Mutex::new(Spool::new(&context.runtime_env())));
        let noted = Arc::clone(&given);
        let guessed = guessed.map(move |batch| -> Result<RecordBatch> {
            let batch = batch?;
            noted.lock().push(&batch).map_err(raise)?;
            Ok(batch)
        });
        let rest = async move {
            let given = Spool::take(&mut given.lock());
            if given.rows_count() != count {
                return Ok(stream::empty::<Result<RecordBatch>>().boxed());
            }
            let (plan, _) = self.planned(self.guesses_count(), &[], &context).await?;
            let all = conforming(execute_stream(plan, Arc::clone(&context))?.boxed(), self.schema());
            remainder(all, given, self.schema(), &context).await
        };
        guessed.chain(stream::once(rest).try_flatten()).boxed()
    }

    /// The result, given the row of the first attempt.
    async fn with_parameters(&self, row: Vec<RecordBatch>, context: &Arc<TaskContext>) -> Result<Rows> {
        let mut found = Vec::new();
        for batch in row.into_iter().filter(|batch| batch.num_rows() > 0) {
            for column in conformed(batch, self.attempts[0].plan.schema().inner()).map_err(raise)?.columns() {
                found.push(ScalarValue::try_from_array(column, 0)?);
            }
        }
        let (number, found) = if found.iter().any(ScalarValue::is_null) { (2, Vec::new()) } else { (1, found) };
        let was_small = self.is_small();
        let (plan, _) = self.planned(number, &found, context).await?;
        self.is_small.fetch_and(was_small, Ordering::Relaxed);
        Ok(execute_stream(plan, Arc::clone(context))?.boxed())
    }
}

fn planner(context: &TaskContext) -> &'static dyn AttemptPlanner {
    *context.session_config().get_extension::<&'static dyn AttemptPlanner>().expect("the engine puts it into each task")
}

/// A guess holds its rows in memory, and may compute with the aggregates of an incomplete bucket.
fn may_come_from_guess(error: &Error) -> bool {
    error.code == SqlState::OUT_OF_MEMORY || error.code.as_str().starts_with(['2', 'P'])
}

fn conforming(rows: Rows, schema: SchemaRef) -> Rows {
    rows.map(move |batch| -> Result<RecordBatch> { conformed(batch?, &schema).map_err(raise) }).boxed()
}

fn after(mut skipped: usize, rows: Rows) -> Rows {
    let rest = rows.map_ok(move |batch| {
        let start = skipped.min(batch.num_rows());
        skipped -= start;
        batch.slice(start, batch.num_rows() - start)
    });
    rest.try_filter(|batch| ready(batch.num_rows() > 0)).boxed()
}

local_operator!(WideningExec: [ReadsMuch, Copyable, CustomScan]);

impl ExecutionPlan for WideningExec {
    operator_methods!(name("WideningExec"), properties, leaf, no_expressions, metrics);

    fn reset_state(self: Arc<Self>) -> Result<Plan> {
        let (latest, metrics) = (Arc::default(), ExecutionPlanMetricsSet::new());
        Ok(Arc::new(WideningExec { latest, metrics, ..Self::clone(&self) }))
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        Ok(Arc::new(Statistics::new_unknown(&self.schema()).with_num_rows(Precision::Inexact(self.estimated_rows))))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (own, shared, metrics) =
            (self.clone(), Arc::clone(&context), BaselineMetrics::new(&self.metrics, partition));
        let guesses_count = if self.skips_guesses() {
            proto::mark!("query: guesses that keep missing are left out");
            0
        } else {
            self.last_number()
        };
        let runs = widen(guesses_count, 0, move |given, guess| own.clone().run(guess, given, Arc::clone(&shared)));
        let mut rows = conforming(runs.try_flatten().boxed(), self.schema());
        if let Enough::ReaderStops(count) = self.enough {
            rows = self.clone().continued(rows, count, context);
        }
        let rows = rows.inspect_ok(move |batch| metrics.record_output(batch.num_rows()));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}
