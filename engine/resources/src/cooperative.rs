//! Plans made fit to share a process: a join can be stopped in its middle, and one that is refused memory says so. Done
//! to a whole plan just before it runs, on the coordinator and on nodes; such plans do not travel.
//!
//! A task of the runtime ends, and gives way to others, where it waits. Scans see to that by themselves, but a join makes
//! millions of rows of one batch it has read:
//! - above every join, its batches count as steps after which the runtime may turn to another task, and before which it
//!   must be the fragment's turn;
//! - a nested-loop join, and a hash join with a condition that leaves few pairs, holds each batch of its one side against
//!   all rows of the other before it looks up. That side is given to it in slices so small that one takes milliseconds.
//!   The time of the operators above the join does not count. Much of it is the same for a batch of any size, so smaller slices
//!   would only multiply it.
//!
//! When the other side does not fit into memory, DataFusion's nested-loop join would read that side again. Here most
//! inputs can be read once only (a scan's streams share a queue, an exchange its channels), and its outer joins would
//! count rows twice: such a join fails with `OUT_OF_MEMORY` instead.

use crate::admission::Admission;
use arrow::array::{RecordBatch, UInt64Array};
use arrow::compute::take_record_batch;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::DataFusionError;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::coop::make_cooperative;
use datafusion::physical_plan::execution_plan::{
    ChildrenPropertiesMode, ReplaceChildrenOptions, replace_children_if_necessary,
};
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream,
};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use proto::Clock;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, ready};
use std::time::Duration;

/// The first slice; the others are made so large that they take between these times.
const SLICE_ROWS: usize = 16;
const SLICE_TIME_MIN: Duration = Duration::from_millis(2);
const SLICE_TIME_MAX: Duration = Duration::from_millis(20);
/// So many calls share the cost of a batch. Their results are in memory together before an operator counts them.
const SMALL_BATCH_ROWS: usize = 64;

type Plan = Arc<dyn ExecutionPlan>;
/// For each stream of a join, the time that its reader has spent since the last slice.
type Pauses = Arc<Mutex<BTreeMap<usize, Duration>>>;

/// # Errors
/// None that a plan which can be executed would cause.
pub fn interruptible(plan: Plan) -> Result<Plan> {
    let joined = plan.transform_up(|node| {
        if !node.is::<NestedLoopJoinExec>() && !node.is::<HashJoinExec>() && !node.is::<CrossJoinExec>() {
            return Ok(Transformed::no(node));
        }
        let pauses = Pauses::default();
        let scheduling = |input: &Plan, place| InterruptibleExec::plan(Arc::clone(input), place, Arc::clone(&pauses));
        if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>() {
            let children = vec![scheduling(join.left(), Place::Kept), scheduling(join.right(), Place::Probing)];
            return Ok(Transformed::yes(scheduling(&replace_children_if_necessary(node, children)?, Place::Joined)));
        }
        if let Some(join) = node.downcast_ref::<HashJoinExec>()
            && join.filter().is_some()
        {
            let children = vec![Arc::clone(node.children()[0]), scheduling(node.children()[1], Place::Probing)];
            return Ok(Transformed::yes(scheduling(&replace_children_if_necessary(node, children)?, Place::Joined)));
        }
        Ok(Transformed::yes(scheduling(&node, Place::Joined)))
    });
    Ok(joined?.data)
}

/// The rows of `plan`, each in a batch of its own.
pub fn one_row_at_a_time(plan: Plan) -> Plan {
    InterruptibleExec::plan(plan, Place::Calling { rows_max: 1 }, Pauses::default())
}

/// The rows of `plan` in batches of 1, 2, 4 and more rows.
pub fn in_growing_batches(plan: Plan) -> Plan {
    InterruptibleExec::plan(plan, Place::Calling { rows_max: usize::MAX }, Pauses::default())
}

/// The same, but the batches soon stop growing.
pub fn in_small_batches(plan: Plan) -> Plan {
    InterruptibleExec::plan(plan, Place::Calling { rows_max: SMALL_BATCH_ROWS }, Pauses::default())
}

/// Whether [`one_row_at_a_time`], [`in_growing_batches`] or [`in_small_batches`] has made this operator.
pub fn is_row_by_row(plan: &Plan) -> bool {
    plan.downcast_ref::<InterruptibleExec>().is_some_and(|own| matches!(own.place, Place::Calling { .. }))
}

/// What a plan is scheduled by; an extension of the task's config.
pub struct Scheduling {
    pub clock: Arc<dyn Clock>,
    /// On nodes.
    pub admission: Option<Arc<Admission>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    /// Above a join.
    Joined,
    /// Below a join: the side that is held against the other, batch by batch.
    Probing,
    /// Below a nested-loop join: the side that is kept in memory.
    Kept,
    /// Below an operator that calls the session. The first batch has one row, and each further one twice as many, up to `rows_max`.
    Calling { rows_max: usize },
}

#[derive(Debug)]
pub struct InterruptibleExec {
    input: Plan,
    place: Place,
    /// The operators around one join share them.
    pauses: Pauses,
    read: AtomicBool,
}

impl InterruptibleExec {
    fn plan(input: Plan, place: Place, pauses: Pauses) -> Plan {
        Arc::new(InterruptibleExec { input, place, pauses, read: AtomicBool::new(false) })
    }
}

impl DisplayAs for InterruptibleExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {:?}", self.name(), self.place)
    }
}

impl ExecutionPlan for InterruptibleExec {
    fn name(&self) -> &str {
        Self::static_name()
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        let input = children.pop().expect("it has one input");
        Ok(InterruptibleExec::plan(input, self.place, Arc::clone(&self.pauses)))
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        self.replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let scheduling = || {
            let scheduling = context.session_config().get_extension::<Scheduling>();
            scheduling.expect("tasks are made with a clock")
        };
        match self.place {
            Place::Joined => {
                let scheduling = scheduling();
                let (pauses, clock) = (Arc::clone(&self.pauses), Arc::clone(&scheduling.clock));
                let joined = self.input.execute(partition, context)?;
                let joined = make_cooperative(noting_pauses(joined, pauses, partition, clock));
                Ok(match &scheduling.admission {
                    Some(admission) => when_admitted(joined, Arc::clone(admission), Arc::clone(&scheduling.clock)),
                    None => joined,
                })
            }
            Place::Kept if self.read.swap(true, Ordering::Relaxed) => Err(DataFusionError::ResourcesExhausted(
                "No side of a nested-loop join fits into the memory that is left.".to_owned(),
            )),
            Place::Kept => self.input.execute(partition, context),
            Place::Calling { rows_max } => {
                let mut rows_count = 1_usize;
                let rows = self.input.execute(partition, context)?.map_ok(move |batch| {
                    let (mut ranges, mut start) = (Vec::new(), 0);
                    while start < batch.num_rows() {
                        let end = start.saturating_add(rows_count).min(batch.num_rows());
                        ranges.push(start..end);
                        (start, rows_count) = (end, rows_count.saturating_mul(2).min(rows_max));
                    }
                    stream::iter(ranges).map(move |rows| copied(&batch, rows))
                });
                Ok(make_cooperative(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten()))))
            }
            Place::Probing => {
                let slices = Slices {
                    clock: Arc::clone(&scheduling().clock),
                    input: self.input.execute(partition, context)?,
                    rest: None,
                    rows: SLICE_ROWS,
                    given: None,
                    pauses: Arc::clone(&self.pauses),
                    partition,
                };
                let slices = stream::try_unfold(slices, |mut slices| async move {
                    Ok(slices.next().await.transpose()?.map(|slice| (slice, slices)))
                });
                Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), slices)))
            }
        }
    }
}

/// A copy, because operators count a slice as all of its batch.
fn copied(batch: &RecordBatch, rows: std::ops::Range<usize>) -> Result<RecordBatch> {
    match batch.num_columns() {
        0 => Ok(batch.slice(rows.start, rows.len())),
        _ => Ok(take_record_batch(batch, &UInt64Array::from_iter_values(rows.map(|row| row as u64)))?),
    }
}

fn noting_pauses(
    mut joined: SendableRecordBatchStream,
    pauses: Pauses,
    partition: usize,
    clock: Arc<dyn Clock>,
) -> SendableRecordBatchStream {
    let (schema, mut given) = (joined.schema(), None::<Duration>);
    let batches = stream::poll_fn(move |context| {
        if let Some(since) = given.take() {
            *pauses.lock().entry(partition).or_default() += clock.elapsed().saturating_sub(since);
        }
        let next = ready!(joined.poll_next_unpin(context));
        given = Some(clock.elapsed());
        Poll::Ready(next)
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, batches))
}

fn when_admitted(
    joined: SendableRecordBatchStream,
    admission: Arc<Admission>,
    clock: Arc<dyn Clock>,
) -> SendableRecordBatchStream {
    let schema = joined.schema();
    let batches = stream::try_unfold((joined, admission, clock), |(mut joined, admission, clock)| async move {
        admission.step().await.map_err(|error| datafusion::error::DataFusionError::External(Box::new(error)))?;
        let started = clock.elapsed();
        let batch = joined.next().await.transpose()?;
        admission.ran(clock.elapsed().saturating_sub(started));
        Ok(batch.map(|batch| (batch, (joined, admission, clock))))
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, batches))
}

struct Slices {
    input: SendableRecordBatchStream,
    rest: Option<RecordBatch>,
    rows: usize,
    /// When the last slice was given out: whoever asks for the next is done with it.
    given: Option<Duration>,
    pauses: Pauses,
    partition: usize,
    clock: Arc<dyn Clock>,
}

impl Slices {
    async fn next(&mut self) -> Option<Result<RecordBatch>> {
        let paused = self.pauses.lock().remove(&self.partition).unwrap_or_default();
        if let Some(given) = self.given.take() {
            self.rows = fitted(self.rows, self.clock.elapsed().saturating_sub(given + paused));
            tokio::task::yield_now().await;
        }
        let batch = match self.rest.take() {
            Some(rest) => rest,
            None => match self.input.next().await? {
                Ok(batch) => batch,
                Err(error) => return Some(Err(error)),
            },
        };
        let rows = self.rows.min(batch.num_rows());
        let rest = batch.slice(rows, batch.num_rows() - rows);
        self.rest = (rest.num_rows() > 0).then_some(rest);
        self.given = Some(self.clock.elapsed());
        Some(Ok(batch.slice(0, rows)))
    }
}

fn fitted(rows: usize, took: Duration) -> usize {
    match took {
        took if took > SLICE_TIME_MAX => (rows / 2).max(1),
        took if took < SLICE_TIME_MIN => rows.saturating_mul(2),
        _ => rows,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::ArrayRef;
    use proto::ManualClock;

    #[tokio::test]
    async fn slices_grow_although_the_reader_of_the_join_is_slow() {
        let column: ArrayRef = Arc::new(UInt64Array::from_iter_values(0..112));
        let batch = RecordBatch::try_from_iter([("n", column)]).unwrap();
        let (schema, clock, pauses) = (batch.schema(), Arc::new(ManualClock::at(0)), Pauses::default());
        let slices = Slices {
            input: Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&schema), stream::iter([Ok(batch)]))),
            rest: None,
            rows: SLICE_ROWS,
            given: None,
            pauses: Arc::clone(&pauses),
            partition: 0,
            clock: clock.clone(),
        };
        let slices = stream::unfold(slices, |mut slices| async move { slices.next().await.map(|it| (it, slices)) });
        let joined = Box::pin(RecordBatchStreamAdapter::new(schema, slices));
        let (mut joined, mut sizes) = (noting_pauses(joined, pauses, 0, clock.clone()), Vec::new());
        while let Some(slice) = joined.next().await {
            sizes.push(slice.unwrap().num_rows());
            clock.set_elapsed_secs(sizes.len() as u64);
        }
        assert_eq!(sizes, [16, 32, 64]);
    }

    #[test]
    fn slices_shrink_when_they_take_long_and_never_to_nothing() {
        let mut rows = 8192;
        for _ in 0..20 {
            rows = fitted(rows, Duration::from_secs(1));
        }
        assert_eq!(rows, 1);
        assert_eq!(fitted(1, Duration::ZERO), 2);
        assert_eq!(fitted(100, Duration::from_millis(10)), 100);
    }
}
