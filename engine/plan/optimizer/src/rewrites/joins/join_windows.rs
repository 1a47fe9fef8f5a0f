//! Turns aggregates over a few whole window partitions into a join, so that the rows need no sort and stay on their nodes.
//! ```text
//! SELECT v - avg(v) OVER (PARTITION BY site) FROM readings
//! Window by site: avg(v)   =>   readings ⋈ Aggregate by site: avg(v)
//!   readings                                 readings
//! ```
//! It is valid when all calls have the same partitions, ignore order, and have no DISTINCT or FILTER. Equal keys must be identical, and the
//! input must give the same rows in a second run.

use crate::cost::formulas::grouped;
use crate::cost::logical::{Estimator, columns_of};
use crate::rewrites::joins::restrict_joins::can_be_copied;
use crate::rewrites::joins::{ORDERED_ROWS_MIN, has_effects, is_exact};
use aggregates::windows::windowed::WindowedAggregate;
use aggregates::{Kind, Property};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, JoinConstraint, JoinType, NullEquality, Result};
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable, Join, LogicalPlan, Window, WindowFunctionDefinition, ident,
};
use functions::types::NUMERIC;
use lowering::lower::numbered_name;
use proto::{Shortcut, Shortcuts};
use semantics::plans::{TreeWalk, any_node, projected};
use std::sync::Arc;

const PARTITION_ROWS_MIN: f64 = 32.0;

pub fn join_windows(
    plan: LogicalPlan,
    estimator: &Estimator<'_>,
    shortcuts: Shortcuts,
) -> Result<Transformed<LogicalPlan>> {
    plan.transform_up(|node| {
        let joined = match &node {
            LogicalPlan::Window(window) if !has_effects(&node) => {
                shortcuts.attempt(Shortcut::EagerAggregation, || as_join(window, estimator))
            }
            _ => None,
        };
        Ok(joined.map_or(Transformed::no(node), Transformed::yes))
    })
}

/// The keys whose statistics decide whether a window becomes a join. Other operators have none.
pub fn partition_keys(plan: &LogicalPlan) -> Vec<Expr> {
    let LogicalPlan::Window(window) = plan else { return Vec::new() };
    let first = window.window_expr.first().and_then(|call| of_partitions(call, window.input.schema()));
    first.map(|(_, keys)| keys).unwrap_or_default()
}

fn as_join(window: &Window, estimator: &Estimator<'_>) -> Option<LogicalPlan> {
    let (input, schema) = (&window.input, window.input.schema());
    let calls = window.window_expr.iter().map(|call| of_partitions(call, schema)).collect::<Option<Vec<_>>>()?;
    let keys = &calls.first()?.1;
    if calls.iter().any(|(_, own)| own != keys) || !pays(input, keys, estimator) {
        return None;
    }
    let key_name = |at: usize| numbered_name("partition_key", at);
    let named_keys = keys.iter().enumerate().map(|(at, key)| key.clone().alias(key_name(at)));
    let results = &window.schema.fields()[schema.fields().len()..];
    let named_calls = calls.iter().zip(results).map(|((call, _), result)| call.clone().alias(result.name()));
    let groups = Aggregate::try_new(Arc::clone(input), named_keys.collect(), named_calls.collect()).ok()?;
    let mut fields = groups.schema.fields()[keys.len()..].iter().zip(results);
    fields
        .all(|(own, wanted)| own.data_type() == wanted.data_type() && own.metadata() == wanted.metadata())
        .then_some(())?;
    let on = keys.iter().enumerate().map(|(at, key)| (key.clone(), ident(key_name(at)))).collect();
    let (groups, nulls) = (Arc::new(LogicalPlan::Aggregate(groups)), NullEquality::NullEqualsNull);
    let join = Join::try_new(Arc::clone(input), groups, on, None, JoinType::Inner, JoinConstraint::On, nulls, false);
    projected(LogicalPlan::Join(join.ok()?), window.schema.columns().into_iter().map(Expr::Column).collect::<Vec<_>>())
        .ok()
}

/// The call as an ordinary aggregate, and the keys of its partitions.
fn of_partitions(call: &Expr, input: &DFSchema) -> Option<(Expr, Vec<Expr>)> {
    let Expr::WindowFunction(call) = call.clone().unalias_nested().data else { return None };
    let WindowFunctionDefinition::AggregateUDF(windowed) = &call.fun else { return None };
    let (function, params) = (&windowed.inner().downcast_ref::<WindowedAggregate>()?.0, &call.params);
    let kind = Kind::of(function);
    let ignores_order = (kind.has(Property::Simple) || kind.spread().is_some()) && kind.function() == *function;
    let is_whole = params.window_frame.start_bound.is_unbounded() && params.window_frame.end_bound.is_unbounded();
    let is_plain = !params.distinct
        && params.filter.is_none()
        && params.order_by.iter().all(|key| matches!(key.expr, Expr::Column(_) | Expr::Literal(..)))
        && params.args.iter().all(|arg| arg.get_type(input).is_ok_and(|ty| ty.is_primitive() || ty == NUMERIC));
    (ignores_order && is_whole && is_plain).then(|| (function.call(params.args.clone()), params.partition_by.clone()))
}

/// A join would cost more to repeat than the sort saves.
fn pays(input: &LogicalPlan, keys: &[Expr], estimator: &Estimator<'_>) -> bool {
    let estimate = estimator.of(input);
    let (rows, columns) = (estimate.rows, columns_of(keys, input.schema(), &estimate));
    !keys.is_empty()
        && keys.iter().all(|key| key.any_column_refs() && key.get_type(input.schema()).is_ok_and(is_exact))
        && can_be_copied(input)
        && !any_node(input, |node| matches!(node, LogicalPlan::Join(_)))
        && !estimate.is_guessed()
        && rows >= ORDERED_ROWS_MIN.get()
        && grouped(estimate, columns).rows * PARTITION_ROWS_MIN <= rows
}
