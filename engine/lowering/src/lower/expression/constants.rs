//! Lowers constants and parameters.

use crate::lower::value::Value;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::Placeholder;
use functions::raise;
use functions::scalar_value::parse_scalar;
use functions::types::{NUMERIC, is_plain_text};
use std::sync::Arc;
use tree::Constant;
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
