//! `count`, `min`, `max`, `first` and `last` without groups, from the metadata of row groups and delta blocks.
//!
//! The store offers each part before it reads it. A part is taken if its metadata proves that all its rows pass every filter, and
//! gives what every function needs. Other parts are read and filtered as usual. Of the parts that were taken, `first` and `last`
//! then read only until they find a row with the winning key.
//!
//! Only comparisons of a column with a constant, and `IS NOT NULL`, can be proved. Any other filter, such as most policies of row
//! security, leaves the plan as it is.

use crate::bind::BoundScan;
use crate::operators::best_first::Bound;
use crate::operators::filter::sieve::SieveExec;
use crate::operators::substitute::{Operator, Run, SubstituteExec};
use aggregates::Kind;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array, RecordBatch};
use arrow::compute::{cast, filter, filter_record_batch};
use arrow::datatypes::{DataType, Int64Type, TimeUnit};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Operator as Comparison;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, IsNotNullExpr, Literal};
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use datafusion::physical_plan::aggregates::{
    AggregateExec, AggregateInputMode, create_accumulators, finalize_aggregation,
};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};
use futures::{TryStreamExt, stream};
use parking_lot::Mutex;
use proto::{MetadataSink, PartsMetadata, ReplicaId, SortKey};
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, replace_input};
use std::sync::Arc;

#[derive(Clone)]
pub(crate) struct FromMetadata {
    aggregate: Arc<AggregateExec>,
    /// The scan without the sink.
    scan: Arc<BoundScan>,
    sink: Arc<Sink>,
}

/// Columns are named by their places in the scan.
#[derive(Debug)]
struct Sink {
    functions: Vec<Function>,
    conditions: Vec<Condition>,
    /// A scan has one if `min` or `max` is the only function.
    bound: Option<Bound>,
    /// With the number of the function. It grows by a few values for each segment.
    taken: Mutex<Vec<(usize, Contribution)>>,
}

#[derive(Debug, Clone, Copy)]
enum Function {
    /// `None` counts rows.
    Count(Option<usize>),
    Extreme {
        column: usize,
        is_max: bool,
    },
    Bookend {
        value: usize,
        key: usize,
        is_max: bool,
    },
}

/// It holds for all values between two for which it holds.
#[derive(Debug)]
struct Condition {
    column: usize,
    /// Over a batch of that column alone.
    expr: Arc<dyn PhysicalExpr>,
}

#[derive(Debug)]
enum Contribution {
    Count(u64),
    Values(ArrayRef),
    /// The winning key of some parts.
    Key(i64, ReplicaId),
}

impl FromMetadata {
    /// `None` unless `node` is such an aggregate, and its `input` a scan with filters.
    pub(crate) fn in_place_of(node: &Plan, input: &Plan) -> Option<Plan> {
        let aggregate = node.downcast_ref::<AggregateExec>().filter(|_| !SubstituteExec::is(node))?;
        if !aggregate.group_expr().is_true_no_grouping()
            || aggregate.mode().input_mode() == AggregateInputMode::Partial
            || aggregate.aggr_expr().is_empty()
            || aggregate.filter_expr().iter().any(Option::is_some)
        {
            return None;
        }
        let mut conditions = Vec::new();
        let (scan, sources) = traced(input, &mut conditions)?;
        let functions = aggregate.aggr_expr().iter().map(|function| Function::of(function, &sources, scan));
        let functions = functions.collect::<Option<_>>()?;
        let sink = Arc::new(Sink { functions, conditions, bound: scan.bound(), taken: Mutex::default() });
        let offering: Plan = Arc::new(scan.offering(Arc::clone(&sink) as Arc<dyn MetadataSink>)?);
        let own = FromMetadata { aggregate: Arc::new(aggregate.clone()), scan: Arc::new(scan.again()), sink };
        Some(SubstituteExec::plan(node, with_leaf(input, offering).ok()?, own))
    }

    async fn aggregated(self, mut input: SendableRecordBatchStream, run: Run) -> Result<RecordBatch> {
        let mut accumulators = create_accumulators(self.aggregate.aggr_expr())?;
        while let Some(batch) = input.try_next().await? {
            let _busy = run.metrics.elapsed_compute().timer();
            for (at, (accumulator, function)) in accumulators.iter_mut().zip(self.aggregate.aggr_expr()).enumerate() {
                if let Function::Count(None) = self.sink.functions[at] {
                    accumulator
                        .merge_batch(&[Arc::new(Int64Array::from(vec![batch.num_rows() as i64])) as ArrayRef])?;
                    continue;
                }
                let arguments = function.expressions().into_iter();
                let arguments = arguments.map(|argument| argument.evaluate(&batch)?.into_array(batch.num_rows()));
                accumulator.update_batch(&arguments.collect::<Result<Vec<_>>>()?)?;
            }
        }
        // A part is offered before the input of some stream ends, so that stream or an earlier one finds it here.
        let taken = std::mem::take(&mut *self.sink.taken.lock());
        let mut keys = vec![Vec::new(); accumulators.len()];
        for (at, contribution) in taken {
            match contribution {
                Contribution::Count(count) => {
                    accumulators[at].merge_batch(&[Arc::new(Int64Array::from(vec![count as i64])) as ArrayRef])?;
                }
                Contribution::Values(values) => accumulators[at].update_batch(&[values])?,
                Contribution::Key(key, chunk) => keys[at].push((key, chunk)),
            }
        }
        for (at, keys) in keys.into_iter().enumerate() {
            let Function::Bookend { value, key, is_max } = self.sink.functions[at] else { continue };
            let Some((best, chunk)) = extreme(keys, is_max) else { continue };
            let mut rows = self.scan.with_value(chunk, key, best).execute(0, Arc::clone(&run.context))?;
            while let Some(batch) = rows.try_next().await? {
                // It does no harm if the accumulator has seen some of these rows before.
                let batch = self.sink.passing(batch)?;
                accumulators[at].update_batch(&[value, key].map(|at| Arc::clone(batch.column(at))))?;
                if best_key(batch.column(key), is_max)? == Some(best) {
                    break;
                }
            }
        }
        run.metrics.record_output(1);
        Ok(RecordBatch::try_new(run.schema, finalize_aggregation(&mut accumulators, self.aggregate.mode())?)?)
    }
}

impl Operator for FromMetadata {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        let schema = Arc::clone(&run.schema);
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, stream::once(self.clone().aggregated(input, run)))))
    }
}

/// The scan below `plan`, and the place there of each column of `plan`. Collects the conditions on the way.
fn traced<'a>(plan: &'a Plan, conditions: &mut Vec<Condition>) -> Option<(&'a BoundScan, Vec<usize>)> {
    let columns = 0..plan.schema().fields().len();
    if let Some(scan) = plan.downcast_ref::<BoundScan>() {
        return Some((scan, columns.collect()));
    }
    let [input] = plan.children()[..] else { return None };
    let (scan, below) = traced(input, conditions)?;
    if let Some(sieve) = plan.downcast_ref::<SieveExec>() {
        for part in split_conjunction(sieve.predicate()) {
            conditions.push(Condition::of(part, &below)?);
        }
        return Some((scan, columns.map(|at| Some(below[sieve.source_of(at)?])).collect::<Option<_>>()?));
    }
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        return Some((
            scan,
            projection.expr().iter().map(|column| source(&column.expr, &below)).collect::<Option<_>>()?,
        ));
    }
    (plan.has(Property::Forwards) && plan.fetch().is_none()).then_some((scan, below))
}

fn source(expr: &Arc<dyn PhysicalExpr>, sources: &[usize]) -> Option<usize> {
    Some(sources[expr.downcast_ref::<Column>()?.index()])
}

fn with_leaf(plan: &Plan, leaf: Plan) -> Result<Plan> {
    match plan.children()[..] {
        [input] => replace_input(plan, with_leaf(input, leaf)?),
        _ => Ok(leaf),
    }
}

fn extreme<T: Ord>(values: impl IntoIterator<Item = T>, is_max: bool) -> Option<T> {
    if is_max { values.into_iter().max() } else { values.into_iter().min() }
}

fn best_key(keys: &ArrayRef, is_max: bool) -> Result<Option<i64>> {
    let keys = cast(keys, &DataType::Int64)?;
    Ok(extreme(keys.as_primitive::<Int64Type>().iter().flatten(), is_max))
}

fn is_value(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.downcast_ref::<Literal>().is_some_and(|literal| !literal.value().is_null())
}

fn bounds(parts: &PartsMetadata, column: usize, is_max: bool) -> &ArrayRef {
    if is_max { &parts.columns[column].maxes } else { &parts.columns[column].mins }
}

fn nulls_count(parts: &PartsMetadata, column: usize, part: usize) -> Option<u64> {
    let nulls = &parts.columns[column].nulls;
    nulls.is_valid(part).then(|| nulls.value(part))
}

impl Function {
    fn of(function: &AggregateFunctionExpr, sources: &[usize], scan: &BoundScan) -> Option<Function> {
        use DataType::{Date32, Int16, Int32, Int64, Timestamp};
        if function.is_distinct() || function.ignore_nulls() || !function.order_bys().is_empty() {
            return None;
        }
        let (kind, arguments) = (Kind::of(function.fun()), function.expressions());
        Some(match (kind, &arguments[..]) {
            (Kind::Count, [only]) if is_value(only) => Function::Count(None),
            (Kind::Count, [only]) => Function::Count(Some(source(only, sources)?)),
            (Kind::Min | Kind::Max, [only]) => {
                Function::Extreme { column: source(only, sources)?, is_max: kind == Kind::Max }
            }
            (Kind::First | Kind::Last, [value, key]) => {
                let is_integer = |at: &usize| {
                    matches!(
                        scan.schema().field(*at).data_type(),
                        Int16 | Int32 | Int64 | Date32 | Timestamp(TimeUnit::Microsecond, _)
                    )
                };
                let key = source(key, sources).filter(is_integer)?;
                Function::Bookend { value: source(value, sources)?, key, is_max: kind == Kind::Last }
            }
            _ => return None,
        })
    }

    fn is_answered(self, parts: &PartsMetadata, part: usize) -> bool {
        let is_whole = parts.hidden[part] == 0;
        match self {
            Function::Count(None) => true,
            Function::Count(Some(column)) => {
                nulls_count(parts, column, part).is_some_and(|nulls| nulls == 0 || is_whole)
            }
            Function::Extreme { column, is_max } | Function::Bookend { key: column, is_max, .. } => {
                let is_null = nulls_count(parts, column, part) == Some(parts.rows[part]);
                is_whole && bounds(parts, column, is_max).is_valid(part) != is_null
            }
        }
    }

    fn contribution(self, parts: &PartsMetadata, taken: &BooleanArray) -> Result<Option<Contribution>> {
        Ok(match self {
            Function::Count(column) => {
                let nulls = |part: usize| column.and_then(|column| nulls_count(parts, column, part)).unwrap_or(0);
                let counts =
                    taken.values().set_indices().map(|part| parts.rows[part] - parts.hidden[part] - nulls(part));
                Some(Contribution::Count(counts.sum()))
            }
            Function::Extreme { column, is_max } => {
                Some(Contribution::Values(filter(bounds(parts, column, is_max), taken)?))
            }
            Function::Bookend { key, is_max, .. } => {
                let best = best_key(&filter(bounds(parts, key, is_max), taken)?, is_max)?;
                best.map(|key| Contribution::Key(key, parts.chunk))
            }
        })
    }
}

impl Condition {
    fn of(expr: &Arc<dyn PhysicalExpr>, sources: &[usize]) -> Option<Condition> {
        use Comparison::{Eq, Gt, GtEq, Lt, LtEq};
        let is_comparison = expr.downcast_ref::<BinaryExpr>().is_some_and(|binary| {
            matches!(binary.op(), Eq | Lt | LtEq | Gt | GtEq) && (is_value(binary.left()) || is_value(binary.right()))
        });
        if !is_comparison && !expr.is::<IsNotNullExpr>() {
            return None;
        }
        let mut operands = expr.children().into_iter().cloned().collect::<Vec<_>>();
        let operand = operands.iter_mut().find(|operand| !is_value(operand))?;
        let column = source(operand, sources)?;
        *operand = Arc::new(Column::new("value", 0));
        Some(Condition { column, expr: Arc::clone(expr).with_new_children(operands).ok()? })
    }

    fn holds_for(&self, values: &ArrayRef) -> Result<BooleanArray> {
        let batch = RecordBatch::try_from_iter([("value", Arc::clone(values))])?;
        Ok(self.expr.evaluate(&batch)?.into_array(values.len())?.as_boolean().clone())
    }
}

impl Sink {
    fn try_take(&self, parts: &PartsMetadata) -> Result<Vec<bool>> {
        let is_answered = |part: usize| self.functions.iter().all(|function| function.is_answered(parts, part));
        let mut taken = (0..parts.rows.len()).map(is_answered).collect::<Vec<_>>();
        for condition in &self.conditions {
            for is_max in [false, true] {
                let holds = condition.holds_for(bounds(parts, condition.column, is_max))?;
                for (part, holds) in holds.iter().enumerate() {
                    taken[part] &= holds == Some(true) && nulls_count(parts, condition.column, part) == Some(0);
                }
            }
        }
        if taken.contains(&true) {
            let (mask, mut contributions) = (BooleanArray::from(taken.clone()), Vec::new());
            for (at, function) in self.functions.iter().enumerate() {
                contributions.extend(function.contribution(parts, &mask)?.map(|contribution| (at, contribution)));
            }
            if let (Some(bound), [(_, Contribution::Values(values))]) = (&self.bound, &contributions[..]) {
                let rank = |at: &usize| bound.rows.rank(SortKey::of(values, *at));
                if let Some(best) = (0..values.len()).filter(|at| values.is_valid(*at)).min_by_key(rank) {
                    bound.move_to(&ScalarValue::try_from_array(values, best)?)?;
                }
            }
            self.taken.lock().extend(contributions);
        }
        Ok(taken)
    }

    fn passing(&self, mut rows: RecordBatch) -> Result<RecordBatch> {
        for condition in &self.conditions {
            rows = filter_record_batch(&rows, &condition.holds_for(rows.column(condition.column))?)?;
        }
        Ok(rows)
    }
}

impl MetadataSink for Sink {
    fn offer(&self, parts: &PartsMetadata) -> Vec<bool> {
        // After an error nothing has been taken, and the rows decide.
        self.try_take(parts).unwrap_or_else(|_| vec![false; parts.rows.len()])
    }
}
