//! Corrects the choice of the build side. When that has turned out to be large, the join looks at the first rows of the probe side.
//! If these are all, and far fewer, they become the hash table.

use super::definition::{JoinDef, RIGHT};
use crate::operators::buckets::{Batches, ROW_BYTES, keeping, listed, with_columns};
use crate::operators::feed::Feed;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, Partitioning};
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use resources::{bytes_of, cooperative};
use semantics::plans::{Plan, any_physical_expr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A smaller hash table is built in less than a millisecond.
pub(super) const BUILD_ROWS_MIN: usize = 32_768;
/// The sides change places if the build side has so many times the rows of the other.
const RATIO_MIN: usize = 4;

/// The beginning of one stream of the probe side.
pub(super) struct Head {
    /// All rows of the stream.
    rows: Batches,
    memory: MemoryReservation,
    pub is_all: bool,
}

/// Whether nothing relies on the order of the join's rows, on the streams that they are in, or on how far the probe side is read.
pub(super) fn is_possible(join: &HashJoinExec, probes_count: usize) -> Result<bool> {
    Ok(!join.null_aware
        && join.properties().output_ordering().is_none()
        && !super::may_be_ordered(join.right())?
        && (probes_count == 1 || is_spread_by_chance(join.right()))
        && !join.right().exists(|node| Ok(any_physical_expr(node, is_volatile)))?)
}

/// A plan does not always declare what its streams mean: those of a shuffle are divided by hash.
fn is_spread_by_chance(plan: &Plan) -> bool {
    match (plan.output_partitioning(), &plan.children()[..]) {
        (Partitioning::Hash(..) | Partitioning::Range(..), _) => false,
        _ if matches!(plan.name(), "BoundScan" | "RepartitionExec" | "SpoolScan") => true,
        (_, [input]) => plan.name() != "RemoteExec" && is_spread_by_chance(input),
        (_, inputs) => JoinDef::of(plan.as_ref()).is_some() && is_spread_by_chance(inputs[RIGHT]),
    }
}

/// How many rows of the build side decide the matter, if the probe side has been broadcast and so its size is known.
pub(super) fn deciding_rows(probe: &Plan) -> Option<usize> {
    match probe.name() {
        "DataSourceExec" => {
            let statistics = StatisticsContext::new().compute(probe.as_ref(), &StatisticsArgs::new()).ok()?;
            Some(BUILD_ROWS_MIN.max(statistics.num_rows.get_value()? * RATIO_MIN))
        }
        "CooperativeExec" | "RepartitionExec" | cooperative::NAME => deciding_rows(probe.children()[0]),
        _ => None,
    }
}

/// Reads the streams side by side, until they end or have too many rows beside `build_rows`.
pub(super) async fn heads(
    probes: Vec<SendableRecordBatchStream>,
    build_rows: usize,
    context: &TaskContext,
) -> Result<Vec<Head>> {
    let (count, mut tasks) = (Arc::new(AtomicUsize::new(0)), Vec::new());
    for rows in probes {
        let memory = MemoryConsumer::new("HashJoin").with_can_spill(true).register(context.memory_pool());
        tasks.push(
            SpawnedTask::spawn(Head::read(rows, Arc::clone(&count), build_rows / RATIO_MIN, memory)).join_unwind(),
        );
    }
    try_join_all(tasks).await.map_err(|error| DataFusionError::ExecutionJoin(Box::new(error)))?.into_iter().collect()
}

impl Head {
    /// `count` has the rows of all streams.
    async fn read(
        mut rows: SendableRecordBatchStream,
        count: Arc<AtomicUsize>,
        rows_max: usize,
        mut memory: MemoryReservation,
    ) -> Result<Head> {
        let mut batches = Vec::new();
        while let Some(batch) = rows.try_next().await? {
            let fits = count.fetch_add(batch.num_rows(), Ordering::Relaxed) + batch.num_rows() <= rows_max
                && memory.try_grow(bytes_of(&batch) + batch.num_rows() * ROW_BYTES).is_ok();
            batches.push(batch);
            if !fits {
                return Ok(Head {
                    rows: keeping(listed(batches), memory.take()).chain(rows).boxed(),
                    memory,
                    is_all: false,
                });
            }
        }
        Ok(Head { rows: listed(batches), memory, is_all: true })
    }

    pub fn batches(self) -> Batches {
        keeping(self.rows, self.memory)
    }
}

/// The join with a hash table of `heads`, in one stream for each of them. Also returns the memory of that table.
pub(super) fn swapped(
    join: &HashJoinExec,
    left: Batches,
    heads: Vec<Head>,
    context: &Arc<TaskContext>,
) -> Result<(Plan, Vec<MemoryReservation>)> {
    let (right, memory): (Vec<_>, Vec<_>) = heads.into_iter().map(|head| (head.rows, head.memory)).unzip();
    let mut left = Feed::of(with_columns(join.left().schema(), left));
    if right.len() > 1 {
        // It runs apart from the join, whose memory is not counted.
        let spread: Plan = Arc::new(RepartitionExec::try_new(left, Partitioning::RoundRobinBatch(right.len()))?);
        let feed = Feed::like(&spread);
        for stream in 0..right.len() {
            feed.put(stream, spread.execute(stream, Arc::clone(context))?);
        }
        left = feed;
    }
    let right = Feed::of(with_columns(join.right().schema(), stream::iter(right).flatten()));
    let fed = join.builder().with_partition_mode(PartitionMode::CollectLeft).with_new_children(vec![left, right])?;
    let swapped = fed.reset_state().build()?.swap_inputs(PartitionMode::CollectLeft)?;
    Ok((cooperative::interruptible(swapped)?, memory))
}
