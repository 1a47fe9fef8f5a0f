//! DataFusion's push-down of projections also takes what a nested loop's condition computes from one side, and computes it for all
//! rows of that side. It must not do so for an operand that CASE or OR guards.

use arrow::datatypes::Schema;
use datafusion::common::Result;
use datafusion::common::tree_node::{TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::projection_pushdown::ProjectionPushdown;
use datafusion::physical_plan::joins::NestedLoopJoinExec;
use datafusion::physical_plan::projection::remove_unnecessary_projections;
use functions::effects::{Rewrite, may_physical};
use semantics::plans::Plan;
use std::sync::Arc;

pub fn push_down_projections(plan: Plan, config: &ConfigOptions) -> Result<Plan> {
    let has_guard = plan.exists(|node| {
        let filter = node.downcast_ref::<NestedLoopJoinExec>().and_then(NestedLoopJoinExec::filter);
        filter.map_or(Ok(false), |filter| filter.expression().exists(|part| Ok(guards(part, filter.schema()))))
    })?;
    if has_guard {
        plan.transform_down(remove_unnecessary_projections).data()
    } else {
        ProjectionPushdown::new().optimize(plan, config)
    }
}

fn guards(part: &Arc<dyn PhysicalExpr>, schema: &Schema) -> bool {
    let is_or = part.downcast_ref::<BinaryExpr>().is_some_and(|part| *part.op() == Operator::Or);
    (is_or || part.is::<CaseExpr>()) && part.children().into_iter().any(|it| !may_physical(Rewrite::Move, it, schema))
}
