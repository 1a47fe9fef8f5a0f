//! What all rewrites and operators need of DataFusion's plans: searches and constructors here, and the `methods` that are the same in most
//! operators. Each operator has a [`class`]. [`effects`] says what may be moved or repeated, [`in_order`] and [`union_in_turn`] keep
//! an order, [`shared_rows`] are computed once, a [`computed_limit`] learns its counts while it runs, and
//! [`size`] estimates the memory for planning. Every `walk` over a plan goes through [`TreeWalk`] or [`PlanWalk`].

pub mod class;
pub mod computed_limit;
pub mod effects;
pub mod in_order;
mod methods;
mod replace;
pub mod shared_rows;
pub mod size;
pub mod union_in_turn;
mod walk;

pub use replace::{
    over_single_column, replace_columns, replace_input, replace_nodes, replace_operators, replace_physical_columns,
    replace_up,
};
pub use walk::{PlanWalk, Reach, TreeWalk};

use arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, Projection};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::{ExecutionPlan, Partitioning, PlanProperties};
use std::sync::Arc;

/// A physical plan.
pub type Plan = Arc<dyn ExecutionPlan>;

/// The properties of an operator that yields its rows as it goes, in no order, and in streams that mean nothing.
pub fn unordered(schema: SchemaRef, streams: usize) -> PlanProperties {
    let (columns, streams) = (EquivalenceProperties::new(schema), Partitioning::UnknownPartitioning(streams));
    PlanProperties::new(columns, streams, EmissionType::Incremental, Boundedness::Bounded)
}

/// Whether `is` holds for a node of the plan or of its subqueries.
pub fn any_node(plan: &LogicalPlan, mut is: impl FnMut(&LogicalPlan) -> bool) -> bool {
    has_stopped(plan.visit_nested(&mut |node| stop_if(is(node))))
}

/// Whether `is` holds for one of the node's own expressions. It is not asked about their parts.
pub fn any_expr(node: &LogicalPlan, mut is: impl FnMut(&Expr) -> bool) -> bool {
    has_stopped(node.visit_expressions(&mut |expr| stop_if(is(expr))))
}

/// Whether `is` holds for the expression or for one of its parts.
pub fn has_part(expr: &Expr, mut is: impl FnMut(&Expr) -> bool) -> bool {
    has_stopped(expr.apply(|part| stop_if(is(part))))
}

/// As [`any_expr`].
pub fn any_physical_expr(node: &Plan, mut is: impl FnMut(&Arc<dyn PhysicalExpr>) -> bool) -> bool {
    has_stopped(node.apply_expressions(&mut |expr| stop_if(is(expr))))
}

#[inline]
fn stop_if(is_found: bool) -> Result<TreeNodeRecursion> {
    Ok(if is_found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
}

#[inline]
fn has_stopped(walk: Result<TreeNodeRecursion>) -> bool {
    !matches!(walk, Ok(TreeNodeRecursion::Continue))
}

/// An expression for each column of the plan.
pub fn all_columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

pub fn projected(plan: LogicalPlan, exprs: Vec<Expr>) -> Result<LogicalPlan> {
    Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(plan))?))
}

pub fn filtered(plan: LogicalPlan, conditions: Vec<Expr>) -> Result<LogicalPlan> {
    match conjunction(conditions) {
        Some(condition) => Ok(LogicalPlan::Filter(Filter::try_new(condition, Arc::new(plan))?)),
        None => Ok(plan),
    }
}
