//! Turns constants with an array or row inside another into calls, in select lists, sorts, aggregates and windows.
//! ```text
//! SELECT ARRAY[ROW(1, 2)] AS a, x FROM t ORDER BY a, x
//! Projection [(1, 2)], x   =>   Projection nested_constant(…), x
//! ```
//! It is valid when no function needs the value as a literal. DataFusion takes a constant for the bounds of its expression, but cannot
//! compare two such values. It would fail to estimate a filter above it, and not see that rows are sorted by a key that contains it.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::OptimizerConfig;
use functions::internal::nested_constant::nested_constant;
use semantics::plans::{PlanWalk, TreeWalk, any_expr, has_part};

pub fn hide_nested_constants(plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    use LogicalPlan::{Aggregate, Projection, Sort, Window};
    if !matches!(plan, Aggregate(_) | Projection(_) | Sort(_) | Window(_)) || !any_expr(&plan, has_incomparable) {
        return Ok(Transformed::no(plan));
    }
    let names = NamePreserver::new(&plan);
    plan.change_expressions(&mut |expr| {
        let name = names.save(&expr);
        Ok(hidden(expr)?.update_data(|expr| name.restore(expr)))
    })
}

fn has_incomparable(expr: &Expr) -> bool {
    let is_incomparable = |part: &Expr| {
        let nested = part.as_literal().filter(|value| value.data_type().is_nested() && !value.is_null());
        nested.is_some_and(|value| value.partial_cmp(value).is_none())
    };
    has_part(expr, is_incomparable)
}

/// Some arguments must stay literals, such as the default of `lag` and the fractions of a percentile. The keys of grouping sets
/// stay too, because they name their columns.
fn hidden(expr: Expr) -> Result<Transformed<Expr>> {
    match expr {
        _ if !has_incomparable(&expr) => Ok(Transformed::no(expr)),
        Expr::Literal(value, metadata) => nested_constant(&value, metadata).map(Transformed::yes),
        Expr::GroupingSet(_) => Ok(Transformed::no(expr)),
        Expr::AggregateFunction(ref call) if !call.params.order_by.iter().any(|key| has_incomparable(&key.expr)) => {
            Ok(Transformed::no(expr))
        }
        Expr::WindowFunction(mut call) => {
            let order = call.params.order_by.iter_mut().map(|key| &mut key.expr);
            for key in call.params.partition_by.iter_mut().chain(order) {
                *key = hidden(std::mem::take(key))?.data;
            }
            Ok(Transformed::yes(Expr::WindowFunction(call)))
        }
        other => other.map_children(hidden),
    }
}
