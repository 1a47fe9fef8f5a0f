//! Estimates of plans whose rows may come from other processes.

use super::broadcast::SentRows;
use super::remote::RemoteExec;
use datafusion::physical_plan::ExecutionPlan;
use exec::fragment::estimate::Estimate;
use exec::fragment::shuffled_rows::ShuffledRows;

/// The estimate of a physical plan, which may have been cut.
pub(crate) fn estimate(plan: &dyn ExecutionPlan) -> Estimate {
    optimizer::cost::estimate(plan, &of_exchange)
}

/// The estimate of rows that come from another process.
pub(crate) fn of_exchange(plan: &dyn ExecutionPlan) -> Option<Estimate> {
    if let Some(remote) = plan.downcast_ref::<RemoteExec>() {
        return Some(estimate(remote.fragment.plan.as_ref()));
    }
    if let Some(sent) = plan.downcast_ref::<SentRows>() {
        return Some(sent.estimate.clone());
    }
    Some(estimate(plan.downcast_ref::<ShuffledRows>()?.from.as_ref()?.producer.as_ref()))
}
