//! Lets DataFusion compute equal parts of expressions once.
//! ```text
//! SELECT f(x) + 1, f(x) + 2 FROM t
//! Projection f(x) + 1, f(x) + 2   =>   Projection c + 1, c + 2
//!                                        Projection f(x) AS c
//! ```
//! It is valid when no `timestamp` constant has the microseconds of a `timestamptz` one, because DataFusion takes the two for equal.

use crate::rewrites::rule::LogicalRule;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::OptimizerConfig;
use semantics::plans::{PlanWalk, TreeWalk};
use std::collections::HashMap;

pub fn share_common_parts(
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
    match plan.visit_nested(&mut |node| node.visit_expressions(&mut |expr| expr.apply(&mut look)))? {
        TreeNodeRecursion::Stop => Ok(Transformed::no(plan)),
        _ if plan.exists(repeats_subquery)? => Ok(Transformed::no(plan)),
        _ => inner.rewrite(plan, config),
    }
}

/// Whether a filter uses the value of a subquery twice, such as a column of an outer row. The rule would make a column of that
/// value, by which a scan can exclude nothing.
fn repeats_subquery(node: &LogicalPlan) -> Result<bool> {
    let LogicalPlan::Filter(filter) = node else { return Ok(false) };
    let mut seen = Vec::new();
    filter.predicate.exists(|part| match part {
        Expr::ScalarSubquery(subquery) if subquery.outer_ref_columns.is_empty() => {
            let is_repeated = seen.contains(subquery);
            seen.push(subquery.clone());
            Ok(is_repeated)
        }
        _ => Ok(false),
    })
}
