//! The hash join that spills. It reads the build side, which is the left one. If that fits into memory, DataFusion's join runs as
//! it was planned. Otherwise `grace` divides both sides among files, and `order` restores the order of the probe side.
//!
//! The process that runs the join decides this by itself, so nothing of it travels with a plan. To the rest of the plan and to
//! EXPLAIN it is DataFusion's join, whose partitioning and order it keeps.

mod grace;
mod order;

use super::buckets::{Batches, Block, Input, Workspace, deferred, keeping, listed, with_columns};
use super::feed::Feed;
use super::substitute::Run;
use crate::executor::with_pool;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{DataFusionError, JoinType, Result};
use datafusion::execution::memory_pool::{MemoryReservation, UnboundedMemoryPool};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::limit::LimitStream;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties};
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, StreamExt};
use grace::{Grace, Side};
use parking_lot::Mutex;
use semantics::operator_methods;
use semantics::plans::Plan;
use std::any::Any;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

type Building = Shared<BoxFuture<'static, Result<Arc<Build>, Arc<DataFusionError>>>>;

pub(super) struct SpillingJoinExec {
    join: Arc<Join>,
    /// The build side, if all streams share one.
    shared: Mutex<Option<Building>>,
}

/// What the streams of one run have in common.
struct Join {
    /// It is never executed.
    planned: HashJoinExec,
    /// The same join over `left` and `right`.
    in_memory: HashJoinExec,
    left: Arc<Feed>,
    right: Arc<Feed>,
    /// The spilled probe sides of the streams that have left their work to the last one.
    probes: Mutex<Vec<Side>>,
    metrics: ExecutionPlanMetricsSet,
}

enum Build {
    /// The rows are in `Join::left`.
    InMemory {
        _memory: MemoryReservation,
    },
    Spilled(Side),
}

impl SpillingJoinExec {
    /// `None` unless `plan` is a hash join of DataFusion's that can be divided by its keys.
    pub fn in_place_of(plan: &Plan) -> Result<Option<Plan>> {
        let Some(join) = (plan.as_ref() as &dyn Any).downcast_ref::<HashJoinExec>() else { return Ok(None) };
        let is_anti = matches!(join.join_type, JoinType::LeftAnti | JoinType::RightAnti);
        let is_plain = !join.null_aware || (is_anti && join.on.len() == 1 && join.filter.is_none());
        // The keys of a spilled row are computed more than once.
        if !is_plain || join.on.iter().any(|(left, right)| is_volatile(left) || is_volatile(right)) {
            return Ok(None);
        }
        SpillingJoinExec::plan(join.builder().build()?).map(Some)
    }

    fn plan(planned: HashJoinExec) -> Result<Plan> {
        let (left, right) = (Feed::like(&planned.left), Feed::like(&planned.right));
        let feeds = vec![Arc::clone(&left) as Plan, Arc::clone(&right) as Plan];
        let in_memory = planned.builder().with_new_children(feeds)?.reset_state().build()?;
        let (probes, metrics) = (Mutex::default(), ExecutionPlanMetricsSet::new());
        let join = Arc::new(Join { planned, in_memory, left, right, probes, metrics });
        Ok(Arc::new(SpillingJoinExec { join, shared: Mutex::default() }))
    }

    fn building(&self, stream: usize, context: &Arc<TaskContext>) -> Result<Building> {
        let start = |stream: usize| -> Result<Building> {
            let rows = self.join.planned.left.execute(stream, Arc::clone(context))?;
            let build = Arc::clone(&self.join).build(rows, stream, Arc::clone(context));
            Ok(build.map(|build| build.map(Arc::new).map_err(Arc::new)).boxed().shared())
        };
        if !self.join.shares_build() {
            return start(stream);
        }
        let mut shared = self.shared.lock();
        let building = shared.clone().map_or_else(|| start(0), Ok)?;
        *shared = Some(building.clone());
        Ok(building)
    }
}

impl Join {
    fn shares_build(&self) -> bool {
        self.planned.mode == PartitionMode::CollectLeft
    }

    async fn build(
        self: Arc<Self>,
        rows: SendableRecordBatchStream,
        stream: usize,
        context: Arc<TaskContext>,
    ) -> Result<Build> {
        let schema = self.planned.left.schema();
        let Block { batches, memory, rest } = Block::read(Input::new(rows), &context).await?;
        let Some(rest) = rest else {
            self.left.put(stream, with_columns(schema, listed(batches)));
            return Ok(Build::InMemory { _memory: memory });
        };
        let rows = with_columns(schema, keeping(listed(batches), memory).chain(rest.batches()));
        let run = Run::new(&self.planned, &self.metrics, stream, context);
        let grace = Grace::new(&self.planned, Workspace::new(&run));
        Ok(Build::Spilled(grace.scatter_left(rows, 0).await?))
    }

    async fn probe(
        self: Arc<Self>,
        building: Building,
        rows: SendableRecordBatchStream,
        stream: usize,
        context: Arc<TaskContext>,
    ) -> Result<Batches> {
        let build = building.await.map_err(DataFusionError::Shared)?;
        if let Build::Spilled(left) = &*build {
            let run = Run::new(&self.planned, &self.metrics, stream, context);
            let joined = self.spilled(left.clone(), rows, Workspace::new(&run)).await?;
            return Ok(LimitStream::new(with_columns(run.schema, joined), 0, self.planned.fetch(), run.metrics).boxed());
        }
        self.right.put(stream, rows);
        Ok(keeping(self.in_memory.execute(stream, unmetered(&context))?.boxed(), build))
    }

    async fn spilled(&self, left: Side, rows: SendableRecordBatchStream, workspace: Workspace) -> Result<Batches> {
        let rows = with_columns(self.planned.right.schema(), rows);
        // Each row of the result follows from one row of the probe side.
        let follows_probe = self.planned.maintains_input_order()[1];
        if follows_probe && may_be_ordered(&self.planned.right)? {
            return order::joined(&self.planned, left, rows, workspace).await;
        }
        let grace = Grace::new(&self.planned, workspace);
        let mut right = grace.scatter_right(rows, 0).await?;
        // Whether a row of the build side has a match depends on all streams.
        if self.shares_build() && !follows_probe {
            let mut probes = self.probes.lock();
            if probes.len() + 1 < self.planned.right.output_partitioning().partition_count() {
                probes.push(right);
                return Ok(listed(Vec::new()));
            }
            probes.drain(..).for_each(|other| right.append(other));
        }
        Ok(grace.joined(left, right))
    }
}

/// A single stream may be sorted by columns that a projection has dropped since, here or on a node.
fn may_be_ordered(plan: &Plan) -> Result<bool> {
    match plan.output_partitioning().partition_count() {
        1 => plan.exists(|node| Ok(node.output_ordering().is_some() || node.name() == "RemoteExec")),
        _ => Ok(plan.output_ordering().is_some()),
    }
}

/// For DataFusion's join over a `Block`, which has reserved the memory already. For a moment that join holds a second copy of the
/// rows, which is not counted.
fn unmetered(context: &TaskContext) -> Arc<TaskContext> {
    let runtime = with_pool(&context.runtime_env(), Arc::new(UnboundedMemoryPool::default()));
    let (scalar, higher, aggregate, window) = (HashMap::new(), HashMap::new(), HashMap::new(), HashMap::new());
    let config = context.session_config().clone();
    Arc::new(TaskContext::new(None, String::new(), config, scalar, higher, aggregate, window, runtime))
}

impl fmt::Debug for SpillingJoinExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SpillingJoinExec").finish_non_exhaustive()
    }
}

impl DisplayAs for SpillingJoinExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.join.planned.fmt_as(format, f)
    }
}

impl ExecutionPlan for SpillingJoinExec {
    operator_methods!();

    fn name(&self) -> &str {
        self.join.planned.name()
    }

    fn downcast_delegate(&self) -> Option<&dyn ExecutionPlan> {
        Some(&self.join.planned)
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.join.planned.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.join.planned.children()
    }

    fn fetch(&self) -> Option<usize> {
        self.join.planned.fetch()
    }

    fn apply_expressions(
        &self,
        look: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.join.planned.apply_expressions(look)
    }

    fn replace_children(self: Arc<Self>, children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        SpillingJoinExec::plan(self.join.planned.builder().with_new_children(children)?.build()?)
    }

    fn reset_state(self: Arc<Self>) -> Result<Plan> {
        SpillingJoinExec::plan(self.join.planned.builder().build()?)
    }

    fn metrics(&self) -> Option<MetricsSet> {
        let mut all = self.join.in_memory.metrics().unwrap_or_default();
        self.join.metrics.clone_inner().iter().for_each(|metric| all.push(Arc::clone(metric)));
        Some(all)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let building = self.building(partition, &context)?;
        let rows = self.join.planned.right.execute(partition, Arc::clone(&context))?;
        Ok(with_columns(self.schema(), deferred(Arc::clone(&self.join).probe(building, rows, partition, context))))
    }
}

#[cfg(test)]
mod tests;
