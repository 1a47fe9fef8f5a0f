//! Lowers the operators of `tree::signatures`, apart from comparisons. Most are calls of the function that their signature
//! names. `arithmetic` has those of numbers and money.

use super::arithmetic::{self, Operand, chained};
use super::array_calls;
use super::registered::registered;
use crate::lower::casts::cast::{cast, convert};
use crate::lower::context::Context;
use crate::lower::value::Value;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, Like};
use functions::arrays::access::FLATTEN;
use functions::keys::comparison::has_equality_key;
use functions::keys::nested_keys::ELEMENT_KEYS;
use functions::lists::innermost;
use functions::raise;
use functions::text::like_pattern::SHORT_PATTERN_BYTES_MAX;
use functions::types::{TIMESTAMP, described};
use proto::Error;
use tree::Coercion;
use types::PgType;

pub(crate) fn operator(call: &tree::Call, args: Vec<Value>, ty: &PgType, context: &Context) -> Result<Value> {
    let (symbol, function) = (call.function.name, call.function.implementation);
    let mut operands = args.into_iter().zip(&call.args).map(|(value, arg)| Operand { value, ty: arg.ty.unlimited() });
    let (left, right) = match (operands.next(), operands.next()) {
        (Some(left), Some(right)) if call.function.is_swapped => (right, left),
        (Some(left), Some(right)) => (left, right),
        (Some(operand), None) => return arithmetic::prefix(function, operand.value, ty, context),
        (None, _) => return Err(raise(Error::internal("an operator has no operand"))),
    };
    let value = match function {
        "power" => return registered(function, vec![left.value, right.value], ty, context),
        _ if is_number(left.ty) && is_number(right.ty) => {
            return arithmetic::binary(symbol, function, left, right, ty, context);
        }
        "text_concat" => chained(function, as_text(left, context)?, as_text(right, context)?)?,
        "array_concat" => array_calls::concatenated(vec![left.value, right.value], ty, context)?,
        "array_contains" | "array_overlaps" => Value::call(function, vec![elements(left)?, elements(right)?])?,
        "like" if *left.ty != PgType::Bytea => {
            let ignores_case = symbol.ends_with('*') || *left.ty == PgType::Citext;
            let folded = |text: Value| {
                if ignores_case { registered("lower", vec![text], &PgType::Text, context) } else { Ok(text) }
            };
            let (text, pattern) = (folded(padded(left))?.untagged(), folded(like_pattern(right.value)?)?.expr);
            let like = Like::new(symbol.starts_with('!'), Box::new(text), Box::new(pattern), None, false);
            return Ok(Value::condition(Expr::Like(like)));
        }
        "like" => Value::call("bytea_like", vec![left.value, right.value])?,
        "regexp_is_match" | "regexp_imatch" => Value::call(function, vec![padded(left), right.value])?,
        "time_add" | "time_sub" if *left.ty == PgType::Date => {
            Value::call(function, vec![convert(left.value, &TIMESTAMP, context)?, right.value])?
        }
        _ => registered(function, vec![left.value, right.value], ty, context)?,
    };
    Ok(if symbol.starts_with('!') { Value::condition(!value.expr) } else { value })
}

/// A pattern that may be long is checked before it is compiled.
fn like_pattern(pattern: Value) -> Result<Value> {
    let constant = pattern.expr.as_literal().and_then(|value| value.try_as_str()?);
    if constant.is_some_and(|text| text.len() <= SHORT_PATTERN_BYTES_MAX) {
        return Ok(pattern);
    }
    Value::call("like_pattern", vec![pattern])
}

fn is_number(ty: &PgType) -> bool {
    use PgType::{Float4, Float8, Int2, Int4, Int8, Money, Numeric};
    matches!(ty, Int2 | Int4 | Int8 | Float4 | Float8 | Numeric(_) | Money)
}

fn as_text(operand: Operand, context: &Context) -> Result<Value> {
    let text = cast(operand.value, operand.ty, &PgType::Text, Coercion::Explicit, context)?;
    convert(text, &DataType::Utf8, context)
}

/// A pattern sees the blanks of a `character(n)`, which are not stored.
fn padded(operand: Operand) -> Value {
    operand.value.with_blanks_of(operand.ty, &PgType::Bpchar(None))
}

/// All elements of an array in one dimension, as keys where Arrow would tell equal ones apart.
fn elements(Operand { mut value, ty }: Operand) -> Result<Value> {
    if innermost(value.data_type()).1 > 1 {
        value = Value::call(FLATTEN, vec![value])?;
    }
    match has_equality_key(ty) {
        true => Value::call(ELEMENT_KEYS, vec![value, Value::literal(described(ty.innermost().0))]),
        false => Ok(value),
    }
}
