//! `asinh` and `acosh`. Rust's own methods overflow for large arguments, and `acosh` loses digits near 1. So each range of arguments
//! has its own form of `ln(x + sqrt(x² ± 1))`.

use crate::raise;
use crate::scalar::{Call, Function};
use crate::types::FLOAT8;
use arrow::array::{ArrayRef, AsArray, Float64Array};
use arrow::datatypes::Float64Type;
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::f64::consts::LN_2;
use std::sync::Arc;

/// Above 2^28, adding 1 does not change a square.
const LARGE: f64 = 268_435_456.0;

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed("asinh", [FLOAT8], FLOAT8, |call| each(call, f64::NEG_INFINITY, area_sine)),
        Function::fixed("acosh", [FLOAT8], FLOAT8, |call| each(call, 1.0, area_cosine)),
    ]
}

fn each(call: &Call, argument_min: f64, function: fn(f64) -> f64) -> Result<ArrayRef> {
    let checked = |value: f64| match value < argument_min {
        true => Err(raise(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "input is out of range"))),
        false => Ok(function(value)),
    };
    let results: Float64Array = call.array(0)?.as_primitive::<Float64Type>().try_unary(checked)?;
    Ok(Arc::new(results))
}

fn area_sine(value: f64) -> f64 {
    let area = match value.abs() {
        x if x > LARGE => x.ln() + LN_2,
        x if x > 2.0 => (2.0 * x + 1.0 / (x + (x * x + 1.0).sqrt())).ln(),
        x => (x + x * x / (1.0 + (x * x + 1.0).sqrt())).ln_1p(),
    };
    area.copysign(value)
}

fn area_cosine(value: f64) -> f64 {
    match value {
        x if x > LARGE => x.ln() + LN_2,
        x if x > 2.0 => (2.0 * x - 1.0 / (x + (x * x - 1.0).sqrt())).ln(),
        x => {
            let excess = x - 1.0;
            (excess + (2.0 * excess + excess * excess).sqrt()).ln_1p()
        }
    }
}
