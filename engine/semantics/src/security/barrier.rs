//! A security barrier above a filter that hides rows. No expression of the query around is moved below it, where its error could
//! show a hidden value: `WHERE secret::integer = 0`. Plain comparisons cannot fail and pass, so that chunks are still excluded.
//!
//! `MATERIALIZED` and `OFFSET 0` make a fence of the same node. It hides nothing, so all conditions pass that cannot fail.
//!
//! It stands in the logical and in the physical plan while they are optimized, and never runs.

use crate::plans::effects::plan_may;
use crate::plans::{Plan, replace_operators};
use crate::{local_operator, node_methods, operator_methods};
use datafusion::common::{DFSchemaRef, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNode, UserDefinedLogicalNodeCore};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use functions::effects::Rewrite;
use functions::raise;
use proto::Error;
use std::sync::Arc;

const NAME: &str = "SecurityBarrier";

#[derive(Debug, PartialEq, Eq, PartialOrd, Hash)]
pub struct Barrier(pub LogicalPlan, pub Passing);

/// Which conditions may be moved below a barrier.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Hash)]
pub enum Passing {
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
    pub fn node(self) -> LogicalPlan {
        LogicalPlan::Extension(Extension { node: Arc::new(self) })
    }
}

pub fn is_barrier(node: &dyn UserDefinedLogicalNode) -> bool {
    node.as_any().is::<Barrier>()
}

/// By default no condition passes.
impl UserDefinedLogicalNodeCore for Barrier {
    node_methods!(name(NAME), input(0), no_expressions, shows_name);

    fn schema(&self) -> &DFSchemaRef {
        self.0.schema()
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

/// The operator of `node`, if it is a barrier.
pub fn physical(node: &dyn UserDefinedLogicalNode, inputs: &[Plan]) -> Option<Plan> {
    is_barrier(node).then(|| Arc::new(BarrierExec(Arc::clone(&inputs[0]))) as Plan)
}

/// Of a plan that is optimized.
pub fn without_barriers(plan: Plan) -> Result<Plan> {
    replace_operators(plan, |barrier: &BarrierExec| Ok(Arc::clone(&barrier.0)))
}

#[derive(Debug)]
struct BarrierExec(Plan);

local_operator!(BarrierExec: []);

impl ExecutionPlan for BarrierExec {
    operator_methods!(name(NAME), input(0), no_expressions, properties_of(0), keeps_order, no_repartition);

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(Arc::new(BarrierExec(children.swap_remove(0))))
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        Err(raise(Error::internal("a security barrier is taken out before its plan runs")))
    }
}
