//! Lets DataFusion remove or simplify joins, except in a plan with groups behind a barrier.
//! ```text
//! SELECT … FROM a JOIN b ON false
//! Join a, b on false   =>   (no rows)
//! ```
//! It is valid when DataFusion's own conditions hold. The exception is for a `WITH` query that is read twice: the rule would change only
//! the copy whose reader needs fewer aggregates, and the groups could then not be computed once for both.

use crate::rewrites::rule::LogicalRule;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::OptimizerConfig;
use semantics::plans::any_node;
use semantics::security::is_barrier;

pub fn eliminate_joins(
    inner: &LogicalRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let has_fenced_groups = any_node(&plan, |node| {
        matches!(node, LogicalPlan::Extension(own) if is_barrier(own.node.as_ref()))
            && any_node(node, |below| matches!(below, LogicalPlan::Aggregate(_)))
    });
    if has_fenced_groups { Ok(Transformed::no(plan)) } else { inner.rewrite(plan, config) }
}
