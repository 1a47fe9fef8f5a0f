//! Lowers the operators of numbers and money, and the prefix operators.
//!
//! Integers and floats are computed by functions that check for overflow. A `numeric` is computed as an Arrow decimal where the
//! operands' types tell the result's scale and leave room for its digits, and otherwise value by value.

use super::registered::registered;
use crate::lower::casts::cast::reshape;
use crate::lower::context::Context;
use crate::lower::expression::folding::folded;
use crate::lower::value::Value;
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::binary::BinaryTypeCoercer;
use datafusion::logical_expr::{Expr, Operator, binary_expr};
use functions::numbers::money::{CENTS, OF_CENTS};
use functions::types::{NUMERIC, as_decimal};
use semantics::plans::TreeWalk;
use types::PgType;

/// `function` is the implementation that the signature names.
pub(super) fn prefix(function: &str, value: Value, ty: &PgType, context: &Context) -> Result<Value> {
    match function {
        "+" => Ok(value),
        // A multiplication leaves NaN its sign, which decides where it is sorted.
        "float_neg" => Value::call("float_mul", vec![value, reshape(Value::literal(-1.0_f64), &ty.arrow())?]),
        "numeric_neg" if *value.data_type() != NUMERIC => {
            let decimal = value.data_type().clone();
            Ok(Value::of_type(Expr::Negative(Box::new(value.expr)), decimal))
        }
        _ => registered(function, vec![value], ty, context),
    }
}

/// Both operands are numbers or money. `function` is the implementation that the signature names.
pub(super) fn binary(
    symbol: &str,
    function: &str,
    left: Operand,
    right: Operand,
    ty: &PgType,
    context: &Context,
) -> Result<Value> {
    if *left.ty == PgType::Money || *right.ty == PgType::Money {
        return money(function, left, right, ty);
    }
    if let PgType::Numeric(_) = ty {
        return numeric(symbol, function, left.value, right.value, context);
    }
    let (left, right, arrow) = (left.value, right.value, ty.arrow());
    let bits = match symbol {
        "&" => Operator::BitwiseAnd,
        "|" => Operator::BitwiseOr,
        "#" => Operator::BitwiseXor,
        "<<" => Operator::BitwiseShiftLeft,
        ">>" => Operator::BitwiseShiftRight,
        _ => return checked(function, reshape(left, &arrow)?, reshape(right, &arrow)?),
    };
    if *ty == PgType::Int2 && matches!(symbol, "<<" | ">>") {
        return smallint_shift(left, bits, right);
    }
    native(reshape(left, &arrow)?, bits, reshape(right, &arrow)?)
}

fn checked(function: &str, left: Value, right: Value) -> Result<Value> {
    match function {
        "int_add" | "float_add" => chained(function, left, right),
        _ => Value::call(function, vec![left, right]),
    }
}

fn native(left: Value, op: Operator, right: Value) -> Result<Value> {
    let result = BinaryTypeCoercer::new(left.data_type(), &op, right.data_type()).get_result_type()?;
    Ok(Value::of_type(binary_expr(left.expr, op, right.expr), result))
}

/// PostgreSQL shifts a `smallint` as an `integer`, and keeps the low 16 bits.
fn smallint_shift(value: Value, op: Operator, count: Value) -> Result<Value> {
    let shifted = native(reshape(value, &DataType::Int32)?, op, count)?;
    let high = native(shifted, Operator::BitwiseShiftLeft, Value::literal(16_i32))?;
    reshape(native(high, Operator::BitwiseShiftRight, Value::literal(16_i32))?, &DataType::Int16)
}

fn numeric(symbol: &str, function: &str, left: Value, right: Value, context: &Context) -> Result<Value> {
    if let (Some(left_type), Some(right_type)) = (as_decimal(left.data_type()), as_decimal(right.data_type()))
        && let Some(op) = decimal_operator(symbol, &left_type, &right_type)
    {
        // DataFusion would replace `x * 0` and `x % 1` with a zero that has the scale of only one operand.
        let loses_scale = match op {
            Operator::Multiply => {
                [&left, &right].iter().any(|factor| may_fold_to(factor, ScalarValue::new_zero, context))
            }
            Operator::Modulo => may_fold_to(&right, ScalarValue::new_one, context),
            _ => false,
        };
        // The columns that a continuous aggregate stores depend on the operator.
        if loses_scale && !context.defines_aggregate() {
            let decimal = BinaryTypeCoercer::new(&left_type, &op, &right_type).get_result_type()?;
            return reshape(Value::call(function, vec![left, right])?, &decimal);
        }
        return native(reshape(left, &left_type)?, op, reshape(right, &right_type)?);
    }
    Value::call(function, vec![left, right])
}

/// Whether the value may become the constant that `number` returns for its type. A parameter may become any constant.
fn may_fold_to(value: &Value, number: fn(&DataType) -> Result<ScalarValue>, context: &Context) -> bool {
    let reads_rows = value.expr.exists(|part| {
        Ok(matches!(
            part,
            Expr::Column(_)
                | Expr::OuterReferenceColumn(..)
                | Expr::ScalarSubquery(_)
                | Expr::Exists(_)
                | Expr::InSubquery(_)
                | Expr::SetComparison(_)
        ))
    });
    if reads_rows.unwrap_or(true) {
        return false;
    }
    match folded(value.expr.clone(), context) {
        Ok(Some(constant)) => number(&constant.data_type()).is_ok_and(|number| number == constant),
        _ => true,
    }
}

/// Arrow's operator, if a decimal holds its every result with PostgreSQL's scale.
fn decimal_operator(symbol: &str, left: &DataType, right: &DataType) -> Option<Operator> {
    let digits_and_scale = |ty: &DataType| match ty {
        DataType::Decimal128(digits, scale) => Some((i32::from(*digits), i32::from(*scale))),
        _ => None,
    };
    let ((left_digits, left_scale), (right_digits, right_scale)) = (digits_and_scale(left)?, digits_and_scale(right)?);
    let common_digits = (left_digits - left_scale).max(right_digits - right_scale) + left_scale.max(right_scale);
    let (op, digits) = match symbol {
        "+" => (Operator::Plus, common_digits + 1),
        "-" => (Operator::Minus, common_digits + 1),
        "*" => (Operator::Multiply, left_digits + right_digits + 1),
        "%" => (Operator::Modulo, common_digits),
        _ => return None,
    };
    (digits <= i32::from(DECIMAL128_MAX_PRECISION)).then_some(op)
}

/// Money is computed in cents. A result that is a float is rounded.
fn money(function: &str, left: Operand, right: Operand, ty: &PgType) -> Result<Value> {
    let arrow = if function.starts_with("float") { DataType::Float64 } else { DataType::Int64 };
    let number = |operand: Operand| match operand.ty {
        PgType::Money => reshape(Value::call(CENTS, vec![operand.value])?, &arrow),
        _ => reshape(operand.value, &arrow),
    };
    let result = Value::call(function, vec![number(left)?, number(right)?])?;
    match ty {
        PgType::Money => Value::call(OF_CENTS, vec![reshape(result, &DataType::Int64)?]),
        _ => Ok(result),
    }
}

/// A lowered operand, and the type that the binder gave it.
pub(super) struct Operand<'a> {
    pub value: Value,
    pub ty: &'a PgType,
}

/// A call of a function that takes any number of operands. If `left` is such a call, `right` joins it, so that a long chain does
/// not become a deep expression.
pub(super) fn chained(function: &str, mut left: Value, right: Value) -> Result<Value> {
    if left.data_type() == right.data_type()
        && let Expr::ScalarFunction(call) = &mut left.expr
        && call.name() == function
    {
        call.args.push(right.expr);
        return Ok(left);
    }
    Value::call(function, vec![left, right])
}
