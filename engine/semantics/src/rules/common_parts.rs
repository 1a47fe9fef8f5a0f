//! DataFusion computes equal parts of expressions once. It takes a `timestamp` constant for equal to a `timestamptz` with the same
//! microseconds, so a plan with such a pair is left as it is.

use crate::plans::rule::LogicalRule;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::OptimizerConfig;
use std::collections::HashMap;

pub(super) fn common_parts(
    inner: &LogicalRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let mut is_zoned = HashMap::new();
    let mut look = |part: &Expr| match part {
        Expr::Literal(ScalarValue::TimestampMicrosecond(us, zone), _)
            if is_zoned.insert(*us, zone.is_some()) == Some(zone.is_none()) =>
        {
            Ok(TreeNodeRecursion::Stop)
        }
        _ => Ok(TreeNodeRecursion::Continue),
    };
    match plan.apply_with_subqueries(|node| node.apply_expressions(|expr| expr.apply(&mut look)))? {
        TreeNodeRecursion::Stop => Ok(Transformed::no(plan)),
        _ => inner.rewrite(plan, config),
    }
}
