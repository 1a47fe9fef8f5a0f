//! Aggregates that move the bound of a best-first scan: `min` or `max` without groups, and groups of which only the first time
//! buckets are wanted. A `BoundExec` looks at the rows on their way into the aggregate, after all filters. Where the first groups
//! by another key are wanted, it only drops rows.

use crate::bind::BoundScan;
use crate::fragment::scan::FirstBuckets;
use crate::grouping::first_keys::FirstKeys;
use crate::operators::best_first::Bound;
use crate::operators::buckets::with_columns;
use crate::operators::filter::sieve::SieveExec;
use crate::operators::sort::sequence::{over, source};
use aggregates::Kind;
use arrow::array::{Array, AsArray, BooleanArray, RecordBatch};
use arrow::compute::{SortOptions, filter_record_batch};
use arrow::datatypes::TimestampMicrosecondType;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode};
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream, replace_children_if_necessary};
use functions::time::bucket_ranges::Buckets;
use futures::StreamExt;
use semantics::plans::Plan;
use semantics::{local_operator, operator_methods};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Buckets are not counted for up to so many batches after one that had no new bucket.
const PAUSE_BATCHES_MAX: usize = 32;

/// It is no part of the plan that was sent, and reports no metrics.
#[derive(Debug, Clone)]
pub(crate) struct BoundExec {
    pub input: Plan,
    /// The position of the column that it looks at.
    column: usize,
    wanted: Wanted,
}

#[derive(Debug, Clone)]
enum Wanted {
    Extreme(Bound, Arc<AggregateFunctionExpr>),
    Buckets(Bound, SeenBuckets),
    Keys(FirstBuckets),
}

impl BoundExec {
    /// Over the aggregate's input, whose scan then reads best first. `None` if the aggregate needs all rows.
    pub fn of(aggregate: &AggregateExec) -> Result<Option<BoundExec>> {
        let is_raw = aggregate.mode().input_mode() != AggregateInputMode::Partial;
        let found = is_raw.then(|| extreme(aggregate).or_else(|| buckets(aggregate))).flatten();
        let Some((scan, column, wanted)) = found else { return Ok(None) };
        let input =
            scan.map_or_else(|| Ok(Arc::clone(aggregate.input())), |scan| over(aggregate.input(), Arc::new(scan)))?;
        Ok(Some(BoundExec { input, column, wanted }))
    }

    /// Puts it between the operator that runs the aggregate and that operator's input.
    pub fn below(self, aggregate: Plan) -> Result<Plan> {
        let own = BoundExec { input: Arc::clone(aggregate.children()[0]), ..self };
        replace_children_if_necessary(aggregate, vec![Arc::new(own)])
    }
}

fn extreme(aggregate: &AggregateExec) -> Option<(Option<BoundScan>, usize, Wanted)> {
    let ([function], [None]) = (aggregate.aggr_expr(), aggregate.filter_expr()) else { return None };
    let kind = Kind::of(function.fun());
    if !aggregate.group_expr().is_true_no_grouping() || !matches!(kind, Kind::Min | Kind::Max) {
        return None;
    }
    let [argument] = &function.expressions()[..] else { return None };
    let column = argument.downcast_ref::<Column>()?.index();
    let (scan, at) = source(aggregate.input(), column)?;
    (function.field().data_type() == scan.schema().field(at).data_type()).then_some(())?;
    let scan = scan.best_first(at, SortOptions { descending: kind == Kind::Max, nulls_first: false }, false, None)?;
    let wanted = Wanted::Extreme(scan.bound()?, Arc::clone(function));
    Some((Some(scan), column, wanted))
}

fn buckets(aggregate: &AggregateExec) -> Option<(Option<BoundScan>, usize, Wanted)> {
    let mut leaf = aggregate.input();
    while leaf.is::<SieveExec>() || leaf.is::<ProjectionExec>() {
        leaf = leaf.children()[0];
    }
    let scan = leaf.downcast_ref::<BoundScan>()?;
    let first = scan.first_buckets?;
    // It has the time or the start of its bucket, and both lie in the same bucket.
    let column = collect_columns(&aggregate.group_expr().expr().get(first.key)?.0).into_iter().next()?.index();
    if !first.is_of_time {
        return Some((None, column, Wanted::Keys(first)));
    }
    let buckets = Buckets::of_us(first.width_us)?;
    let seen = SeenBuckets { buckets, wanted_count: first.count, ends: BTreeSet::new(), pause: 0, pause_left: 0 };
    let order = SortOptions { descending: first.descending, nulls_first: first.nulls_first };
    let scan = scan.best_first(first.time, order, true, None)?;
    let wanted = Wanted::Buckets(scan.bound()?, seen);
    Some((Some(scan), column, wanted))
}

/// The first buckets among the rows of one stream.
#[derive(Debug, Clone)]
struct SeenBuckets {
    buckets: Buckets,
    wanted_count: usize,
    /// The last time of each in the wanted order. Descending times are inverted, so that the smallest always comes first.
    ends: BTreeSet<i64>,
    pause: usize,
    pause_left: usize,
}

impl SeenBuckets {
    /// Moves the bound, and leaves out the rows after it.
    fn look(&mut self, batch: RecordBatch, column: usize, bound: &Bound) -> Result<RecordBatch> {
        let Some(times) = batch.column(column).as_primitive_opt::<TimestampMicrosecondType>() else { return Ok(batch) };
        if self.pause_left > 0 {
            self.pause_left -= 1;
            return Ok(batch);
        }
        let descending = bound.rows.order.descending;
        let place = |us: i64| if descending { !us } else { us };
        let (mut known, mut last, mut is_new) = (None, self.last(), false);
        let rows = (0..times.len()).map(|row| if descending { times.len() - 1 - row } else { row });
        for us in rows.filter(|row| times.is_valid(*row)).map(|row| times.value(row)) {
            if last.is_some_and(|last| place(us) > last) || known.is_some_and(|(min, max)| min <= us && us <= max) {
                continue;
            }
            // The aggregate reports a time that has no bucket.
            let Ok((min, max)) = self.buckets.around(us) else { continue };
            is_new |= self.ends.insert(place(min).max(place(max)));
            if self.ends.len() > self.wanted_count {
                self.ends.pop_last();
            }
            (known, last) = (Some((min, max)), self.last());
        }
        self.pause = if is_new { 0 } else { (self.pause + 1).min(PAUSE_BATCHES_MAX) };
        self.pause_left = self.pause;
        let Some(last) = last.filter(|_| is_new) else { return Ok(batch) };
        bound.move_to(&ScalarValue::TimestampMicrosecond(Some(place(last)), None))?;
        if times.null_count() > 0 {
            return Ok(batch);
        }
        Ok(filter_record_batch(&batch, &BooleanArray::from_unary(times, |us| place(us) <= last))?)
    }

    /// `None` until there are enough.
    fn last(&self) -> Option<i64> {
        self.ends.last().copied().filter(|_| self.ends.len() == self.wanted_count)
    }
}

local_operator!(BoundExec: [Hidden]);

impl ExecutionPlan for BoundExec {
    operator_methods!(name("BoundExec"), input(input), no_expressions, properties_of(input));

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(Arc::new(BoundExec { input: children.pop().expect("it has one input"), ..Arc::unwrap_or_clone(self) }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (batches, column, schema) = (self.input.execute(partition, context)?, self.column, self.schema());
        Ok(match self.wanted.clone() {
            Wanted::Buckets(bound, mut seen) => {
                with_columns(schema, batches.map(move |batch| seen.look(batch?, column, &bound)))
            }
            Wanted::Extreme(bound, function) => {
                let look = move |batch: Result<RecordBatch>| {
                    let (batch, mut extreme) = (batch?, function.create_accumulator()?);
                    extreme.update_batch(std::slice::from_ref(batch.column(column)))?;
                    bound.move_to(&extreme.evaluate()?)?;
                    Ok(batch)
                };
                with_columns(schema, batches.map(look))
            }
            Wanted::Keys(first) => {
                let mut keys = FirstKeys::new(schema.field(column).data_type().clone(), first.count, first.descending)?;
                let look = move |batch: Result<RecordBatch>| {
                    let batch = batch?;
                    let Some(wanted) = keys.wanted(batch.column(column))? else { return Ok(batch) };
                    Ok(filter_record_batch(&batch, &wanted)?)
                };
                with_columns(schema, batches.map(look))
            }
        })
    }
}
