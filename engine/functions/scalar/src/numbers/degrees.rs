//! Trigonometry in degrees. Angles are folded into the first quadrant before they become radians, so that `sind(30)` is
//! 0.5 and `cosd(90)` is 0 exactly.

use crate::raise;
use crate::scalar::{Call, Function};
use crate::types::FLOAT8;
use arrow::array::{ArrayRef, AsArray, Float64Array};
use arrow::compute::binary;
use arrow::datatypes::Float64Type;
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::sync::Arc;

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed("sind", [FLOAT8], FLOAT8, |call| each(call, f64::MAX, sine)),
        Function::fixed("cosd", [FLOAT8], FLOAT8, |call| each(call, f64::MAX, cosine)),
        Function::fixed("tand", [FLOAT8], FLOAT8, |call| each(call, f64::MAX, |x| sine(x) / cosine(x) + 0.0)),
        Function::fixed("cotd", [FLOAT8], FLOAT8, |call| each(call, f64::MAX, |x| cosine(x) / sine(x) + 0.0)),
        Function::fixed("asind", [FLOAT8], FLOAT8, |call| each(call, 1.0, arc_sine)),
        Function::fixed("acosd", [FLOAT8], FLOAT8, |call| each(call, 1.0, arc_cosine)),
        Function::fixed("atand", [FLOAT8], FLOAT8, |call| each(call, f64::INFINITY, |x| x.atan().to_degrees())),
        Function::fixed("atan2d", [FLOAT8, FLOAT8], FLOAT8, of_two),
    ]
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
