//! Inner plans of sub-queries that are run for outer rows (`subqueries`): planned and cut as a statement's own plan is, at the
//! same snapshot. What they use of the outer row goes along with their fragments, as results of scalar sub-queries do.

use crate::apply::{ApplyExec, InnerPlans};
use crate::context::Scope;
use crate::cut::fragment;
use crate::exchange::remote::RemoteExec;
use crate::exchange::rerun::Rerun;
use crate::exchange::runtime_inputs::Outcome;
use crate::physical_planner::without_sharing;
use crate::scans::provider::scanned_table;
use crate::scans::statistics::{Needs, estimate};
use datafusion::common::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use exec::operators::{conditions_in_turn, on_coordinator, runnable};
use futures::future::BoxFuture;
use optimizer::rewrites::stages::{self, Purpose};
use optimizer::rewrites::subqueries::TableOf;
use proto::Shortcuts;
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, replace_up};
use std::sync::Arc;
use tree::stack::with_large_stack_async;

pub(crate) struct CutInnerPlans;

impl InnerPlans for CutInnerPlans {
    fn uncut<'a>(&self, plan: &'a LogicalPlan, state: &'a SessionState) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(with_large_stack_async(without_sharing(plan, state)))
    }

    fn planned<'a>(
        &self,
        plan: &'a LogicalPlan,
        state: &'a SessionState,
        is_for_batch: bool,
    ) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(async move {
            let physical = CutInnerPlans.uncut(plan, state).await?;
            // Tests of the semantics have no nodes, and plans without a scope.
            let Some(scope) = state.config().get_extension::<Scope>() else { return Ok(physical) };
            let (config, shortcuts) = (state.config_options(), scope.shortcuts());
            let purpose = if is_for_batch { Purpose::Batch } else { Purpose::OuterRow };
            let limited = stages::before_cut(physical, purpose, config, shortcuts)?;
            finished(fragment(limited, &scope, config)?, purpose, shortcuts)
        })
    }

    fn largest_scan<'a>(&self, plan: &'a LogicalPlan, state: &'a SessionState) -> BoxFuture<'a, usize> {
        let needs = Needs::of(plan, false, state).ok().flatten();
        Box::pin(async move {
            let Some((needs, scope)) = needs.zip(state.config().get_extension::<Scope>()) else { return 0 };
            needs.gather().await;
            let (mut open, mut largest) = (vec![plan], 0);
            while let Some(node) = open.pop() {
                open.extend(node.inputs());
                if let LogicalPlan::TableScan(scan) = node {
                    largest = estimate(scan, state, &scope).map_or(0, |it| it.rows as usize).max(largest);
                }
            }
            largest
        })
    }

    fn table_of(&self) -> TableOf {
        scanned_table
    }

    /// If a broadcast has too many rows, the coordinator runs the operators of the fragment itself, and no reset reaches those.
    fn is_reusable(&self, plan: &Plan) -> bool {
        let own = match plan.downcast_ref::<RemoteExec>() {
            Some(remote) => {
                let has_left = matches!(remote.outcome(), Some(Outcome::Sent(_)));
                Rerun::can_copy(remote) && (remote.fragment.runtime.sides.is_empty() || has_left)
            }
            None => plan.has(Property::Reusable),
        };
        own && plan.children().into_iter().all(|child| self.is_reusable(child))
    }

    fn reset(&self) -> fn(Plan) -> Result<Plan> {
        reset
    }
}

/// The last steps after the cut.
pub(crate) fn finished(cut: Plan, purpose: Purpose, shortcuts: Shortcuts) -> Result<Plan> {
    let cut = conditions_in_turn(cut)?;
    // Our operators on the coordinator would keep a plan from being reset.
    runnable(if purpose == Purpose::OuterRow { cut } else { on_coordinator(cut, shortcuts)? }, shortcuts)
}

/// Unlike the reset between the steps of a recursion, it also drops the results of nested sub-queries without keys.
fn reset(plan: Plan) -> Result<Plan> {
    replace_up(plan, |node| match node.downcast_ref::<ApplyExec>() {
        Some(nested) => Ok(Some(nested.without_result())),
        None => Arc::clone(node).reset_state().map(Some),
    })
}
