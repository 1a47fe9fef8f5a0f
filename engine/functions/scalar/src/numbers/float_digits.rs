//! Casts of floats to numerics. PostgreSQL keeps 15 significant digits of a `double precision` and 6 of a `real`. If the result
//! is rounded next, as in `round(x::numeric, 2)` and `x::numeric(10, 2)`, both steps are taken at once.

use crate::raise;
use crate::scalar::kind::ScalarKind;
use crate::scalar::{Call, Function, Overload};
use crate::types::NUMERIC;
use arrow::array::{Array, ArrayRef, AsArray, Decimal128Array, Float64Array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, lit};
use proto::Error;
use std::sync::Arc;
use types::numeric::{Numeric, Word, computed, to_decimals};

/// `round(x::numeric, n)` for a float and a constant that is not negative.
pub const ROUND_FLOAT: &str = "round_float";

pub(super) fn function() -> Function {
    Function::new(ROUND_FLOAT, |types| (types.len() == 2).then(|| Overload::new(types, NUMERIC)), round)
}

/// Simplifies a call of `round`.
pub(super) fn fuse(args: &[Expr], context: &SimplifyContext) -> Result<Option<Expr>> {
    let (inner, places) = match args {
        [Expr::ScalarFunction(inner)] => (inner, 0),
        [Expr::ScalarFunction(inner), Expr::Literal(ScalarValue::Int32(Some(places @ 0..=18)), _)] => (inner, *places),
        _ => return Ok(None),
    };
    Ok(match (ScalarKind::of(&inner.func), &inner.args[..]) {
        (ScalarKind::CastNumeric, [value]) if context.get_data_type(value).is_ok_and(|ty| ty.is_floating()) => {
            Some(function().call(vec![value.clone(), lit(places)]))
        }
        _ => None,
    })
}

/// How many digits of a float a cast keeps.
pub fn significant_digits(ty: &DataType) -> u16 {
    if *ty == DataType::Float32 { 6 } else { 15 }
}

/// The floats in double precision, and how many of their digits count.
fn doubles(floats: &ArrayRef) -> Result<(Float64Array, u16)> {
    let significant = significant_digits(floats.data_type());
    Ok((cast(floats, &DataType::Float64)?.as_primitive::<Float64Type>().clone(), significant))
}

fn round(call: &Call) -> Result<ArrayRef> {
    let Some(&ScalarValue::Int32(Some(places @ 0..=18))) = call.scalar(1) else {
        return Err(raise(Error::internal("round_float needs a constant number of places")));
    };
    let ((floats, significant), scale) = (doubles(&call.array(0)?)?, places as u16);
    let values: &[f64] = floats.values();
    let quick = move |row: usize| Some((i128::from(Word::rounded_float(values[row], significant, scale)?), scale));
    let general = |row: usize| Numeric::from_float(values[row], significant).round(places);
    computed(values.len(), floats.nulls().cloned(), quick, general).map_err(raise)
}

pub(crate) fn to_numeric(floats: &ArrayRef) -> Result<ArrayRef> {
    let (floats, significant) = doubles(floats)?;
    let quick = |row| Word::from_float(floats.value(row), significant).map(Word::scaled);
    let general = |row| Ok(Numeric::from_float(floats.value(row), significant));
    computed(floats.len(), floats.nulls().cloned(), quick, general).map_err(raise)
}

/// To a `numeric(p,s)`.
pub(crate) fn to_decimal(floats: &ArrayRef, ty: &DataType) -> Result<ArrayRef> {
    if let DataType::Decimal128(precision, scale @ 0..) = *ty {
        let ((floats, significant), bound) = (doubles(floats)?, 10_u64.saturating_pow(precision.into()));
        let digits: Result<Decimal128Array, ()> =
            floats.try_unary(move |value| match Word::rounded_float(value, significant, scale as u16) {
                Some(digits) if digits.unsigned_abs() < bound => Ok(i128::from(digits)),
                _ => Word::from_float(value, significant).and_then(|word| word.limited(precision, scale)).ok_or(()),
            });
        if let Ok(digits) = digits {
            return Ok(Arc::new(digits.with_data_type(ty.clone())));
        }
    }
    to_decimals(&to_numeric(floats)?, ty).map_err(raise)
}
