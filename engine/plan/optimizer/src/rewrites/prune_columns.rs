//! DataFusion's rule that removes unread columns, including grouping keys that others determine.
//! ```text
//! SELECT s.m FROM (SELECT max(x) m, min(x) n FROM (VALUES (1)) v(x)) s
//! SubqueryAlias s: m, n        =>   SubqueryAlias s: m
//!   Aggregate max(x), min(x)          Aggregate max(x)
//! ```
//! That rule updates a schema only above a node that reports a change. A table scan always does. Above any other leaf, an aggregate or a
//! window may lose columns without a report, so the schemas of such plans are checked here.
//! It is valid when nothing above reads the removed columns.

use super::groups::forget_false_keys::forget_false_keys;
use super::rule::{LogicalRule, around};
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::OptimizerConfig;
use datafusion::optimizer::optimize_projections::OptimizeProjections;
use semantics::plans::{PlanWalk, any_node};
use std::sync::Arc;

pub fn prune_columns() -> LogicalRule {
    around(around(Arc::new(OptimizeProjections::new()), forget_false_keys), update_schemas)
}

fn update_schemas(
    inner: &LogicalRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let pruned = inner.rewrite(plan, config)?;
    if !any_node(&pruned.data, |node| !matches!(node, LogicalPlan::TableScan(_)) && node.inputs().is_empty()) {
        return Ok(pruned);
    }
    pruned.transform_data(|plan| plan.change_nested_up(&mut update_schema))
}

fn update_schema(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    use LogicalPlan::{AsOfJoin, Extension, Join, SubqueryAlias, Union, Unnest};
    // These keep a copy of the columns of their inputs.
    if matches!(node, AsOfJoin(_) | Extension(_) | Join(_) | SubqueryAlias(_) | Union(_) | Unnest(_))
        && !node.inputs().is_empty()
    {
        let updated = node.clone().recompute_schema()?;
        if updated.schema().fields().len() != node.schema().fields().len() {
            return Ok(Transformed::yes(updated));
        }
    }
    Ok(Transformed::no(node))
}
