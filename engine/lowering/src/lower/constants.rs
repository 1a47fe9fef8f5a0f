//! Lowers constants and parameters, and computes expressions that depend on nothing else.

use super::Context;
use super::scalar::expression;
use super::value::{Value, is_plain_text};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, ExprSchemable, Volatility};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use functions::cast::TIME_CASTS;
use functions::raise;
use functions::scalar_value::parse_scalar;
use functions::types::NUMERIC;
use std::sync::Arc;
use tree::{Constant, ExprKind};
use types::numeric::{self, Numbers};
use types::{PgType, TimeContext};

pub(super) fn constant(constant: &Constant, ty: &PgType) -> Result<Value> {
    let value = match (constant, ty) {
        (Constant::Null, _) => return Value::null(ty),
        (Constant::Bool(value), _) => ScalarValue::from(*value),
        (Constant::Integer(value), PgType::Int8) => ScalarValue::from(*value),
        (Constant::Integer(value), PgType::Int4) if let Ok(value) = i32::try_from(*value) => ScalarValue::from(value),
        (Constant::Integer(value), _) => parsed(&value.to_string(), ty)?,
        (Constant::Text(text), _) => parsed(text, ty)?,
    };
    Ok(Value::literal(value).typed(ty))
}

fn parsed(text: &str, ty: &PgType) -> Result<ScalarValue> {
    if is_plain_text(ty) || *ty == PgType::Record {
        return Ok(ScalarValue::from(text));
    }
    let value = parse_scalar(ty, text, &TimeContext::UTC).map_err(raise)?;
    if *ty == PgType::Numeric(None) { with_own_digits(&value) } else { Ok(value) }
}

/// An exact number as a decimal with just the digits that it has, or as a [`NUMERIC`] if no decimal holds it.
fn with_own_digits(value: &ScalarValue) -> Result<ScalarValue> {
    let number = Numbers::new(&value.to_array()?).and_then(|numbers| numbers.get(0)).map_err(raise)?;
    Ok(match number {
        Some(number) if let Some((digits, precision, scale)) = numeric::as_decimal(&number) => {
            ScalarValue::Decimal128(Some(digits), precision, scale)
        }
        Some(_) => value.clone(),
        None => ScalarValue::try_from(&NUMERIC)?,
    })
}

/// `$1` has the index 0.
pub(super) fn parameter(index: usize, ty: &PgType) -> Value {
    let id = format!("${}", index + 1);
    // A parameter that is only tested for NULL here may have got its type elsewhere.
    if *ty == PgType::Unknown {
        return Value::of_type(
            Expr::Placeholder(Placeholder::new_with_field(id, None)),
            arrow::datatypes::DataType::Null,
        );
    }
    let field = Arc::new(ty.without_modifiers().field(&id, true));
    Value { expr: Expr::Placeholder(Placeholder::new_with_field(id, Some(Arc::clone(&field)))), field }
}

/// The value of `expr`, if it is the same in every run of the plan. Parameters and the clock are not, since plans are cached.
pub(super) fn constant_value(expr: &tree::Expr, context: &Context) -> Result<Option<ScalarValue>> {
    match has_part(expr, |kind| matches!(kind, ExprKind::Column(_) | ExprKind::Parameter(_) | ExprKind::Subquery(_))) {
        true => Ok(None),
        false => folded(expression(expr, context)?.expr, context),
    }
}

pub(super) enum RunValue {
    Known(ScalarValue),
    /// It depends on parameters, and the statement is only being prepared.
    NotYet,
    /// Only a running plan can compute it.
    Computed,
}

/// The value of `expr` with the parameters of this run. A plan that needs such a value is made anew for each run.
pub(super) fn value_in_this_run(expr: &tree::Expr, context: &Context) -> Result<RunValue> {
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

fn folded(expr: Expr, context: &Context) -> Result<Option<ScalarValue>> {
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
        || (TIME_CASTS.contains(&call.name()) && call.args[0].get_type(schema)?.is_string()))
}
