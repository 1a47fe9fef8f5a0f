//! The gather: the operator of the coordinator's plan whose streams are the answers of the data nodes, one each, in the
//! order the fragment gives them. Dropping a stream drops the node's answer, which cancels the work there.
//!
//! Mostly a leaf. A fragment that takes rows along has below it the plans that yield them; it waits for them, and if they
//! are too many it does not leave: the coordinator does its work in its place ([`runtime`](super::runtime_inputs)). One that reads
//! what others publish has those below it; they are started before it leaves, and are never executed as operators.

use super::node_answer::NodeAnswer;
use super::runtime_inputs::{Dispatch, KeyFilter, Outcome, RuntimeInputs, keep_own_series, resolve_inputs};
use super::shuffle::ExchangeInput;
use super::small_query::{Forecast, has_few_rows};
use crate::context::Scope;
use arrow::array::RecordBatch;
use bytes::Bytes;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::stream::{RecordBatchReceiverStream, RecordBatchStreamAdapter};
use datafusion::physical_plan::{
    EmptyRecordBatchStream, ExecutionPlan, Partitioning, PlanProperties, SendableRecordBatchStream, execute_stream,
};
use definitions::Settings;
use exec::fragment::metrics::{Answer, FragmentMetrics};
use functions::error::raise;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use proto::{CommitSeq, FragmentRequest, NodeName, ScanChunks, Shortcut, Shuffle, Traffic};
use resources::shared::{Shared, WeakShared};
use resources::unread::{Unread, bytes_of};
use resources::workers::{Rows, move_to_workers};
use semantics::plans::Plan;
use semantics::{local_operator, operator_methods};
use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use types::TimeZone;

/// Batches of one node that may wait for their consumer, if they are small.
const BATCHES_AHEAD: usize = 4;

#[derive(Debug, Clone)]
pub(crate) struct Fragment {
    pub plan: Plan,
    pub bytes: Bytes,
    /// Of the plan's parameters.
    pub values: Bytes,
    pub parts: Vec<NodePart>,
    /// Why the operator above was not shipped too; empty when there is none.
    pub why: String,
    /// What is known only when it leaves. `bytes` and `parts` are without it.
    pub runtime: RuntimeInputs,
}

/// What one node reads for a fragment.
#[derive(Debug, Clone)]
pub(crate) struct NodePart {
    pub node: NodeName,
    pub scans: Vec<ScanChunks>,
}

impl NodePart {
    pub fn chunks_count(&self) -> usize {
        self.scans.iter().map(|scan| scan.chunks.len()).sum()
    }
}

#[derive(Debug, Clone)]
pub(crate) struct RemoteExec {
    pub fragment: Arc<Fragment>,
    /// What each node reported at its end.
    answers: Arc<Mutex<Vec<Option<Answer>>>>,
    state: Arc<DispatchState>,
    forecast: OnceLock<Forecast>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl RemoteExec {
    pub fn new(fragment: Fragment) -> RemoteExec {
        let partitioning = Partitioning::UnknownPartitioning(fragment.parts.len());
        let properties = PlanProperties::clone(fragment.plan.properties()).with_partitioning(partitioning);
        let answers = Arc::new(Mutex::new(vec![None; fragment.parts.len()]));
        RemoteExec {
            fragment: Arc::new(fragment),
            answers,
            state: Arc::default(),
            forecast: OnceLock::new(),
            properties: Arc::new(properties),
            metrics: ExecutionPlanMetricsSet::new(),
        }
    }

    /// The same with other runtime inputs.
    pub fn with_runtime(&self, runtime: RuntimeInputs) -> RemoteExec {
        self.again(Arc::new(Fragment { runtime, ..self.fragment.as_ref().clone() }), self.forecast().cloned())
    }

    /// The same with those of `filters` that are about its scans; `None` when none is.
    pub fn with_filters(&self, filters: &[KeyFilter]) -> Option<RemoteExec> {
        let scans = &self.fragment.parts.first()?.scans;
        let own = |filter: &&KeyFilter| scans.iter().any(|chunks| chunks.scan == filter.scanned.scan);
        let filters = filters.iter().filter(own).cloned().collect::<Vec<_>>();
        (!filters.is_empty()).then(|| self.with_runtime(RuntimeInputs { filters, ..self.fragment.runtime.clone() }))
    }

    /// How it left, once it has.
    pub fn outcome(&self) -> Option<Outcome> {
        self.state.done.lock().clone()
    }

    /// Notes what one node's run has cost, and returns whether it has read few rows.
    pub fn answered(&self, part: usize, metrics: &Bytes, waited_us: u64, traffic: Option<Traffic>) -> bool {
        let metrics = FragmentMetrics::decode(metrics);
        let is_small = metrics.as_ref().is_some_and(has_few_rows);
        if let (Some(Forecast { load, .. }), Some(metrics)) = (self.forecast.get(), &metrics) {
            load.answered(
                metrics,
                self.fragment.parts[part].chunks_count(),
                traffic.map_or(0, |traffic| traffic.answer_bytes),
            );
        }
        let metrics = metrics.map(|metrics| metrics.of_plan(&self.fragment.plan));
        self.answers.lock()[part] = metrics.map(|metrics| Answer { metrics, waited_us, traffic });
        is_small
    }

    /// Waits for what the fragment needs; once, for all streams.
    pub fn wait_for_inputs(&self, context: &Arc<TaskContext>) -> Shared<Work> {
        let mut work = self.state.work.lock();
        if let Some(shuffled) = self.state.shuffled.lock().clone() {
            return Shared::new(async move { Ok(shuffled) }.boxed());
        }
        if let Some(under_way) = work.as_ref().and_then(WeakShared::upgrade) {
            return under_way;
        }
        let (fragment, state, context) = (self.fragment.clone(), self.state.clone(), Arc::clone(context));
        let resolving = async move {
            let dispatch = resolve_inputs(&fragment, &context).await.map_err(Arc::new)?;
            *state.done.lock() = Some(dispatch.outcome());
            let dispatch = Arc::new(dispatch);
            if matches!(&*dispatch, Dispatch::Sent { inputs, .. } if !inputs.is_empty()) {
                *state.shuffled.lock() = Some(Arc::clone(&dispatch));
            }
            Ok(dispatch)
        };
        let shared = Shared::new(resolving.boxed());
        *work = Some(shared.downgrade());
        shared
    }

    /// For another run of the same plan on the same nodes. The operators above it need not work out its properties anew.
    pub fn again(&self, fragment: Arc<Fragment>, forecast: Option<Forecast>) -> RemoteExec {
        let answers = Arc::new(Mutex::new(vec![None; fragment.parts.len()]));
        let (properties, metrics) = (Arc::clone(&self.properties), ExecutionPlanMetricsSet::new());
        let forecast = forecast.map_or_else(OnceLock::new, OnceLock::from);
        RemoteExec { fragment, answers, state: Arc::default(), forecast, properties, metrics }
    }

    pub fn forecast(&self) -> Option<&Forecast> {
        self.forecast.get()
    }

    /// It keeps the one that it has.
    pub fn set_forecast(&self, forecast: &Forecast) {
        self.forecast.get_or_init(|| forecast.clone());
    }

    /// Whether a single node is expected to answer at once, with few rows.
    pub fn is_brief(&self) -> bool {
        self.fragment.parts.len() == 1 && self.forecast.get().is_some_and(Forecast::is_brief)
    }

    /// One node's rows. The request leaves when they are first asked for.
    pub fn node_rows(&self, part: usize, dispatch: Option<&Dispatch>, scope: Arc<Scope>) -> Rows {
        let (fragment, name) = (&self.fragment, &self.fragment.parts[part].node);
        let (bytes, values, parts, inputs) = match dispatch {
            Some(Dispatch::Sent { bytes, values, parts, inputs, .. }) => {
                (bytes, values, parts, inputs.iter().map(|input| input.for_node(name)).collect())
            }
            _ => (&fragment.bytes, &fragment.values, &fragment.parts, Vec::new()),
        };
        let (mut scans, shuffle) = (parts[part].scans.clone(), Shuffle { publishes: None, inputs });
        keep_own_series(fragment, name, &mut scans);
        let mut request = request(name, bytes.clone(), values.clone(), scans, shuffle, &scope);
        if let Some(forecast) = self.forecast.get().filter(|forecast| forecast.is_small)
            && scope.shortcuts().allows(Shortcut::SmallQueries)
        {
            request.parallelism = 1;
            request.is_brief = !self.schema().fields().is_empty() && forecast.is_brief();
        }
        request.takes_dictionaries = !request.is_brief && scope.takes_dictionaries.load(Ordering::Relaxed);
        let (remote, small_answers) = (self.clone(), scope.small_answers.clone());
        let is_shuffled = !request.shuffle.inputs.is_empty();
        let answered = move |metrics: &Bytes, waited_us, traffic| {
            let is_small = remote.answered(part, metrics, waited_us, traffic) && !is_shuffled;
            match &small_answers {
                Some(count) if is_small => _ = count.fetch_add(1, Ordering::Relaxed),
                Some(count) => count.store(0, Ordering::Relaxed),
                None => {}
            }
        };
        NodeAnswer::rows(name.clone(), request, self.schema(), scope, answered)
    }

    /// One stream's rows, from its node or from what runs in the fragment's place.
    fn rows(
        &self,
        part: usize,
        scope: Arc<Scope>,
        context: Arc<TaskContext>,
    ) -> BoxStream<'static, Result<RecordBatch>> {
        if self.fragment.runtime.is_empty() {
            return self.node_rows(part, None, scope).map_err(raise).boxed();
        }
        let (resolving, remote) = (self.wait_for_inputs(&context), self.clone());
        let begun = async move {
            let dispatch = resolving.await.map_err(DataFusionError::Shared)?;
            let rows = match &*dispatch {
                Dispatch::Sent { .. } => remote.node_rows(part, Some(&*dispatch), scope).map_err(raise).boxed(),
                Dispatch::Instead { .. } if part > 0 => stream::empty().boxed(),
                Dispatch::Instead { plan, .. } => {
                    // The run may have been expected to be small.
                    move_to_workers().await;
                    execute_stream(Arc::clone(plan), context)?.boxed()
                }
            };
            Ok::<_, DataFusionError>(rows.inspect(move |_| _ = &dispatch))
        };
        stream::once(begun).try_flatten().boxed()
    }

    /// How one node answered, once its answer is complete.
    pub fn answer(&self, part: usize) -> Option<Answer> {
        self.answers.lock()[part].clone()
    }
}

/// How a fragment with runtime inputs left, for all streams and for EXPLAIN.
#[derive(Default)]
struct DispatchState {
    /// Held by the streams that wait.
    work: Mutex<Option<WeakShared<Work>>>,
    done: Mutex<Option<Outcome>>,
    /// What it reads of others was published for all of its streams, also for one that asks when all that waited are
    /// gone.
    shuffled: Mutex<Option<Arc<Dispatch>>>,
}

pub(crate) type Work = BoxFuture<'static, std::result::Result<Arc<Dispatch>, Arc<DataFusionError>>>;

impl fmt::Debug for DispatchState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DispatchState").field(&self.done).finish()
    }
}

pub(crate) fn request(
    node: &NodeName,
    plan: Bytes,
    values: Bytes,
    mut scans: Vec<ScanChunks>,
    shuffle: Shuffle,
    scope: &Scope,
) -> FragmentRequest {
    let context = &scope.context;
    // A transaction in the past may read a snapshot of an earlier leader, and the fragment's own must show who leads now.
    let snapshot = context.snapshot.max(CommitSeq::before(context.nodes.epoch()));
    if snapshot != context.snapshot {
        scans.iter_mut().for_each(|scan| scan.as_of = scan.as_of.or(Some(context.snapshot)));
    }
    // There is no `..`: a new setting that nodes read must be sent, or they would compute and cache with its default.
    let Settings {
        time_zone,
        styles,
        now_us,
        shortcuts,
        parallelism,
        quota,
        similarity_thresholds,
        user: _,
        database: _,
        search_path: _,
        builtins_only: _,
        row_security: _,
        is_replica: _,
        decimal_extract: _,
        default_collation: _,
        reported_versions: _,
        shuffle: _,
        aggregates: _,
    } = &context.settings;
    FragmentRequest {
        query: context.query,
        plan,
        values,
        scans,
        snapshot,
        txn: context.txn,
        time_zone: time_zone.clone(),
        styles: styles.code(),
        time_zones: TimeZone::digest(),
        parallelism: u32::try_from(*parallelism).unwrap_or(u32::MAX).max(1),
        now_us: *now_us,
        shortcuts: *shortcuts,
        shuffle,
        is_brief: false,
        takes_dictionaries: false,
        sees_all_rows: !scope.hides_rows(),
        similarity_thresholds: *similarity_thresholds,
        quota: quota.clone(),
        node_number: context.nodes.number(node),
    }
}

local_operator!(RemoteExec: [Remote, Light, ReadsMuch]);

impl ExecutionPlan for RemoteExec {
    operator_methods!(name("RemoteExec"), properties, no_expressions, metrics);

    fn children(&self) -> Vec<&Plan> {
        let runtime = &self.fragment.runtime;
        let few = runtime.inputs.iter().filter_map(|input| input.few.as_ref());
        let producers = runtime.inputs.iter().map(|input| &input.producer);
        runtime.sides.iter().map(|(_, side)| side).chain(producers).chain(few).collect()
    }

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        let runtime = self.fragment.runtime.clone();
        let mut producers = children.split_off(runtime.sides.len());
        let mut few = producers.split_off(runtime.inputs.len()).into_iter();
        let sides = runtime.sides.iter().map(|(number, _)| *number).zip(children).collect();
        let inputs = runtime.inputs.into_iter().zip(producers);
        let inputs = inputs.map(|(input, producer)| {
            let few = input.few.as_ref().and_then(|_| few.next());
            ExchangeInput { producer, few, ..input }
        });
        let inputs = inputs.collect();
        Ok(Arc::new(self.with_runtime(RuntimeInputs { sides, inputs, ..runtime })))
    }

    /// A fragment that runs for each step or each outer row learns from its answers, as that of a template does.
    fn reset_state(self: Arc<Self>) -> Result<Plan> {
        let load = self.forecast.get().map(|it| Arc::clone(&it.load)).unwrap_or_default();
        let is_small = self.fragment.runtime.inputs.is_empty() && load.is_small(0);
        Ok(Arc::new(self.again(Arc::clone(&self.fragment), Some(Forecast { load, is_small }))))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let scope = context.session_config().get_extension::<Scope>();
        let scope = scope.expect("the engine executes with its scope in the config");
        // A stream that comes when all others are through.
        if partition > 0 && matches!(self.outcome(), Some(Outcome::Instead(_))) {
            return Ok(Box::pin(EmptyRecordBatchStream::new(self.schema())));
        }
        let is_brief = self.is_brief() && scope.shortcuts().allows(Shortcut::SmallQueries);
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        let rows = self.rows(partition, scope, Arc::clone(&context));
        let mut rows = rows.inspect_ok(move |batch| metrics.record_output(batch.num_rows()));
        if is_brief {
            // It reads ahead to the answer's metrics, which a limit above would never ask for.
            let rows = rows.try_ready_chunks(2).flat_map(|ready| {
                let (batches, error) = ready.map_or_else(|failed| (failed.0, Some(Err(failed.1))), |all| (all, None));
                stream::iter(batches.into_iter().map(Ok).chain(error))
            });
            return Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)));
        }

        // The request leaves at once, not when the first batch is asked for: all nodes work at the same time.
        let mut stream = RecordBatchReceiverStream::builder(self.schema(), BATCHES_AHEAD);
        let batches = stream.tx();
        let unread = Unread::new(context.memory_pool());
        let waiting = Arc::clone(&unread);
        stream.spawn(async move {
            while let Some(batch) = rows.try_next().await? {
                waiting.enter(bytes_of(&batch)).await;
                if batches.send(Ok(batch)).await.is_err() {
                    break;
                }
            }
            Ok(())
        });
        Ok(unread.taken(stream.build()))
    }
}
