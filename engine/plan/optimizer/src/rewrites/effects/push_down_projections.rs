//! Runs DataFusion's push-down of projections, which also computes parts of a nested loop's condition for all rows of one side.
//! ```text
//! SELECT … FROM a JOIN b ON a.x < 100 / b.y
//! Nested loop a.x < 100 / b.y   =>   Nested loop a.x < q
//!                                      a, (Projection 100 / b.y AS q)
//! ```
//! It is valid when no CASE or OR in such a condition guards an operand that can fail. Otherwise the conditions stay as they are.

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
