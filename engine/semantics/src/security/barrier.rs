//! A security barrier above a filter that hides rows. No expression of the query around is moved below it, where its error could
//! show a hidden value: `WHERE secret::integer = 0`. Plain comparisons cannot fail and pass, so that chunks are still excluded.
//!
//! `MATERIALIZED` and `OFFSET 0` make a fence of the same node. It hides nothing, so all conditions pass that cannot fail.
//!
//! It stands in the logical and in the physical plan while they are optimized, and never runs.

use crate::rules::effects::{may_with_sources, plan_may};
use datafusion::catalog::Session;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchemaRef, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{
    Expr, Extension, Filter, LogicalPlan, Operator, UserDefinedLogicalNode, UserDefinedLogicalNodeCore,
};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};
use functions::effects::Rewrite;
use functions::raise;
use functions::scalar::Function;
use futures::future::{BoxFuture, ready};
use proto::Error;
use std::fmt;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

const NAME: &str = "SecurityBarrier";
/// The functions that apply PromQL's matchers. They are leakproof, too.
pub const SERIES_CONDITIONS: [&str; 3] = ["series_matches", "metric_matches", "labels_match"];

#[derive(Debug, PartialEq, Eq, PartialOrd, Hash)]
struct Barrier(LogicalPlan, Passing);

/// Which conditions may be moved below a barrier.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Hash)]
enum Passing {
    Leakproof,
    Movable,
    None,
}

pub fn with_barrier(input: LogicalPlan) -> LogicalPlan {
    Barrier(input, Passing::Leakproof).node()
}

/// No condition above fails on a row that `input` drops, or spares `input` a volatile call.
pub fn fenced(input: LogicalPlan) -> LogicalPlan {
    let passing = if plan_may(Rewrite::Drop, &input) { Passing::Movable } else { Passing::None };
    Barrier(input, passing).node()
}

impl Barrier {
    fn node(self) -> LogicalPlan {
        LogicalPlan::Extension(Extension { node: Arc::new(self) })
    }
}

pub fn is_barrier(node: &dyn UserDefinedLogicalNode) -> bool {
    node.as_any().is::<Barrier>()
}

/// By default no condition passes.
impl UserDefinedLogicalNodeCore for Barrier {
    fn name(&self) -> &str {
        NAME
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.0]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.0.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(NAME)
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Barrier> {
        Ok(Barrier(inputs.swap_remove(0), self.1))
    }

    fn necessary_children_exprs(&self, wanted: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![wanted.to_vec()])
    }

    fn supports_limit_pushdown(&self) -> bool {
        true
    }
}

/// Moves the conditions that may pass below a barrier.
#[derive(Debug)]
pub(crate) struct PastBarrier;

impl OptimizerRule for PastBarrier {
    fn name(&self) -> &str {
        "past_barrier"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Filter(filter) = &plan else { return Ok(Transformed::no(plan)) };
        let LogicalPlan::Extension(own) = filter.input.as_ref() else { return Ok(Transformed::no(plan)) };
        let Some(Barrier(hidden, kind)) = own.node.as_any().downcast_ref() else { return Ok(Transformed::no(plan)) };
        let parts = split_conjunction(&filter.predicate).into_iter().cloned();
        let (passing, staying) = parts.partition::<Vec<_>, _>(|part| match kind {
            Passing::Leakproof => is_leakproof(part),
            Passing::Movable => may_with_sources(Rewrite::Move, part, hidden),
            Passing::None => false,
        });
        let Some(passing) = conjunction(passing) else { return Ok(Transformed::no(plan)) };
        let filtered = |condition, input| Filter::try_new(condition, Arc::new(input)).map(LogicalPlan::Filter);
        let barrier = Barrier(filtered(passing, hidden.clone())?, *kind).node();
        Ok(Transformed::yes(match conjunction(staying) {
            Some(staying) => filtered(staying, barrier)?,
            None => barrier,
        }))
    }
}

/// Whether no value of a column makes it fail or has another effect.
fn is_leakproof(condition: &Expr) -> bool {
    use Operator::*;
    let leaks = condition.exists(|part| {
        Ok(!match part {
            Expr::BinaryExpr(both) => matches!(both.op, Eq | NotEq | Lt | LtEq | Gt | GtEq | And | Or),
            Expr::Column(_) | Expr::Literal(..) | Expr::Placeholder(_) | Expr::InList(_) | Expr::Between(_) => true,
            Expr::Not(_) | Expr::IsNull(_) | Expr::IsNotNull(_) => true,
            Expr::ScalarFunction(call) => {
                call.func.inner().is::<Function>() && SERIES_CONDITIONS.contains(&call.name())
            }
            _ => false,
        })
    });
    matches!(leaks, Ok(false))
}

pub struct BarrierPlanner;

impl ExtensionPlanner for BarrierPlanner {
    fn plan_extension<'a, 'b, 'c, 'd, 'e, 'f, 'g, 'h, 'future>(
        &'a self,
        _: &'b dyn PhysicalPlanner,
        node: &'c dyn UserDefinedLogicalNode,
        _: &'d [&'e LogicalPlan],
        inputs: &'f [Plan],
        _: &'g dyn Session,
        _: &'h PhysicalPlanningContext,
    ) -> BoxFuture<'future, Result<Option<Plan>>>
    where
        'a: 'future,
        'b: 'future,
        'c: 'future,
        'd: 'future,
        'e: 'future,
        'f: 'future,
        'g: 'future,
        'h: 'future,
    {
        let planned = is_barrier(node).then(|| Arc::new(BarrierExec(Arc::clone(&inputs[0]))) as Plan);
        Box::pin(ready(Ok(planned)))
    }
}

/// Of a plan that is optimized.
pub fn without_barriers(plan: Plan) -> Result<Plan> {
    let bare = plan.transform_up(|node| match node.downcast_ref::<BarrierExec>() {
        Some(BarrierExec(input)) => Ok(Transformed::yes(Arc::clone(input))),
        None => Ok(Transformed::no(node)),
    });
    Ok(bare?.data)
}

#[derive(Debug)]
struct BarrierExec(Plan);

impl DisplayAs for BarrierExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(NAME)
    }
}

impl ExecutionPlan for BarrierExec {
    fn name(&self) -> &str {
        NAME
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.0.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.0]
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(Arc::new(BarrierExec(children.swap_remove(0))))
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        self.replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        Err(raise(Error::internal("a security barrier is taken out before its plan runs")))
    }
}
