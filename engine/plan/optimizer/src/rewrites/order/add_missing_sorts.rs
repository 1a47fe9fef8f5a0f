//! Sorts the streams of each input that is not known to have the order that its operator needs.
//! ```text
//! SELECT f(k), t FROM a WHERE k = 1 UNION ALL SELECT … ORDER BY 1, 2
//! Merge by f(k), t   =>   Merge by f(k), t
//!   Union                   Sort f(k), t
//!                             Union
//! ```
//! It is valid when the operator needs the order only within each stream. It is needed where a union forgets that a function is constant,
//! or where a column was known to be constant from statistics that a fragment does not pass on.

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlanProperties, replace_children_if_necessary};
use semantics::plans::{Plan, TreeWalk};
use std::sync::Arc;

pub fn add_missing_sorts(plan: Plan) -> Result<Plan> {
    plan.transform_up(|mut node| {
        let mut has_changed = false;
        for (at, needed) in node.required_input_ordering().into_iter().enumerate() {
            let Some(needed) = needed.map(|needed| needed.into_single()) else { continue };
            let mut inputs = node.children().into_iter().cloned().collect::<Vec<_>>();
            if !inputs[at].equivalence_properties().ordering_satisfy_requirement(needed.clone())? {
                inputs[at] =
                    Arc::new(SortExec::new(needed.into(), Arc::clone(&inputs[at])).with_preserve_partitioning(true));
                (node, has_changed) = (replace_children_if_necessary(node, inputs)?, true);
            }
        }
        Ok(Transformed::new_transformed(node, has_changed))
    })
    .data()
}
