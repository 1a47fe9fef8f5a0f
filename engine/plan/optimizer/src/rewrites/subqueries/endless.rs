//! A recursion may have no end, and a LIMIT above must then stop it. A join would read all its rows first, so it becomes an `Apply`,
//! which looks up the other side for growing batches of the recursion's rows. That reads all matches of a row before it hands on the first,
//! and a hypertable has too many. So a recursion that can end by itself, such as the walk of a tree, keeps its join with a hypertable.

use crate::rewrites::subqueries::orders::is_recursive;
use crate::rewrites::subqueries::outer::used;
use crate::rewrites::subqueries::tables::Tables;
use datafusion::common::{JoinType, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, Join, LogicalPlan};
use semantics::as_of;
use semantics::plans::any_node;
use std::sync::Arc;

pub fn may_be_endless(plan: &LogicalPlan) -> bool {
    any_node(plan, |node| matches!(node, LogicalPlan::RecursiveQuery(_)))
}

/// Whether the node is a LIMIT above a join with a recursion.
pub fn limits_joined_recursion(node: &LogicalPlan, tables: &Tables) -> bool {
    matches!(node, LogicalPlan::Limit(_))
        && any_node(node, |below| matches!(below, LogicalPlan::Join(join) if leading_side(join, tables).is_some()))
}

/// The position of the only input with a recursion, if each row of the result comes from one of its rows.
pub fn leading_side(join: &Join, tables: &Tables) -> Option<usize> {
    let at = match (may_be_endless(&join.left), may_be_endless(&join.right), join.join_type) {
        _ if !join.on.is_empty() || as_of::is_marked(join) => return None,
        (true, false, JoinType::Inner | JoinType::Left) => 0,
        (false, true, JoinType::Inner | JoinType::Right) => 1,
        _ => return None,
    };
    let (steps, other) = if at == 0 { (&join.left, &join.right) } else { (&join.right, &join.left) };
    let keeps_join = can_end(steps) && reads_hypertable(other, tables);
    (is_recursive(steps) && !keeps_join).then_some(at)
}

/// Whether a step of its recursion may drop rows.
fn can_end(plan: &LogicalPlan) -> bool {
    let drops_rows = |node: &LogicalPlan| matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Join(_));
    any_node(plan, |node| matches!(node, LogicalPlan::RecursiveQuery(own) if any_node(&own.recursive_term, drops_rows)))
}

fn reads_hypertable(plan: &LogicalPlan, tables: &Tables) -> bool {
    any_node(plan, |node| {
        let LogicalPlan::TableScan(scan) = node else { return false };
        (tables.table_of)(scan).is_some_and(|table| table.hypertable.is_some())
    })
}

/// The same join with the recursion on its left, and with the conditions of `wanted` that narrow its right side. `None` if nothing
/// connects the sides, because a later join may, and the optimizer must then be free to order them.
pub fn led_by_recursion(join: &Join, wanted: &[Expr], tables: &Tables) -> Result<Option<Join>> {
    let (steps, other) = match leading_side(join, tables) {
        Some(0) => (&join.left, &join.right),
        Some(_) => (&join.right, &join.left),
        None => return Ok(None),
    };
    if !follows_steps(steps) || !used(steps, other.schema())?.is_empty() {
        return Ok(None);
    }
    let is_inner = join.join_type == JoinType::Inner;
    let later = wanted.iter().filter(|it| is_inner && reads(it, other));
    let conditions = join.filter.iter().flat_map(split_conjunction).chain(later).cloned().collect::<Vec<_>>();
    // A LATERAL side without a table needs no join.
    let looks_up =
        any_node(other, |node| matches!(node, LogicalPlan::TableScan(_))) && !used(other, steps.schema())?.is_empty();
    if !looks_up && !conditions.iter().any(|it| reads(it, steps) && reads(it, other)) {
        return Ok(None);
    }
    let (left, right, filter) = (Arc::clone(steps), Arc::clone(other), conjunction(conditions));
    let kind = if is_inner { JoinType::Inner } else { JoinType::Left };
    Join::try_new(left, right, Vec::new(), filter, kind, join.join_constraint, join.null_equality, false).map(Some)
}

fn reads(condition: &Expr, side: &LogicalPlan) -> bool {
    condition.column_refs().into_iter().any(|column| side.schema().has_column(column))
}

/// Whether its rows come as the steps of a recursion yield them.
fn follows_steps(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::RecursiveQuery(_) => true,
        LogicalPlan::Projection(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Unnest(_)
        | LogicalPlan::Extension(_) => plan.inputs().into_iter().next().is_some_and(follows_steps),
        _ => false,
    }
}
