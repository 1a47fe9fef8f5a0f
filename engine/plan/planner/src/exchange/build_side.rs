//! The first rows of one side of a join, gathered on the coordinator before the other side is asked: when they turn out to
//! be all and few, they are sent to the data nodes, or at least tell them which rows can match. Bounded; of more rows it
//! is the ordinary beginning of a stream.
//!
//! As an operator it yields its input's rows, in one stream. Whoever else wants the rows awaits [`CollectedExec::head`];
//! whoever only wants to learn them, and must not start the work, [`Collected::seen`]. If they are too many, their first reader
//! continues the stream. That may be a plan which is then given up, so a later reader runs the input again.

use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use datafusion::common::{DataFusionError, Result, Statistics};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::execution_plan::{ReplaceChildrenOptions, reset_plan_states};
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ExecutionPlan, Partitioning, PlanProperties, SendableRecordBatchStream, execute_stream,
};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use resources::bytes_of;
use resources::shared::{Shared, WeakShared};
use semantics::plans::Plan;
use semantics::{local_operator, operator_methods};
use std::fmt;
use std::sync::Arc;
use tokio::sync::watch;

/// More than this is not collected. Every data node gets a copy, and keeps it in memory.
pub(crate) const BYTES_MAX: usize = 8 << 20;
/// Nor is more than one part in so many of the free memory, unless that is less than `BYTES_MIN`.
const FREE_PART: usize = 8;
const BYTES_MIN: usize = 256 << 10;

/// What a look at the first rows showed.
#[derive(Debug, Clone)]
pub(crate) enum Seen {
    All(RecordBatch),
    TooMany,
}

/// The collected rows, shared by all who wait for them.
#[derive(Default)]
pub(crate) struct Collected {
    /// Held by those who wait: when all are gone, the work ends.
    work: Mutex<Option<WeakShared<Work>>>,
    seen: watch::Sender<Option<Seen>>,
}

pub(crate) type Work = BoxFuture<'static, Result<Head, Arc<DataFusionError>>>;

/// The first rows.
#[derive(Clone)]
pub(crate) struct Head {
    pub seen: Seen,
    /// When there were too many. The first to take them has them.
    begun: Arc<Mutex<Option<Begun>>>,
    _memory: Arc<MemoryReservation>,
}

/// Rows in hand and, behind them, the others.
struct Begun {
    batches: Vec<RecordBatch>,
    rest: SendableRecordBatchStream,
}

impl Collected {
    /// What was seen so far, without waiting.
    pub fn known(&self) -> Option<Seen> {
        self.seen.borrow().clone()
    }

    /// For all who ask from now on, these are too many rows.
    pub fn refuse(&self) {
        self.seen.send_replace(Some(Seen::TooMany));
    }

    /// Whether `plan` takes these rows.
    pub fn is_in(self: &Arc<Self>, plan: &Plan) -> bool {
        plan.downcast_ref::<CollectedExec>().is_some_and(|other| Arc::ptr_eq(&other.collected, self))
            || plan.children().into_iter().any(|child| self.is_in(child))
    }

    /// Waits until somebody has collected the rows. Does not do it.
    pub async fn seen(&self) -> Seen {
        let mut seen = self.seen.subscribe();
        let found = seen.wait_for(Option::is_some).await.expect("the sender is in `self`");
        found.clone().expect("waited for it")
    }
}

impl fmt::Debug for Collected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Collected")
    }
}

#[derive(Debug)]
pub(crate) struct CollectedExec {
    input: Plan,
    pub rows_max: usize,
    /// The other side of its join was too large to be sent.
    pub is_second_choice: bool,
    pub collected: Arc<Collected>,
    properties: Arc<PlanProperties>,
}

impl CollectedExec {
    pub fn new(input: Plan, rows_max: usize) -> CollectedExec {
        CollectedExec::over(input, rows_max, Arc::default())
    }

    /// For another run, over a copy of its input.
    pub fn again(&self, input: Plan, collected: Arc<Collected>) -> Plan {
        Arc::new(CollectedExec { input, collected, properties: Arc::clone(&self.properties), ..*self })
    }

    fn over(input: Plan, rows_max: usize, collected: Arc<Collected>) -> CollectedExec {
        let properties = PlanProperties::clone(input.properties());
        // Several streams are read side by side: their order is lost.
        let properties = match input.properties().partitioning.partition_count() {
            1 => properties,
            _ => PlanProperties::new(
                EquivalenceProperties::new(input.schema()),
                Partitioning::UnknownPartitioning(1),
                properties.emission_type,
                properties.boundedness,
            ),
        };
        let properties = Arc::new(properties.with_partitioning(Partitioning::UnknownPartitioning(1)));
        CollectedExec { input, rows_max, is_second_choice: false, collected, properties }
    }

    /// Whether its rows are known to be too many.
    pub fn is_refused(&self) -> bool {
        matches!(self.collected.known(), Some(Seen::TooMany))
    }

    /// Collects the first rows, or joins those who do.
    pub fn head(&self, context: Arc<TaskContext>) -> Shared<Work> {
        let mut work = self.collected.work.lock();
        if let Some(under_way) = work.as_ref().and_then(WeakShared::upgrade) {
            return under_way;
        }
        let (input, rows_max, collected) = (self.input.clone(), self.rows_max, Arc::clone(&self.collected));
        let collecting = async move {
            let head = match collected.known() {
                // Done, and those who waited are gone.
                Some(seen) => Ok(Head::of(seen, None, &context)),
                None => head(input, rows_max, &context).await,
            };
            let seen = head.as_ref().map_or(Seen::TooMany, |head| head.seen.clone());
            collected.seen.send_replace(Some(seen));
            head.map_err(Arc::new)
        };
        let shared = Shared::new(collecting.boxed());
        *work = Some(shared.downgrade());
        shared
    }
}

impl Head {
    /// Of rows that are all there are.
    pub fn bytes_count(&self) -> usize {
        match &self.seen {
            Seen::All(rows) => bytes_of(rows),
            Seen::TooMany => 0,
        }
    }

    fn of(seen: Seen, begun: Option<Begun>, context: &TaskContext) -> Head {
        let memory = MemoryConsumer::new("JoinSide").register(context.memory_pool());
        let in_hand = begun.iter().flat_map(|begun| &begun.batches);
        let all = match &seen {
            Seen::All(rows) => Some(rows),
            Seen::TooMany => None,
        };
        memory.grow(in_hand.chain(all).map(bytes_of).sum());
        Head { seen, begun: Arc::new(Mutex::new(begun)), _memory: Arc::new(memory) }
    }
}

async fn head(input: Plan, rows_max: usize, context: &Arc<TaskContext>) -> Result<Head> {
    let (schema, pool) = (input.schema(), context.memory_pool());
    let bytes_max = match pool.memory_limit() {
        MemoryLimit::Finite(all) => (all.saturating_sub(pool.reserved()) / FREE_PART).clamp(BYTES_MIN, BYTES_MAX),
        _ => BYTES_MAX,
    };
    let mut stream = execute_stream(input, Arc::clone(context))?;
    let (mut batches, mut rows_count, mut bytes_count) = (Vec::new(), 0, 0);
    while let Some(batch) = stream.try_next().await? {
        rows_count += batch.num_rows();
        bytes_count += bytes_of(&batch);
        batches.push(batch);
        if rows_count > rows_max || bytes_count > bytes_max {
            return Ok(Head::of(Seen::TooMany, Some(Begun { batches, rest: stream }), context));
        }
    }
    Ok(Head::of(Seen::All(concat_batches(&schema, &batches)?), None, context))
}

local_operator!(CollectedExec: [Light, Reusable, Minor]);

impl ExecutionPlan for CollectedExec {
    operator_methods!(name("CollectedExec"), properties, input(input), no_expressions);

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        let input = children.pop().expect("it has one child");
        if Arc::ptr_eq(input.properties(), self.input.properties()) {
            return Ok(self.again(input, Arc::clone(&self.collected)));
        }
        let same = CollectedExec::over(input, self.rows_max, Arc::clone(&self.collected));
        Ok(Arc::new(CollectedExec { is_second_choice: self.is_second_choice, ..same }))
    }

    /// Those who wait for the rows know them by `collected`, so that it stays.
    fn reset_state(self: Arc<Self>) -> Result<Plan> {
        *self.collected.work.lock() = None;
        self.collected.seen.send_replace(None);
        Ok(self)
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        Ok(Arc::clone(&inputs[0]))
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (head, input) = (self.head(Arc::clone(&context)), Arc::clone(&self.input));
        let rows = async move {
            let head = head.await.map_err(DataFusionError::Shared)?;
            let begun = head.begun.lock().take();
            let rows = match (&head.seen, begun) {
                (Seen::All(rows), _) => stream::iter([Ok(rows.clone())]).boxed(),
                (Seen::TooMany, Some(Begun { batches, rest })) => stream::iter(batches).map(Ok).chain(rest).boxed(),
                (Seen::TooMany, None) => {
                    proto::mark!("query: a side of a join runs again");
                    execute_stream(reset_plan_states(input)?, context)?.boxed()
                }
            };
            // The rows count as memory in use until the last is handed on.
            Ok::<_, DataFusionError>(rows.inspect(move |_| _ = &head))
        };
        let rows = stream::once(rows).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}
