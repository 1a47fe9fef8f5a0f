//! Whether a plan that was cut calls the session, and when.

use crate::apply::ApplyExec;
use crate::cut::makes_call;
use crate::prometheus::PromqlExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use resources::cooperative::is_row_by_row;
use semantics::host::HostFunction;
use semantics::plans::Plan;

/// Whether a plan that went through `row_by_row` calls the session, or waits for a sequence in each row.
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
