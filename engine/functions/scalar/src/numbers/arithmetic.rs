//! Operators whose results differ from DataFusion's: checked integers and floats; those of numerics are `numeric`'s. The
//! planner of operators calls them in place of the plain ones.

use crate::columns::unsigned_nans;
use crate::options::shortcuts;
use crate::raise;
use crate::scalar::{Call, Function, Overload};
use crate::types::{Class, class, wider_integer};
use arrow::array::{Array, ArrayRef, AsArray, Datum};
use arrow::compute::kernels::numeric;
use arrow::datatypes::{DataType, Float32Type, Float64Type, Int32Type, Int64Type};
use arrow::error::ArrowError;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::ColumnarValue;
use kernels::Kernels;
use proto::{Error, Shortcut, SqlState};
use std::sync::Arc;

pub fn functions() -> Vec<Function> {
    vec![
        Function::new("int_add", integers, |call| integer(call, numeric::add, numeric::add_wrapping, u32::max))
            .operator("+")
            .chained(),
        Function::new("int_sub", integers, |call| integer(call, numeric::sub, numeric::sub_wrapping, u32::max))
            .operator("-"),
        Function::new("int_mul", integers, |call| {
            integer(call, numeric::mul, numeric::mul_wrapping, u32::saturating_add)
        })
        .operator("*"),
        Function::new("float_add", floats, |call| float(call, numeric::add, sum_verdict)).operator("+").chained(),
        Function::new("float_sub", floats, |call| float(call, numeric::sub, sum_verdict)).operator("-"),
        Function::new("float_mul", floats, |call| float(call, numeric::mul, product_verdict)).operator("*"),
        Function::new("float_div", floats, |call| float(call, numeric::div, quotient_verdict)).operator("/"),
    ]
}

pub fn out_of_range(ty: &DataType) -> Error {
    let name = match ty {
        DataType::Int16 => "smallint",
        DataType::Int32 => "integer",
        DataType::Int64 => "bigint",
        DataType::Decimal128(..) | DataType::BinaryView => {
            return Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format");
        }
        _ => return Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow"),
    };
    Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("{name} out of range"))
}

pub fn division_by_zero() -> Error {
    Error::new(SqlState::DIVISION_BY_ZERO, "division by zero")
}

pub(super) fn integers(types: &[DataType]) -> Option<Overload> {
    let [left, right] = types else { return None };
    let integer = |ty| matches!(class(ty), Class::Integer | Class::Unknown);
    if !integer(left) || !integer(right) {
        return None;
    }
    let ty = wider_integer(left, right);
    Some(Overload::new([ty.clone(), ty.clone()], ty))
}

/// Two of a kind stay; `real` beside anything wider is widened.
fn floats(types: &[DataType]) -> Option<Overload> {
    let ty = match types {
        [DataType::Float32, DataType::Float32] => DataType::Float32,
        [_, _] => DataType::Float64,
        _ => return None,
    };
    Some(Overload::new([ty.clone(), ty.clone()], ty))
}

/// An argument as an arrow kernel takes it, without spreading a constant over rows.
pub fn datum(value: &ColumnarValue) -> Result<Box<dyn Datum>> {
    Ok(match value {
        ColumnarValue::Array(array) => Box::new(Arc::clone(array)),
        ColumnarValue::Scalar(scalar) => Box::new(scalar.to_scalar()?),
    })
}

/// Checks each row only if the operands are large enough to overflow. From their magnitudes, `bits` gives the result's but for one.
fn integer(call: &Call, checking: Kernel, wrapping: Kernel, bits: fn(u32, u32) -> u32) -> Result<ArrayRef> {
    let magnitude = |value: &ColumnarValue| match value {
        ColumnarValue::Scalar(ScalarValue::Int32(value)) => Some(Kernels::SCALAR.magnitude_i32(value.as_slice())),
        ColumnarValue::Scalar(ScalarValue::Int64(value)) => Some(Kernels::SCALAR.magnitude_i64(value.as_slice())),
        ColumnarValue::Scalar(_) => None,
        ColumnarValue::Array(values) => Some(match values.as_primitive_opt::<Int32Type>() {
            Some(values) => Kernels::best().magnitude_i32(values.values()),
            None => Kernels::best().magnitude_i64(values.as_primitive_opt::<Int64Type>()?.values()),
        }),
    };
    let bits_max = if *call.result == DataType::Int64 { 63 } else { 31 };
    let fits = magnitude(&call.args[0]).zip(magnitude(&call.args[1])).is_some_and(|(a, b)| bits(a, b) < bits_max);
    checked(call, if shortcuts(call.config).takes(Shortcut::OwnExpressions, fits) { wrapping } else { checking })
}

pub(super) fn checked(call: &Call, kernel: Kernel) -> Result<ArrayRef> {
    let (left, right) = (datum(&call.args[0])?, datum(&call.args[1])?);
    kernel(left.as_ref(), right.as_ref()).map_err(|error| match error {
        ArrowError::DivideByZero => raise(division_by_zero()),
        ArrowError::ArithmeticOverflow(_) => raise(out_of_range(call.result)),
        other => other.into(),
    })
}

type Kernel = fn(&dyn Datum, &dyn Datum) -> Result<ArrayRef, ArrowError>;

/// A kernel that follows IEEE 754, and then PostgreSQL's verdict on `(left, right, result)`.
fn float(call: &Call, kernel: Kernel, verdict: fn(f64, f64, f64) -> Result<(), Error>) -> Result<ArrayRef> {
    let (left, right) = (datum(&call.args[0])?, datum(&call.args[1])?);
    let result = kernel(left.as_ref(), right.as_ref())?;
    // A zero is no underflow if it is a sum, or if an operand is zero there.
    let is_explained = |zeros: usize| {
        zeros == 0
            || verdict(1.0, -1.0, 0.0).is_ok()
            || [&left, &right].iter().any(|side| zeros_count(side.get().0) == Some(zeros))
    };
    if zeros_count(&result).is_some_and(is_explained) {
        return Ok(result);
    }
    let double = |array: ArrayRef| arrow::compute::cast(&array, &DataType::Float64);
    let arrays = [double(call.array(0)?)?, double(call.array(1)?)?, double(Arc::clone(&result))?];
    let [left, right, results] = arrays.each_ref().map(|array| array.as_primitive::<Float64Type>());
    for (row, value) in results.iter().enumerate() {
        if let Some(value) = value.filter(|value| !value.is_normal()) {
            verdict(left.value(row), right.value(row), value).map_err(raise)?;
        }
    }
    Ok(unsigned_nans(result))
}

/// `None` unless all floats are finite. It has no branch for each value, so that the loop is vectorized.
fn zeros_count(floats: &dyn Array) -> Option<usize> {
    let count = |(finite, zeros): (usize, usize), value: f64| {
        (finite + usize::from(value.abs() < f64::INFINITY), zeros + usize::from(value == 0.0))
    };
    let (finite, zeros) = match floats.as_primitive_opt::<Float32Type>() {
        Some(reals) => reals.values().iter().copied().map(f64::from).fold((0, 0), count),
        None => floats.as_primitive_opt::<Float64Type>()?.values().iter().copied().fold((0, 0), count),
    };
    (finite == floats.len()).then_some(zeros)
}

pub fn float_out_of_range(what: &str) -> Error {
    Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("value out of range: {what}"))
}

fn sum_verdict(left: f64, right: f64, sum: f64) -> Result<(), Error> {
    match sum.is_infinite() && left.is_finite() && right.is_finite() {
        true => Err(float_out_of_range("overflow")),
        false => Ok(()),
    }
}

fn product_verdict(left: f64, right: f64, product: f64) -> Result<(), Error> {
    match product == 0.0 && left != 0.0 && right != 0.0 {
        true => Err(float_out_of_range("underflow")),
        false => sum_verdict(left, right, product),
    }
}

fn quotient_verdict(left: f64, right: f64, quotient: f64) -> Result<(), Error> {
    // NaN / 0 is NaN in PostgreSQL; anything else over zero is an error.
    match quotient {
        _ if right == 0.0 && !left.is_nan() => Err(division_by_zero()),
        infinite if infinite.is_infinite() && left.is_finite() => Err(float_out_of_range("overflow")),
        zero if zero == 0.0 && left != 0.0 && right.is_finite() => Err(float_out_of_range("underflow")),
        _ => Ok(()),
    }
}
