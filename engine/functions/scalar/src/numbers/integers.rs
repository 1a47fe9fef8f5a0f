//! Integers beside `+`, `-` and `*`: each result is of its arguments' own width, and what does not fit is an error.

use super::arithmetic::{checked, datum, division_by_zero, integers, out_of_range};
use crate::raise;
use crate::scalar::{Call, Function, Overload};
use crate::types::{Class, class, wider_integer};
use arrow::array::{ArrayRef, ArrowPrimitiveType, AsArray};
use arrow::compute::kernels::numeric;
use arrow::datatypes::{DataType, Int16Type, Int32Type, Int64Type};
use arrow::error::ArrowError;
use datafusion::common::Result;
use std::sync::Arc;

pub fn functions() -> Vec<Function> {
    vec![
        Function::new("int_neg", one, negative),
        Function::new("int_not", one, not),
        Function::new("int_div", integers, |call| checked(call, numeric::div)).operator("/"),
        Function::new("int_mod", integers, remainder).operator("%"),
        Function::new("gcd", integers, |call| combine(call, |a, b| Some(gcd(a, b)))),
        Function::new("lcm", integers, |call| combine(call, lcm)),
    ]
}

fn one(types: &[DataType]) -> Option<Overload> {
    let [ty] = types else { return None };
    let ty = (class(ty) == Class::Integer).then(|| wider_integer(ty, ty))?;
    Some(Overload::new([ty.clone()], ty))
}

/// The least value has no opposite.
fn negative(call: &Call) -> Result<ArrayRef> {
    numeric::neg(call.array(0)?.as_ref()).map_err(|error| match error {
        ArrowError::ArithmeticOverflow(_) => raise(out_of_range(call.result)),
        other => other.into(),
    })
}

fn not(call: &Call) -> Result<ArrayRef> {
    let values = call.array(0)?;
    Ok(match call.result {
        DataType::Int16 => Arc::new(values.as_primitive::<Int16Type>().unary::<_, Int16Type>(|value| !value)),
        DataType::Int32 => Arc::new(values.as_primitive::<Int32Type>().unary::<_, Int32Type>(|value| !value)),
        _ => Arc::new(values.as_primitive::<Int64Type>().unary::<_, Int64Type>(|value| !value)),
    })
}

fn remainder(call: &Call) -> Result<ArrayRef> {
    let (left, right) = (datum(&call.args[0])?, datum(&call.args[1])?);
    match numeric::rem(left.as_ref(), right.as_ref()) {
        Ok(rest) => Ok(rest),
        Err(ArrowError::DivideByZero) => Err(raise(division_by_zero())),
        // Of the least value and -1, for which a processor has no quotient.
        Err(ArrowError::ArithmeticOverflow(_)) => combine(call, |a, b| Some(a % b)),
        Err(other) => Err(other.into()),
    }
}

/// Computed with room to spare, and brought back where it fits.
fn combine(call: &Call, function: fn(i128, i128) -> Option<i128>) -> Result<ArrayRef> {
    fn typed<T: ArrowPrimitiveType>(call: &Call, function: fn(i128, i128) -> Option<i128>) -> Result<ArrayRef>
    where
        T::Native: Into<i128> + TryFrom<i128>,
    {
        let narrow = |left: T::Native, right: T::Native| T::Native::try_from(function(left.into(), right.into())?).ok();
        call.checked_pairs::<T, T, T>(narrow, || out_of_range(call.result))
    }
    match call.result {
        DataType::Int16 => typed::<Int16Type>(call, function),
        DataType::Int32 => typed::<Int32Type>(call, function),
        _ => typed::<Int64Type>(call, function),
    }
}

fn gcd(mut a: i128, mut b: i128) -> i128 {
    while b != 0 {
        (a, b) = (b, a % b);
    }
    a.abs()
}

fn lcm(a: i128, b: i128) -> Option<i128> {
    if a == 0 || b == 0 { Some(0) } else { (a / gcd(a, b)).checked_mul(b).map(i128::abs) }
}
