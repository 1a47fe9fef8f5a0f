//! The node `InOrder` keeps a sort below an aggregate, a window or a join, which DataFusion would take for needless. Above a
//! UNION ALL, it makes the sides come one after the other.
//!
//! The operator of `InOrder` only asks for its input in one stream and in that order, which also has data nodes hand out
//! rows instead of what is made of them. [`without_in_order`] takes it out of a plan that was cut.

use crate::plans::union_in_turn::in_turn;
use crate::plans::{Plan, replace_input, replace_operators};
use crate::{local_operator, node_methods, operator_methods};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchemaRef, Result};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNode, UserDefinedLogicalNodeCore};
use datafusion::physical_expr::{LexOrdering, OrderingRequirements, PhysicalExpr};
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, SendableRecordBatchStream};
use std::collections::HashSet;
use std::sync::Arc;

pub fn in_order(input: LogicalPlan) -> LogicalPlan {
    let is_union = matches!(input, LogicalPlan::Union(_));
    LogicalPlan::Extension(Extension { node: Arc::new(InOrder { input, is_union }) })
}

/// Whether it is the node that keeps a sort; it holds nothing of its own.
pub fn is_in_order(node: &dyn UserDefinedLogicalNode) -> bool {
    node.as_any().is::<InOrder>()
}

/// The rows of a sort or a union, in their order.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd)]
struct InOrder {
    input: LogicalPlan,
    /// The optimizer may put limits and projections in between.
    is_union: bool,
}

impl UserDefinedLogicalNodeCore for InOrder {
    node_methods!(name("InOrder"), input(input), no_expressions, shows_name);

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    /// A condition may go below: what is left has the same order.
    fn prevent_predicate_push_down_columns(&self) -> HashSet<String> {
        HashSet::new()
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<InOrder> {
        assert_eq!(inputs.len(), 1, "rows of one input have an order");
        Ok(InOrder { input: inputs.swap_remove(0), is_union: self.is_union })
    }

    fn necessary_children_exprs(&self, columns: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![columns.to_vec()])
    }

    fn supports_limit_pushdown(&self) -> bool {
        true
    }
}

/// The operator of an `InOrder` over its input.
pub fn physical(node: &dyn UserDefinedLogicalNode, inputs: &[Plan]) -> Option<Result<Plan>> {
    let (own, input) = (node.as_any().downcast_ref::<InOrder>()?, inputs.first()?);
    Some(if own.is_union { with_sides_in_turn(input) } else { with_order_kept(input) })
}

/// The operator goes right above the sort. The optimizer may have put a projection in between that drops some of the keys.
fn with_order_kept(plan: &Plan) -> Result<Plan> {
    let order = match plan.downcast_ref::<SortExec>() {
        // The order of its output lacks the keys that are constant within each stream, as in the inputs of a union.
        Some(sort) => Some(sort.expr()),
        None if covers_sort(plan) => return replace_input(plan, with_order_kept(plan.children()[0])?),
        None => plan.output_ordering(),
    };
    Ok(Arc::new(InOrderExec { input: Arc::clone(plan), order: order.cloned() }))
}

/// Whether the plan is a chain of projections and filters above a sort.
fn covers_sort(plan: &Plan) -> bool {
    (plan.is::<ProjectionExec>() || plan.is::<FilterExec>())
        && plan.children().into_iter().all(|input| input.is::<SortExec>() || covers_sort(input))
}

/// The union may be gone, if the optimizer has found all sides but one to be empty.
fn with_sides_in_turn(plan: &Plan) -> Result<Plan> {
    match plan.children()[..] {
        _ if plan.is::<UnionExec>() => Ok(in_turn(Arc::clone(plan))),
        [input] => replace_input(plan, with_sides_in_turn(input)?),
        _ => Ok(Arc::clone(plan)),
    }
}

/// A finished plan without the operators that kept its sorts.
pub fn without_in_order(plan: Plan) -> Result<Plan> {
    replace_operators(plan, |kept: &InOrderExec| Ok(Arc::clone(&kept.input)))
}

#[derive(Debug)]
struct InOrderExec {
    input: Plan,
    /// `None` when all keys are constant.
    order: Option<LexOrdering>,
}

local_operator!(InOrderExec: [Copyable, Repeatable]);

impl ExecutionPlan for InOrderExec {
    operator_methods!(name("InOrderExec"), input(input), properties_of(input), keeps_order, single_stream);

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        datafusion::physical_plan::apply_expression_roots(self.order.iter().flatten().map(|key| &key.expr), f)
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        vec![self.order.clone().map(OrderingRequirements::from)]
    }

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        assert_eq!(children.len(), 1, "rows of one input have an order");
        Ok(Arc::new(InOrderExec { input: children.swap_remove(0), order: self.order.clone() }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }
}
