//! What must hold for every plan, or results would be wrong without a word.

use crate::exchange::remote::RemoteExec;
use datafusion::common::Result;
use datafusion::physical_plan::ExecutionPlan;
use exec::fragment::scan::leaves_declare_no_hash;

/// No leaf of a plan, nor of its fragments, may claim that its rows are spread by hash: DataFusion would take our slots
/// for its own hash, leave an exchange out, and join or group rows that never met.
///
/// # Errors
/// `XX000` that names the leaf.
pub(crate) fn scans_declare_no_hash(plan: &dyn ExecutionPlan) -> Result<()> {
    leaves_declare_no_hash(plan)?;
    sent(plan)
}

fn sent(plan: &dyn ExecutionPlan) -> Result<()> {
    if let Some(remote) = plan.downcast_ref::<RemoteExec>() {
        scans_declare_no_hash(remote.fragment.plan.as_ref())?;
    }
    plan.children().into_iter().try_for_each(|child| sent(child.as_ref()))
}
