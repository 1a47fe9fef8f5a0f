//! Keeps the ORDER BY of a subquery, view or WITH query if its order can be seen, since people rely on that, and removes it otherwise.
//! ```text
//! SELECT array_agg(x) FROM (SELECT x FROM t ORDER BY x) s
//! Aggregate array_agg(x)   =>   Aggregate array_agg(x)
//!   Sort x                        InOrder (Sort x)
//! ```
//! It is valid when nothing sees the order of a removed sort. An order is seen by the client, LIMIT, aggregates that collect, DISTINCT ON,
//! and windows without an ORDER BY. Filters and projections pass it on. Joins, other groups, sorts and set operations hide it, except for a
//! UNION ALL whose rows go straight to the client or to a LIMIT.

use super::number_union_rows::{is_sorted, number_union_rows};
use aggregates::{Kind, Property};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::logical_plan::MaterializedCtePlan;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, Sort};
use semantics::plans::in_order::{in_order, is_in_order};
use std::sync::Arc;

pub fn keep_visible_order(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    // Most statements have no other sort than their own.
    let mut sorts = 0;
    plan.apply_with_subqueries(|node| {
        sorts += usize::from(matches!(node, LogicalPlan::Sort(_)));
        Ok(if sorts > 1 { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    if sorts == 0 || (sorts == 1 && sorted_last(&plan)) { Ok(plan) } else { seen_by(plan, Seen::Last) }
}

/// Whether the plan's own sort is its last operator but for columns and LIMIT.
fn sorted_last(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Sort(_) => true,
        LogicalPlan::Limit(limit) => sorted_last(&limit.input),
        LogicalPlan::Projection(projection) => sorted_last(&projection.input),
        _ => false,
    }
}

/// Who looks at the order of an operator's rows.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Seen {
    No,
    /// The client, or a LIMIT right above: the planner keeps a sort for them by itself.
    Last,
    Yes,
}

fn seen_by(plan: LogicalPlan, seen: Seen) -> Result<LogicalPlan> {
    // Numbering the rows would keep a condition above from reaching the scans, and a correlated sub-query from becoming a join.
    if let LogicalPlan::Union(union) = &plan
        && seen == Seen::Last
        && is_sorted(&plan)
        && plan.all_out_ref_exprs().is_empty()
    {
        return seen_by(number_union_rows(union)?, seen);
    }
    if let LogicalPlan::Sort(sort) = plan {
        let input = Arc::new(seen_by(Arc::unwrap_or_clone(sort.input), Seen::No)?);
        return Ok(match seen {
            Seen::No if sort.fetch.is_none() => Arc::unwrap_or_clone(input),
            Seen::Yes => in_order(LogicalPlan::Sort(Sort { input, ..sort })),
            _ => LogicalPlan::Sort(Sort { input, ..sort }),
        });
    }
    let plan = plan.map_subqueries(|subquery| seen_by(subquery, Seen::No).map(Transformed::yes))?.data;
    let below = below(&plan, seen);
    let mut inputs = below.into_iter();
    plan.map_children(|input| {
        let seen = inputs.next().unwrap_or(Seen::Yes);
        seen_by(input, seen).map(Transformed::yes)
    })
    .data()
}

/// The same question for each input of an operator.
fn below(plan: &LogicalPlan, seen: Seen) -> Vec<Seen> {
    let if_seen = |yes: bool| if yes { Seen::Yes } else { Seen::No };
    match plan {
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Subquery(_) => vec![seen],
        LogicalPlan::Filter(_) | LogicalPlan::Unnest(_) => vec![if_seen(seen != Seen::No)],
        LogicalPlan::Limit(_) => vec![Seen::Last],
        LogicalPlan::Aggregate(aggregate) => vec![if_seen(aggregate.aggr_expr.iter().any(collects))],
        LogicalPlan::Window(window) => {
            let unordered = |expr: &Expr| match expr.clone().unalias() {
                Expr::WindowFunction(call) => call.params.order_by.is_empty(),
                _ => true,
            };
            vec![if_seen(window.window_expr.iter().any(unordered))]
        }
        // Of rows that its own ORDER BY does not tell apart it takes the first, too.
        LogicalPlan::Distinct(Distinct::On(_)) => vec![Seen::Yes],
        LogicalPlan::Distinct(Distinct::All(_))
        | LogicalPlan::Join(_)
        | LogicalPlan::AsOfJoin(_)
        | LogicalPlan::Union(_)
        | LogicalPlan::RecursiveQuery(_)
        | LogicalPlan::Repartition(_) => vec![Seen::No; plan.inputs().len()],
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(_)) => vec![Seen::Yes, seen],
        LogicalPlan::Extension(node) if is_in_order(node.node.as_ref()) => vec![Seen::Last],
        _ => vec![Seen::Yes; plan.inputs().len()],
    }
}

/// Whether the result of an aggregate has the order of its rows.
pub fn collects(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => collects(&alias.expr),
        Expr::AggregateFunction(call) => {
            let kind = Kind::of(&call.func);
            call.params.order_by.is_empty() && (kind.has(Property::ShowsOrder) || kind == Kind::User)
        }
        _ => false,
    }
}
