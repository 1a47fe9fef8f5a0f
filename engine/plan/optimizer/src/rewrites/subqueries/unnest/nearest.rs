//! The LATERAL form of an as-of join:
//!
//! ```sql
//! SELECT … FROM r WHERE r.key = l.key AND r.time <= l.time [AND r.time > l.time - …] ORDER BY r.time DESC LIMIT 1
//! ```
//! A bound on the far side is a tolerance: if the nearest row is beyond it, all are.
//!
//! A query may be written in either form, and gets the cheaper one.

use super::Asking;
use super::choice::{Sorted, join_is_cheaper, prefers_join};
use crate::rewrites::subqueries::join_as_of::{Conditions, conditions_of};
use crate::rewrites::subqueries::outer::{from_inside, refers, used};
use crate::rewrites::subqueries::tables::is_stored_time;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    Between, BinaryExpr, Expr, ExprSchemable, FetchType, Filter, Join, LogicalPlan, LogicalPlanBuilder, Operator,
    SkipType, Sort, binary_expr,
};
use functions::effects::Rewrite;
use semantics::as_of::marker;
use semantics::plans::effects::plan_may;
use semantics::plans::{TreeWalk, filtered};
use std::sync::Arc;

/// What stands above an operator.
enum Above {
    Nothing,
    LimitOne,
    /// Below the limit; whether it ascends.
    Order(Column, bool),
}

/// `right` without its order and limit, and with a marker in their place. `None`: it has another form, or batches are quicker.
pub fn marked(asking: &Asking, right: &LogicalPlan) -> Option<LogicalPlan> {
    let marked = unlimited(right, Above::Nothing, asking.schema())?;
    (plan_may(Rewrite::Repeat, right) && prefers_join(asking, right, Sorted::All)).then_some(marked)
}

/// The right side of a join with a marker, in the LATERAL form. `None` unless batches of it are known to be quicker.
pub fn unmarked(asking: &Asking, join: &Join) -> Result<Option<LogicalPlan>> {
    let Conditions { on, times, tolerance } = conditions_of(join)?;
    if !is_stored_time(&times.right, &join.right, asking.tables.table_of) {
        return Ok(None);
    }
    let inside = |expr: Expr| from_inside(expr, asking.schema());
    let ascends = matches!(times.op, Operator::Lt | Operator::LtEq);
    let expr = vec![times.right.clone().sort(ascends, !ascends)];
    let equations = on.into_iter().map(|(left, right)| right.eq(left));
    let conditions = equations.chain([binary_expr(times.left, times.op, times.right)]).map(inside);
    let rows = filtered(LogicalPlan::clone(&join.right), conditions.collect::<Result<Vec<_>>>()?)?;
    let sorted = LogicalPlan::Sort(Sort { expr, input: Arc::new(rows), fetch: None });
    let nearest = LogicalPlanBuilder::from(sorted).limit(0, Some(1))?.build()?;
    // Whether a query fails is not left to an estimate.
    if !plan_may(Rewrite::Move, &nearest) || join_is_cheaper(asking, &nearest, Sorted::All) != Some(false) {
        return Ok(None);
    }
    filtered(nearest, Vec::from_iter(tolerance.map(inside).transpose()?)).map(Some)
}

fn unlimited(plan: &LogicalPlan, above: Above, outer: &DFSchema) -> Option<LogicalPlan> {
    let over = |input: LogicalPlan| Some(plan.clone().map_children(|_| Ok(Transformed::yes(input.clone()))).ok()?.data);
    match (plan, above) {
        (LogicalPlan::Limit(limit), Above::Nothing) => {
            match (limit.get_skip_type().ok()?, limit.get_fetch_type().ok()?) {
                (SkipType::Literal(0), FetchType::Literal(Some(1))) => unlimited(&limit.input, Above::LimitOne, outer),
                _ => None,
            }
        }
        (LogicalPlan::Sort(sort), Above::LimitOne) if sort.expr.len() == 1 && sort.fetch.is_none() => {
            unlimited(&sort.input, Above::Order(sort.expr[0].expr.try_as_col()?.clone(), sort.expr[0].asc), outer)
        }
        (LogicalPlan::Projection(projection), Above::Order(time, ascends)) => {
            let time = projection.expr[projection.schema.index_of_column(&time).ok()?].clone().unalias();
            over(unlimited(&projection.input, Above::Order(time.try_as_col()?.clone(), ascends), outer)?)
        }
        (LogicalPlan::Filter(filter), Above::Order(time, ascends)) if used(&filter.input, outer).ok()?.is_empty() => {
            filtered(LogicalPlan::clone(&filter.input), conditions(filter, &Expr::Column(time), ascends, outer)?).ok()
        }
        (LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_), above @ (Above::Nothing | Above::LimitOne)) => {
            over(unlimited(plan.inputs()[0], above, outer)?)
        }
        _ => None,
    }
}

fn conditions(filter: &Filter, time: &Expr, ascends: bool, outer: &DFSchema) -> Option<Vec<Expr>> {
    let all = split_conjunction_owned(filter.predicate.clone()).into_iter().flat_map(|condition| match condition {
        Expr::Between(Between { expr, negated: false, low, high }) => vec![expr.clone().gt_eq(*low), expr.lt_eq(*high)],
        other => vec![other],
    });
    let (mut near, mut far, mut others, schema) = (Vec::new(), Vec::new(), Vec::new(), filter.input.schema());
    for condition in all {
        if !refers(&condition, outer).ok()? {
            others.push(condition);
            continue;
        }
        let Expr::BinaryExpr(BinaryExpr { left, op, right }) = &condition else { return None };
        let (own, op, other) = if left.any_column_refs() { (left, *op, right) } else { (right, op.swap()?, left) };
        if !own.any_column_refs() || own.contains_outer() || other.any_column_refs() {
            return None;
        }
        // A conversion might make different times equal.
        let is_time = **own == *time && own.get_type(schema).ok()? == other.get_type(schema).ok()?;
        match (op, ascends) {
            (Operator::Eq, _) => others.push(condition),
            (Operator::Lt | Operator::LtEq, false) | (Operator::Gt | Operator::GtEq, true) if is_time => {
                near.push(condition)
            }
            (Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq, _) if is_time => far.push(condition),
            _ => return None,
        }
    }
    let [near] = <[Expr; 1]>::try_from(near).ok()?;
    others.push(marker(conjunction([near].into_iter().chain(far))?));
    Some(others)
}
