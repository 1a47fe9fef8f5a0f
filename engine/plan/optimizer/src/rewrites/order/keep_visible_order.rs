//! Keeps the ORDER BY of a subquery, view or WITH query if its order can be seen, and removes it otherwise. Likewise, the sides of a
//! UNION ALL come one after the other if that can be seen.
//! ```text
//! SELECT array_agg(x) FROM (SELECT x FROM t ORDER BY x) s
//! Aggregate array_agg(x)   =>   Aggregate array_agg(x)
//!   Sort x                        InOrder (Sort x)
//! ```
//! It is valid when nothing sees the order of a removed sort, which `visibility` decides.

use super::visibility::Seen;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::LogicalPlan;
use semantics::plans::computed_limit::is_computed;
use semantics::plans::in_order::in_order;
use semantics::plans::{PlanWalk, TreeWalk};
use std::sync::Arc;

pub fn keep_visible_order(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    // Most statements have no other order than that of their own sort.
    let mut count = 0;
    plan.visit_nested(&mut |node| {
        count += usize::from(matches!(node, LogicalPlan::Sort(_) | LogicalPlan::Union(_)));
        Ok(if count > 1 { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    if count == 0 || (count == 1 && sorted_last(&plan)) { Ok(plan) } else { seen_by(plan, Seen::Last) }
}

/// Whether the plan's own sort is its last operator but for columns and a constant LIMIT.
fn sorted_last(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Sort(_) => true,
        LogicalPlan::Limit(limit) => !is_computed(limit) && sorted_last(&limit.input),
        LogicalPlan::Projection(projection) => sorted_last(&projection.input),
        _ => false,
    }
}

fn seen_by(plan: LogicalPlan, seen: Seen) -> Result<LogicalPlan> {
    let plan = plan.change_subqueries(&mut |subquery| seen_by(subquery, Seen::No).map(Transformed::yes))?.data;
    let mut below = seen.below(&plan).into_iter();
    let plan = plan.map_children(|input| seen_by(input, below.next().unwrap_or(Seen::Yes)).map(Transformed::yes));
    Ok(match (plan.data()?, seen) {
        (LogicalPlan::Sort(sort), Seen::No) if sort.fetch.is_none() => Arc::unwrap_or_clone(sort.input),
        (sort @ LogicalPlan::Sort(_), Seen::Perhaps | Seen::InGroups | Seen::Yes) => in_order(sort),
        (union @ LogicalPlan::Union(_), Seen::Last | Seen::Yes) => in_order(union),
        (plan, _) => plan,
    })
}
