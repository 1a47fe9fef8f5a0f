//! From a join with a marker to an as-of join. The marker's first condition compares the times; its others are the *tolerance*: the
//! nearest row counts only if they hold.

use datafusion::common::{DFSchema, JoinConstraint, JoinType, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{
    AsOfJoin, AsOfMatch, BinaryExpr, Expr, Filter, Join, LogicalPlan, Operator, Projection,
};
use functions::internal::as_of::{MARKER, NULL_WHEN};
use functions::{call, raise};
use proto::{Error, SqlState};
use std::sync::Arc;

pub fn marker(conditions: Expr) -> Expr {
    call(MARKER, vec![conditions])
}

fn within_marker(condition: &Expr) -> Option<&Expr> {
    match condition {
        Expr::ScalarFunction(call) if call.name() == MARKER => call.args.first(),
        _ => None,
    }
}

pub fn is_marked(join: &Join) -> bool {
    matches!(join.join_type, JoinType::Inner | JoinType::Left)
        && join.filter.iter().flat_map(split_conjunction).any(|condition| within_marker(condition).is_some())
}

/// Of a join that `is_marked`.
///
/// # Errors
/// `42601` for conditions that are not those of an as-of join.
pub fn joined(join: &Join) -> Result<LogicalPlan> {
    let invalid = |text| raise(Error::new(SqlState::SYNTAX_ERROR, text));
    let (mut on, mut marked) = (join.on.clone(), Vec::new());
    for condition in join.filter.iter().flat_map(split_conjunction) {
        match (within_marker(condition), comparison(condition, join)) {
            (Some(conditions), _) => marked.extend(split_conjunction(conditions)),
            (_, Some(AsOfMatch { left, op: Operator::Eq, right })) => on.push((left, right)),
            _ => return Err(invalid("ON of an ASOF JOIN takes only equations between its two sides")),
        }
    }
    let times = comparison(marked[0], join)
        .filter(|times| matches!(times.op, Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq));
    let times =
        times.ok_or_else(|| invalid("MATCH_CONDITION must begin by comparing the two sides with >=, >, <= or <"))?;
    let (is_found, tolerance) = (times.right.clone().is_not_null(), conjunction(marked[1..].iter().copied().cloned()));
    let nearest = AsOfJoin::try_new(Arc::clone(&join.left), Arc::clone(&join.right), on, times, JoinConstraint::On)?;
    let nearest = LogicalPlan::AsOfJoin(nearest);
    match (join.join_type, tolerance) {
        (JoinType::Inner, tolerance) => {
            Filter::try_new(tolerance.into_iter().fold(is_found, Expr::and), nearest.into()).map(LogicalPlan::Filter)
        }
        (_, None) => Ok(nearest),
        (_, Some(tolerance)) => {
            let right = join.right.schema().columns().into_iter().map(|column| {
                call(NULL_WHEN, vec![column.clone().into(), tolerance.clone().is_not_true()])
                    .alias_qualified(column.relation, column.name)
            });
            let columns = join.left.schema().columns().into_iter().map(Expr::Column).chain(right);
            Projection::try_new(columns.collect(), nearest.into()).map(LogicalPlan::Projection)
        }
    }
}

/// Of something of the left side with something of the right one, in this order.
fn comparison(condition: &Expr, join: &Join) -> Option<AsOfMatch> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition else { return None };
    let is_of = |expr: &Expr, side: &DFSchema| {
        expr.any_column_refs() && expr.column_refs().iter().all(|column| side.has_column(column))
    };
    let ways = [(left, *op, right), (right, op.swap()?, left)];
    let (left, op, right) = ways
        .into_iter()
        .find(|(left, _, right)| is_of(left, join.left.schema()) && is_of(right, join.right.schema()))?;
    Some(AsOfMatch::new(Expr::clone(left), op, Expr::clone(right)))
}
