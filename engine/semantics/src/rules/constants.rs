//! Long constants of a select list, and those that aggregates take. DataFusion writes a constant into every row of a batch;
//! one of 100 MB would take the process down. Here it becomes a call that asks for memory first.
//!
//! A constant with an array or row inside another becomes a call too. DataFusion would take it for its column's bounds, and then
//! fail to compare them when it estimates a filter.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::Alias;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use datafusion::optimizer::OptimizerConfig;
use functions::internal::column_type::COLUMN_TYPE;
use functions::text::padding::LONG_CONSTANT;
use functions::{LARGE_BYTES, call};
use types::PG_TYPE;

pub fn long_constants(plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    match &plan {
        LogicalPlan::Projection(projection) if projection.expr.iter().any(needs_call) => {}
        LogicalPlan::Aggregate(aggregate) if aggregate.aggr_expr.iter().any(takes_long) => {}
        _ => return Ok(Transformed::no(plan)),
    }
    let names = NamePreserver::new(&plan);
    plan.map_expressions(|expr| {
        let name = names.save(&expr);
        Ok(match needs_call(&expr) || takes_long(&expr) {
            true => Transformed::yes(name.restore(as_call(expr))),
            false => Transformed::no(expr),
        })
    })
}

fn needs_call(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => needs_call(&alias.expr),
        Expr::Literal(value, _) if value.data_type().is_nested() => {
            !value.is_null() && value.partial_cmp(value).is_none()
        }
        _ => is_long(expr),
    }
}

fn is_long(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => is_long(&alias.expr),
        Expr::Literal(ScalarValue::Utf8(Some(text)), _) => text.len() >= LARGE_BYTES,
        Expr::Literal(ScalarValue::Binary(Some(bytes)), _) => bytes.len() >= LARGE_BYTES,
        _ => false,
    }
}

/// An aggregate over a long constant. What follows the first argument is no value of a row.
fn takes_long(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => takes_long(&alias.expr),
        Expr::AggregateFunction(aggregate) => aggregate.params.args.first().is_some_and(is_long),
        _ => false,
    }
}

fn as_call(expr: Expr) -> Expr {
    match expr {
        Expr::AggregateFunction(mut aggregate) => {
            let args = &mut aggregate.params.args;
            let first = as_call(args.remove(0));
            args.insert(0, first);
            Expr::AggregateFunction(aggregate)
        }
        Expr::Alias(Alias { expr, relation, name, metadata }) => {
            Expr::Alias(Alias { expr: Box::new(as_call(*expr)), relation, name, metadata })
        }
        Expr::Literal(value, metadata) if value.data_type().is_nested() => {
            let ty = metadata.as_ref().and_then(|all| all.inner().get(PG_TYPE).cloned()).unwrap_or_default();
            call(COLUMN_TYPE, vec![Expr::Literal(value, metadata), lit(ty)])
        }
        constant => call(LONG_CONSTANT, vec![constant]),
    }
}
