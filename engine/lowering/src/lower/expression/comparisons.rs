//! Lowers comparisons and IN lists.

use super::scalar::expression;
use crate::lower::casts::common_type::comparable;
use crate::lower::conditions::{compared, is_ordering};
use crate::lower::context::Context;
use crate::lower::value::Value;
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, lit};
use tree::{Comparison, ExprKind};
use types::PgType;

pub(super) fn compare(left: &tree::Expr, op: Comparison, right: &tree::Expr, context: &Context) -> Result<Value> {
    let (left, mut right) = operands(left, [right], is_ordering(op), context)?;
    Ok(compared(left, op, right.remove(0)))
}

pub(super) fn in_list(value: &tree::Expr, items: &[tree::Expr], negated: bool, context: &Context) -> Result<Value> {
    let (value, items) = operands(value, items, false, context)?;
    Ok(Value::condition(if items.is_empty() { lit(negated) } else { value.in_list(items, negated) }))
}

/// Lowers a value and the expressions that it is compared with, all of one type, to what Arrow can compare.
pub(super) fn operands<'a>(
    value: &'a tree::Expr,
    others: impl IntoIterator<Item = &'a tree::Expr>,
    ordered: bool,
    context: &Context,
) -> Result<(Expr, Vec<Expr>)> {
    let (exprs, ty) = (std::iter::once(value).chain(others), &value.ty);
    let values = exprs.map(|expr| expression(before_widening(expr), context)).collect::<Result<_>>()?;
    let mut exprs: Vec<Expr> = comparable(values, ty, ordered)?.into_iter().map(Value::untagged).collect();
    Ok((exprs.remove(0), exprs))
}

/// The expression below casts that change no number.
fn before_widening(mut expr: &tree::Expr) -> &tree::Expr {
    use PgType::{Float4, Float8, Int2, Int4, Int8, Numeric};
    while let ExprKind::Cast(inner, _) = &expr.kind
        && let (Int2, Int4) | (Int2 | Int4, Int8) | (Int2 | Int4 | Int8 | Numeric(_), Numeric(None)) | (Float4, Float8) =
            (&inner.ty, &expr.ty)
    {
        expr = inner;
    }
    expr
}
