//! Runs DataFusion's push-down of projections, which also computes parts of a nested loop's condition for all rows of one side.
//! ```text
//! SELECT … FROM a JOIN b ON a.x < 100 / b.y
//! Nested loop a.x < 100 / b.y   =>   Nested loop a.x < q
//!                                      a, (Projection 100 / b.y AS q)
//! ```
//! It is valid when no CASE or OR in such a condition guards an operand that can fail. Otherwise the conditions stay as they are.
//! A projection moves below a filter only if it cannot fail.

use arrow::datatypes::Schema;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::execution::TaskContext;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::projection_pushdown::ProjectionPushdown;
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::NestedLoopJoinExec;
use datafusion::physical_plan::projection::{ProjectionExec, remove_unnecessary_projections, try_embed_projection};
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};
use functions::effects::{Rewrite, may_physical};
use semantics::plans::{Plan, TreeWalk};
use semantics::{local_operator, operator_methods};
use std::sync::Arc;

pub fn push_down_projections(plan: Plan, config: &ConfigOptions) -> Result<Plan> {
    let has_guard = plan.exists(|node| {
        let filter = node.downcast_ref::<NestedLoopJoinExec>().and_then(NestedLoopJoinExec::filter);
        filter.map_or(Ok(false), |filter| filter.expression().exists(|part| Ok(guards(part, filter.schema()))))
    })?;
    let fenced = plan.transform_up(|node| match node.is::<FilterExec>() {
        true => Ok(Transformed::yes(Arc::new(FilterFence { filter: node }) as Plan)),
        false => Ok(Transformed::no(node)),
    })?;
    let pushed = match has_guard {
        true => fenced.data.transform_down(remove_unnecessary_projections).data()?,
        false => ProjectionPushdown::new().optimize(fenced.data, config)?,
    };
    let unfenced = pushed.transform_up(|node| match node.downcast_ref::<FilterFence>() {
        Some(fence) => Ok(Transformed::yes(Arc::clone(&fence.filter))),
        None => Ok(Transformed::no(node)),
    });
    unfenced.data()
}

fn guards(part: &Arc<dyn PhysicalExpr>, schema: &Schema) -> bool {
    let is_or = part.downcast_ref::<BinaryExpr>().is_some_and(|part| *part.op() == Operator::Or);
    (is_or || part.is::<CaseExpr>()) && part.children().into_iter().any(|it| !may_physical(Rewrite::Move, it, schema))
}

/// It stands above a filter while the rule runs. DataFusion would move any narrowing projection below the filter, and would
/// mistake the filter's output columns for its input columns if their names agree.
#[derive(Debug)]
struct FilterFence {
    filter: Plan,
}

local_operator!(FilterFence: []);

impl ExecutionPlan for FilterFence {
    operator_methods!(name("FilterFence"), properties_of(filter), input(filter), keeps_order, no_expressions);

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(Arc::new(FilterFence { filter: children.swap_remove(0) }))
    }

    fn try_swapping_with_projection(&self, projection: &ProjectionExec) -> Result<Option<Plan>> {
        let Some(filter) = self.filter.downcast_ref::<FilterExec>() else { return Ok(None) };
        let may_move = projection.expr().iter().all(|it| may_physical(Rewrite::Move, &it.expr, &filter.schema()));
        match may_move && filter.projection().is_none() {
            true => filter.try_swapping_with_projection(projection),
            false => try_embed_projection(projection, filter),
        }
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.filter.execute(partition, context)
    }
}
