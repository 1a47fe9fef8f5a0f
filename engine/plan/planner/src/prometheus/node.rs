//! The logical node of both operators. The optimizer moves no condition on its columns through it, and keeps all of its input.

use super::operator::PromqlExec;
use super::scan::Sources;
use datafusion::common::{DFSchema, DFSchemaRef, Result};
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNode, UserDefinedLogicalNodeCore};
use datafusion::physical_expr::create_physical_expr;
use samples::{Mode, SeriesExec, parts_schema, points_schema};
use semantics::plans::Plan;
use semantics::{incomparable, node_methods};
use std::fmt;
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Operation {
    /// Its input is the row of the function's arguments.
    Call { sources: Sources, is_request: bool },
    /// Its input is samples, and its one expression is the task.
    Series(Mode),
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Node {
    operation: Operation,
    input: LogicalPlan,
    exprs: Vec<Expr>,
    schema: DFSchemaRef,
}

pub(crate) fn is_own(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Extension(own) if own.node.as_any().is::<Node>())
}

/// Whether it is a call whose scans need the session.
pub(crate) fn calls_session(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Extension(own) = plan else { return false };
    let operation = own.node.as_any().downcast_ref::<Node>().map(|node| &node.operation);
    matches!(operation, Some(Operation::Call { sources, .. }) if sources.calls_session)
}

impl Node {
    pub fn plan(operation: Operation, input: LogicalPlan, exprs: Vec<Expr>) -> Result<LogicalPlan> {
        let has_points = matches!(operation, Operation::Call { is_request: false, .. });
        let schema = Arc::new(DFSchema::try_from(if has_points { points_schema() } else { parts_schema() })?);
        Ok(LogicalPlan::Extension(Extension { node: Arc::new(Node { operation, input, exprs, schema }) }))
    }

    fn operator(&self, input: Plan, context: &PhysicalPlanningContext) -> Result<Plan> {
        Ok(match &self.operation {
            Operation::Call { sources, is_request } => PromqlExec::plan(input, sources.clone(), *is_request),
            Operation::Series(mode) => {
                let task = create_physical_expr(&self.exprs[0], self.input.schema(), &ExecutionProps::new(), context)?;
                SeriesExec::plan(input, task, *mode)
            }
        })
    }
}

incomparable!(Node);

impl UserDefinedLogicalNodeCore for Node {
    node_methods!(name("PromQL"), input(input), schema);

    fn expressions(&self) -> Vec<Expr> {
        self.exprs.clone()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "PromQL: {:?}", self.operation)
    }

    fn with_exprs_and_inputs(&self, exprs: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Node> {
        let (operation, schema) = (self.operation.clone(), Arc::clone(&self.schema));
        Ok(Node { operation, input: inputs.swap_remove(0), exprs, schema })
    }

    fn necessary_children_exprs(&self, _: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![(0..self.input.schema().fields().len()).collect()])
    }
}

/// The operator of `node`, if it is one of PromQL.
pub(crate) fn physical(
    node: &dyn UserDefinedLogicalNode,
    inputs: &[Plan],
    context: &PhysicalPlanningContext,
) -> Option<Result<Plan>> {
    node.as_any().downcast_ref::<Node>().map(|own| own.operator(Arc::clone(&inputs[0]), context))
}
