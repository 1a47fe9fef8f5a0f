//! Which form a `numeric` has in a plan. Decimals hold those whose scale the types tell: columns of `numeric(p,s)`, literals,
//! and their sums, differences and products. All others, and columns without limits, are numerics that know their scale value
//! by value (`types::numeric`); to compare them takes [`numeric_key`].

use super::operands::{give_type, is_unknown};
use crate::functions::call;
use crate::functions::cast::cast_call;
use crate::functions::types::{Class, NUMERIC, as_decimal, class, is_exact};
use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::Cast;
use datafusion::logical_expr::expr_fn::cast;
use datafusion::logical_expr::{Expr, ExprSchemable, Operator};
use types::numeric;
use types::numeric::Numeric;

/// An unknown operand as a `numeric`, and the type that it has then: a literal keeps the digits that were written.
pub fn numeric_operand(expr: Expr) -> (Expr, DataType) {
    if let Expr::Literal(ScalarValue::Utf8(Some(text)), _) = &expr
        && let Ok(value) = Numeric::parse(text)
        && let Some((digits, precision, scale)) = numeric::as_decimal(&value)
    {
        let literal = ScalarValue::Decimal128(Some(digits), precision, scale);
        return (Expr::Literal(literal, None), DataType::Decimal128(precision, scale));
    }
    match expr {
        Expr::Placeholder(_) => (give_type(expr, &NUMERIC), NUMERIC),
        expr => (cast(expr, NUMERIC), NUMERIC),
    }
}

/// How an operator of exact numbers is computed.
pub enum Arithmetic {
    /// Over decimals of these types: the result's scale is known, and there is room for its digits.
    Decimal(DataType, DataType),
    /// By this function, value by value.
    Numeric(&'static str),
}

pub fn arithmetic(op: Operator, left: &DataType, right: &DataType) -> Arithmetic {
    if let (Some(left), Some(right)) = (as_decimal(left), as_decimal(right))
        && let Some(digits) = common_digits(&left, &right)
        && let (DataType::Decimal128(left_digits, _), DataType::Decimal128(right_digits, _)) = (&left, &right)
        && match op {
            Operator::Plus | Operator::Minus => digits < 38,
            Operator::Multiply => left_digits + right_digits < 38,
            Operator::Modulo => true,
            _ => false,
        }
    {
        return Arithmetic::Decimal(left, right);
    }
    Arithmetic::Numeric(match op {
        Operator::Plus => "numeric_add",
        Operator::Minus => "numeric_sub",
        Operator::Multiply => "numeric_mul",
        Operator::Modulo => "numeric_mod",
        _ => "numeric_div",
    })
}

/// Digits of a decimal type that holds all values of both; `None` when there is none.
fn common_digits(left: &DataType, right: &DataType) -> Option<u8> {
    let (DataType::Decimal128(left, left_scale), DataType::Decimal128(right, right_scale)) = (left, right) else {
        return None;
    };
    let whole = |digits: u8, scale: i8| i32::from(digits) - i32::from(scale);
    let digits = whole(*left, *left_scale).max(whole(*right, *right_scale)) + i32::from(*left_scale.max(right_scale));
    u8::try_from(digits).ok().filter(|digits| *digits <= 38)
}

/// Can exact numbers of these types be compared as Arrow has them?
pub fn comparable(types: &[&DataType]) -> bool {
    let decimals = types.iter().map(|ty| as_decimal(ty)).collect::<Option<Vec<_>>>();
    decimals.is_some_and(|types| {
        types.iter().enumerate().all(|(n, left)| types[n..].iter().all(|right| common_digits(left, right).is_some()))
    })
}

/// The function that `numeric_key` calls.
pub const NUMERIC_KEY: &str = "trim_scale";

/// A numeric as bytes that are equal where values are.
pub fn numeric_key(expr: Expr) -> Expr {
    match &expr {
        Expr::ScalarFunction(call) if call.func.name() == NUMERIC_KEY => expr,
        _ => call(NUMERIC_KEY, vec![expr]),
    }
}

/// A constant that was cast to `numeric` is compared with its own digits.
pub fn constant_number(expr: Expr, ty: DataType) -> (Expr, DataType) {
    match expr {
        Expr::Cast(Cast { expr: inner, .. }) if ty == NUMERIC && matches!(*inner, Expr::Literal(..)) => match *inner {
            Expr::Literal(ref value, _) if is_exact(&value.data_type()) => {
                let ty = value.data_type();
                (*inner, ty)
            }
            inner if is_unknown(&inner) => numeric_operand(inner),
            inner => (cast(inner, NUMERIC), NUMERIC),
        },
        expr => (expr, ty),
    }
}

/// What expressions that get one type are for.
#[derive(Clone, Copy, PartialEq)]
pub enum Purpose {
    /// One of them is the result, with the digits that it has.
    Value,
    Comparison,
}

/// Exact numbers of different types in one form; other expressions stay as they are.
pub fn united(exprs: Vec<Expr>, purpose: Purpose, schema: &DFSchema) -> Vec<Expr> {
    let is_null = |expr: &Expr| matches!(expr, Expr::Literal(value, _) if value.is_null());
    let known = |expr: &Expr| if is_unknown(expr) { None } else { expr.get_type(schema).ok() };
    let types = exprs.iter().filter_map(known).collect::<Vec<_>>();
    if !types.iter().all(is_exact) || !types.iter().any(|ty| class(ty) == Class::Numeric) {
        return exprs;
    }
    let typed = |expr: Expr| match known(&expr) {
        _ if is_null(&expr) => (expr, None),
        Some(ty) => (expr, Some(ty)),
        None => {
            let (expr, ty) = numeric_operand(expr);
            (expr, Some(ty))
        }
    };
    let typed = exprs.into_iter().map(typed).collect::<Vec<_>>();
    let types = typed.iter().filter_map(|(_, ty)| ty.as_ref()).collect::<Vec<_>>();
    let fits = match purpose {
        Purpose::Value => types.windows(2).all(|pair| pair[0] == pair[1]),
        Purpose::Comparison => comparable(&types),
    };
    let convert = |(expr, ty): (Expr, Option<DataType>)| match ty {
        None if !fits && purpose == Purpose::Value => Expr::Literal(ScalarValue::BinaryView(None), None),
        Some(_) if fits => expr,
        Some(_) if purpose == Purpose::Comparison => numeric_key(expr),
        Some(ty) if ty != NUMERIC => cast_call(expr.clone(), &NUMERIC).unwrap_or(expr),
        _ => expr,
    };
    typed.into_iter().map(convert).collect()
}

/// The arguments of a function that wants computed numerics as something else, or something else as computed numerics:
/// DataFusion knows no such cast. `None` when there is nothing to do.
pub fn numeric_arguments(
    args: &[Expr],
    schema: &DFSchema,
    wanted: impl Fn(&[DataType]) -> Result<Vec<DataType>>,
) -> Option<Vec<Expr>> {
    let types = args.iter().map(|arg| arg.get_type(schema).ok()).collect::<Option<Vec<_>>>()?;
    if !types.iter().any(|ty| matches!(class(ty), Class::Integer | Class::Numeric | Class::Float)) {
        return None;
    }
    let wanted = wanted(&types).ok()?;
    let crossing = |(from, to): (&DataType, &DataType)| from != to && (*from == NUMERIC || *to == NUMERIC);
    if wanted.len() != types.len() || !types.iter().zip(&wanted).any(crossing) {
        return None;
    }
    let converted = args.iter().zip(types.iter().zip(&wanted)).map(|(arg, (from, to))| match crossing((from, to)) {
        true => cast_call(arg.clone(), to).unwrap_or_else(|| arg.clone()),
        false => arg.clone(),
    });
    Some(converted.collect())
}
