//! Computes expressions that depend on no row while they are lowered.

use super::scalar::expression;
use crate::lower::context::Context;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, ExprSchemable, Volatility};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use functions::{ScalarKind, ScalarProperty};
use semantics::plans::TreeWalk;
use std::sync::Arc;
use tree::ExprKind;

/// The value of `expr`, if it is the same in every run of the plan. Parameters and the clock are not, since plans are cached.
pub(crate) fn constant_value(expr: &tree::Expr, context: &Context) -> Result<Option<ScalarValue>> {
    match has_part(expr, |kind| matches!(kind, ExprKind::Column(_) | ExprKind::Parameter(_) | ExprKind::Subquery(_))) {
        true => Ok(None),
        false => folded(expression(expr, context)?.expr, context),
    }
}

pub(crate) enum RunValue {
    Known(ScalarValue),
    /// It depends on parameters, and the statement is only being prepared.
    NotYet,
    /// Only a running plan can compute it.
    Computed,
}

/// The value of `expr` with the parameters of this run. A plan that needs such a value is made anew for each run.
pub(crate) fn value_in_this_run(expr: &tree::Expr, context: &Context) -> Result<RunValue> {
    if has_part(expr, |kind| matches!(kind, ExprKind::Column(_) | ExprKind::Subquery(_))) {
        return Ok(RunValue::Computed);
    }
    let mut is_known = true;
    let filled = expression(expr, context)?.expr.transform_up(|part| {
        let Expr::Placeholder(parameter) = &part else { return Ok(Transformed::no(part)) };
        let value = context.inside().statement.relations.parameter(&parameter.id);
        is_known &= value.is_some();
        Ok(value.map_or(Transformed::no(part), |value| Transformed::yes(Expr::Literal(value, None))))
    })?;
    Ok(match is_known {
        true => folded(filled.data, context)?.map_or(RunValue::Computed, RunValue::Known),
        false => RunValue::NotYet,
    })
}

fn has_part(expr: &tree::Expr, is_wanted: fn(&ExprKind) -> bool) -> bool {
    let mut found = false;
    expr.visit(&mut |part| found |= is_wanted(&part.kind));
    found
}

/// As [`constant_value`], for a lowered expression that reads no column and has no subquery.
pub(crate) fn folded(expr: Expr, context: &Context) -> Result<Option<ScalarValue>> {
    let schema = DFSchema::empty();
    if let Expr::Literal(value, _) = expr {
        return Ok(Some(value));
    }
    if expr.exists(|part| may_change(part, &schema))? {
        return Ok(None);
    }
    let simplifier =
        ExprSimplifier::new(SimplifyContext::builder().with_config_options(Arc::clone(context.config)).build());
    Ok(simplifier.simplify(simplifier.coerce(expr, &schema)?)?.as_literal().cloned())
}

/// Whether a call may give another value for the same arguments. A text that is cast to a time may be `'now'`.
fn may_change(expr: &Expr, schema: &DFSchema) -> Result<bool> {
    let Expr::ScalarFunction(call) = expr else { return Ok(false) };
    Ok(call.func.signature().volatility != Volatility::Immutable
        || (ScalarKind::of(&call.func).has(ScalarProperty::CastsToTime) && call.args[0].get_type(schema)?.is_string()))
}
