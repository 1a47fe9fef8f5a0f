//! [`functions::effects`] for operators and whole plans. DataFusion is told that all calls of the session are volatile, so that it
//! makes none while it plans. Here only those count that are volatile in SQL.

use crate::host::HostFunction;
use crate::plans::{any_expr, any_node};
use datafusion::common::DFSchema;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, ScalarUDF};
use functions::effects::{Effect, Rewrite, is_declared_volatile};
use std::borrow::Cow;

pub fn expr_may(rewrite: Rewrite, expr: &Expr, schema: &DFSchema) -> bool {
    Effect::of(expr, schema, is_volatile).allows(rewrite)
}

/// Asks the expressions of the operator, without its inputs and subqueries.
pub fn node_may(rewrite: Rewrite, node: &LogicalPlan) -> bool {
    let schema = match &node.inputs()[..] {
        [input] => Cow::Borrowed(input.schema().as_ref()),
        inputs => Cow::Owned(merge_schema(inputs)),
    };
    !any_expr(node, |expr| !expr_may(rewrite, expr, &schema))
}

pub fn plan_may(rewrite: Rewrite, plan: &LogicalPlan) -> bool {
    all_nodes(plan, |node| node_may(rewrite, node))
}

/// Asks `expr` and all that computes its columns in `input`, which takes their place when a condition is pushed down.
pub fn may_with_sources(rewrite: Rewrite, expr: &Expr, input: &LogicalPlan) -> bool {
    let mut places = expr.column_refs().into_iter().filter_map(|column| input.schema().maybe_index_of_column(column));
    expr_may(rewrite, expr, input.schema()) && places.all(|at| column_may(rewrite, input, at))
}

fn column_may(rewrite: Rewrite, plan: &LogicalPlan, at: usize) -> bool {
    match plan {
        LogicalPlan::Projection(own) => may_with_sources(rewrite, &own.expr[at], &own.input),
        LogicalPlan::Aggregate(own) => {
            own.group_expr.get(at).is_none_or(|key| may_with_sources(rewrite, key, &own.input))
        }
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => {
            plan.inputs().into_iter().all(|input| column_may(rewrite, input, at))
        }
        _ => {
            let column = Expr::from(plan.schema().qualified_field(at));
            plan.inputs().into_iter().all(|input| may_with_sources(rewrite, &column, input))
        }
    }
}

/// Whether `holds` is true of each operator, also in subqueries.
pub fn all_nodes(plan: &LogicalPlan, mut holds: impl FnMut(&LogicalPlan) -> bool) -> bool {
    !any_node(plan, |node| !holds(node))
}

fn is_volatile(function: &ScalarUDF) -> bool {
    HostFunction::of(function).map_or_else(|| is_declared_volatile(function), HostFunction::has_effects)
}
