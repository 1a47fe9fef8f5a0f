//! The operators of a cut plan that call the session: they take one row at a time. Rows that are only waited for and locked
//! come in growing batches, so that a small limit locks few and a large statement makes few calls.

use crate::prometheus::PromqlExec;
use crate::subquery::ApplyExec;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::physical_expr::expressions::CaseExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr, split_conjunction};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use resources::cooperative::{in_growing_batches, is_row_by_row, one_row_at_a_time};
use semantics::host::HostFunction;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

/// # Errors
/// None that a plan which can be executed would cause.
pub(crate) fn row_by_row(plan: Plan) -> Result<Plan> {
    let rewritten = plan.transform_up(|mut node| {
        if !makes_call(&node, HostFunction::needs_session) {
            return Ok(Transformed::no(node));
        }
        if let Some(filter) = node.downcast_ref::<FilterExec>() {
            node = Arc::new(FilterExecBuilder::from(filter).with_predicate(lazy(filter.predicate())?).build()?);
        }

        // The last input of a join is the one that is streamed.
        let mut children = node.children().into_iter().cloned().collect::<Vec<_>>();
        let needs_single_rows = makes_call(&node, |function| function.needs_session() && !function.takes_batches());
        let last = children.pop().map(if needs_single_rows { one_row_at_a_time } else { in_growing_batches });
        children.extend(last);
        replace_children_if_necessary(node, children).map(Transformed::yes)
    });
    rewritten.data()
}

/// Whether a plan that went through [`row_by_row`] calls the session.
pub(crate) fn waits_for_session(plan: &Plan) -> bool {
    is_row_by_row(plan)
        || scans_call_session(plan)
        || plan.downcast_ref::<ApplyExec>().is_some_and(|apply| waits_for_session(&apply.inner()))
        || plan.children().into_iter().any(waits_for_session)
}

/// Whether such a plan makes all its calls before its first row, and none of them has effects. The rest of it needs no session.
pub(crate) fn only_calls_first(plan: &Plan) -> bool {
    match (plan.downcast_ref::<ScalarSubqueryExec>(), &plan.children()[..]) {
        (Some(first), _) => !waits_for_session(first.input()) && !has_effects(plan),
        (None, [only]) => {
            !is_row_by_row(plan) && !plan.is::<ApplyExec>() && !scans_call_session(plan) && only_calls_first(only)
        }
        (None, _) => false,
    }
}

fn scans_call_session(plan: &Plan) -> bool {
    plan.downcast_ref::<PromqlExec>().is_some_and(PromqlExec::calls_session)
}

fn has_effects(plan: &Plan) -> bool {
    plan.is::<ApplyExec>()
        || scans_call_session(plan)
        || makes_call(plan, HostFunction::has_effects)
        || plan.children().into_iter().any(has_effects)
}

fn makes_call(node: &Plan, is_one: fn(&HostFunction) -> bool) -> bool {
    let look = node.apply_expressions(&mut |expr| {
        Ok(if calls(expr, is_one) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    matches!(look, Ok(TreeNodeRecursion::Stop))
}

fn calls(expr: &Arc<dyn PhysicalExpr>, is_one: fn(&HostFunction) -> bool) -> bool {
    let function = expr.downcast_ref::<ScalarFunctionExpr>().and_then(|call| HostFunction::of(call.fun()));
    function.is_some_and(is_one) || expr.children().into_iter().any(|child| calls(child, is_one))
}

/// Each part of the condition is computed only if those before it are true. As in PostgreSQL, the costly ones come last.
fn lazy(condition: &Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>> {
    let mut parts = split_conjunction(condition);
    parts.sort_by_key(|part| calls(part, HostFunction::needs_session));
    let last = Arc::clone(parts.pop().unwrap_or(condition));
    parts.into_iter().rev().try_fold(last, |rest, part| {
        Ok(Arc::new(CaseExpr::try_new(None, vec![(Arc::clone(part), rest)], None)?) as Arc<dyn PhysicalExpr>)
    })
}
