//! `WITH` queries that must be computed once, such as those with a window. DataFusion would keep their rows on the coordinator, and
//! estimate nothing about them. The large ones become shared subplans instead.

use crate::cost::Estimator;
use crate::rewrites::share_subplans::gain::{GAIN_MIN, work};
use crate::rewrites::share_subplans::merge::{Merged, Reader};
use crate::rewrites::share_subplans::subplan::Subplan;
use crate::rewrites::share_subplans::{IsStored, sites};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::logical_expr::LogicalPlan;
use datafusion::logical_expr::logical_plan::{MaterializedCte, MaterializedCtePlan};
use semantics::plans::in_order::is_in_order;
use semantics::plans::shared_rows::is_scan_of;
use semantics::plans::{PlanWalk, any_node};
use semantics::security::is_barrier;
use std::sync::Arc;

pub(crate) fn has_any(plan: &LogicalPlan, is_stored: IsStored) -> bool {
    // A reader could run many times, or be out of sight.
    let hides_readers = |node: &LogicalPlan| match node {
        LogicalPlan::Extension(own) => !is_barrier(own.node.as_ref()) && !is_in_order(own.node.as_ref()),
        _ => matches!(node, LogicalPlan::RecursiveQuery(_)),
    };
    any_node(plan, |node| shareable(node, is_stored).is_some()) && !any_node(plan, hides_readers)
}

fn shareable(node: &LogicalPlan, is_stored: IsStored) -> Option<&MaterializedCte> {
    let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(query)) = node else { return None };
    sites::is_shareable(&query.cte, is_stored).then_some(query)
}

/// Returns the subplans, and the main plan followed by theirs.
pub(crate) fn taken_out(
    plan: LogicalPlan,
    is_stored: IsStored,
    estimator: &Estimator<'_>,
) -> Result<(Vec<Arc<Subplan>>, Vec<LogicalPlan>)> {
    if !has_any(&plan, is_stored) {
        return Ok((Vec::new(), vec![plan]));
    }
    let (mut subplans, mut plans) = (Vec::new(), Vec::new());
    let main = plan.change_nested_up(&mut |node| {
        let Some(query) = shareable(&node, is_stored).filter(|query| work(&query.cte, estimator) >= GAIN_MIN.get())
        else {
            return Ok(Transformed::no(node));
        };
        let mut scans = Vec::new();
        any_node(&query.continuation, |node| {
            scans.extend(is_scan_of(node, query.id).then(|| node.clone()));
            false
        });
        let readers = scans.iter().map(|scan| Reader::new(scan, query.cte.schema().columns())).collect();
        let merged = Merged { plan: LogicalPlan::clone(&query.cte), readers, widened: Vec::new() };
        let (subplan, plan, rows) = Subplan::of(subplans.len() + 1, &merged, estimator)?;
        subplans.push(subplan);
        plans.push(plan);
        let copies = scans.iter().zip(rows).collect::<Vec<_>>();
        crate::rewrites::share_subplans::replaced(LogicalPlan::clone(&query.continuation), &copies)
            .map(Transformed::yes)
    });
    plans.insert(0, main.data()?);
    Ok((subplans, plans))
}
