//! Removes the duplicates of an aggregate with DISTINCT by a grouping of its own.
//! ```text
//! SELECT k, count(DISTINCT x) FROM t GROUP BY k
//! Aggregate by k: count(DISTINCT x)   =>   Aggregate by k: count(x)
//!                                            Aggregate by k, x
//! ```
//! It is valid when the other aggregates can be taken of their own results, which a `sum` that widens its type cannot. The values must also
//! need no comparison key, since the groups would tell `1 day` from `24:00:00`.

use crate::rewrites::meaning::compare_by_keys::has_distinct_keys;
use crate::rewrites::rule::LogicalRule;
use aggregates::Kind;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, LogicalPlan};
use datafusion::optimizer::OptimizerConfig;
use std::sync::Arc;

pub fn group_distinct_values(
    inner: &LogicalRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    match &plan {
        LogicalPlan::Aggregate(aggregate) if widens(aggregate)? || has_distinct_keys(aggregate) => {
            Ok(Transformed::no(plan))
        }
        LogicalPlan::Aggregate(aggregate) if let Some(columns) = columns_of_sorted_distincts(aggregate) => {
            let distinct = Aggregate::try_new(Arc::clone(&aggregate.input), columns, Vec::new())?;
            let (keys, calls) = (aggregate.group_expr.clone(), aggregate.aggr_expr.clone());
            let above = Aggregate::try_new(Arc::new(LogicalPlan::Aggregate(distinct)), keys, calls)?;
            Ok(Transformed::yes(LogicalPlan::Aggregate(above)))
        }
        _ => inner.rewrite(plan, config),
    }
}

/// DataFusion's rule leaves out calls with an order, such as `array_agg(DISTINCT x)`, so all their rows would be sorted. These are the
/// columns whose duplicates can be removed first.
fn columns_of_sorted_distincts(aggregate: &Aggregate) -> Option<Vec<Expr>> {
    let (mut used, mut is_sorted) = (Vec::from_iter(&aggregate.group_expr), false);
    for expr in &aggregate.aggr_expr {
        let call = if let Expr::Alias(alias) = expr { alias.expr.as_ref() } else { expr };
        let Expr::AggregateFunction(AggregateFunction { params, .. }) = call else { return None };
        if !params.distinct || params.filter.is_some() {
            return None;
        }
        used.extend(params.args.iter().chain(params.order_by.iter().map(|key| &key.expr)));
        is_sorted |= !params.order_by.is_empty();
    }
    let mut columns = Vec::new();
    for expr in used.into_iter().filter(|expr| !matches!(expr, Expr::Literal(..))) {
        let ty = expr.try_as_col().and(expr.get_type(aggregate.input.schema()).ok())?;
        if !ty.is_integer() && ty != DataType::Utf8 {
            return None;
        }
        columns.extend((!columns.contains(expr)).then(|| expr.clone()));
    }
    (is_sorted && !columns.is_empty() && !matches!(*aggregate.input, LogicalPlan::Aggregate(_))).then_some(columns)
}

fn widens(aggregate: &Aggregate) -> Result<bool> {
    for expr in &aggregate.aggr_expr {
        if let Expr::AggregateFunction(call) = expr
            && Kind::of(&call.func) == Kind::Sum
            && !call.params.distinct
            && expr.get_type(aggregate.input.schema())? != DataType::Float64
        {
            return Ok(true);
        }
    }
    Ok(false)
}
