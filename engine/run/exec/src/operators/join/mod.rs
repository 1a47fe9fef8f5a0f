//! The join that spills. It reads the build side, which is the left one. If that fits into memory, a hash join or a range join of the
//! module `joins` runs, or DataFusion's where they do not apply. Otherwise `grace` divides both sides among files, and `order` restores the
//! order of the probe side. `kept` joins many inputs with one build side. `probe_keys` and `bounds` narrow the scan of the probe side.
//! If that side turns out to be far smaller, `swap` builds it instead. `texts` stay dictionary-encoded.
//!
//! The process that runs the join decides this by itself, so nothing of it travels with a plan. To the rest of the plan
//! it is DataFusion's hash join or nested loop, whose partitioning and order it keeps.

mod bounds;
mod grace;
mod kept;
mod order;
mod probe_keys;
mod swap;
pub(super) mod texts;

pub use crate::joins::definition::JoinDef;
pub use crate::joins::range::Inequality;
pub use bounds::{ColumnBounds, hinted_values};
pub use kept::with_kept_side;
pub(crate) use probe_keys::keyed_scans;

use super::buckets::{Batches, Block, Input, ROW_BYTES, Workspace, deferred, keeping, listed, with_columns};
use super::feed::Feed;
use super::repeats::{guarded_probe, partners_max, row_bytes_max};
use super::substitute::Run;
use crate::joins::definition::{LEFT, RIGHT};
use crate::joins::hash::HashJoin;
use crate::joins::in_types_of;
use crate::joins::range::{self, RangeJoin};
use crate::pool::with_pool;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, JoinType, Result};
use datafusion::execution::memory_pool::{MemoryReservation, UnboundedMemoryPool};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, PartitionMode};
use datafusion::physical_plan::limit::LimitStream;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties};
use functions::options::shortcuts;
use functions::scalar::copies::{Copies, STEP_BYTES};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use grace::{Grace, Side};
use parking_lot::Mutex;
use proto::{Shortcut, Shortcuts};
use resources::bytes_of;
use resources::shared::Shared;
use semantics::operator_methods;
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, TreeWalk};
use std::any::Any;
use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, OnceLock};
use texts::Codes;

/// DataFusion's join makes smaller batches if the rows of its build side could take more than this in a full one.
const BATCH_BYTES_MAX: usize = 4 * STEP_BYTES;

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
    method: Method,
    codes: Option<Codes>,
    /// DataFusion's hash join and its inputs, if that is needed.
    fed: OnceLock<(HashJoinExec, [Arc<Feed>; 2])>,
    /// The streams of the probe side that wait for their build side.
    waiting: Mutex<HashMap<usize, SendableRecordBatchStream>>,
    may_swap: OnceLock<bool>,
    /// The spilled probe sides of the streams that have left their work to the last one.
    probes: Mutex<Vec<Side>>,
    metrics: ExecutionPlanMetricsSet,
}

#[derive(Clone, Copy)]
struct Method {
    is_by_range: bool,
    /// Whether our hash join can run it.
    is_own: bool,
}

enum Build {
    /// DataFusion's join has the rows.
    Fed {
        row_bytes: usize,
        partners_max: usize,
        _memory: MemoryReservation,
    },
    ByKeys {
        join: Arc<HashJoin>,
        _memory: MemoryReservation,
    },
    ByRange {
        join: Arc<RangeJoin>,
        _memory: MemoryReservation,
    },
    Spilled(Side),
    /// The join holds the probe side, and the `left` rows come in as many streams as that had.
    Swapped {
        join: Arc<HashJoin>,
        left: Plan,
        _memory: Vec<MemoryReservation>,
    },
}

impl Method {
    /// `None` unless `plan` is a join of DataFusion's that has inequalities, or can be divided by its keys.
    fn of(plan: &Plan, shortcuts: Shortcuts) -> Option<Method> {
        let own = plan.as_ref() as &dyn Any;
        let by_hash = own.is::<HashJoinExec>();
        let join = (by_hash || own.is::<NestedLoopJoinExec>()).then(|| JoinDef::of(plan.as_ref()))??;
        let is_by_range = shortcuts.takes(Shortcut::RangeJoins, !join.inequalities().is_empty());
        let is_own = shortcuts.takes(Shortcut::OwnJoins, !join.keys[LEFT].is_empty() && join.is_searchable());
        let is_anti = matches!(join.kind, JoinType::LeftAnti | JoinType::RightAnti);
        let is_plain = !join.is_not_in || (is_anti && join.keys[LEFT].len() == 1 && join.filter.is_none());
        // The keys of a spilled row are computed more than once.
        let is_divisible = by_hash && is_plain && !join.keys.iter().flatten().any(is_volatile);
        (is_by_range || is_divisible).then_some(Method { is_by_range, is_own })
    }
}

impl SpillingJoinExec {
    pub fn in_place_of(plan: &Plan, shortcuts: Shortcuts) -> Option<Plan> {
        Method::of(plan, shortcuts).map(|method| SpillingJoinExec::plan(Arc::clone(plan), method, None))
    }

    fn plan(planned: Plan, method: Method, codes: Option<Codes>) -> Plan {
        let (fed, waiting, may_swap, probes, metrics) = Default::default();
        let join = Arc::new(Join { planned, method, codes, fed, waiting, may_swap, probes, metrics });
        Arc::new(SpillingJoinExec { join, shared: Mutex::default() })
    }

    fn building(&self, stream: usize, context: &Arc<TaskContext>) -> Result<Building> {
        let start = |stream: usize| -> Result<Building> {
            let rows = self.join.input(LEFT).execute(stream, Arc::clone(context))?;
            for probe in self.join.probes_of(stream) {
                let rows = self.join.input(RIGHT).execute(probe, Arc::clone(context))?;
                self.join.waiting.lock().insert(probe, rows);
            }
            let build = Arc::clone(&self.join).build(rows, stream, Arc::clone(context));
            Ok(Shared::new(build.map(|build| build.map(Arc::new).map_err(Arc::new)).boxed()))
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
        let coded = self.codes.as_ref().and_then(|codes| codes.probe.as_ref()).filter(|_| side == RIGHT);
        coded.unwrap_or_else(|| self.planned.children()[side])
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.codes.as_ref().and_then(|codes| codes.properties.as_ref()).unwrap_or_else(|| self.planned.properties())
    }

    fn schema(&self) -> SchemaRef {
        Arc::clone(self.properties().eq_properties.schema())
    }

    /// The probe side without codes. It may not be executed.
    fn planned_probe(&self) -> &Plan {
        self.planned.children()[RIGHT]
    }

    fn fed(&self) -> Result<&(HashJoinExec, [Arc<Feed>; 2])> {
        if let Some(fed) = self.fed.get() {
            return Ok(fed);
        }
        let feeds = [LEFT, RIGHT].map(|side| Feed::like(self.input(side)));
        let join = self.planned.downcast_ref::<HashJoinExec>().expect("only a hash join is fed").builder();
        let join = join.with_new_children(feeds.iter().map(|feed| Arc::clone(feed) as Plan).collect())?;
        let join = join.reset_state().build()?;
        Ok(self.fed.get_or_init(|| (join, feeds)))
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

    /// Whether the sides may change places.
    fn may_swap(&self, context: &TaskContext) -> bool {
        let is_possible = |join| matches!(swap::is_possible(join, self.probes_count()), Ok(true));
        self.method.is_own
            && !self.method.is_by_range
            && shortcuts(context.session_config().options()).allows(Shortcut::AdaptiveJoins)
            && *self.may_swap.get_or_init(|| self.planned.downcast_ref().is_some_and(is_possible))
    }

    /// The whole probe side, if it is far smaller than a build side with at least `build_rows`.
    async fn small_probes(
        &self,
        stream: usize,
        build_rows: usize,
        context: &TaskContext,
    ) -> Result<Option<Vec<swap::Head>>> {
        let probes = self.probes_of(stream).map(|probe| self.take_probe(probe)).collect::<Result<_>>()?;
        let heads = swap::heads(probes, self.planned_probe().schema(), build_rows, context).await?;
        let is_small = heads.iter().all(|head| head.rest.is_none());
        Shortcut::AdaptiveJoins.note(is_small);
        if is_small {
            return Ok(Some(heads));
        }
        let probes = heads.into_iter().map(|head| converted(self.input(RIGHT).schema(), head.batches()));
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
            match swap::deciding_rows(self.input(RIGHT)).filter(|_| self.may_swap(&context)) {
                Some(rows_max) => Block::read_up_to(Input::new(rows), rows_max, ROW_BYTES, &context).await?,
                None => block(Input::new(rows), self.method.is_by_range, &context).await?,
            };
        if rest.is_none() && self.probes_count() == self.input(RIGHT).output_partitioning().partition_count() {
            probe_keys::tell(&self.definition(), self.method.is_by_range, &batches, self.input(RIGHT));
        }
        let rows_count = batches.iter().map(|batch| batch.num_rows()).sum();
        if rows_count >= swap::BUILD_ROWS_MIN
            && self.may_swap(&context)
            && let Some(heads) = self.small_probes(stream, rows_count, &context).await?
        {
            let rows = keeping(listed(batches), memory).chain(rest.map_or_else(|| listed(Vec::new()), Input::batches));
            MetricBuilder::new(&self.metrics).counter("swaps", stream).add(1);
            let left = swap::spread(with_columns(schema, rows), heads.len())?;
            let (right, _memory): (Vec<_>, _) = heads.into_iter().map(|head| (head.first, head.memory)).unzip();
            let join = HashJoin::new(self.definition(), RIGHT, right.concat(), right.len(), self.schema())?;
            return Ok(Build::Swapped { join, left, _memory });
        }
        let Some(rest) = rest else { return self.in_memory(batches, memory, stream) };
        let rows = with_columns(schema, keeping(listed(batches), memory).chain(rest.batches()));
        let run = Run::new(self.planned.as_ref(), &self.metrics, stream, context);
        let grace = Grace::new(self.planned.as_ref(), self.method.is_by_range, Workspace::new(&run));
        Ok(Build::Spilled(grace.scatter_left(rows, 0).await?))
    }

    fn in_memory(&self, rows: Vec<RecordBatch>, _memory: MemoryReservation, stream: usize) -> Result<Build> {
        let busy = MetricBuilder::new(&self.metrics).elapsed_compute(stream);
        let (_busy, join, count) = (busy.timer(), self.coded_definition()?, self.probes_count());
        if self.method.is_by_range && !range::keys_suffice(&join, &rows)? {
            return Ok(Build::ByRange { join: RangeJoin::new(join, LEFT, rows, count)?, _memory });
        }
        if self.method.is_own {
            return Ok(Build::ByKeys { join: HashJoin::new(join, LEFT, rows, count, self.schema())?, _memory });
        }
        let (row_bytes, partners_max) = (row_bytes_max(&rows), partners_max(&join, &rows)?);
        self.fed()?.1[LEFT].put(stream, with_columns(self.input(LEFT).schema(), listed(rows)));
        Ok(Build::Fed { row_bytes, partners_max, _memory })
    }

    async fn probe(self: Arc<Self>, building: Building, stream: usize, context: Arc<TaskContext>) -> Result<Batches> {
        let build = building.await.map_err(DataFusionError::Shared)?;
        let run = Run::new(self.planned.as_ref(), &self.metrics, stream, Arc::clone(&context));
        let (busy, fetch) = (run.metrics.elapsed_compute().clone(), self.planned.fetch());
        let rows = match &*build {
            Build::Swapped { left, .. } => left.execute(stream % self.probes_count(), Arc::clone(&context))?,
            _ => self.take_probe(stream)?,
        };
        let joined = match &*build {
            Build::Fed { row_bytes, partners_max, .. } => {
                let (join, feeds) = self.fed()?;
                feeds[RIGHT].put(stream, guarded_probe(rows, *partners_max, &context));
                let joined = unmetered(join, stream, *row_bytes, &context)?;
                return Ok(keeping(joined, build));
            }
            Build::ByKeys { join, .. } | Build::Swapped { join, .. } => {
                keeping(Arc::clone(join).joined(rows, run.batch_rows(), fetch, busy), Arc::clone(&build))
            }
            Build::ByRange { join, .. } => keeping(Arc::clone(join).joined(rows, context, busy), Arc::clone(&build)),
            Build::Spilled(left) => self.spilled(left.clone(), rows, Workspace::new(&run)).await?,
        };
        Ok(LimitStream::new(converted(self.schema(), joined), 0, fetch, run.metrics).boxed())
    }

    async fn spilled(&self, left: Side, rows: SendableRecordBatchStream, workspace: Workspace) -> Result<Batches> {
        let rows = converted(self.planned_probe().schema(), rows.boxed());
        // Each row of the result follows from one row of the probe side.
        let follows_probe = !self.definition().tracks(LEFT);
        if follows_probe
            && let Some(join) = self.planned.downcast_ref()
            && may_be_ordered(self.planned_probe())?
        {
            return order::joined(join, self.method.is_by_range, left, rows, workspace).await;
        }
        let grace = Grace::new(self.planned.as_ref(), self.method.is_by_range, workspace);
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

/// With codes or texts, as `schema` says.
fn converted(schema: SchemaRef, rows: Batches) -> SendableRecordBatchStream {
    with_columns(Arc::clone(&schema), rows.map(move |batch| in_types_of(&schema, batch?)))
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
        1 => plan.exists(|node| Ok(node.output_ordering().is_some() || node.has(Property::Remote))),
        _ => Ok(plan.output_ordering().is_some()),
    }
}

/// Runs DataFusion's join over a `Block`, which has reserved the memory already. For a moment that join holds a second copy of the
/// rows, which is not counted. It may repeat the longest of them, which has `row_bytes`, in each row of a batch.
fn unmetered(join: &dyn ExecutionPlan, stream: usize, row_bytes: usize, context: &TaskContext) -> Result<Batches> {
    let runtime = with_pool(&context.runtime_env(), Arc::new(UnboundedMemoryPool::default()));
    let (scalar, higher, aggregate, window) = (HashMap::new(), HashMap::new(), HashMap::new(), HashMap::new());
    let full_rows = context.session_config().batch_size();
    let batch_rows = (BATCH_BYTES_MAX / row_bytes.max(1)).clamp(1, full_rows);
    let config = context.session_config().clone().with_batch_size(batch_rows);
    let context = Arc::new(TaskContext::new(None, String::new(), config, scalar, higher, aggregate, window, runtime));
    let mut copies = Copies::default();
    let announced = join.execute(stream, context)?.map(move |batch| -> Result<RecordBatch> {
        let batch = batch?;
        // An operator above may gather the small batches again.
        if batch_rows < full_rows {
            copies.add(batch.num_rows(), bytes_of(&batch))?;
        }
        Ok(batch)
    });
    Ok(announced.boxed())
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
    operator_methods!(properties_of(join));

    fn name(&self) -> &str {
        self.join.planned.name()
    }

    fn downcast_delegate(&self) -> Option<&dyn ExecutionPlan> {
        Some(self.join.planned.as_ref())
    }

    fn children(&self) -> Vec<&Plan> {
        vec![self.join.input(LEFT), self.join.input(RIGHT)]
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

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, options: ReplaceChildrenOptions) -> Result<Plan> {
        let mut codes = self.join.codes.clone();
        if let Some(probe) = codes.as_mut().and_then(|codes| codes.probe.as_mut()) {
            *probe = std::mem::replace(&mut children[RIGHT], Arc::clone(self.join.planned_probe()));
        }
        let planned = Arc::clone(&self.join.planned).replace_children(children, options)?;
        Ok(SpillingJoinExec::plan(planned, self.join.method, codes))
    }

    fn reset_state(self: Arc<Self>) -> Result<Plan> {
        Ok(SpillingJoinExec::plan(Arc::clone(&self.join.planned), self.join.method, self.join.codes.clone()))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        let mut all = self.join.fed.get().and_then(|(join, _)| join.metrics()).unwrap_or_default();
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
