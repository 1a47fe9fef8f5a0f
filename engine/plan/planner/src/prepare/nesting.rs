//! The limit on subqueries within the expressions of subqueries. DataFusion's check of a plan takes twice as long with each level,
//! and cannot be interrupted. The plan is measured, not the text, because views and inlined functions add levels.

use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::LogicalPlan;
use functions::error::raise;
use proto::{Error, SqlState};

const DEPTH_MAX: usize = 20;

/// `depth` counts the subqueries around the plan.
pub(super) fn check_nesting(plan: &LogicalPlan, depth: usize) -> Result<TreeNodeRecursion> {
    if depth > DEPTH_MAX {
        let message = format!("subqueries in expressions are nested more than {DEPTH_MAX} levels deep");
        return Err(raise(Error::new(SqlState::STATEMENT_TOO_COMPLEX, message).hint("Write some of them as joins.")));
    }
    plan.apply(|node| node.apply_subqueries(|subquery| check_nesting(subquery, depth + 1)))
}
