//! Conditions such as `least(a, b) = a`. DataFusion takes what they say for two names of one value, and puts one in the
//! place of the other wherever it compares sort orders; here that would never end, and a plan with a sort fails its own
//! check. As `(least(a, b) = a) IS TRUE` a condition keeps the same rows and says nothing of names.

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{BinaryExpr, Expr, Filter, LogicalPlan, Operator};
use datafusion::optimizer::OptimizerConfig;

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
    let within = |part: &Expr, whole: &Expr| part != whole && whole.exists(|expr| Ok(expr == part)).unwrap_or(true);
    within(left, right) || within(right, left)
}
