//! Finds the first row of each group with `first` or `last`, which compare one key instead of whole rows.
//! ```text
//! SELECT DISTINCT ON (device) v FROM readings ORDER BY device, time DESC
//! Aggregate first_value(v ORDER BY device, time DESC)   =>   Aggregate last(v, time)
//! ```
//! It is valid when the order has one key beside those of the group, that key is never NULL, and the call has no DISTINCT or IGNORE NULLS.
//! A volatile key, such as `random()`, is always computed once for all calls, or their results would come from different rows.

use aggregates::Kind;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, Result};
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment, Sort};
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, LogicalPlan, Projection};
use datafusion::optimizer::OptimizerConfig;
use functions::options::shortcuts;
use proto::Shortcut;
use std::sync::Arc;

/// Begins the names of columns that order by chance.
const DRAWN: &str = "drawn once ";

pub fn simplify_first_values(plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(aggregate) = &plan else { return Ok(Transformed::no(plan)) };
    let drawn = drawn_once(aggregate)?;
    let (mut changed, aggregate) = (drawn.is_some(), drawn.as_ref().unwrap_or(aggregate));
    let mut calls = Vec::with_capacity(aggregate.aggr_expr.len());
    for call in &aggregate.aggr_expr {
        let simpler = || simpler(call, &aggregate.group_expr, aggregate.input.schema());
        let simpler = shortcuts(&config.options()).try_attempt(Shortcut::OptimizerRules, simpler)?;
        changed |= simpler.is_some();
        calls.push(simpler.unwrap_or_else(|| call.clone()));
    }
    if !changed {
        return Ok(Transformed::no(plan));
    }
    let (input, groups) = (Arc::clone(&aggregate.input), aggregate.group_expr.clone());
    Ok(Transformed::yes(LogicalPlan::Aggregate(Aggregate::try_new(input, groups, calls)?)))
}

/// The same with what is volatile in orders as columns of the input; `None` when nothing is.
fn drawn_once(aggregate: &Aggregate) -> Result<Option<Aggregate>> {
    let mut drawn: Vec<Expr> = Vec::new();
    let calls = aggregate.aggr_expr.iter().map(|call| {
        let (relation, name) = call.qualified_name();
        let Expr::AggregateFunction(mut function) = call.clone().unalias() else { return call.clone() };
        let mut changed = false;
        for sort in function.params.order_by.iter_mut().filter(|sort| sort.expr.is_volatile()) {
            let at = drawn.iter().position(|expr| *expr == sort.expr).unwrap_or_else(|| {
                drawn.push(sort.expr.clone());
                drawn.len() - 1
            });
            let column = Expr::Column(Column::new_unqualified(format!("{DRAWN}{at}")));
            // An argument that is also a sort key is computed once for both.
            function.params.args.iter_mut().filter(|arg| **arg == sort.expr).for_each(|arg| arg.clone_from(&column));
            (sort.expr, changed) = (column, true);
        }
        if changed { Expr::AggregateFunction(function).alias_qualified(relation, name) } else { call.clone() }
    });
    let calls = calls.collect::<Vec<_>>();
    if drawn.is_empty() {
        return Ok(None);
    }
    let columns = aggregate.input.schema().columns().into_iter().map(Expr::Column);
    let drawn = drawn.into_iter().enumerate().map(|(at, expr)| expr.alias(format!("{DRAWN}{at}")));
    let input = Projection::try_new(columns.chain(drawn).collect(), Arc::clone(&aggregate.input))?;
    let input = Arc::new(LogicalPlan::Projection(input));
    Aggregate::try_new(input, aggregate.group_expr.clone(), calls).map(Some)
}

/// `call` by `first` or `last`, under its old name.
fn simpler(call: &Expr, groups: &[Expr], input: &DFSchema) -> Result<Option<Expr>> {
    let (relation, name) = call.qualified_name();
    let Expr::AggregateFunction(AggregateFunction { func, params }) = call.clone().unalias() else { return Ok(None) };
    let takes_first = match Kind::of(&func) {
        Kind::FirstValue => true,
        Kind::LastValue => false,
        _ => return Ok(None),
    };
    let mut order = params.order_by.into_iter().filter(|sort| !groups.contains(&sort.expr));
    let (Some(Sort { expr: key, asc, .. }), None) = (order.next(), order.next()) else { return Ok(None) };
    if params.distinct || params.null_treatment == Some(NullTreatment::IgnoreNulls) || key.nullable(input)? {
        return Ok(None);
    }
    let kind = if takes_first == asc { Kind::First } else { Kind::Last };
    let args = params.args.into_iter().chain([key]).collect();
    let call = AggregateFunction::new_udf(kind.function(), args, false, params.filter, Vec::new(), None);
    Ok(Some(Expr::AggregateFunction(call).alias_qualified(relation, name)))
}
