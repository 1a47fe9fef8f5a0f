//! Sorts that a fragment lost its reason to be without. The planner leaves out the sort below a window function when it
//! knows that its keys are sorted, or the same in each row; when the rows then come to the node over a shuffle, what is
//! below that, and says so, is another fragment.

use arrow::compute::SortOptions;
use datafusion::common::Result;
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr, PhysicalSortRequirement};
use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlanProperties, InputOrderMode, WindowExpr};
use semantics::plans::Plan;
use std::sync::Arc;

/// A window function over sorted rows gets them sorted, unless its input says that they are.
pub fn resorted(plan: Plan) -> Result<Plan> {
    let (input, windows) = if let Some(window) = plan.downcast_ref::<BoundedWindowAggExec>() {
        if window.input_order_mode != InputOrderMode::Sorted {
            return Ok(plan);
        }
        (window.input(), window.window_expr())
    } else if let Some(window) = plan.downcast_ref::<WindowAggExec>() {
        (window.input(), window.window_expr())
    } else {
        return Ok(plan);
    };
    let Some(window) = windows.first() else { return Ok(plan) };
    if input.equivalence_properties().ordering_satisfy_requirement(wanted(window))? {
        return Ok(plan);
    }
    let keys = wanted(window).map(|key| PhysicalSortExpr::new(key.expr, key.options.unwrap_or(ASCENDING)));
    let Some(ordering) = LexOrdering::new(keys) else { return Ok(plan) };
    let sort = SortExec::new(ordering, Arc::clone(input)).with_preserve_partitioning(true);
    let anew = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
    plan.replace_children(vec![Arc::new(sort)], anew)
}

const ASCENDING: SortOptions = SortOptions { descending: false, nulls_first: false };

/// Rows of a window partition follow each other, in the window's order.
fn wanted(window: &Arc<dyn WindowExpr>) -> impl Iterator<Item = PhysicalSortRequirement> {
    let keys = window.partition_by().iter().map(|expr| PhysicalSortRequirement::new(Arc::clone(expr), None));
    keys.chain(window.order_by().iter().cloned().map(PhysicalSortRequirement::from))
}
