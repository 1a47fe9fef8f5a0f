//! `coalesce`, `greatest`, `least` and `nullif`: functions that return one of their arguments. The arguments have one type.

use super::registered::{called, registered};
use crate::lower::casts::common_type::{alike, comparable};
use crate::lower::context::Context;
use crate::lower::value::Value;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::Case;
use functions::numbers::greatest;
use functions::raise;
use proto::Error;
use types::PgType;

pub(super) fn coalesce(args: Vec<Value>, ty: &PgType, context: &Context) -> Result<Value> {
    registered("coalesce", alike(args, ty)?, ty, context)
}

/// `name` is `greatest` or `least`.
pub(super) fn extreme(name: &str, args: Vec<Value>, ty: &PgType, context: &Context) -> Result<Value> {
    let values = alike(args, ty)?;
    if matches!(ty, PgType::Numeric(_) | PgType::Float4 | PgType::Float8) {
        // Equal decimals of one scale are the same.
        let name = match name {
            _ if !greatest::takes(values[0].data_type()) => name,
            "greatest" => greatest::GREATEST,
            _ => greatest::LEAST,
        };
        return registered(name, values, ty, context);
    }
    let keys = comparable(values.clone(), ty, true)?;
    if are_unchanged(&values, &keys) {
        return registered(name, values, ty, context);
    }
    // The result is the first value that no later one beats.
    let mut branches = Vec::with_capacity(values.len());
    for (position, value) in values.iter().enumerate().take(values.len() - 1) {
        let best = match &keys[position + 1..] {
            [only] => only.expr.clone(),
            later => called(name, later.to_vec(), context)?.expr,
        };
        let key = keys[position].expr.clone();
        let stays = if name == "greatest" { key.gt_eq(best.clone()) } else { key.lt_eq(best.clone()) };
        branches.push((best.is_null().or(stays), value.expr.clone()));
    }
    Ok(case(branches, values[values.len() - 1].clone()))
}

pub(super) fn nullif(args: Vec<Value>, ty: &PgType, context: &Context) -> Result<Value> {
    let keys = comparable(args.clone(), ty, false)?;
    let ([first, _], [left, right]) = (args.as_slice(), keys.as_slice()) else {
        return Err(raise(Error::internal("nullif has two arguments")));
    };
    // DataFusion's function tells -0 from 0, which its `=` does not.
    let needs_operator = left.data_type().is_nested() || left.data_type().is_floating();
    if are_unchanged(&args, &keys) && left.data_type() == right.data_type() && !needs_operator {
        return registered("nullif", args, ty, context);
    }
    let null = Expr::Literal(ScalarValue::try_from(first.data_type())?, None);
    Ok(case(vec![(left.expr.clone().eq(right.expr.clone()), null)], first.clone()))
}

/// Whether the values are their own keys, so that DataFusion's function compares them correctly.
fn are_unchanged(values: &[Value], keys: &[Value]) -> bool {
    values.iter().zip(keys).all(|(value, key)| value.expr == key.expr)
}

fn case(branches: Vec<(Expr, Expr)>, otherwise: Value) -> Value {
    if branches.is_empty() {
        return otherwise;
    }
    let branches = branches.into_iter().map(|(when, then)| (Box::new(when), Box::new(then))).collect();
    let ty = otherwise.data_type().clone();
    Value::of_type(Expr::Case(Case::new(None, branches, Some(Box::new(otherwise.expr)))), ty)
}
