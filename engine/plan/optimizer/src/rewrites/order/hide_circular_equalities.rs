//! Hides an equation of which one side contains the other, since DataFusion would substitute it without end when it compares orders.
//! ```text
//! SELECT … WHERE least(a, b) = a ORDER BY a
//! Filter least(a, b) = a   =>   Filter (least(a, b) = a) IS TRUE
//! ```
//! It is valid when the equation is a whole condition of a filter, where NULL and false both drop the row.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{BinaryExpr, Expr, Filter, LogicalPlan, Operator};
use datafusion::optimizer::OptimizerConfig;
use semantics::plans::has_part;

pub fn hide_circular_equalities(plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Filter(Filter { predicate, input, .. }) = &plan else { return Ok(Transformed::no(plan)) };
    let conditions = split_conjunction_owned(predicate.clone());
    if !conditions.iter().any(is_circular) {
        return Ok(Transformed::no(plan));
    }
    let mute = |condition: Expr| if is_circular(&condition) { condition.is_true() } else { condition };
    let predicate = conjunction(conditions.into_iter().map(mute)).expect("one of them is circular");
    Ok(Transformed::yes(LogicalPlan::Filter(Filter::try_new(predicate, input.clone())?)))
}

fn is_circular(condition: &Expr) -> bool {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else { return false };
    let within = |part: &Expr, whole: &Expr| part != whole && has_part(whole, |expr| expr == part);
    within(left, right) || within(right, left)
}
