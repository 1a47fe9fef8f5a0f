//! The rows of a shared subplan, in the process that computes them. They count as query memory, and spill.
//!
//! Tasks of their own compute all rows before the first one is read. So no reader waits for another, and each may stop or begin again.
//! DataFusion's `MaterializedCteExec` does not fit: it must stand above all readers, and all runs of a plan share its buffer.

use crate::fragment::estimate::Estimate;
use crate::fragment::operator_codec::Encodable;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::coop::make_cooperative;
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, PlanProperties};
use functions::error::raise;
use futures::future::try_join_all;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use proto::Error;
use resources::spool::Spool;
use semantics::plans::{Plan, unordered};
use semantics::{local_operator, operator_methods};
use serde::{Deserialize, Serialize};
use std::num::NonZeroUsize;
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

/// A task whose result several others wait for. It ends when the last clone is dropped.
///
/// Unlike a shared future, it does not belong to the fragment that happens to poll it, which may be abandoned.
#[derive(Debug, Clone)]
pub struct SharedTask<T> {
    result: watch::Receiver<Option<Result<T, Arc<DataFusionError>>>>,
    _task: Arc<SpawnedTask<()>>,
}

impl<T: Clone + Send + Sync + 'static> SharedTask<T> {
    pub fn spawn(work: impl Future<Output = Result<T>> + Send + 'static) -> SharedTask<T> {
        let (sender, result) = watch::channel(None);
        let task =
            SpawnedTask::spawn(work.map(move |result| drop(sender.send_replace(Some(result.map_err(Arc::new))))));
        SharedTask { result, _task: Arc::new(task) }
    }

    pub async fn result(mut self) -> Result<T> {
        let result = self.result.wait_for(Option::is_some).await.ok().and_then(|result| Option::clone(&result));
        result
            .ok_or_else(|| raise(Error::internal("a shared subplan ended without a result")))?
            .map_err(DataFusionError::Shared)
    }
}

/// One spool for each stream of the input.
type Filling = SharedTask<Arc<Vec<Spool>>>;

/// Runs its input once, however often its streams are executed.
#[derive(Debug)]
pub struct SpoolExec {
    /// Until a plan is cut, each reader has a copy of the operator, with the same number.
    pub number: usize,
    pub input: Plan,
    filling: OnceLock<Filling>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl SpoolExec {
    pub fn plan(number: usize, input: Plan, streams: usize) -> Plan {
        let (properties, metrics) = (Arc::new(unordered(input.schema(), streams)), ExecutionPlanMetricsSet::new());
        Arc::new(SpoolExec { number, input, filling: OnceLock::new(), properties, metrics })
    }

    pub fn streams(&self) -> usize {
        self.properties.partitioning.partition_count()
    }

    /// The work begins at the first call, and ends when the operator and all its streams are dropped.
    pub(crate) fn filled(&self, context: &Arc<TaskContext>) -> Filling {
        let start = || {
            let streams = (0..self.input.output_partitioning().partition_count()).map(|stream| {
                let rows = spooled(
                    Arc::clone(&self.input),
                    stream,
                    Arc::clone(context),
                    BaselineMetrics::new(&self.metrics, stream),
                );
                async move {
                    SpawnedTask::spawn(rows)
                        .join_unwind()
                        .await
                        .map_err(|error| DataFusionError::ExecutionJoin(Box::new(error)))?
                }
            });
            SharedTask::spawn(try_join_all(streams).map(|spools| spools.map(Arc::new)))
        };
        self.filling.get_or_init(start).clone()
    }
}

async fn spooled(input: Plan, stream: usize, context: Arc<TaskContext>, metrics: BaselineMetrics) -> Result<Spool> {
    let mut spool = Spool::new(&context.runtime_env());
    let mut rows = make_cooperative(input.execute(stream, context)?);
    while let Some(batch) = rows.try_next().await? {
        metrics.record_output(batch.num_rows());
        spool.push(&batch).map_err(raise)?;
    }
    Ok(spool)
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SpoolSettings {
    number: usize,
    streams: NonZeroUsize,
}

impl Encodable for SpoolExec {
    const TAG: &str = "Spool";
    type Settings = SpoolSettings;

    fn settings(&self) -> Result<SpoolSettings> {
        Ok(SpoolSettings { number: self.number, streams: self.streams().try_into().expect("a plan has a stream") })
    }

    fn from_settings(settings: SpoolSettings, inputs: &[Plan]) -> Result<Plan> {
        Ok(SpoolExec::plan(settings.number, Arc::clone(&inputs[0]), settings.streams.get()))
    }
}

local_operator!(SpoolExec as "Materialize": [Copyable]);

impl ExecutionPlan for SpoolExec {
    operator_methods!(name("SpoolExec"), properties, input(input), no_expressions, metrics);

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(SpoolExec::plan(self.number, children.swap_remove(0), self.streams()))
    }

    fn reset_state(self: Arc<Self>) -> Result<Plan> {
        Ok(SpoolExec::plan(self.number, Arc::clone(&self.input), self.streams()))
    }

    /// The streams take the batches in memory in turn, and likewise the spools on disk.
    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let streams = self.streams();
        let rows = stream::once(self.filled(&context).result()).map_ok(move |spools| {
            let held = spools.iter().filter_map(Spool::in_memory).flatten().skip(partition).step_by(streams);
            let held = stream::iter(held.cloned().collect::<Vec<_>>()).map(Ok);
            let spilled = spools.iter().filter(|spool| spool.in_memory().is_none()).skip(partition).step_by(streams);
            let spilled = stream::iter(spilled.map(|spool| spool.batches().into_stream()).collect::<Vec<_>>());
            held.chain(spilled.flatten().map_err(raise)).inspect(move |_| _ = &spools).boxed()
        });
        Ok(make_cooperative(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten()))))
    }
}

/// Reads a [`SpoolExec`] that is not its input, so that no rule changes or copies it for one reader.
#[derive(Debug)]
pub struct SpoolScan {
    pub spool: Plan,
    pub estimate: Estimate,
    properties: Arc<PlanProperties>,
}

impl SpoolScan {
    pub fn plan(spool: Plan, estimate: Estimate) -> Plan {
        Arc::new(SpoolScan { properties: Arc::clone(spool.properties()), spool, estimate })
    }
}

local_operator!(SpoolScan as "Shared Scan": [ReadsMuch]);

impl ExecutionPlan for SpoolScan {
    operator_methods!(name("SpoolScan"), properties, leaf, no_expressions);

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.spool.execute(partition, context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::executor::{EngineOptions, runtime};
    use crate::operators::Feed;
    use arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch};
    use arrow::datatypes::Int64Type;
    use datafusion::physical_plan::collect;
    use resources::Spill;

    #[tokio::test]
    async fn spilled_rows_are_read_twice_beside_a_reader_that_has_stopped() {
        let dir = tempfile::tempdir().unwrap();
        let runtime =
            runtime(&EngineOptions { memory_bytes: 1 << 20, spill: Some(Spill::open(dir.path(), 1 << 30).unwrap()) });
        let context = Arc::new(TaskContext::default().with_runtime(Arc::clone(&runtime)));
        let rows = RecordBatch::try_from_iter([("n", Arc::new(Int64Array::from_iter_values(0..200_000)) as ArrayRef)])
            .unwrap();
        // A feed can be executed only once.
        let input = Feed::of(Box::pin(RecordBatchStreamAdapter::new(rows.schema(), stream::iter([Ok(rows)]))));
        let spool = SpoolExec::plan(1, input, 3);
        let mut stopped = spool.execute(0, Arc::clone(&context)).unwrap();
        stopped.next().now_or_never();
        for _ in 0..2 {
            let batches = collect(Arc::clone(&spool), Arc::clone(&context)).await.unwrap();
            assert!(
                batches
                    .iter()
                    .flat_map(|rows| rows.column(0).as_primitive::<Int64Type>().values())
                    .copied()
                    .eq(0..200_000)
            );
        }
        assert!(runtime.disk_manager.used_disk_space() > 0);
        drop((stopped, spool));
        assert_eq!((runtime.memory_pool.reserved(), runtime.disk_manager.used_disk_space()), (0, 0));
    }
}
