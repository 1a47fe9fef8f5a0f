//! The first step of an aggregation goes below a UNION ALL. Groups of raw rows are often complete on the coordinator only: united with
//! them first, all partials would travel there.

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{ExecutionPlanProperties, replace_children_if_necessary};
use semantics::plans::Plan;
use std::sync::Arc;

pub fn group_below_unions(plan: Plan) -> Result<Plan> {
    plan.transform_up(|node| {
        let is_first_step =
            node.downcast_ref::<AggregateExec>().is_some_and(|groups| *groups.mode() == AggregateMode::Partial);
        let arms = if is_first_step && node.output_ordering().is_none() { over_each_arm(&node)? } else { None };
        Ok(match arms {
            Some(arms) => Transformed::yes(UnionExec::try_new(arms)?),
            None => Transformed::no(node),
        })
    })
    .data()
}

/// `None`: there is more than projections between the operator and a union.
fn over_each_arm(operator: &Plan) -> Result<Option<Vec<Plan>>> {
    let arms = match operator.children()[0] {
        union if union.is::<UnionExec>() => Some(union.children().into_iter().cloned().collect()),
        projection if projection.is::<ProjectionExec>() => over_each_arm(projection)?,
        _ => None,
    };
    let above = |arm| replace_children_if_necessary(Arc::clone(operator), vec![arm]);
    arms.map(|arms: Vec<Plan>| arms.into_iter().map(above).collect()).transpose()
}
