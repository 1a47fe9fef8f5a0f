//! The nearest rows of a range with an open end, as in `WHERE time < outer.time ORDER BY time DESC LIMIT n`. The range gets a guessed
//! far end, so that scans need not read all of the past. A number that finds n rows within it is done, because all rows beyond it come
//! later. The others try again with a wider range, and in the end with an open one.
//!
//! The latest rows of a hypertable are found in the same way. Their near end is the latest time of the whole table.

use super::numbered::{Numbered, Rewriter};
use super::references::{reference, resolved, substituted};
use super::{Inputs, Query, Stage};
use crate::apply::pace::RUNS_PER_PLAN;
use crate::apply::runs::Run;
use aggregates::Kind;
use arrow::array::{ArrayRef, AsArray, BooleanArray, Int64Array, RecordBatch};
use arrow::compute::{and_not, cast, concat_batches, filter, filter_record_batch, is_not_null};
use arrow::datatypes::{DataType, Field, Int64Type, SchemaRef, TimeUnit};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Expr, ExprSchemable, Filter, JoinType, LogicalPlan, Operator, Sort, SortExpr, TableScan,
    binary_expr,
};
use datafusion::physical_expr::PhysicalExpr;
use exec::widening::{GROWTH, Verdict, widen};
use futures::TryStreamExt;
use optimizer::rewrites::subqueries::answer::grouped;
use optimizer::rewrites::subqueries::tables::{TableOf, is_stored_time};
use semantics::plans::{TreeWalk, all_columns, filtered};
use semantics::security::is_barrier;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// Guesses before the range is left open.
const GUESSES_MAX: usize = 3;
const HOUR_US: i64 = 3_600_000_000;

pub(super) struct Widening {
    /// The near end, over the first columns of the outer rows.
    near: Arc<dyn PhysicalExpr>,
    outer: SchemaRef,
    /// The position of the far end among the outer values.
    position: usize,
    /// The greatest value of the key's type.
    key_max: i64,
    rows_count: usize,
    ascends: bool,
    /// The distance from the near end of the range to the first guess. It is what has served most numbers of an earlier batch.
    width: AtomicI64,
}

/// A sort whose input has a far end.
struct Closed {
    sort: Sort,
    near: Near,
    far: Field,
}

#[derive(PartialEq)]
enum Near {
    Outer(Expr),
    /// The query for the first or last time of a hypertable.
    Stored(Box<LogicalPlan>),
}

impl Rewriter<'_> {
    /// Makes a stage of a sort that takes the nearest rows.
    pub(super) fn nearest(&mut self, sort: &Sort) -> Result<Option<Numbered>> {
        let Some((rows_count, Closed { sort, near, far })) = sort.fetch.zip(self.closed(sort)) else { return Ok(None) };
        let Some((width, key_max)) = scale(far.data_type()) else { return Ok(None) };
        let position = self.add_value(&far);
        let near = match near {
            Near::Outer(near) => near,
            Near::Stored(plan) => reference(&far, self.value_stage(*plan)?),
        };
        let outer = self.outer()?;
        let widening = Widening {
            near: self.state.create_physical_expr(resolved(near, &outer.values)?, outer.plan.schema())?,
            outer: Arc::clone(outer.plan.schema().inner()),
            position,
            key_max,
            rows_count,
            ascends: sort.expr[0].asc,
            width: AtomicI64::new(width.saturating_mul(rows_count.try_into().unwrap_or(i64::MAX))),
        };
        let rows = self.sort(&sort)?;
        let stage = self.stage(rows, sort.input.schema().columns(), |query| Stage::Nearest(query, widening))?;
        self.result_of(&stage, sort.input.schema().columns()).map(Some)
    }

    /// The only row of its input that `max(time) … WHERE time < outer.time` needs.
    pub(super) fn extreme_row(&self, aggregate: &Aggregate) -> Option<LogicalPlan> {
        let ([], [call]) = (&aggregate.group_expr[..], &aggregate.aggr_expr[..]) else { return None };
        let Expr::AggregateFunction(call) = call.clone().unalias() else { return None };
        let (Kind::Min | Kind::Max, [key], None) = (Kind::of(&call.func), &call.params.args[..], &call.params.filter)
        else {
            return None;
        };
        let expr = vec![key.clone().sort(Kind::of(&call.func) == Kind::Min, false)];
        let sort = Sort { expr, input: Arc::clone(&aggregate.input), fetch: Some(1) };
        self.closed(&sort).map(|_| LogicalPlan::Sort(sort))
    }

    /// A limit without an order may take the nearest rows, which are found without a look at all pairs.
    pub(super) fn any_rows(&self, plan: &LogicalPlan, count: usize) -> Option<LogicalPlan> {
        let key = open_range(plan, self.table_of).filter(|_| matches!(plan, LogicalPlan::Filter(_)))?;
        Some(LogicalPlan::Sort(Sort { expr: vec![key], input: Arc::new(plan.clone()), fetch: Some(count) }))
    }

    /// The far end is the outer value that is added next.
    fn closed(&self, sort: &Sort) -> Option<Closed> {
        let key = sort.expr.first()?;
        let ty = key.expr.get_type(sort.input.schema()).ok().filter(|ty| !ty.is_nested())?;
        let far = Field::new("far", ty, true);
        let mut ends =
            Ends { table_of: self.table_of, ascends: key.asc, near: None, far: reference(&far, self.values.len()) };
        let input = Arc::new(ends.closed(&sort.input, key.expr.clone())?);
        Some(Closed { sort: Sort { input, ..sort.clone() }, near: ends.near?, far })
    }
}

/// The order from the near end, if all that ties a stored table to the outer row is one end of a column's range.
pub(super) fn open_range(plan: &LogicalPlan, table_of: TableOf) -> Option<SortExpr> {
    let filter = match plan {
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => return open_range(plan.inputs()[0], table_of),
        LogicalPlan::Filter(filter) => filter,
        _ => return None,
    };
    let LogicalPlan::TableScan(scan) = filter.input.as_ref() else { return None };
    let mut correlated = split_conjunction(&filter.predicate);
    correlated.retain(|condition| condition.contains_outer());
    let ([only], Some(_)) = (&correlated[..], table_of(scan)) else { return None };
    let key = Expr::Column(only.column_refs().into_iter().next()?.clone());
    let ascends = [true, false].into_iter().find(|is_lower| end(only, &key, *is_lower).is_some())?;
    Some(key.sort(ascends, false))
}

/// The first guess of the distance between two rows, and the greatest value. A guess that is too wide costs less than another run.
fn scale(ty: &DataType) -> Option<(i64, i64)> {
    match ty {
        DataType::Timestamp(TimeUnit::Microsecond, _) => Some((HOUR_US, i64::MAX)),
        DataType::Date32 => Some((8, i32::MAX.into())),
        DataType::Int32 => Some((4096, i32::MAX.into())),
        DataType::Int64 => Some((4096, i64::MAX)),
        _ => None,
    }
}

struct Ends {
    ascends: bool,
    table_of: TableOf,
    near: Option<Near>,
    far: Expr,
}

impl Ends {
    /// `plan` without the rows whose `key` is beyond the far end. `None` unless all its rows have the same near end.
    fn closed(&mut self, plan: &LogicalPlan, key: Expr) -> Option<LogicalPlan> {
        let below = |sources: &[Expr]| substituted(key.clone(), plan.schema(), sources).ok();
        let is_in = |side: &LogicalPlan| key.column_refs().iter().all(|column| side.schema().has_column(column));
        let inputs = match plan {
            LogicalPlan::Filter(own) if let Some(near) = self.near_end(own, &key) => {
                let op = if self.ascends { Operator::LtEq } else { Operator::GtEq };
                let conditions = vec![own.predicate.clone(), binary_expr(key, op, self.far.clone())];
                let is_same = self.near.as_ref().is_none_or(|known| *known == near);
                self.near = Some(near);
                return filtered(LogicalPlan::clone(&own.input), conditions).ok().filter(|_| is_same);
            }
            LogicalPlan::Projection(list) => vec![self.closed(&list.input, below(&list.expr)?)?],
            LogicalPlan::Aggregate(groups) => vec![self.closed(&groups.input, below(&groups.group_expr)?)?],
            LogicalPlan::Extension(own) if !is_barrier(own.node.as_ref()) => return None,
            LogicalPlan::Filter(_)
            | LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::Union(_)
            | LogicalPlan::Extension(_) => {
                let inputs = plan.inputs().into_iter().map(|input| self.closed(input, below(&all_columns(input))?));
                inputs.collect::<Option<_>>()?
            }
            LogicalPlan::Join(join) => match join.join_type {
                JoinType::Inner | JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti if is_in(&join.left) => {
                    vec![self.closed(&join.left, key)?, LogicalPlan::clone(&join.right)]
                }
                JoinType::Inner if is_in(&join.right) => {
                    vec![LogicalPlan::clone(&join.left), self.closed(&join.right, key)?]
                }
                _ => return None,
            },
            _ => return None,
        };
        let mut inputs = inputs.into_iter();
        Some(plan.clone().map_children(|old| Ok(Transformed::yes(inputs.next().unwrap_or(old)))).ok()?.data)
    }

    /// If there is one, no row of the filter has a NULL key, and there are no rows where it is NULL itself.
    fn near_end(&self, filter: &Filter, key: &Expr) -> Option<Near> {
        if let Some(near) = end(&filter.predicate, key, self.ascends) {
            return end(&filter.predicate, key, !self.ascends).is_none().then(|| Near::Outer(near.clone()));
        }
        let LogicalPlan::TableScan(scan) = filter.input.as_ref() else { return None };
        let time = key.try_as_col().filter(|_| is_stored_time(key, &filter.input, self.table_of))?;
        let reads_time = |it: &&Expr| it.column_refs().contains(time);
        let mut conditions =
            Vec::from_iter(split_conjunction(&filter.predicate).into_iter().filter(reads_time).cloned());
        if !filter.predicate.contains_outer() || conditions.iter().any(Expr::contains_outer) {
            return None;
        }
        conditions.retain(|it| it.column_refs().len() == 1);
        let scan = LogicalPlan::TableScan(TableScan { filters: conditions.clone(), ..scan.clone() });
        let kind = if self.ascends { Kind::Min } else { Kind::Max };
        let extreme = kind.call(key.clone());
        Some(Near::Stored(Box::new(grouped(filtered(scan, conditions).ok()?, vec![extreme]).ok()?)))
    }
}

/// The lower or upper end that the outer row gives to `key`.
fn end<'a>(condition: &'a Expr, key: &Expr, is_lower: bool) -> Option<&'a Expr> {
    split_conjunction(condition).into_iter().find_map(|part| {
        let Expr::BinaryExpr(BinaryExpr { left, op, right }) = part else { return None };
        let (own, op, end) = if **left == *key { (left, *op, right) } else { (right, op.swap()?, left) };
        let ops = if is_lower { [Operator::Gt, Operator::GtEq] } else { [Operator::Lt, Operator::LtEq] };
        let is_outer = end.contains_outer() && !end.any_column_refs() && !end.contains_scalar_subquery();
        (**own == *key && key.any_column_refs() && ops.contains(&op) && is_outer).then_some(end.as_ref())
    })
}

impl Widening {
    /// The rows of `query` for all numbers but those that it adds to `unanswered`, which are too few for another round.
    pub(super) async fn run(
        &self,
        query: &Query,
        inputs: &Inputs,
        run: &Run<'_>,
        unanswered: &mut Vec<usize>,
    ) -> Result<RecordBatch> {
        let outer = RecordBatch::try_new(Arc::clone(&self.outer), inputs.outer[..self.outer.fields().len()].to_vec())?;
        let near = self.near.evaluate(&outer)?.into_array(outer.num_rows())?;
        let (near, mut lacking) = (&near, is_not_null(&near)?);
        let first = (&mut lacking, self.width.load(Ordering::Relaxed));
        let rounds = widen(GUESSES_MAX, first, |(lacking, width), guess: Option<usize>| async move {
            let (mut round, is_open) = (inputs.clone(), guess.is_none());
            round.outer[self.position + 1] = self.far_ends(near, width, is_open)?;
            round.outer = round.outer.iter().map(|column| filter(column, lacking)).collect::<Result<_, _>>()?;
            let rows = query.rows(&round, run).await?;
            let counts = query.counts(&rows, inputs);
            if counts.iter().filter(|count| **count == self.rows_count).count() > near.len() / 2 {
                self.width.store(width, Ordering::Relaxed);
            }
            let counts = counts.into_iter().zip(lacking.values());
            let done = counts.map(|(count, lacks)| lacks && (is_open || count == self.rows_count)).collect::<Vec<_>>();
            let kept = query.numbers(&rows).iter().map(|number| done[*number as usize]).collect::<Vec<_>>();
            *lacking = and_not(lacking, &BooleanArray::from(done))?;
            let verdict = match lacking.true_count() < RUNS_PER_PLAN {
                true => Verdict::Enough,
                false => Verdict::TooSmall((lacking, width.saturating_mul(GROWTH as i64))),
            };
            Ok::<_, DataFusionError>((Some(filter_record_batch(&rows, &BooleanArray::from(kept))?), verdict))
        });
        let found: Vec<RecordBatch> = rounds.try_collect().await?;
        unanswered.extend(lacking.values().set_indices());
        Ok(concat_batches(&found[0].schema(), &found)?)
    }

    fn far_ends(&self, near: &ArrayRef, width: i64, is_open: bool) -> Result<ArrayRef> {
        let last = if self.ascends { i64::MAX } else { i64::MIN };
        let width = if self.ascends { width } else { -width };
        let far: Int64Array = cast(near, &DataType::Int64)?.as_primitive::<Int64Type>().unary(|near| {
            let far = if is_open { last } else { near.saturating_add(width) };
            far.clamp(-self.key_max - 1, self.key_max)
        });
        Ok(cast(&far, near.data_type())?)
    }
}
