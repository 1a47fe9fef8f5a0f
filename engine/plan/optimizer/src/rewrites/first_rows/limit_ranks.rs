//! Lets each node leave out most rows that come late in their group before it sends them, while the window and its filter still decide.
//! ```text
//! SELECT * FROM (SELECT *, rank() OVER (PARTITION BY k ORDER BY v) AS place FROM t) s WHERE place <= 3
//! Window rank()   =>   Window rank()
//!   Scan t               Filter first_of_group(3, k, v)
//!                          Scan t
//! ```
//! It is valid when the limit is constant, the window has only `row_number` and `rank` over the same keys, no key is volatile, and the
//! query is not recursive.

use super::limit_matches::{limit_matches, only_moves_rows};
use aggregates::Kind;
use arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, lit};
use datafusion::physical_expr::utils::split_conjunction;
use datafusion::physical_expr::window::{StandardWindowExpr, WindowExpr};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowUDFExpr};
use exec::parameter::is_constant;
use functions::internal::first_of_group::FIRST_OF_GROUP;
use semantics::plans::{Plan, TreeWalk, replace_input, replace_up};
use semantics::registry::FUNCTIONS;
use std::sync::Arc;

pub fn limit_ranks(plan: Plan, config: &Arc<ConfigOptions>) -> Result<Plan> {
    // What runs again and again would take rows of earlier rounds for its own.
    if plan.exists(|node| Ok(node.is::<RecursiveQueryExec>()))? {
        return Ok(plan);
    }
    replace_up(plan, |node| {
        let Some(filter) = node.downcast_ref::<FilterExec>() else { return Ok(None) };
        for part in split_conjunction(filter.predicate()) {
            if let Some(input) = limit(part).map(|limit| below(filter.input(), &limit, config)).transpose()?.flatten() {
                return replace_input(node, input).map(Some);
            }
        }
        Ok(None)
    })
}

/// What is asked of a rank: `column relation value`.
struct Limit {
    column: usize,
    relation: &'static str,
    /// A literal or a slot.
    value: Arc<dyn PhysicalExpr>,
}

fn limit(condition: &Arc<dyn PhysicalExpr>) -> Option<Limit> {
    let condition = condition.downcast_ref::<BinaryExpr>()?;
    let (column, op, value) = match (column_of(condition.left()), column_of(condition.right())) {
        (Some(column), None) => (column, *condition.op(), condition.right()),
        (None, Some(column)) => (column, condition.op().swap()?, condition.left()),
        _ => return None,
    };
    let relation = match op {
        Operator::LtEq => "<=",
        Operator::Lt => "<",
        Operator::Eq => "=",
        _ => return None,
    };
    is_constant(value).then(|| Limit { column, relation, value: Arc::clone(value) })
}

/// The position of the column that `expr` reads. DataFusion's ranks are unsigned, so they are read through a cast to `bigint`.
fn column_of(expr: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    let cast = expr.downcast_ref::<CastExpr>().filter(|cast| *cast.cast_type() == DataType::Int64);
    cast.map_or(expr, CastExpr::expr).downcast_ref::<Column>().map(Column::index)
}

/// `plan` with the filter below its window; `None` when the column is no rank.
fn below(plan: &Plan, limit: &Limit, config: &Arc<ConfigOptions>) -> Result<Option<Plan>> {
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let column = projection.expr().get(limit.column).and_then(|column| column_of(&column.expr));
        let Some(column) = column else { return Ok(None) };
        let limit = Limit { column, value: Arc::clone(&limit.value), ..*limit };
        let input = below(projection.input(), &limit, config)?;
        return input.map(|input| replace_input(plan, input)).transpose();
    }
    let Some(window) = plan.downcast_ref::<BoundedWindowAggExec>() else { return Ok(None) };
    let first = window.input().schema().fields().len();
    let rank = limit.column.checked_sub(first).and_then(|at| window.window_expr().get(at));
    let Some(rank) = rank.filter(|rank| !rank.partition_by().is_empty() && !rank.order_by().is_empty()) else {
        return Ok(None);
    };
    // Keys by chance are drawn again for the window.
    let mut keys = rank.partition_by().iter().chain(rank.order_by().iter().map(|key| &key.expr));
    if keys.any(is_volatile) {
        return Ok(None);
    }
    // Whatever else is computed must not need the rows that are left out.
    let alike = |other: &Arc<dyn WindowExpr>| {
        is_rank(other) && other.partition_by() == rank.partition_by() && other.order_by() == rank.order_by()
    };
    if !window.window_expr().iter().all(alike) {
        return Ok(None);
    }
    let directions = rank.order_by().iter().map(|key| match (key.options.descending, key.options.nulls_first) {
        (false, false) => 'a',
        (false, true) => 'A',
        (true, false) => 'd',
        (true, true) => 'D',
    });
    let directions = directions.collect::<String>();
    let mut args = vec![
        lit(limit.relation),
        Arc::clone(&limit.value),
        lit(directions),
        lit(ScalarValue::Int64(Some(rank.partition_by().len() as i64))),
    ];
    args.extend(rank.partition_by().iter().cloned());
    args.extend(rank.order_by().iter().map(|key| Arc::clone(&key.expr)));
    let input = limit_matches(window.input(), rank.partition_by(), &rank.order_by()[0], &limit.value, config)?;
    let input = filtered(&input, &args, config)?;
    replace_input(plan, input).map(Some)
}

fn is_rank(function: &Arc<dyn WindowExpr>) -> bool {
    let Some(standard) = function.as_any().downcast_ref::<StandardWindowExpr>() else { return false };
    let function = standard.get_standard_func_expr().as_any().downcast_ref::<WindowUDFExpr>();
    function.is_some_and(|function| matches!(Kind::of_window(function.fun()), Kind::RowNumber | Kind::Rank))
}

/// Rows are left out before they are sorted or sent, but not before a LIMIT has chosen them.
fn filtered(plan: &Plan, args: &[Arc<dyn PhysicalExpr>], config: &Arc<ConfigOptions>) -> Result<Plan> {
    if only_moves_rows(plan) {
        let input = filtered(plan.children()[0], args, config)?;
        return replace_input(plan, input);
    }
    let function = Arc::clone(FUNCTIONS.scalar(FIRST_OF_GROUP).expect("it is registered"));
    let call = ScalarFunctionExpr::try_new(function, args.to_vec(), &plan.schema(), Arc::clone(config))?;
    Ok(Arc::new(FilterExec::try_new(Arc::new(call), Arc::clone(plan))?))
}
