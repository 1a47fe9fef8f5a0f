//! Turns a long constant into a call that asks for memory first, because DataFusion writes a constant into every row of a batch.
//! ```text
//! SELECT '… 100 MB …' FROM t
//! Projection '…'   =>   Projection long_constant('…')
//! ```
//! It is valid when the constant is an item of a select list or the first argument of an aggregate, which need not be literals.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::Alias;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::OptimizerConfig;
use functions::text::padding::LONG_CONSTANT;
use functions::{LARGE_BYTES, call};
use semantics::plans::PlanWalk;

pub fn defer_long_constants(plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    match &plan {
        LogicalPlan::Projection(projection) if projection.expr.iter().any(is_long) => {}
        LogicalPlan::Aggregate(aggregate) if aggregate.aggr_expr.iter().any(takes_long) => {}
        _ => return Ok(Transformed::no(plan)),
    }
    let names = NamePreserver::new(&plan);
    plan.change_expressions(&mut |expr| {
        let name = names.save(&expr);
        Ok(match is_long(&expr) || takes_long(&expr) {
            true => Transformed::yes(name.restore(counted(expr))),
            false => Transformed::no(expr),
        })
    })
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

fn counted(expr: Expr) -> Expr {
    match expr {
        Expr::AggregateFunction(mut aggregate) => {
            let args = &mut aggregate.params.args;
            let first = counted(args.remove(0));
            args.insert(0, first);
            Expr::AggregateFunction(aggregate)
        }
        Expr::Alias(Alias { expr, relation, name, metadata }) => {
            Expr::Alias(Alias { expr: Box::new(counted(*expr)), relation, name, metadata })
        }
        constant => call(LONG_CONSTANT, vec![constant]),
    }
}
