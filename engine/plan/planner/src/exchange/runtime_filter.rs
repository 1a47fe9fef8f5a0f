//! A filter on a column that is learnt while the statement runs goes down to the scans behind that column, also through exchanges.

use super::broadcast::SentRows;
use super::build_side::CollectedExec;
use super::remote::RemoteExec;
use super::shuffle::ExchangeInput;
use arrow::array::ArrayRef;
use exec::fragment::estimate::Estimate;
use exec::fragment::scan::ChunkScan;
use optimizer::lineage::{Traced, scans_behind};
use proto::PredicateKind;
use semantics::plans::Plan;

/// What a scan of `plan` is told of these keys.
pub(crate) fn covering(keys: &ArrayRef, plan: &Plan, scanned: Traced) -> Option<PredicateKind> {
    estimate_of(plan, scanned)
        .map_or_else(|| PredicateKind::covering(keys, usize::MAX), |(of, at)| of.covering(at, keys))
}

fn estimate_of(plan: &Plan, scanned: Traced) -> Option<(&Estimate, usize)> {
    let Some(scan) = plan.downcast_ref::<ChunkScan>().filter(|scan| scan.scan == scanned.scan) else {
        return plan.children().into_iter().find_map(|child| estimate_of(child, scanned));
    };
    scan.source.as_ref()?.estimate.as_deref().zip(scan.columns.iter().position(|column| column.id == scanned.column))
}

/// The scans behind output column `index` of `plan`, as far as they can be told.
pub(crate) fn traced(plan: &Plan, index: usize) -> Vec<Traced> {
    scans_behind(plan, index, |plan| sources_of(plan, false))
}

/// The same, and also those behind the sides of joins that have yet to be collected.
pub(crate) fn traced_into_sides(plan: &Plan, index: usize) -> Vec<Traced> {
    scans_behind(plan, index, |plan| sources_of(plan, true))
}

fn sources_of(plan: &Plan, enters_sides: bool) -> Option<Vec<Plan>> {
    if let Some(remote) = plan.downcast_ref::<RemoteExec>() {
        Some(vec![Plan::clone(&remote.fragment.plan)])
    } else if let Some(sent) = plan.downcast_ref::<SentRows>() {
        Some(vec![Plan::clone(&sent.rows)])
    } else if let Some(side) = plan.downcast_ref::<CollectedExec>() {
        let is_open = enters_sides && side.collected.known().is_none();
        Some(if is_open { plan.children().into_iter().cloned().collect() } else { Vec::new() })
    } else {
        plan.downcast_ref().and_then(ExchangeInput::of).map(|shuffled| vec![Plan::clone(&shuffled.producer)])
    }
}
