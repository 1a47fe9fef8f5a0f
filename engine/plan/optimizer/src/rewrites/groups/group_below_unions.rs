//! Moves the first step of an aggregation below a UNION ALL, so that the partials of a continuous aggregate stay on their nodes.
//! ```text
//! SELECT device, avg(v) FROM readings GROUP BY device    -- answered from an aggregate
//! Partial aggregate          =>   Union
//!   Union partials, recent          (Partial aggregate partials), (Partial aggregate recent)
//! ```
//! It is valid when the step promises no order, and only projections stand between it and the union. Groups of recent rows are often
//! complete only on the coordinator, and all partials would travel there to be united with them.

use datafusion::common::Result;
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::union::UnionExec;
use semantics::plans::{Plan, replace_input, replace_up};

pub fn group_below_unions(plan: Plan) -> Result<Plan> {
    replace_up(plan, |node| {
        let is_first_step =
            node.downcast_ref::<AggregateExec>().is_some_and(|groups| *groups.mode() == AggregateMode::Partial);
        let arms = if is_first_step && node.output_ordering().is_none() { over_each_arm(node)? } else { None };
        arms.map(UnionExec::try_new).transpose()
    })
}

/// `None`: there is more than projections between the operator and a union.
fn over_each_arm(operator: &Plan) -> Result<Option<Vec<Plan>>> {
    let arms = match operator.children()[0] {
        union if union.is::<UnionExec>() => Some(union.children().into_iter().cloned().collect()),
        projection if projection.is::<ProjectionExec>() => over_each_arm(projection)?,
        _ => None,
    };
    let above = |arm| replace_input(operator, arm);
    arms.map(|arms: Vec<Plan>| arms.into_iter().map(above).collect()).transpose()
}
