//! The operator above a scan of samples. It reads all streams of its input side by side, and returns one stream of parts.
//!
//! It does not spill. If it runs out of memory, the planner reads the series again in smaller shares.

use crate::account::Account;
use crate::collector::Collector;
use crate::filter::{SampleFilter, TestedKeys};
use crate::measurements::points::PointReader;
use crate::parts::{Part, PartWriter, parts_of, parts_schema};
use crate::selection::Compiled;
use crate::task::{Goal, Identity, Task};
use datafusion::common::Result;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, ReplaceChildrenOptions};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, Time};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties,
    SendableRecordBatchStream,
};
use functions::error::{from_datafusion, raise};
use futures::future::{BoxFuture, try_join_all};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt};
use promql::{Budget, Leaf, Partial};
use proto::{Error, SqlState, in_place};
use semantics::plans::Plan;
use semantics::{classify, operator_methods};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// Results, and the memory that they hold.
type Output = (Box<dyn Iterator<Item = Part> + Send>, Vec<Account>);

/// Remote read needs no whole series, so its samples leave after this many batches.
const READ_BATCHES: usize = 8;
/// A fragment that has begun in place moves to the query threads before it visits more samples and steps.
const IN_PLACE_WORK_MAX: usize = 50_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Mode {
    pub identity: Identity,
    /// The task needs only the newest row of each series.
    pub is_newest_only: bool,
    /// The input has all samples of its series. Otherwise a leaf is not computed here, and the samples are passed on.
    pub has_whole_series: bool,
}

#[derive(Debug)]
pub struct SeriesExec {
    pub input: Plan,
    /// An encoded [`Task`]: a literal, or a parameter until the plan runs.
    pub task: Arc<dyn PhysicalExpr>,
    pub mode: Mode,
    /// It is applied to the input. Only a node sets it, for one run.
    filter: Option<Arc<SampleFilter>>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl SeriesExec {
    pub fn plan(input: Plan, task: Arc<dyn PhysicalExpr>, mode: Mode) -> Plan {
        let (columns, one) = (EquivalenceProperties::new(parts_schema()), Partitioning::UnknownPartitioning(1));
        let properties = Arc::new(PlanProperties::new(columns, one, EmissionType::Final, Boundedness::Bounded));
        Arc::new(SeriesExec { input, task, mode, filter: None, properties, metrics: ExecutionPlanMetricsSet::new() })
    }

    /// The same for one run. With a `filter`, the input has dictionary-encoded keys.
    pub fn over(&self, input: Plan, task: Arc<dyn PhysicalExpr>, filter: Option<Arc<SampleFilter>>) -> Plan {
        let (properties, metrics) = (Arc::clone(&self.properties), ExecutionPlanMetricsSet::new());
        Arc::new(SeriesExec { input, task, mode: self.mode, filter, properties, metrics })
    }

    /// `None` while the task is a parameter.
    pub fn task_text(&self) -> Option<&str> {
        self.task.downcast_ref::<Literal>()?.value().try_as_str()?
    }

    /// `None` while the task is a parameter.
    pub fn decoded_task(&self) -> Option<Task> {
        serde_json::from_str(self.task_text()?).ok()
    }
}

impl DisplayAs for SeriesExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SeriesExec: {:?}, {}", self.mode, self.task)
    }
}

classify!(SeriesExec: [Travels, Light, CustomScan]);

impl ExecutionPlan for SeriesExec {
    operator_methods!(name("SeriesExec"), properties, input(input), metrics, no_repartition);

    fn apply_expressions(
        &self,
        look: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        look(&self.task)
    }

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(self.over(children.swap_remove(0), Arc::clone(&self.task), self.filter.clone()))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let task = self.decoded_task().ok_or_else(|| raise(Error::internal("a scan of samples has no task")))?;
        let streams = 0..self.input.output_partitioning().partition_count();
        let inputs = streams.map(|own| self.input.execute(own, Arc::clone(&context))).collect::<Result<Vec<_>>>()?;
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        let (filter, busy) = (self.filter.clone(), metrics.elapsed_compute().clone());
        let run = Arc::new(Run { task, mode: self.mode, filter, context, busy });
        let outputs = match run.task.goal {
            Goal::Samples => run.piece_by_piece(inputs),
            Goal::Leaf(_) | Goal::List(_) | Goal::Series => run.output(inputs).into_stream().boxed(),
        };
        let batches = outputs.map_err(raise).map_ok(move |(parts, accounts)| {
            let metrics = metrics.clone();
            stream::iter(PartWriter(parts).map(move |batch| -> Result<_> {
                let _held = &accounts;
                metrics.record_output(batch.num_rows());
                Ok(batch)
            }))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.try_flatten())))
    }
}

struct Run {
    task: Task,
    mode: Mode,
    filter: Option<Arc<SampleFilter>>,
    context: Arc<TaskContext>,
    busy: Time,
}

impl Run {
    /// Series are identified by their metric and labels here, so there are no keys to read.
    fn piece_by_piece(
        self: Arc<Self>,
        inputs: Vec<SendableRecordBatchStream>,
    ) -> BoxStream<'static, proto::Result<Output>> {
        assert!(self.filter.is_none(), "a filter needs keys");
        let compiled = Compiled::of(&self.task.selection.encode());
        let pieces = stream::select_all(inputs).try_chunks(READ_BATCHES).map(move |batches| -> proto::Result<Output> {
            let (_held, _busy, mut collector) = (&compiled, self.busy.timer(), Collector::default());
            for rows in batches.map_err(|error| from_datafusion(error.1))? {
                collector.add_rows(&rows, Identity::MetricAndLabels)?;
            }
            Ok((Box::new(collector.into_parts()), Vec::new()))
        });
        pieces.boxed()
    }

    async fn output(self: Arc<Self>, inputs: Vec<SendableRecordBatchStream>) -> proto::Result<Output> {
        // The filter below finds the matchers compiled for as long as they are held here.
        let _compiled = self.filter.is_none().then(|| Compiled::of(&self.task.selection.encode())).transpose()?;
        // Without the index of series, a search for last rows may look at the whole delta in one step.
        let is_indexed = self.filter.is_some() && matches!(self.task.goal, Goal::List(_));
        if in_place::is_active() && self.mode.is_newest_only && !is_indexed {
            tokio::task::yield_now().await;
        }
        let (threads_count, mut jobs) = (inputs.len(), Vec::new());
        for input in inputs {
            jobs.push(Arc::clone(&self).collected(input).boxed());
        }
        let (mut collectors, accounts): (Vec<_>, Vec<_>) = side_by_side(jobs).await?.into_iter().unzip();
        let mut all = collectors.pop().unwrap_or_default();
        collectors.into_iter().for_each(|other| all.merge(other));
        match self.task.selection.measurement.is_some() {
            true => all.thin(1000).await,
            false => all.read_keys().await,
        }
        if all.has_opaque_key {
            return Ok((Box::new([Part::OpaqueKey].into_iter()), Vec::new()));
        }
        let (Goal::Leaf(leaf), true) = (&self.task.goal, self.mode.has_whole_series) else {
            return Ok((Box::new(all.into_parts()), accounts));
        };
        if in_place::is_active() && all.work_for(leaf) > IN_PLACE_WORK_MAX {
            tokio::task::yield_now().await;
        }
        let mut jobs = Vec::new();
        for share in all.split(threads_count.max(1)) {
            jobs.push(Arc::clone(&self).computed(share, leaf.clone()).boxed());
        }
        let (partials, accounts): (Vec<_>, Vec<_>) = side_by_side(jobs).await?.into_iter().unzip();
        Ok((Box::new(partials.into_iter().flat_map(parts_of)), accounts))
    }

    async fn collected(self: Arc<Self>, mut input: SendableRecordBatchStream) -> proto::Result<(Collector, Account)> {
        let (mut collector, account) = (Collector::default(), Account::new(&self.context));
        let mut tested = TestedKeys::default();
        let mut points = self.task.selection.measurement.as_ref().map(PointReader::new);
        while !collector.has_opaque_key
            && let Some(mut rows) = input.try_next().await.map_err(from_datafusion)?
        {
            let _busy = self.busy.timer();
            if let Some(filter) = &self.filter {
                rows = filter.apply(rows, &mut tested).map_err(from_datafusion)?;
            }
            match (&self.task.goal, &mut points) {
                (Goal::List(listing), None) => collector.list_rows(&rows, self.mode.identity, listing)?,
                (Goal::List(listing), Some(points)) => points.list_rows(&rows, listing, &mut collector)?,
                (_, None) => collector.add_rows(&rows, self.mode.identity)?,
                (_, Some(points)) => points.add_rows(&rows, &mut collector)?,
            }
            account.resize(collector.bytes() + points.as_ref().map_or(0, |points| points.bytes))?;
        }
        Ok((collector, account))
    }

    async fn computed(self: Arc<Self>, series: Collector, leaf: Leaf) -> proto::Result<(Partial, Account)> {
        let (mut partial, account) = (Partial::new(&leaf), Account::new(&self.context));
        let _busy = self.busy.timer();
        series.compute(&mut partial, &account).await?;
        Ok((partial, account))
    }
}

/// Runs the first job here and the others as tasks. An error ends them all.
async fn side_by_side<T: Send + 'static>(mut jobs: Vec<BoxFuture<'static, proto::Result<T>>>) -> proto::Result<Vec<T>> {
    for job in jobs.split_off(jobs.len().min(1)) {
        let stopped = |_| Err(Error::new(SqlState::ADMIN_SHUTDOWN, "the process that ran the query is shutting down"));
        jobs.push(SpawnedTask::spawn(job).join_unwind().unwrap_or_else(stopped).boxed());
    }
    try_join_all(jobs).await
}
