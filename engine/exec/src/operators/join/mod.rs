//! The join that spills. It reads the build side, which is the left one. If that fits into memory, DataFusion's hash join runs as it was
//! planned, or a `range` join if the condition has inequalities. Otherwise `grace` divides both sides among files, and `order` restores the
//! order of the probe side. `kept` joins many inputs with one build side. `probe_keys` narrows the scan of the probe side.
//! If that side turns out to be far smaller, `swap` builds it instead.
//!
//! The process that runs the join decides this by itself, so nothing of it travels with a plan. To the rest of the plan
//! it is DataFusion's hash join or nested loop, whose partitioning and order it keeps.

mod definition;
mod grace;
mod kept;
mod order;
mod probe_keys;
mod range;
mod swap;

pub use definition::JoinDef;
pub use range::{ColumnBounds, Inequality, hinted_values};

use super::buckets::{Batches, Block, Input, ROW_BYTES, Workspace, deferred, keeping, listed, with_columns};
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
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, PartitionMode};
use datafusion::physical_plan::limit::LimitStream;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties};
use definition::{LEFT, RIGHT};
use functions::options::shortcuts;
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, StreamExt};
use grace::{Grace, Side};
use parking_lot::Mutex;
use proto::{Shortcut, Shortcuts};
use range::RangeJoin;
use semantics::operator_methods;
use semantics::plans::Plan;
use std::any::Any;
use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

type Building = Shared<BoxFuture<'static, Result<Arc<Build>, Arc<DataFusionError>>>>;

pub(super) struct SpillingJoinExec {
    join: Arc<Join>,
    /// The build side, if all streams share one.
    shared: Mutex<Option<Building>>,
}

/// What the streams of one run have in common.
struct Join {
    /// It is never executed.
    planned: Plan,
    /// The same hash join over `left` and `right`. A nested loop has none.
    in_memory: Option<HashJoinExec>,
    is_by_range: bool,
    left: Arc<Feed>,
    right: Arc<Feed>,
    /// The streams of the probe side that wait for their build side.
    waiting: Mutex<HashMap<usize, SendableRecordBatchStream>>,
    may_swap: OnceLock<bool>,
    /// The spilled probe sides of the streams that have left their work to the last one.
    probes: Mutex<Vec<Side>>,
    metrics: ExecutionPlanMetricsSet,
}

enum Build {
    /// The rows are in `Join::left`.
    InMemory {
        _memory: MemoryReservation,
    },
    ByRange {
        join: Arc<RangeJoin>,
        _memory: MemoryReservation,
    },
    Spilled(Side),
    /// The join has all its inputs, and one stream for each of the probe side that meets this build side.
    Swapped {
        join: Plan,
        _memory: Vec<MemoryReservation>,
    },
}

impl SpillingJoinExec {
    /// `None` unless `plan` is a join of DataFusion's that has inequalities, or can be divided by its keys.
    pub fn in_place_of(plan: &Plan, shortcuts: Shortcuts) -> Result<Option<Plan>> {
        let own = plan.as_ref() as &dyn Any;
        let has_inequalities = || JoinDef::of(plan.as_ref()).is_some_and(|join| !join.inequalities().is_empty());
        if (own.is::<HashJoinExec>() || own.is::<NestedLoopJoinExec>())
            && shortcuts.takes(Shortcut::RangeJoins, has_inequalities())
        {
            return SpillingJoinExec::plan(Arc::clone(plan), true).map(Some);
        }
        let Some(join) = own.downcast_ref::<HashJoinExec>() else { return Ok(None) };
        let is_anti = matches!(join.join_type, JoinType::LeftAnti | JoinType::RightAnti);
        let is_plain = !join.null_aware || (is_anti && join.on.len() == 1 && join.filter.is_none());
        // The keys of a spilled row are computed more than once.
        if !is_plain || join.on.iter().any(|(left, right)| is_volatile(left) || is_volatile(right)) {
            return Ok(None);
        }
        SpillingJoinExec::plan(Arc::clone(plan), false).map(Some)
    }

    fn plan(planned: Plan, is_by_range: bool) -> Result<Plan> {
        let [left, right] = [LEFT, RIGHT].map(|side| Feed::like(planned.children()[side]));
        let feeds = vec![Arc::clone(&left) as Plan, Arc::clone(&right) as Plan];
        let by_hash = planned.downcast_ref::<HashJoinExec>();
        let in_memory =
            by_hash.map(|join| join.builder().with_new_children(feeds)?.reset_state().build()).transpose()?;
        let (probes, metrics) = (Mutex::default(), ExecutionPlanMetricsSet::new());
        let (waiting, may_swap) = Default::default();
        let join = Arc::new(Join { planned, in_memory, is_by_range, left, right, waiting, may_swap, probes, metrics });
        Ok(Arc::new(SpillingJoinExec { join, shared: Mutex::default() }))
    }

    fn building(&self, stream: usize, context: &Arc<TaskContext>) -> Result<Building> {
        let start = |stream: usize| -> Result<Building> {
            let rows = self.join.input(LEFT).execute(stream, Arc::clone(context))?;
            for probe in self.join.probes_of(stream) {
                let rows = self.join.input(RIGHT).execute(probe, Arc::clone(context))?;
                self.join.waiting.lock().insert(probe, rows);
            }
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
        self.planned.downcast_ref::<HashJoinExec>().is_none_or(|join| join.mode == PartitionMode::CollectLeft)
    }

    fn input(&self, side: usize) -> &Plan {
        self.planned.children()[side]
    }

    fn definition(&self) -> JoinDef {
        JoinDef::of(self.planned.as_ref()).expect("it stands for a join")
    }

    /// How many streams meet one build side.
    fn probes_count(&self) -> usize {
        if self.shares_build() { self.input(RIGHT).output_partitioning().partition_count() } else { 1 }
    }

    /// The streams of the probe side that meet one of the build side.
    fn probes_of(&self, stream: usize) -> std::ops::Range<usize> {
        stream..stream + self.probes_count()
    }

    fn take_probe(&self, stream: usize) -> Result<SendableRecordBatchStream> {
        let rows = self.waiting.lock().remove(&stream);
        rows.ok_or_else(|| DataFusionError::Internal("the probe side of a join was read twice".to_owned()))
    }

    /// The hash join, if its sides may change places.
    fn swappable(&self, context: &TaskContext) -> Option<&HashJoinExec> {
        let is_allowed =
            !self.is_by_range && shortcuts(context.session_config().options()).allows(Shortcut::AdaptiveJoins);
        let join = self.planned.downcast_ref().filter(|_| is_allowed)?;
        self.may_swap.get_or_init(|| matches!(swap::is_possible(join, self.probes_count()), Ok(true))).then_some(join)
    }

    /// The whole probe side, if it is far smaller than a build side with at least `build_rows`.
    async fn small_probes(
        &self,
        stream: usize,
        build_rows: usize,
        context: &TaskContext,
    ) -> Result<Option<Vec<swap::Head>>> {
        let probes = self.probes_of(stream).map(|probe| self.take_probe(probe)).collect::<Result<_>>()?;
        let heads = swap::heads(probes, build_rows, context).await?;
        let is_small = heads.iter().all(|head| head.is_all);
        Shortcut::AdaptiveJoins.note(is_small);
        if is_small {
            return Ok(Some(heads));
        }
        let probes = heads.into_iter().map(|head| with_columns(self.input(RIGHT).schema(), head.batches()));
        self.waiting.lock().extend(self.probes_of(stream).zip(probes));
        Ok(None)
    }

    async fn build(
        self: Arc<Self>,
        rows: SendableRecordBatchStream,
        stream: usize,
        context: Arc<TaskContext>,
    ) -> Result<Build> {
        let schema = self.input(LEFT).schema();
        let Block { batches, memory, rest } =
            match swap::deciding_rows(self.input(RIGHT)).filter(|_| self.swappable(&context).is_some()) {
                Some(rows_max) => Block::read_up_to(Input::new(rows), rows_max, ROW_BYTES, &context).await?,
                None => block(Input::new(rows), self.is_by_range, &context).await?,
            };
        if rest.is_none() && self.probes_count() == self.input(RIGHT).output_partitioning().partition_count() {
            probe_keys::tell(&self.definition(), self.is_by_range, &batches, self.input(RIGHT));
        }
        let rows_count = batches.iter().map(|batch| batch.num_rows()).sum();
        if rows_count >= swap::BUILD_ROWS_MIN
            && let Some(join) = self.swappable(&context)
            && let Some(heads) = self.small_probes(stream, rows_count, &context).await?
        {
            let rows = keeping(listed(batches), memory).chain(rest.map_or_else(|| listed(Vec::new()), Input::batches));
            let (join, _memory) = swap::swapped(join, rows.boxed(), heads, &context)?;
            return Ok(Build::Swapped { join, _memory });
        }
        let Some(rest) = rest else {
            if self.is_by_range && !range::keys_suffice(&self.definition(), &batches)? {
                let join = RangeJoin::new(self.definition(), LEFT, batches, self.probes_count())?;
                return Ok(Build::ByRange { join, _memory: memory });
            }
            self.left.put(stream, with_columns(schema, listed(batches)));
            return Ok(Build::InMemory { _memory: memory });
        };
        let rows = with_columns(schema, keeping(listed(batches), memory).chain(rest.batches()));
        let run = Run::new(self.planned.as_ref(), &self.metrics, stream, context);
        let grace = Grace::new(self.planned.as_ref(), self.is_by_range, Workspace::new(&run));
        Ok(Build::Spilled(grace.scatter_left(rows, 0).await?))
    }

    async fn probe(self: Arc<Self>, building: Building, stream: usize, context: Arc<TaskContext>) -> Result<Batches> {
        let build = building.await.map_err(DataFusionError::Shared)?;
        if let (Build::InMemory { .. }, Some(join)) = (&*build, &self.in_memory) {
            self.right.put(stream, self.take_probe(stream)?);
            return Ok(keeping(join.execute(stream, unmetered(&context))?.boxed(), build));
        }
        let run = Run::new(self.planned.as_ref(), &self.metrics, stream, Arc::clone(&context));
        let joined = match &*build {
            Build::Spilled(left) => self.spilled(left.clone(), self.take_probe(stream)?, Workspace::new(&run)).await?,
            Build::ByRange { join, .. } => keeping(
                Arc::clone(join).joined(self.take_probe(stream)?, context, run.metrics.elapsed_compute().clone()),
                Arc::clone(&build),
            ),
            Build::Swapped { join, .. } => {
                keeping(join.execute(stream % self.probes_count(), unmetered(&context))?.boxed(), Arc::clone(&build))
            }
            Build::InMemory { .. } => unreachable!("only a hash join is fed"),
        };
        Ok(LimitStream::new(with_columns(run.schema, joined), 0, self.planned.fetch(), run.metrics).boxed())
    }

    async fn spilled(&self, left: Side, rows: SendableRecordBatchStream, workspace: Workspace) -> Result<Batches> {
        let rows = with_columns(self.input(RIGHT).schema(), rows);
        // Each row of the result follows from one row of the probe side.
        let follows_probe = !self.definition().tracks(LEFT);
        if follows_probe
            && let Some(join) = self.planned.downcast_ref()
            && may_be_ordered(self.input(RIGHT))?
        {
            return order::joined(join, self.is_by_range, left, rows, workspace).await;
        }
        let grace = Grace::new(self.planned.as_ref(), self.is_by_range, workspace);
        let mut right = grace.scatter_right(rows, 0).await?;
        // Whether a row of the build side has a match depends on all streams.
        if self.shares_build() && !follows_probe {
            let mut probes = self.probes.lock();
            if probes.len() + 1 < self.probes_count() {
                probes.push(right);
                return Ok(listed(Vec::new()));
            }
            probes.drain(..).for_each(|other| right.append(other));
        }
        Ok(grace.joined(left, right))
    }
}

/// As many rows of a build side as there is memory for.
async fn block(rows: Input, is_by_range: bool, context: &TaskContext) -> Result<Block> {
    match is_by_range {
        true => Block::read_up_to(rows, usize::MAX, range::ROW_BYTES, context).await,
        false => Block::read(rows, context).await,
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
        Some(self.join.planned.as_ref())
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

    fn replace_children(self: Arc<Self>, children: Vec<Plan>, options: ReplaceChildrenOptions) -> Result<Plan> {
        SpillingJoinExec::plan(
            Arc::clone(&self.join.planned).replace_children(children, options)?,
            self.join.is_by_range,
        )
    }

    fn reset_state(self: Arc<Self>) -> Result<Plan> {
        SpillingJoinExec::plan(Arc::clone(&self.join.planned), self.join.is_by_range)
    }

    fn metrics(&self) -> Option<MetricsSet> {
        let mut all = self.join.in_memory.as_ref().and_then(HashJoinExec::metrics).unwrap_or_default();
        self.join.metrics.clone_inner().iter().for_each(|metric| all.push(Arc::clone(metric)));
        Some(all)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let building = self.building(partition, &context)?;
        Ok(with_columns(self.schema(), deferred(Arc::clone(&self.join).probe(building, partition, context))))
    }
}

#[cfg(test)]
mod tests;
