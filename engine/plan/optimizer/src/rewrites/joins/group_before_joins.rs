//! Groups a large input before it is joined if that leaves few rows, which is known as eager aggregation.
//! ```text
//! SELECT region, avg(v) FROM readings JOIN devices USING (device) GROUP BY region
//! Aggregate by region: avg(v)   =>   Aggregate by region: merge
//!   devices ⋈ readings                 devices ⋈ Aggregate by device: count(v), sum(v)
//! ```
//! It is valid when the input is grouped by all of it that the joins and the keys read, so that the rows of a group have the same matches.
//! The aggregates must have states, as in continuous aggregates, and no argument that can fail is computed for a row that a join would
//! drop.
//!
//! The rows are also grouped before the last join if that only adds wide keys, such as the names and addresses of customers. These then
//! travel once, and not to each node and back. A semi join first drops the rows without a match.
//!
//! A semi, anti or mark join asks only whether its right input has a match, so that input may lose its duplicates.

use crate::cost::build_weight;
use crate::cost::formulas::grouped;
use crate::cost::logical::{Estimator, columns_of};
use crate::rewrites::joins::order_joins::with_inputs;
use crate::rewrites::joins::restrict_joins::can_be_copied;
use crate::rewrites::joins::{ROWS_MIN, has_effects, is_exact, unprojected};
use aggregates::{Kind, Property};
use arrow::datatypes::DataType;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{DFSchema, JoinType, Result};
use datafusion::logical_expr::expr::{AggregateFunction, Alias};
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, Join, LogicalPlan, Projection, ident};
use functions::effects::{Rewrite, may};
use functions::scalar::cast_to;
use functions::{ScalarKind, logical_call};
use lowering::lower::numbered_name;
use proto::test_mode::Threshold;
use proto::{Shortcut, Shortcuts};
use semantics::continuous::{States, bucket_of, bucket_of_truncation};
use semantics::plans::{PlanWalk, TreeWalk};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Grouping pays from this many rows for each group. It is cheap where the rows of a group follow each other.
const CLUSTERED_GROUP_ROWS_MIN: f64 = 8.0;
const GROUP_ROWS_MIN: f64 = 64.0;
/// A join that leaves a smaller share of scattered rows is the cheaper way to reduce them.
const JOINED_SHARE_MIN: f64 = 0.25;

/// Keys of fewer bytes are broadcast sooner than they are joined a second time. Random tests cross the limit with few rows.
const WIDE_BYTES_MIN: Threshold<f64> = Threshold { usual: 1e6, in_tests: 256.0 };
/// The share of the bytes that may still travel.
const WIDE_SHARE_MAX: f64 = 0.75;
const STATE_BYTES: f64 = 16.0;

pub(crate) fn group_before_joins(
    plan: LogicalPlan,
    estimator: &Estimator<'_>,
    shortcuts: Shortcuts,
) -> Result<Transformed<LogicalPlan>> {
    plan.change_nested_up(&mut |node| {
        let new = shortcuts.try_attempt(Shortcut::EagerAggregation, || grouped_early(&node, estimator))?;
        Ok(new.map_or(Transformed::no(node), Transformed::yes))
    })
}

/// `None`: `plan` stays as it is.
fn grouped_early(plan: &LogicalPlan, estimator: &Estimator<'_>) -> Result<Option<LogicalPlan>> {
    use JoinType::{LeftAnti, LeftMark, LeftSemi};
    match plan {
        LogicalPlan::Aggregate(groups) if !has_effects(plan) => below_joins(groups, estimator),
        LogicalPlan::Join(join) if matches!(join.join_type, LeftSemi | LeftAnti | LeftMark) && !has_effects(plan) => {
            let keys = join.right.schema().columns().into_iter().map(Expr::Column).collect::<Vec<_>>();
            if !pays(&join.right, &keys, f64::INFINITY, estimator) {
                return Ok(None);
            }
            let distinct = Aggregate::try_new(Arc::clone(&join.right), keys, Vec::new())?;
            Ok(Some(LogicalPlan::Join(Join { right: Arc::new(LogicalPlan::Aggregate(distinct)), ..join.clone() })))
        }
        _ => Ok(None),
    }
}

/// Whether `input` can and should be grouped by `keys`, given the rows of the join that reads it.
fn pays(input: &LogicalPlan, keys: &[Expr], joined_rows: f64, estimator: &Estimator<'_>) -> bool {
    let estimate = estimator.of(input);
    let (rows, columns) = (estimate.rows, columns_of(keys, input.schema(), &estimate));
    let is_clustered = columns.iter().any(|column| column.is_clustered);
    let group_rows_min = if is_clustered { CLUSTERED_GROUP_ROWS_MIN } else { GROUP_ROWS_MIN };
    can_group(input, keys)
        && !estimate.is_guessed()
        && rows >= ROWS_MIN
        && (is_clustered || joined_rows >= rows * JOINED_SHARE_MIN)
        && grouped(estimate, columns).rows * group_rows_min <= rows
}

/// Without keys, an empty input would have one group.
fn can_group(input: &LogicalPlan, keys: &[Expr]) -> bool {
    !keys.is_empty() && keys.iter().all(|key| key.get_type(input.schema()).is_ok_and(is_exact))
}

fn below_joins(groups: &Aggregate, estimator: &Estimator<'_>) -> Result<Option<LogicalPlan>> {
    if groups.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_))) {
        return Ok(None);
    }
    let exprs = groups.group_expr.iter().chain(&groups.aggr_expr).cloned().collect();
    let Some((joins, mut keys)) = over_joins(&groups.input, exprs)? else { return Ok(None) };
    let calls = keys.split_off(groups.group_expr.len());
    for path in [Path::to_largest(joins, estimator)].into_iter().chain(Path::below_broadcast(joins, estimator)) {
        if let Some(plan) = grouped_at(path, keys.clone(), calls.clone(), groups, estimator)? {
            return Ok(Some(plan));
        }
    }
    Ok(None)
}

/// Whether far fewer bytes travel if `input` is grouped by `lower` before it meets `other`. `keys` are those of the result.
fn saves_traffic(
    [input, other]: [&LogicalPlan; 2],
    lower: &Lower<'_>,
    keys: &[Expr],
    result_rows: f64,
    estimator: &Estimator<'_>,
) -> bool {
    let (own, sent) = (estimator.of(input), estimator.of(other));
    let read = keys.iter().flat_map(Expr::column_refs).filter_map(|key| other.schema().maybe_index_of_column(key));
    let wide = read.collect::<BTreeSet<_>>().into_iter().map(|at| sent.columns[at].bytes).sum::<f64>();
    let columns = columns_of(&lower.keys, input.schema(), &own);
    let groups = grouped(own, columns);
    let narrow = groups.row_bytes() + STATE_BYTES * lower.states.len() as f64;
    // A broadcast is gathered and goes to two nodes at least, and each of these has most groups.
    let before = 3.0 * sent.rows * wide + 2.0 * result_rows * (wide + narrow);
    let after = sent.rows * (wide + groups.row_bytes()) + groups.rows * (wide + 3.0 * narrow);
    can_group(input, &lower.keys) && sent.rows * wide >= WIDE_BYTES_MIN.get() && after <= before * WIDE_SHARE_MAX
}

/// `groups`, whose `keys` and `calls` are given over the joins, with another GROUP BY at the end of the path.
fn grouped_at(
    path: Path<'_>,
    keys: Vec<Expr>,
    calls: Vec<Expr>,
    groups: &Aggregate,
    estimator: &Estimator<'_>,
) -> Result<Option<LogicalPlan>> {
    let Some(&(lowest, is_left)) = path.joins.last() else { return Ok(None) };
    let Path { is_padded, has_matches_only, .. } = path;
    let mut lower =
        Lower { schema: path.input.schema(), is_padded, has_matches_only, keys: Vec::new(), states: Vec::new() };
    let mut joins = path.joins.iter().map(|&(join, is_left)| (join.clone(), is_left)).collect::<Vec<_>>();
    for (join, _) in &mut joins {
        for key in join.on.iter_mut().flat_map(|(left, right)| [left, right]) {
            *key = lower.key(key.clone())?;
        }
        join.filter.iter().try_for_each(|condition| lower.keep_columns(condition))?;
    }
    let keys = keys.into_iter().map(|key| lower.key(key)).collect::<Result<Vec<_>>>()?;
    let Some(calls) = calls.into_iter().map(|call| lower.call(call)).collect::<Option<Vec<_>>>() else {
        return Ok(None);
    };
    let input = if has_matches_only {
        let (other, rows) = (
            if is_left { &lowest.right } else { &lowest.left },
            estimator.of(&LogicalPlan::Aggregate(groups.clone())).rows,
        );
        if !saves_traffic([path.input, other.as_ref()], &lower, &keys, rows, estimator) {
            return Ok(None);
        }
        proto::mark!("query: wide keys are joined with the groups");
        let semi = Join { join_type: if is_left { JoinType::LeftSemi } else { JoinType::RightSemi }, ..lowest.clone() };
        with_inputs(&semi, Arc::clone(&semi.left), Arc::clone(&semi.right))?
    } else if pays(path.input, &lower.keys, estimator.of(&LogicalPlan::Join(lowest.clone())).rows, estimator) {
        path.input.clone()
    } else {
        return Ok(None);
    };
    let mut plan = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(input), lower.keys, lower.states)?);
    for (join, is_left) in joins.iter().rev() {
        plan = match is_left {
            true => with_inputs(join, Arc::new(plan), Arc::clone(&join.right))?,
            false => with_inputs(join, Arc::clone(&join.left), Arc::new(plan))?,
        };
    }
    // Names must be unique, and EXPLAIN shows them without their numbers.
    let named = keys.into_iter().chain(calls).zip(groups.schema.fields()).enumerate();
    let mut keys = named.map(|(at, (expr, field))| expr.alias(numbered_name(field.name(), at))).collect::<Vec<_>>();
    let calls = keys.split_off(groups.group_expr.len());
    with_schema(LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(plan), keys, calls)?), &groups.schema).map(Some)
}

/// The join below the projections of `plan`, and `exprs` in terms of its columns.
fn over_joins(plan: &LogicalPlan, exprs: Vec<Expr>) -> Result<Option<(&LogicalPlan, Vec<Expr>)>> {
    let (input, columns): (_, Vec<Expr>) = match plan {
        LogicalPlan::Join(_) => {
            return Ok(Some((plan, exprs.into_iter().map(|expr| expr.unalias_nested().data).collect())));
        }
        LogicalPlan::Projection(own) if !has_effects(plan) => (&own.input, own.expr.clone()),
        LogicalPlan::SubqueryAlias(own) => {
            (&own.input, own.input.schema().columns().into_iter().map(Expr::Column).collect())
        }
        _ => return Ok(None),
    };
    let mut size = 0;
    let mut inlined = |part: Expr| -> Result<Transformed<Expr>> {
        size += 1;
        Ok(match &part {
            Expr::Column(column) => Transformed::yes(columns[plan.schema().index_of_column(column)?].clone()),
            _ => Transformed::no(part),
        })
    };
    let exprs = exprs.into_iter().map(|expr| expr.transform_up(&mut inlined).data()).collect::<Result<Vec<_>>>()?;
    if size > INLINED_PARTS_MAX { Ok(None) } else { over_joins(input, exprs) }
}

/// Each projection that reads a column twice may double the size of an expression.
const INLINED_PARTS_MAX: usize = 1_000;

/// The way from a join down to the input that is grouped.
struct Path<'a> {
    /// From the top, each with whether the way goes on to the left.
    joins: Vec<(&'a Join, bool)>,
    input: &'a LogicalPlan,
    /// An outer join adds rows in which the input's columns are NULL.
    is_padded: bool,
    /// A semi join leaves only the rows that reach the aggregate.
    has_matches_only: bool,
}

impl<'a> Path<'a> {
    /// The input to whose nodes the last join would send its other one.
    fn below_broadcast(plan: &'a LogicalPlan, estimator: &Estimator<'_>) -> Option<Path<'a>> {
        let LogicalPlan::Join(join @ Join { join_type: JoinType::Inner, .. }) = plan else { return None };
        let mut sides = [&join.left, &join.right].map(|side| (side.as_ref(), estimator.of(side)));
        let is_left = sides[0].1.is_spread;
        sides.rotate_left(usize::from(!is_left));
        let [(input, own), (other, sent)] = sides;
        let is_broadcast = own.is_spread && !sent.is_spread && build_weight(&sent) <= build_weight(&own);
        let is_known = !own.is_guessed() && !sent.is_guessed();
        (is_broadcast && is_known && !join.on.is_empty() && !has_effects(plan) && can_be_copied(other)).then(|| Path {
            joins: vec![(join, is_left)],
            input,
            is_padded: false,
            has_matches_only: true,
        })
    }

    fn to_largest(input: &'a LogicalPlan, estimator: &Estimator<'_>) -> Path<'a> {
        let mut path = Path { joins: Vec::new(), input, is_padded: false, has_matches_only: false };
        while let node @ LogicalPlan::Join(join) = unprojected(path.input) {
            let is_left = estimator.of(&join.left).rows >= estimator.of(&join.right).rows;
            match (join.join_type, is_left) {
                _ if has_effects(node) => break,
                (JoinType::Inner, _) | (JoinType::Right, false) => {}
                (JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti, true) => {}
                (JoinType::Left | JoinType::Right | JoinType::Full, _) => path.is_padded = true,
                _ => break,
            }
            path.joins.push((join, is_left));
            path.input = if is_left { &*join.left } else { &*join.right };
        }
        path
    }
}

/// The GROUP BY below the joins, while it is put together.
struct Lower<'a> {
    schema: &'a DFSchema,
    is_padded: bool,
    has_matches_only: bool,
    keys: Vec<Expr>,
    states: Vec<Expr>,
}

impl Lower<'_> {
    fn is_own(&self, expr: &Expr) -> bool {
        expr.try_as_col().is_some_and(|column| self.schema.has_column(column))
    }

    fn is_date(&self, expr: &Expr) -> bool {
        let is_time = |it: &Expr| self.is_own(it) && matches!(it.get_type(self.schema), Ok(DataType::Timestamp(..)));
        matches!(logical_call(expr), Some((ScalarKind::CastDate, [time])) if is_time(time))
    }

    /// Makes keys of the input's columns that `expr` reads.
    fn keep_columns(&mut self, expr: &Expr) -> Result<()> {
        let walk = expr.apply(|part| {
            if self.is_own(part) && !self.keys.contains(part) {
                self.keys.push(part.clone());
            }
            Ok(TreeNodeRecursion::Continue)
        });
        walk.map(drop)
    }

    /// What a key becomes above the joins. Buckets and dates of times are computed below them.
    fn key(&mut self, key: Expr) -> Result<Expr> {
        let key = key.transform_down(|part| {
            // Only the time is of interest here, so its type and zone do not matter.
            let bucket = bucket_of(&part, &DataType::Null).or_else(|| bucket_of_truncation(&part, &DataType::Null, ""));
            let is_bucket = bucket.is_some_and(|(_, time)| self.is_own(time));
            Ok(if is_bucket || self.is_date(&part) {
                Transformed::yes(output(&mut self.keys, "early_bucket", part))
            } else {
                Transformed::no(part)
            })
        });
        let key = key?.data;
        self.keep_columns(&key)?;
        Ok(key)
    }

    /// What a call becomes above the joins. `None` if it needs every row.
    fn call(&mut self, expr: Expr) -> Option<Expr> {
        let Expr::AggregateFunction(call) = &expr else { return None };
        if self.can_compute(call) {
            let states = States::of(&expr, self.schema).ok()?;
            let columns = states.calls.iter().map(|state| output(&mut self.states, "early_state", state.clone()));
            return Some(states.merged(columns.collect(), false));
        }
        self.keep_columns(&expr).ok()?;
        let kind = Kind::of(&call.func);
        (call.params.distinct || (kind.has(Property::Splits) && kind.has(Property::Idempotent))).then_some(expr)
    }

    fn can_compute(&self, call: &AggregateFunction) -> bool {
        let params = &call.params;
        let [argument] = &params.args[..] else { return false };
        // A padded row has NULL for each state, which stands for no rows. So the call must ignore such a row.
        let ignores_padding = self.is_own(argument) || matches!(argument, Expr::Cast(cast) if self.is_own(&cast.expr));
        Kind::of(&call.func).has(Property::Splits)
            && !params.distinct
            && params.order_by.is_empty()
            && (ignores_padding || !self.is_padded)
            && argument.get_type(self.schema).is_ok_and(|ty| !ty.is_nested() && !matches!(ty, DataType::Interval(_)))
            && self.can_precede_join(argument)
            && params.filter.as_deref().is_none_or(|filter| self.can_precede_join(filter))
    }

    /// Whether it reads only the input, and may be computed for all rows that are grouped.
    fn can_precede_join(&self, expr: &Expr) -> bool {
        expr.column_refs().into_iter().all(|column| self.is_own(&Expr::Column(column.clone())))
            && (self.has_matches_only || may(Rewrite::Speculate, expr, self.schema))
    }
}

/// The column that has `expr` among `outputs`. It is added if there is none.
fn output(outputs: &mut Vec<Expr>, stem: &str, expr: Expr) -> Expr {
    let known = outputs.iter().position(|known| matches!(known, Expr::Alias(alias) if *alias.expr == expr));
    let name = numbered_name(stem, known.unwrap_or(outputs.len()));
    if known.is_none() {
        outputs.push(expr.alias(&name));
    }
    ident(name)
}

/// With the names and types of `schema`.
fn with_schema(plan: LogicalPlan, schema: &DFSchema) -> Result<LogicalPlan> {
    let columns = plan.schema().fields().iter().zip(schema.iter()).map(|(own, (relation, wanted))| {
        let expr = Box::new(cast_to(ident(own.name()), own.data_type(), wanted.data_type()));
        let metadata = (own.metadata() != wanted.metadata()).then(|| FieldMetadata::from(wanted.metadata().clone()));
        Expr::Alias(Alias { expr, relation: relation.cloned(), name: wanted.name().clone(), metadata })
    });
    let columns = columns.collect();
    Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(plan))?))
}
