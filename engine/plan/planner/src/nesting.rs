//! The limit on subqueries within the expressions of subqueries. DataFusion's check of a plan takes twice as long with each level,
//! and cannot be interrupted. The plan is measured, not the text, because views and inlined functions add levels.
//! Analysis adds some too, as it moves the left operand of `ANY` or `ALL` into the subquery. So the plan is measured before and after it.

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::LogicalPlan;
use functions::error::raise;
use proto::{Error, SqlState};
use semantics::plans::{PlanWalk, TreeWalk};

const DEPTH_MAX: usize = 20;

pub(crate) fn check_nesting(plan: &LogicalPlan) -> Result<()> {
    check_at(plan, 0).map(drop)
}

/// `depth` counts the subqueries around the plan.
fn check_at(plan: &LogicalPlan, depth: usize) -> Result<TreeNodeRecursion> {
    if depth > DEPTH_MAX {
        let message = format!("subqueries in expressions are nested more than {DEPTH_MAX} levels deep");
        return Err(raise(Error::new(SqlState::STATEMENT_TOO_COMPLEX, message).hint("Write some of them as joins.")));
    }
    plan.apply(|node| node.visit_subqueries(&mut |subquery| check_at(subquery, depth + 1)))
}
