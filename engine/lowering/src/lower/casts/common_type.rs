//! Brings several values to one Arrow type, so that they can stand in one column or be compared.
//!
//! Where Arrow does not compare a type as PostgreSQL does, keys are compared in place of the values. A column stays bare
//! whenever the constants beside it fit its type, because scans, chunk exclusion and the plan cache recognize only that.

use super::cast::reshape;
use crate::lower::value::{Value, holds};
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use functions::casts::cast::convert_scalar;
use functions::keys::comparison::{Key, NUMERIC_KEY};
use functions::types::{Class, NUMERIC, as_decimal, as_records, class, is_exact};
use semantics::numerics::common_decimal;
use types::numeric::Numbers;
use types::{PgType, Zone};

/// Brings values of the type `ty` to one Arrow type. Each numeric keeps its digits.
pub(crate) fn alike(values: Vec<Value>, ty: &PgType) -> Result<Vec<Value>> {
    let shared = shared_type(&values, ty).unwrap_or_else(|| ty.arrow());
    values.into_iter().map(|value| Ok(reshape(value, &shared)?.typed(ty))).collect()
}

/// An Arrow type that the values have already, or a decimal type of their one scale.
fn shared_type(values: &[Value], ty: &PgType) -> Option<DataType> {
    let mut types = values.iter().filter(|value| !value.is_null_literal()).map(Value::data_type);
    let first = types.next().filter(|first| holds(first, ty) && as_records(first).is_none())?;
    types.try_fold(first.clone(), |shared, other| match (&shared, other) {
        (DataType::Decimal128(digits, scale), DataType::Decimal128(more, same)) if scale == same => {
            Some(DataType::Decimal128(*digits.max(more), *scale))
        }
        _ if class(other) == Class::Unknown || shared == *other => Some(shared),
        _ => None,
    })
}

/// Brings values of the type `ty` to one Arrow type, and replaces them by keys where Arrow would compare them differently.
/// Unless they are `ordered`, the results may only be tested for equality. Numbers may be held in a narrower type than `ty`.
pub(crate) fn comparable(values: Vec<Value>, ty: &PgType, ordered: bool) -> Result<Vec<Value>> {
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
