//! Sorts before calls with effects, as PostgreSQL does, so that they are made in order, and only for the rows that are shown.
//! ```text
//! SELECT nextval('s'), x FROM t ORDER BY x LIMIT 10
//! Sort x                         =>   Projection nextval('s'), x
//!   Projection nextval('s'), x          InOrder (Sort x)
//! ```
//! It is valid when no sort key is volatile or reads the result of such a call.

use super::sort_before_sets::through;
use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, ScalarUDF, Sort};
use functions::sequences::is_of_sequences;
use semantics::host::HostFunction;
use semantics::plans::in_order::in_order;
use semantics::plans::{any_node, has_part, replace_nodes};
use std::sync::Arc;

pub fn sort_before_effects(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    if !any_node(&plan, |node| matches!(node, LogicalPlan::Sort(_))) {
        return Ok(plan);
    }
    replace_nodes(plan, below)
}

fn has_effects(function: &ScalarUDF) -> bool {
    HostFunction::of(function).map_or_else(|| is_of_sequences(function.name()), HostFunction::has_effects)
}

/// `None` when a key looks at the numbers, or there are none.
fn below(node: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::Sort(sort @ Sort { fetch: None, .. }) = node else { return Ok(None) };
    let LogicalPlan::Projection(projection) = sort.input.as_ref() else { return Ok(None) };
    let draws =
        |expr: &Expr| has_part(expr, |part| matches!(part, Expr::ScalarFunction(call) if has_effects(&call.func)));
    if !projection.expr.iter().any(draws) {
        return Ok(None);
    }
    let keys = sort.expr.iter().map(|key| through(key.clone(), &sort.input)).collect::<Result<Vec<_>>>()?;
    if keys.iter().any(|key| key.expr.is_volatile()) {
        return Ok(None);
    }
    let sorted = in_order(LogicalPlan::Sort(Sort { expr: keys, input: Arc::clone(&projection.input), fetch: None }));
    let (exprs, schema) = (projection.expr.clone(), Arc::clone(&projection.schema));
    Ok(Some(LogicalPlan::Projection(Projection::try_new_with_schema(exprs, Arc::new(sorted), schema)?)))
}
