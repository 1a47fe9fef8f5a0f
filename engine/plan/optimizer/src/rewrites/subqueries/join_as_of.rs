//! Turns a join with a marker (`semantics::as_of`) into an as-of join.
//! ```text
//! SELECT … FROM a ASOF JOIN b MATCH_CONDITION (a.t >= b.t) ON a.k = b.k
//! Left join on a.k = b.k AND marker(a.t >= b.t)   =>   AsOfJoin by k, a.t >= b.t
//! ```
//! It is valid when the marker begins with an inequality between the two sides, and the conditions outside it are equations between them.

use datafusion::common::{DFSchema, JoinConstraint, JoinType, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{
    AsOfJoin, AsOfMatch, BinaryExpr, Expr, Filter, Join, LogicalPlan, Operator, Projection,
};
use functions::internal::as_of::NULL_WHEN;
use functions::{call, raise};
use proto::{Error, SqlState};
use semantics::as_of::within_marker;
use std::sync::Arc;

/// The conditions of a join with a marker. Each comparison has the left side first.
pub struct Conditions {
    pub on: Vec<(Expr, Expr)>,
    pub times: AsOfMatch,
    pub tolerance: Option<Expr>,
}

/// # Errors
/// `42601` for conditions that are not those of an as-of join.
pub fn conditions_of(join: &Join) -> Result<Conditions> {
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
    Ok(Conditions { on, times, tolerance: conjunction(marked[1..].iter().copied().cloned()) })
}

/// `join` must have a marker.
///
/// # Errors
/// Those of [`conditions_of`].
pub fn join_as_of(join: &Join) -> Result<LogicalPlan> {
    let Conditions { on, times, tolerance } = conditions_of(join)?;
    let is_found = times.right.clone().is_not_null();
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

/// The condition as a comparison of the left side with the right one, in this order.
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
