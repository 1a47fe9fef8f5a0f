//! Operators and casts of `money`: those of its cents.

use super::arithmetic::{divide, minus, plus, times};
use super::comparison::{own_text, read_as};
use super::operands::{Pair, Planned, is_unknown};
use crate::PgType;
use crate::functions::call;
use crate::functions::money::{CENTS, OF_CENTS};
use crate::functions::types::{Class, class};
use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr_fn::cast;
use sqlparser::ast::BinaryOperator;

/// `None`: it is no arithmetic that money has.
pub(super) fn plan(op: &BinaryOperator, pair: &Pair, schema: &DFSchema) -> Result<Option<Expr>> {
    let adds = matches!(op, BinaryOperator::Plus | BinaryOperator::Minus);
    let is_money =
        |expr: &Expr, ty: &DataType| class(ty) == Class::Text && own_text(expr, schema) == Some(PgType::Money);
    if !is_money(&pair.left, &pair.left_type) && !is_money(&pair.right, &pair.right_type) {
        return Ok(None);
    }
    // As a number, and whether it is money.
    let operand = |expr: &Expr, ty: &DataType| match class(ty) {
        _ if is_money(expr, ty) => Some((call(CENTS, vec![expr.clone()]), DataType::Int64, true)),
        _ if is_unknown(expr) && *op != BinaryOperator::Multiply => {
            Some((call(CENTS, vec![read_as(expr.clone(), &PgType::Money)]), DataType::Int64, true))
        }
        Class::Integer => Some((expr.clone(), ty.clone(), false)),
        Class::Float | Class::Numeric | Class::Unknown => {
            Some((read_as(expr.clone(), &PgType::Float8), DataType::Float64, false))
        }
        _ => None,
    };
    let (Some((left, left_type, left_is_money)), Some((right, right_type, right_is_money))) =
        (operand(&pair.left, &pair.left_type), operand(&pair.right, &pair.right_type))
    else {
        return Ok(None);
    };
    let (numbers, both) = (Pair { left, right, left_type, right_type }, left_is_money && right_is_money);
    let planned = match op {
        BinaryOperator::Plus if both => plus(numbers)?,
        BinaryOperator::Minus if both => minus(numbers)?,
        BinaryOperator::Multiply if !both => times(numbers)?,
        BinaryOperator::Divide if both => divide(numbers.both(DataType::Float64))?,
        BinaryOperator::Divide if left_is_money => divide(numbers)?,
        _ => return Ok(None),
    };
    let Planned::Expr(number) = planned else { return Ok(None) };
    Ok(Some(if both && !adds { number } else { call(OF_CENTS, vec![cast(number, DataType::Int64)]) }))
}
