//! Runs DataFusion's push-down of filters, as far as the effects of each condition allow it.
//! ```text
//! SELECT k FROM t GROUP BY k HAVING k > 0 AND random() < 0.1
//! Filter k > 0 AND random() < 0.1   =>   Filter random() < 0.1
//!   Aggregate by k                         Aggregate by k
//!                                            Filter k > 0
//! ```
//! It is valid when a volatile condition still chooses among the same rows or groups, and one that can fail is not copied to other rows. So
//! `100 / a.id > 1` does not reach the other side of a join on `id`, which may have a zero.

use super::pass_barriers::pass_barriers;
use crate::rewrites::rule::LogicalRule;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, Filter, Join, LogicalPlan};
use datafusion::optimizer::OptimizerConfig;
use functions::effects::{Rewrite, may};
use functions::options::shortcuts;
use proto::Shortcut;
use proto::budget::allowance;
use semantics::plans::TreeWalk;
use semantics::plans::effects::{all_nodes, node_may};
use semantics::plans::size::expr_bytes;
use std::sync::Arc;

pub fn push_down_filters(
    inner: &LogicalRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let (mut conditions, mut input) = (Vec::new(), &plan);
    while let LogicalPlan::Filter(filter) = input {
        conditions.splice(..0, split_conjunction(&filter.predicate));
        input = &filter.input;
    }
    allowance::require(copied_bytes(&conditions, input)?);
    let may_move =
        matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::Join(_)) && !matches!(input, LogicalPlan::TableScan(_));
    if may_move && !shortcuts(&config.options()).takes_always(Shortcut::FilterPushDown) && takes_any_rows(&plan) {
        return Ok(Transformed::no(plan));
    }
    if let LogicalPlan::Join(join) = input
        && join.filter.iter().flat_map(split_conjunction).any(|condition| stays_above(input, condition))
    {
        return Ok(Transformed::no(plan));
    }
    let (staying, others) = conditions.into_iter().partition::<Vec<_>, _>(|it| stays_above(input, it));
    let Some(staying) = conjunction(staying.into_iter().cloned()) else {
        let LogicalPlan::Join(join) = input else {
            // So a condition passes any number of barriers in one round of the optimizer.
            return inner.rewrite(plan, config)?.transform_data(|plan| pass_barriers(plan, config));
        };
        let written = others.into_iter().chain(join.filter.iter().flat_map(split_conjunction));
        let fixed = written.filter(|it| !may(Rewrite::Move, it, &join.schema)).cloned().collect::<Vec<_>>();
        if fixed.is_empty() {
            return inner.rewrite(plan, config);
        }
        let before = join.clone();
        return inner.rewrite(plan, config)?.map_data(|pushed| without_copies(pushed, &before, &fixed));
    };
    let Some(others) = conjunction(others.into_iter().cloned()) else { return Ok(Transformed::no(plan)) };
    // This one is visited next.
    let below = LogicalPlan::Filter(Filter::try_new(others, Arc::new(input.clone()))?);
    Ok(Transformed::yes(LogicalPlan::Filter(Filter::try_new(staying, Arc::new(below))?)))
}

/// The size of the copies that take `conditions` below a projection: each mention of a column becomes its expression.
fn copied_bytes(conditions: &[&Expr], input: &LogicalPlan) -> Result<usize> {
    let LogicalPlan::Projection(projection) = input else { return Ok(0) };
    let mut bytes = 0_usize;
    for (column, count) in conditions.iter().flat_map(|condition| condition.column_refs_counts()) {
        if let Some(at) = projection.schema.maybe_index_of_column(column) {
            bytes = bytes.saturating_add(expr_bytes(&projection.expr[at])?.saturating_mul(count));
        }
    }
    Ok(bytes)
}

/// Whether nothing in the plan can fail or has an effect, so that only its speed depends on where its conditions are.
fn takes_any_rows(plan: &LogicalPlan) -> bool {
    all_nodes(plan, |node| match node {
        // An aggregate can overflow, and our own nodes hide expressions and plans.
        LogicalPlan::Aggregate(groups) if !groups.aggr_expr.is_empty() => false,
        LogicalPlan::Window(_) | LogicalPlan::AsOfJoin(_) | LogicalPlan::Extension(_) => false,
        // The scan fails if it is asked for a row that has moved.
        LogicalPlan::TableScan(scan) if scan.projected_schema.has_column_with_unqualified_name("ctid") => false,
        _ => node_may(Rewrite::Speculate, node),
    })
}

/// Takes out of the new filters below a join what was derived from the `written` conditions, and is unfit for further rows.
fn without_copies(pushed: LogicalPlan, before: &Join, written: &[Expr]) -> Result<LogicalPlan> {
    let mut missing = written.to_vec();
    let mut see = |conditions: &Expr| missing.retain(|it| !split_conjunction(conditions).contains(&it));
    let mended = pushed.clone().transform_down(|node| {
        node.expressions().iter().for_each(&mut see);
        let LogicalPlan::Join(mut join) = node else { return Ok(Transformed::no(node)) };
        for (side, earlier) in [(&mut join.left, &before.left), (&mut join.right, &before.right)] {
            if let LogicalPlan::Filter(filter) = side.as_ref()
                && Arc::ptr_eq(&filter.input, earlier)
            {
                see(&filter.predicate);
                let stays = |it: &&Expr| written.contains(it) || may(Rewrite::Move, it, earlier.schema());
                *side = match conjunction(split_conjunction(&filter.predicate).into_iter().filter(stays).cloned()) {
                    Some(condition) => Arc::new(LogicalPlan::Filter(Filter::try_new(condition, Arc::clone(earlier))?)),
                    None => Arc::clone(earlier),
                };
            }
        }
        Ok(Transformed::new(LogicalPlan::Join(join), true, TreeNodeRecursion::Stop))
    });
    // A condition that was simplified on its way cannot be told from a copy.
    Ok(if missing.is_empty() { mended?.data } else { pushed })
}

/// As in PostgreSQL, a condition on one side of a join goes to that side, also a volatile one.
fn stays_above(input: &LogicalPlan, condition: &Expr) -> bool {
    let is_volatile = || !may(Rewrite::Repeat, condition, input.schema());
    match input {
        // Without keys there is a group even of no rows.
        LogicalPlan::Aggregate(_) => is_volatile() || !condition.any_column_refs(),
        LogicalPlan::Distinct(_) | LogicalPlan::Unnest(_) | LogicalPlan::Window(_) => is_volatile(),
        LogicalPlan::Join(_) | LogicalPlan::Extension(_) => is_volatile() && !condition.any_column_refs(),
        _ => false,
    }
}
