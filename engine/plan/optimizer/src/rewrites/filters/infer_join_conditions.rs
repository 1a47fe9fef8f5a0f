//! Copies the comparison of a join key with a parameter to the other side of an outer or semi join.
//! ```text
//! SELECT … FROM a LEFT JOIN b ON a.id = b.id WHERE a.id = $1
//! Filter a.id = $1   =>   Filter a.id = $1
//!   Left join a, b          Left join a, (Filter b.id = $1)
//! ```
//! It is valid when the condition is on the side whose rows the join keeps, both keys are columns but no floats, and the join is not for
//! `NOT IN`. DataFusion infers the same by evaluating the condition, which it cannot do with a parameter.

use crate::rewrites::rule::LogicalRule;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinType, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Filter, Join, LogicalPlan, Operator, binary_expr};
use datafusion::optimizer::OptimizerConfig;
use std::sync::Arc;

/// Wraps the rule that pushes filters down, because a filter stands right above a join only on its way there.
pub fn infer_join_conditions(
    inner: &LogicalRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    match with_inferred(&plan, Vec::new())? {
        Some(plan) => Ok(Transformed::yes(inner.rewrite(plan, config)?.data)),
        None => inner.rewrite(plan, config),
    }
}

/// `above` are the conditions of the filters right above `plan`. `None`: nothing follows from them.
fn with_inferred<'a>(plan: &'a LogicalPlan, mut above: Vec<&'a Expr>) -> Result<Option<LogicalPlan>> {
    let filtered = |condition, input| Filter::try_new(condition, input).map(LogicalPlan::Filter);
    let join = match plan {
        LogicalPlan::Filter(filter) => {
            above.extend(split_conjunction(&filter.predicate));
            let input = with_inferred(&filter.input, above)?;
            return input.map(|input| filtered(filter.predicate.clone(), Arc::new(input))).transpose();
        }
        LogicalPlan::Join(join) if !join.null_aware => join,
        _ => return Ok(None),
    };
    let keeps_left = match join.join_type {
        JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => true,
        JoinType::Right => false,
        _ => return Ok(None),
    };
    // Equal floats may differ in their sign.
    let keys = join.on.iter().filter(|(left, _)| left.get_type(join.left.schema()).is_ok_and(|ty| !ty.is_floating()));
    let keys = keys.map(|(left, right)| if keeps_left { (left, right) } else { (right, left) });
    let inferred =
        keys.flat_map(|(kept, other)| above.iter().filter_map(move |condition| moved(condition, kept, other)));
    let Some(inferred) = conjunction(inferred) else { return Ok(None) };
    let mut join: Join = join.clone();
    let other = if keeps_left { &mut join.right } else { &mut join.left };
    *other = Arc::new(filtered(inferred, Arc::clone(other))?);
    Ok(Some(LogicalPlan::Join(join)))
}

/// A comparison of the column `from` with parameters, as one of the column `to`.
fn moved(condition: &Expr, from: &Expr, to: &Expr) -> Option<Expr> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, Or};
    let is_parameter = |expr: &Expr| matches!(expr, Expr::Placeholder(_));
    from.try_as_col().and(to.try_as_col())?;
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Or, right }) => {
            Some(moved(left, from, to)?.or(moved(right, from, to)?))
        }
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Eq | Lt | LtEq | Gt | GtEq), right }) => {
            let (op, value) =
                if **left == *from { (*op, right) } else { ((**right == *from).then(|| op.swap())??, left) };
            is_parameter(value).then(|| binary_expr(to.clone(), op, Expr::clone(value)))
        }
        Expr::InList(list) if *list.expr == *from && !list.negated && list.list.iter().all(is_parameter) => {
            Some(to.clone().in_list(list.list.clone(), false))
        }
        _ => None,
    }
}
