//! Operators of an inner plan that look at several rows at once: LIMIT, DISTINCT and GROUP BY.
//!
//! When all conditions that leave the inner plan are equations `inner = outer`, the rows of one outer row are those of one
//! key, and each of them is asked for as a whole. So what worked on the rows of an outer row may work on the rows of each
//! key: LIMIT and OFFSET number them, DISTINCT and GROUP BY take the key along. An aggregate without GROUP BY is not here: it
//! has a row for keys that no row has (`value`).

use super::choice::{Sorted, prefers_join};
use super::{Asking, Numbers, Pulled, Reach, Wanted, exchanged, pulled};
use crate::rewrites::subqueries::outer::{from_outside, has_nested_use};
use crate::rewrites::subqueries::tables::is_stored_time;
use aggregates::Kind;
use arrow::datatypes::DataType;
use datafusion::common::{Column, DFSchema, ExprSchema, Result};
use datafusion::logical_expr::expr::{Sort as SortExpr, WindowFunction};
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Distinct, Expr, ExprFunctionExt, ExprSchemable, FetchType, Limit, LogicalPlan, Operator,
    SkipType, Window, lit,
};
use functions::ScalarKind;
use functions::effects::Rewrite;
use semantics::plans::effects::node_may;
use semantics::plans::{TreeWalk, filtered, projected};
use std::sync::Arc;
use types::PgType;

/// The sides of the conditions, the inner one first; `None` when they are not equations of exact types.
pub(super) fn keys(conditions: &[Expr], outer: &DFSchema, inner: &DFSchema) -> Result<Option<Vec<(Column, Expr)>>> {
    let mut keys: Vec<(Column, Expr)> = Vec::new();
    for condition in conditions {
        let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else { return Ok(None) };
        let (own, other) = match (left.as_ref().clone(), right.as_ref().clone()) {
            (Expr::Column(own), other) | (other, Expr::Column(own)) => (own, other),
            _ => return Ok(None),
        };
        if !other.contains_outer() || !other.column_refs().is_empty() {
            return Ok(None);
        }
        let (field, ty) = (inner.field_from_column(&own)?, from_outside(other.clone(), outer)?.get_type(outer)?);
        // Blanks at its end do not count.
        let padded = matches!(PgType::from_field(field), Some(PgType::Bpchar(_)));
        if padded || !is_exact(field.data_type(), &ty) || keys.iter().any(|(known, _)| *known == own) {
            return Ok(None);
        }
        keys.push((own, other));
    }
    Ok((!keys.is_empty()).then_some(keys))
}

/// Types whose equal values are the same bytes, also when one side is widened to the other.
fn is_exact(inner: &DataType, outer: &DataType) -> bool {
    let whole = |ty: &DataType| matches!(ty, DataType::Int16 | DataType::Int32 | DataType::Int64);
    let exact = matches!(
        inner,
        DataType::Boolean | DataType::Utf8 | DataType::Date32 | DataType::Timestamp(..) | DataType::Decimal128(..)
    );
    (whole(inner) && whole(outer)) || (exact && inner == outer)
}

/// The rows that a LIMIT leaves of each key.
pub(super) fn limited(limit: Limit, asking: &Asking, wanted: Wanted) -> Result<Option<Pulled>> {
    let (SkipType::Literal(skip), FetchType::Literal(fetch)) = (limit.get_skip_type()?, limit.get_fetch_type()?) else {
        return Ok(None);
    };
    // A select list says nothing of how many rows there are.
    if let LogicalPlan::Projection(projection) = limit.input.as_ref() {
        let below = LogicalPlan::Limit(Limit { input: Arc::clone(&projection.input), ..limit.clone() });
        let mut above = projection.clone();
        above.input = Arc::new(below);
        return pulled(LogicalPlan::Projection(above), asking, wanted);
    }
    let asking = &asking.below(!matches!(*limit.input, LogicalPlan::Sort(_)) || node_may(Rewrite::Move, &limit.input));
    let (order, input) = match Arc::unwrap_or_clone(limit.input) {
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => (sort.expr, Arc::unwrap_or_clone(sort.input)),
        input => (Vec::new(), input),
    };
    let is_by_time = order.first().is_some_and(|key| is_stored_time(&key.expr, &input, asking.tables.table_of));
    if (is_by_time && fetch.is_some() && !prefers_join(asking, &input, Sorted::OfOuterKeys))
        || order.iter().any(|key| key.expr.contains_outer())
        || has_nested_use(order.iter().map(|key| &key.expr), asking.schema())?
        || (order.is_empty() && is_sorted(&input)?)
    {
        return Ok(None);
    }
    let Some(Pulled { plan, conditions }) = pulled(input, asking, Wanted::Rows)? else { return Ok(None) };
    let Some(keys) = keys(&conditions, asking.schema(), plan.schema())? else { return Ok(None) };
    let (plan, number) = numbered(plan, &keys, order, asking.numbers)?;
    let mut bounds = Vec::new();
    if skip > 0 {
        bounds.push(number.clone().gt(lit(skip as u64)));
    }
    if let Some(fetch) = fetch {
        bounds.push(number.lt_eq(lit(skip.saturating_add(fetch) as u64)));
    }
    Ok(Some(Pulled { plan: filtered(plan, bounds)?, conditions }))
}

/// Whether an order from further below may decide which rows come first.
pub(super) fn is_sorted(plan: &LogicalPlan) -> Result<bool> {
    plan.exists(|node| Ok(matches!(node, LogicalPlan::Sort(_))))
}

/// `plan` with the place of each row among those of its key.
fn numbered(
    plan: LogicalPlan,
    keys: &[(Column, Expr)],
    order: Vec<SortExpr>,
    numbers: &Numbers,
) -> Result<(LogicalPlan, Expr)> {
    let call = Expr::from(WindowFunction::new(Kind::RowNumber.window(), Vec::new()));
    let window_keys = keys.iter().map(|(key, _)| Expr::Column(key.clone())).collect();
    let call = call.partition_by(window_keys);
    let call = if order.is_empty() { call.build()? } else { call.order_by(order).build()? };
    let columns = plan.schema().columns();
    let windowed = LogicalPlan::Window(Window::try_new(vec![call], Arc::new(plan))?);
    let place = windowed.schema().columns().pop().expect("it has the number");
    let name = numbers.name();
    let own = columns.into_iter().map(Expr::Column).chain([Expr::Column(place).alias(&name)]);
    let plan = projected(windowed, own.collect())?;
    Ok((plan, Expr::Column(Column::new_unqualified(name))))
}

/// DISTINCT rows of each key: the key is among their columns.
pub(super) fn distinct(input: LogicalPlan, asking: &Asking) -> Result<Option<Pulled>> {
    let before = input.schema().fields().len();
    let Some(Pulled { plan, conditions }) = pulled(input, asking, Wanted::Rows)? else { return Ok(None) };
    let Some(keys) = keys(&conditions, asking.schema(), plan.schema())? else { return Ok(None) };
    // Other columns that came along would make rows unlike.
    let alike = plan.schema().fields().len() <= before + keys.len();
    let plan = LogicalPlan::Distinct(Distinct::All(Arc::new(plan)));
    Ok(alike.then_some(Pulled { plan, conditions }))
}

/// The group key that calls `time_bucket_gapfill`. Gaps are filled after sub-queries have become joins.
pub(super) fn gap_filling_bucket(groups: &[Expr]) -> Option<&Expr> {
    let is_call = |part: &Expr| Ok(ScalarKind::called_by(part) == ScalarKind::TimeBucketGapfill);
    groups.iter().find(|group| group.exists(is_call).expect("looking does not fail"))
}

/// The groups of each key.
pub(super) fn grouped(aggregate: Aggregate, asking: &Asking) -> Result<Option<Pulled>> {
    let plain = |expr: &Expr| !expr.contains_outer() && !matches!(expr, Expr::GroupingSet(_));
    if !aggregate.group_expr.iter().all(plain)
        || aggregate.aggr_expr.iter().any(Expr::contains_outer)
        || has_nested_use(aggregate.group_expr.iter().chain(&aggregate.aggr_expr), asking.schema())?
    {
        return Ok(None);
    }
    // Gap filling looks for its bounds in the filter right below it.
    let all = asking.reaching(Reach::All);
    let asking = if gap_filling_bucket(&aggregate.group_expr).is_some() { &all } else { asking };
    let below = pulled(Arc::unwrap_or_clone(aggregate.input), asking, Wanted::Rows)?;
    let Some(Pulled { plan, mut conditions }) = below else { return Ok(None) };
    let Some(keys) = keys(&conditions, asking.schema(), plan.schema())? else { return Ok(None) };
    let mut groups = aggregate.group_expr;
    if let Some(bucket) = gap_filling_bucket(&groups) {
        // Without other groups, an outer row has its buckets even if no row has its key. An equation about the time bounds them.
        let times = bucket.column_refs();
        if groups.len() == 1 || keys.iter().any(|(key, _)| times.contains(key)) {
            return Ok(None);
        }
    }
    for ((key, _), condition) in keys.iter().zip(&mut conditions) {
        let own = Expr::Column(key.clone());
        if groups.contains(&own) {
            continue;
        }
        // A computed group may have the name of any column: a sub-query has that of its result.
        if aggregate.schema.has_column_with_unqualified_name(&key.name) {
            let name = asking.numbers.name();
            *condition = exchanged(std::mem::take(condition), |_| Ok(Column::new_unqualified(&name)))?;
            groups.push(own.alias(name));
        } else {
            groups.push(own);
        }
    }
    let plan = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(plan), groups, aggregate.aggr_expr)?);
    Ok(Some(Pulled { plan, conditions }))
}
