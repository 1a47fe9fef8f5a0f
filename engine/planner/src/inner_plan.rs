//! Inner plans of sub-queries that are run for outer rows (`subquery`): planned and cut as a statement's own plan is, at the
//! same snapshot. What they use of the outer row goes along with their fragments, as results of scalar sub-queries do.

use super::{last_point, time_limit};
use crate::context::Scope;
use crate::cut::fragment;
use crate::exchange::RemoteExec;
use datafusion::common::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use exec::operators::{conditions_in_turn, runnable};
use proto::Shortcut;
use std::sync::Arc;
use tree::stack::with_large_stack_async;

/// `plan` is optimised already.
///
/// # Errors
/// Of planning.
pub(crate) async fn planned_inner(plan: &LogicalPlan, state: &SessionState) -> Result<Arc<dyn ExecutionPlan>> {
    let physical = with_large_stack_async(state.query_planner().create_physical_plan(plan, state)).await?;
    // Tests of the semantics have no nodes, and plans without a scope.
    let Some(scope) = state.config().get_extension::<Scope>() else { return Ok(physical) };
    let marked = scope.rewritten(Shortcut::LastPoints, physical, last_point::mark)?;
    let marked = scope.rewritten(Shortcut::TimeLimits, marked, time_limit::mark)?;
    runnable(conditions_in_turn(fragment(marked, &scope, state.config_options())?)?, scope.shortcuts())
}

/// Whether the plan can be run again when its operators are reset. Joins, and fragments that learn from the rows of others,
/// keep what the first run has shown: another outer row would get its answer.
pub(crate) fn is_reusable(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let own = match plan.downcast_ref::<RemoteExec>() {
        Some(remote) => {
            let runtime = &remote.fragment.runtime;
            runtime.sides.is_empty() && runtime.filters.is_empty() && runtime.inputs.is_empty()
        }
        // A sort with a limit calls itself `SortExec(TopK)`.
        None => matches!(
            plan.name().split('(').next().unwrap_or_default(),
            "AggregateExec"
                | "CoalescePartitionsExec"
                | "CooperativeExec"
                | "EmptyExec"
                | "FilterExec"
                | "GlobalLimitExec"
                | "LocalLimitExec"
                | "OuterRowExec"
                | "PlaceholderRowExec"
                | "ProjectionExec"
                | "RepartitionExec"
                | "ScalarSubqueryExec"
                | "SortExec"
                | "SortPreservingMergeExec"
        ),
    };
    own && plan.children().into_iter().all(is_reusable)
}
