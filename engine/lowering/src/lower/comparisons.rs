//! Lowers comparisons and IN lists.
//!
//! Where Arrow does not compare a type as PostgreSQL does, keys are compared in place of the values. A column stays bare
//! whenever the constants beside it fit its type, because scans, chunk exclusion and the plan cache recognize only that.

use super::Context;
use super::casts::reshape;
use super::scalar::{alike, expression};
use super::value::Value;
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, Operator, binary_expr, lit};
use functions::call;
use functions::cast::convert_scalar;
use functions::comparison::{Key, NUMERIC_KEY};
use functions::identity::IDENTITY;
use functions::types::{NUMERIC, as_decimal, is_exact};
use semantics::rules::numerics::common_decimal;
use tree::{Comparison, ExprKind};
use types::numeric::Numbers;
use types::{PgType, Zone};

pub(super) fn compare(left: &tree::Expr, op: Comparison, right: &tree::Expr, context: &Context) -> Result<Value> {
    let (left, mut right) = operands(left, [right], is_ordering(op), context)?;
    Ok(compared(left, op, right.remove(0)))
}

/// Compares two results of [`comparable`].
pub(super) fn compared(left: Expr, op: Comparison, right: Expr) -> Value {
    // DataFusion takes equal expressions for interchangeable, and would put a column into itself again and again.
    let is_circular = op == Comparison::Eq && (is_computed_from(&left, &right) || is_computed_from(&right, &left));
    let op = match op {
        Comparison::Eq => Operator::Eq,
        Comparison::NotEq => Operator::NotEq,
        Comparison::Lt => Operator::Lt,
        Comparison::LtEq => Operator::LtEq,
        Comparison::Gt => Operator::Gt,
        Comparison::GtEq => Operator::GtEq,
        Comparison::Distinct => Operator::IsDistinctFrom,
        Comparison::NotDistinct => Operator::IsNotDistinctFrom,
    };
    let comparison = binary_expr(left, op, right);
    Value::condition(if is_circular { call(IDENTITY, vec![comparison]) } else { comparison })
}

fn is_computed_from(whole: &Expr, part: &Expr) -> bool {
    matches!(part, Expr::Column(column) if part != whole && whole.column_refs().contains(column))
}

pub(super) fn is_ordering(op: Comparison) -> bool {
    matches!(op, Comparison::Lt | Comparison::LtEq | Comparison::Gt | Comparison::GtEq)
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

/// Brings values of the type `ty` to one Arrow type, and replaces them by keys where Arrow would compare them differently.
/// Unless they are `ordered`, the results may only be tested for equality. Numbers may be held in a narrower type than `ty`.
pub(super) fn comparable(values: Vec<Value>, ty: &PgType, ordered: bool) -> Result<Vec<Value>> {
    let is_number = matches!(ty, PgType::Int2 | PgType::Int4 | PgType::Int8 | PgType::Float8 | PgType::Numeric(_));
    if is_number && let Some(narrowed) = in_computed_type(&values) {
        return Ok(narrowed);
    }
    let keys = |values: Vec<Value>, key: &str, extra: Option<ScalarValue>| {
        let keyed =
            |value: Value| Value::call(key, [value].into_iter().chain(extra.clone().map(Value::literal)).collect());
        values.into_iter().map(keyed).collect()
    };
    match ty {
        PgType::Numeric(_) => match decimal_for(&values) {
            Some(decimal) => values.into_iter().map(|value| reshape(value, &decimal)).collect(),
            None => keys(values, NUMERIC_KEY, None),
        },
        // With any length, values lose their trailing blanks, and a `character(n)` column stays bare.
        PgType::Bpchar(_) => alike(values, &PgType::Bpchar(Some(1))),
        _ => match Key::for_order(ty).filter(|key| ordered || !key.orders_only) {
            Some(key) => keys(values, key.function, key.type_argument(ty)),
            None => alike(values, ty),
        },
    }
}

/// The numbers with their literals in the one type of all the others, if no literal changes its value by that.
fn in_computed_type(values: &[Value]) -> Option<Vec<Value>> {
    let mut computed = values.iter().filter(|value| value.as_literal().is_none()).map(Value::data_type);
    let ty = computed.next().filter(|ty| as_decimal(ty).is_some() || **ty == DataType::Float32)?;
    if computed.any(|other| other != ty) || values.iter().all(|value| value.data_type() == ty) {
        return None;
    }
    let narrowed = |value: &Value| match value.as_literal() {
        Some(literal) => exactly(literal, ty).map(Value::literal),
        None => Some(value.clone()),
    };
    values.iter().map(narrowed).collect()
}

/// The same number in another type.
fn exactly(number: &ScalarValue, ty: &DataType) -> Option<ScalarValue> {
    match number {
        _ if number.data_type() == *ty => Some(number.clone()),
        _ if number.is_null() => ScalarValue::try_from(ty).ok(),
        ScalarValue::Float64(Some(double)) if *ty == DataType::Float32 => {
            let single = *double as f32;
            (f64::from(single) == *double).then(|| single.into())
        }
        _ if is_exact(&number.data_type()) && is_exact(ty) => {
            let converted = convert_scalar(number, ty, Zone::UTC, 0).ok()?;
            let key = |number: &ScalarValue| {
                let mut key = Vec::new();
                Numbers::new(&number.to_array().ok()?).ok()?.get(0).ok()??.trimmed().write_key(&mut key);
                Some(key)
            };
            (key(number)? == key(&converted)?).then_some(converted)
        }
        _ => None,
    }
}

/// A decimal type that holds all these exact numbers.
fn decimal_for(values: &[Value]) -> Option<DataType> {
    let mut types = values.iter().filter(|value| !value.is_null_literal()).map(Value::data_type);
    let first = types.next().filter(|ty| **ty != NUMERIC).and_then(as_decimal)?;
    types.try_fold(first, |common, ty| common_decimal(&common, &as_decimal(ty)?))
}
