//! Replaces parts of plans and expressions, for callers that need not know whether anything has changed.

use super::Plan;
use crate::plans::{PlanWalk, TreeWalk};
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_expr::{PhysicalExpr, expressions};
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use std::sync::Arc;

/// Replaces each node for which `new` returns another one, from the leaves up.
pub fn replace_up<T: TreeWalk>(tree: T, mut new: impl FnMut(&T) -> Result<Option<T>>) -> Result<T> {
    tree.transform_up(|node| Ok(new(&node)?.map_or(Transformed::no(node), Transformed::yes))).data()
}

/// As [`replace_up`], but it also enters subqueries.
pub fn replace_nodes(
    plan: LogicalPlan,
    mut new: impl FnMut(&LogicalPlan) -> Result<Option<LogicalPlan>>,
) -> Result<LogicalPlan> {
    plan.change_nested_up(&mut |node| Ok(new(&node)?.map_or(Transformed::no(node), Transformed::yes))).data()
}

/// Replaces each operator of type `T`.
pub fn replace_operators<T: ExecutionPlan>(plan: Plan, mut new: impl FnMut(&T) -> Result<Plan>) -> Result<Plan> {
    replace_up(plan, |node| node.downcast_ref::<T>().map(&mut new).transpose())
}

pub fn replace_columns(expr: Expr, mut new: impl FnMut(&Column) -> Result<Expr>) -> Result<Expr> {
    replace_up(expr, |part| part.try_as_col().map(&mut new).transpose())
}

pub fn replace_physical_columns(
    expr: &Arc<dyn PhysicalExpr>,
    mut new: impl FnMut(&expressions::Column) -> Result<Arc<dyn PhysicalExpr>>,
) -> Result<Arc<dyn PhysicalExpr>> {
    replace_up(Arc::clone(expr), |part| part.downcast_ref::<expressions::Column>().map(&mut new).transpose())
}

/// Adapts an expression that reads one column to batches that hold only this column.
pub fn over_single_column(expr: &Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>> {
    replace_physical_columns(expr, |column| Ok(Arc::new(expressions::Column::new(column.name(), 0))))
}

/// Returns the operator with `input` in place of its only input.
pub fn replace_input(operator: &Plan, input: Plan) -> Result<Plan> {
    replace_children_if_necessary(Arc::clone(operator), vec![input])
}
