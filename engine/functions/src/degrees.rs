//! Trigonometry in degrees. Angles are folded into the first quadrant before they become radians, so that `sind(30)` is
//! 0.5 and `cosd(90)` is 0 exactly.

use super::scalar::{Call, Function, Overload, raise};
use super::types::{Class, class};
use arrow::array::{ArrayRef, AsArray, Float64Array};
use arrow::compute::binary;
use arrow::datatypes::{DataType, Float64Type};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use proto::{Error, SqlState};
use std::sync::Arc;

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        Function::new("sind", floats::<1>, |call| each(call, f64::MAX, sine)).udf(),
        Function::new("cosd", floats::<1>, |call| each(call, f64::MAX, cosine)).udf(),
        Function::new("tand", floats::<1>, |call| each(call, f64::MAX, |x| sine(x) / cosine(x) + 0.0)).udf(),
        Function::new("cotd", floats::<1>, |call| each(call, f64::MAX, |x| cosine(x) / sine(x) + 0.0)).udf(),
        Function::new("asind", floats::<1>, |call| each(call, 1.0, arc_sine)).udf(),
        Function::new("acosd", floats::<1>, |call| each(call, 1.0, arc_cosine)).udf(),
        Function::new("atand", floats::<1>, |call| each(call, f64::INFINITY, |x| x.atan().to_degrees())).udf(),
        Function::new("atan2d", floats::<2>, of_two).udf(),
    ]
}

fn floats<const N: usize>(types: &[DataType]) -> Option<Overload> {
    let is_number = |ty| matches!(class(ty), Class::Integer | Class::Numeric | Class::Float | Class::Unknown);
    (types.len() == N && types.iter().all(is_number))
        .then(|| Overload::new(vec![DataType::Float64; N], DataType::Float64))
}

/// `reach`: how far from zero an argument may be.
fn each(call: &Call, reach: f64, function: fn(f64) -> f64) -> Result<ArrayRef> {
    let checked = |value: f64| match value.abs() > reach {
        true => Err(raise(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "input is out of range"))),
        false => Ok(function(value)),
    };
    let results: Float64Array = call.array(0)?.as_primitive::<Float64Type>().try_unary(checked)?;
    Ok(Arc::new(results))
}

fn of_two(call: &Call) -> Result<ArrayRef> {
    let (y, x) = (call.array(0)?, call.array(1)?);
    let (y, x) = (y.as_primitive::<Float64Type>(), x.as_primitive::<Float64Type>());
    let results: Float64Array = binary(y, x, |y: f64, x: f64| y.atan2(x).to_degrees())?;
    Ok(Arc::new(results))
}

/// Of 0 to 90 degrees.
fn first_sine(angle: f64) -> f64 {
    match angle {
        30.0 => 0.5,
        ..=45.0 => angle.to_radians().sin(),
        _ => (90.0 - angle).to_radians().cos(),
    }
}

fn sine(angle: f64) -> f64 {
    let turn = angle.abs() % 360.0;
    let (sign, half) = if turn > 180.0 { (-1.0, turn - 180.0) } else { (1.0, turn) };
    sign * angle.signum() * first_sine(if half > 90.0 { 180.0 - half } else { half })
}

fn cosine(angle: f64) -> f64 {
    let turn = angle.abs() % 360.0;
    let half = if turn > 180.0 { 360.0 - turn } else { turn };
    if half > 90.0 { -first_sine(half - 90.0) } else { first_sine(90.0 - half) }
}

fn arc_sine(value: f64) -> f64 {
    if value.abs() == 0.5 { value * 60.0 } else { value.asin().to_degrees() }
}

fn arc_cosine(value: f64) -> f64 {
    if value.abs() == 0.5 { 90.0 - value * 60.0 } else { value.acos().to_degrees() }
}
