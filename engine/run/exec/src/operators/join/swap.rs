//! Corrects the choice of the build side. When that has turned out to be large, the join looks at the first rows of the probe side.
//! If these are all, and far fewer, they become the hash table.

use crate::bind::BoundScan;
use crate::joins::definition::{JoinDef, RIGHT};
use crate::joins::in_types_of;
use crate::operators::buckets::{Batches, ROW_BYTES, keeping, listed};
use crate::operators::feed::Feed;
use crate::parameter::rows::RowsSlot;
use crate::shuffle::SpoolScan;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::{DataFusionError, Result};
use datafusion::datasource::source::DataSourceExec;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, Partitioning};
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use resources::bytes_of;
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, TreeWalk, any_physical_expr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A smaller hash table is built in less than a millisecond.
pub(super) const BUILD_ROWS_MIN: usize = 32_768;
/// The sides change places if the build side has so many times the rows of the other.
const RATIO_MIN: usize = 4;

/// The beginning of one stream of the probe side.
pub(super) struct Head {
    /// With their texts decoded.
    pub first: Vec<RecordBatch>,
    pub memory: MemoryReservation,
    /// `None` if those are all.
    pub rest: Option<SendableRecordBatchStream>,
}

/// Whether nothing relies on the order of the join's rows, on the streams that they are in, or on how far the probe side is read.
pub(super) fn is_possible(join: &HashJoinExec, probes_count: usize) -> Result<bool> {
    Ok(join.properties().output_ordering().is_none()
        && !super::may_be_ordered(join.right())?
        && (probes_count == 1 || is_spread_by_chance(join.right()))
        && !join.right().exists(|node| Ok(any_physical_expr(node, is_volatile)))?)
}

/// A plan does not always declare what its streams mean: those of a shuffle are divided by hash.
fn is_spread_by_chance(plan: &Plan) -> bool {
    match (plan.output_partitioning(), &plan.children()[..]) {
        (Partitioning::Hash(..) | Partitioning::Range(..), _) => false,
        _ if plan.is::<BoundScan>() || plan.is::<RepartitionExec>() || plan.is::<SpoolScan>() => true,
        (_, [input]) => !plan.has(Property::Remote) && is_spread_by_chance(input),
        (_, inputs) => JoinDef::of(plan.as_ref()).is_some() && is_spread_by_chance(inputs[RIGHT]),
    }
}

/// How many rows of the build side decide the matter, if the probe side has been broadcast and so its size is known.
pub(super) fn deciding_rows(probe: &Plan) -> Option<usize> {
    if probe.has(Property::Forwards) && !probe.has(Property::Gathers) {
        return deciding_rows(probe.children()[0]);
    }
    (probe.is::<DataSourceExec>() || probe.is::<RowsSlot>()).then_some(())?;
    let statistics = StatisticsContext::new().compute(probe.as_ref(), &StatisticsArgs::new()).ok()?;
    Some(BUILD_ROWS_MIN.max(statistics.num_rows.get_value()? * RATIO_MIN))
}

/// Reads the streams side by side, until they end or have too many rows beside `build_rows`.
pub(super) async fn heads(
    probes: Vec<SendableRecordBatchStream>,
    schema: SchemaRef,
    build_rows: usize,
    context: &TaskContext,
) -> Result<Vec<Head>> {
    let (count, mut tasks) = (Arc::new(AtomicUsize::new(0)), Vec::new());
    for rows in probes {
        let memory = MemoryConsumer::new("HashJoin").with_can_spill(true).register(context.memory_pool());
        let head = Head::read(rows, Arc::clone(&schema), Arc::clone(&count), build_rows / RATIO_MIN, memory);
        tasks.push(SpawnedTask::spawn(head).join_unwind());
    }
    try_join_all(tasks).await.map_err(|error| DataFusionError::ExecutionJoin(Box::new(error)))?.into_iter().collect()
}

impl Head {
    /// `count` has the rows of all streams.
    async fn read(
        mut rows: SendableRecordBatchStream,
        schema: SchemaRef,
        count: Arc<AtomicUsize>,
        rows_max: usize,
        memory: MemoryReservation,
    ) -> Result<Head> {
        let mut first = Vec::new();
        while let Some(batch) = rows.try_next().await? {
            let batch = in_types_of(&schema, batch)?;
            let fits = count.fetch_add(batch.num_rows(), Ordering::Relaxed) + batch.num_rows() <= rows_max
                && memory.try_grow(bytes_of(&batch) + batch.num_rows() * ROW_BYTES).is_ok();
            first.push(batch);
            if !fits {
                return Ok(Head { first, memory, rest: Some(rows) });
            }
        }
        Ok(Head { first, memory, rest: None })
    }

    pub fn batches(self) -> Batches {
        keeping(listed(self.first), self.memory).chain(stream::iter(self.rest).flatten()).boxed()
    }
}

/// The same rows in `count` streams.
pub(super) fn spread(rows: SendableRecordBatchStream, count: usize) -> Result<Plan> {
    Ok(match count {
        1 => Feed::of(rows),
        _ => Arc::new(RepartitionExec::try_new(Feed::of(rows), Partitioning::RoundRobinBatch(count))?),
    })
}
