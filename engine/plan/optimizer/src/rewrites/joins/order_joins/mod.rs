//! Takes each tree of joins apart into a `graph`, and uses the order that a bounded `search` finds if it costs less than the written one.
//! ```text
//! SELECT … FROM sales JOIN customers USING (customer) JOIN days USING (day) WHERE days.is_holiday
//! (sales ⋈ customers) ⋈ days   =>   (sales ⋈ days) ⋈ customers
//! ```
//! It is valid when no condition is volatile or parses texts, and each outer, semi or anti join follows the inputs that it reads. Of a tree
//! with more than 64 inputs, the lower parts are ordered.

pub mod graph;
pub mod search;

use crate::cost::logical::Estimator;
use crate::rewrites::joins::ORDERED_ROWS_MIN;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchemaRef, Result};
use datafusion::logical_expr::{Expr, Join, LogicalPlan};
use graph::Graph;
use proto::{Shortcut, Shortcuts};
use search::Search;
use semantics::plans::{PlanWalk, projected};
use std::sync::Arc;

/// Estimates are too rough to change a plan for less.
const COST_SHARE_MAX: f64 = 0.9;

pub fn order_joins(
    plan: LogicalPlan,
    estimator: &Estimator<'_>,
    shortcuts: Shortcuts,
) -> Result<Transformed<LogicalPlan>> {
    // The lower joins of a tree that has been searched are known by their schemas.
    let mut settled = Vec::new();
    plan.change_nested_down(&mut |node| {
        if !matches!(node, LogicalPlan::Join(_)) || settled.iter().any(|known| Arc::ptr_eq(known, node.schema())) {
            return Ok(Transformed::no(node));
        }
        let new = shortcuts.try_attempt(Shortcut::JoinOrder, || reordered(&node, estimator, &mut settled))?;
        Ok(new.map_or(Transformed::no(node), Transformed::yes))
    })
}

/// `None`: `plan` stays as it is.
fn reordered(
    plan: &LogicalPlan,
    estimator: &Estimator<'_>,
    settled: &mut Vec<DFSchemaRef>,
) -> Result<Option<LogicalPlan>> {
    let Some((mut graph, written)) = Graph::of(plan) else { return Ok(None) };
    let estimates = graph.inputs.iter().map(|input| estimator.of(input.plan)).collect::<Vec<_>>();
    if estimates.iter().any(|input| input.is_guessed())
        || estimates.iter().all(|input| input.rows < ORDERED_ROWS_MIN.get())
    {
        return Ok(None);
    }
    // Of equal columns, that of the largest input becomes the key, because its placement and its scan matter most.
    let rows = |operand: &usize| estimates[graph.operands[*operand].reads.trailing_zeros() as usize].rows;
    graph.classes.iter_mut().for_each(|class| class.sort_by(|a, b| rows(b).total_cmp(&rows(a))));
    let search = Search::new(&graph, &estimates, plan.schema());
    let cost_max = search.in_order(&written).map_or(0.0, |written| written.estimate.cost * COST_SHARE_MAX);
    let Some((best, _)) = search.cheapest().filter(|(best, _)| best.estimate.cost < cost_max) else {
        settled.extend(graph.joins[1..].iter().map(|join| Arc::clone(&join.schema)));
        return Ok(None);
    };
    let (joined, _) = graph.joined(&best.order, settled)?;
    let columns = plan.schema().columns().into_iter().map(Expr::Column).collect();
    projected(Arc::unwrap_or_clone(joined), columns).map(Some)
}

/// The same join of other inputs.
pub(crate) fn with_inputs(join: &Join, left: Arc<LogicalPlan>, right: Arc<LogicalPlan>) -> Result<LogicalPlan> {
    left.schema().join(right.schema())?.check_names()?;
    let (on, filter) = (join.on.clone(), join.filter.clone());
    let mut new = Join::try_new(
        left,
        right,
        on,
        filter,
        join.join_type,
        join.join_constraint,
        join.null_equality,
        join.null_aware,
    )?;
    new.null_aware_value_keys = join.null_aware_value_keys;
    Ok(LogicalPlan::Join(new))
}
