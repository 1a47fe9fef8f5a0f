//! Operators and functions of numerics, each value with a scale of its own. Arguments come in whatever form holds exact
//! numbers; results are computed numerics.

use super::scalar::{Call, Function, Overload, raise};
use super::types::{Class, NUMERIC, class, is_exact};
use arrow::array::{Array, ArrayRef, AsArray, Int32Array};
use arrow::datatypes::{DataType, Int32Type};
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarUDF};
use proto::Error;
use std::sync::Arc;
use types::numeric::{Numbers, Numeric, NumericBuilder};

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        Function::new("numeric_add", two, |call| binary(call, Numeric::plus)).operator("+").udf(),
        Function::new("numeric_sub", two, |call| binary(call, Numeric::minus)).operator("-").udf(),
        Function::new("numeric_mul", two, |call| binary(call, Numeric::times)).operator("*").udf(),
        Function::new("numeric_div", two, |call| binary(call, Numeric::divided_by)).operator("/").udf(),
        Function::new("numeric_mod", two, |call| binary(call, Numeric::modulo)).operator("%").udf(),
        Function::new("div", two, |call| binary(call, Numeric::whole_quotient)).udf(),
        Function::new("numeric_gcd", two, |call| binary(call, gcd)).udf(),
        Function::new("numeric_lcm", two, |call| binary(call, lcm)).udf(),
        Function::new("numeric_neg", one, |call| unary(call, |value| Ok(value.negated()))).udf(),
        Function::new("trim_scale", one, trim_scale).udf(),
        Function::new("scale", one_to_count, |call| digits(call, Numeric::scale)).udf(),
        Function::new("min_scale", one_to_count, |call| digits(call, Numeric::scale_min)).udf(),
    ]
}

/// What is taken for a `numeric`: untyped literals are read as one.
fn exact(ty: &DataType) -> Option<DataType> {
    match class(ty) {
        Class::Unknown => Some(NUMERIC),
        _ => is_exact(ty).then(|| ty.clone()),
    }
}

fn two(types: &[DataType]) -> Option<Overload> {
    let [left, right] = types else { return None };
    Some(Overload::new([exact(left)?, exact(right)?], NUMERIC))
}

fn one(types: &[DataType]) -> Option<Overload> {
    let [ty] = types else { return None };
    Some(Overload::new([exact(ty)?], NUMERIC))
}

fn one_to_count(types: &[DataType]) -> Option<Overload> {
    one(types).map(|overload| Overload { result: DataType::Int32, ..overload })
}

/// An argument, read row by row; a constant is read once.
enum Operand {
    Constant(Option<Numeric>),
    Column(Numbers),
}

impl Operand {
    fn new(value: &ColumnarValue) -> Result<Operand> {
        Ok(match value {
            ColumnarValue::Array(array) => Operand::Column(Numbers::new(array).map_err(raise)?),
            ColumnarValue::Scalar(value) => {
                let numbers = Numbers::new(&value.to_array()?).map_err(raise)?;
                Operand::Constant(numbers.get(0).map_err(raise)?)
            }
        })
    }

    fn get(&self, row: usize) -> Result<Option<Numeric>> {
        match self {
            Operand::Constant(value) => Ok(value.clone()),
            Operand::Column(numbers) => numbers.get(row).map_err(raise),
        }
    }
}

pub fn unary(call: &Call, operation: impl Fn(&Numeric) -> Result<Numeric, Error>) -> Result<ArrayRef> {
    let operand = Operand::new(&call.args[0])?;
    let mut results = NumericBuilder::with_capacity(call.rows);
    for row in 0..call.rows {
        match operand.get(row)? {
            Some(value) => results.append(&operation(&value).map_err(raise)?),
            None => results.append_null(),
        }
    }
    Ok(results.finish())
}

pub fn binary(call: &Call, operation: impl Fn(&Numeric, &Numeric) -> Result<Numeric, Error>) -> Result<ArrayRef> {
    let (left, right) = (Operand::new(&call.args[0])?, Operand::new(&call.args[1])?);
    let mut results = NumericBuilder::with_capacity(call.rows);
    for row in 0..call.rows {
        match (left.get(row)?, right.get(row)?) {
            (Some(left), Some(right)) => results.append(&operation(&left, &right).map_err(raise)?),
            _ => results.append_null(),
        }
    }
    Ok(results.finish())
}

fn gcd(left: &Numeric, right: &Numeric) -> Result<Numeric, Error> {
    let Some((left_scale, right_scale)) = left.scale().zip(right.scale()) else { return Ok(Numeric::NaN) };
    let (mut a, mut b) = (left.abs(), right.abs());
    while b.signum() != 0 {
        resources::interrupt::check()?;
        let rest = a.modulo(&b)?;
        a = std::mem::replace(&mut b, rest);
    }
    a.round(left_scale.max(right_scale) as i32)
}

fn lcm(left: &Numeric, right: &Numeric) -> Result<Numeric, Error> {
    let divisor = gcd(left, right)?;
    match divisor.scale() {
        Some(scale) if divisor.signum() != 0 => left.whole_quotient(&divisor)?.times(right)?.abs().round(scale as i32),
        _ => Ok(divisor),
    }
}

/// What numerics are compared and grouped by, so that it works on their bytes.
fn trim_scale(call: &Call) -> Result<ArrayRef> {
    let ColumnarValue::Array(array) = &call.args[0] else { return unary(call, |value| Ok(value.trimmed())) };
    let Some(values) = array.as_binary_view_opt() else { return unary(call, |value| Ok(value.trimmed())) };
    let mut results = NumericBuilder::with_capacity(call.rows);
    let mut key = Vec::new();
    for value in values {
        let Some(value) = value else {
            results.append_null();
            continue;
        };
        key.clear();
        proto::numeric::write_trimmed(value, &mut key);
        results.append_key(&key);
    }
    Ok(results.finish())
}

/// `round(x, n)` and `trunc(x, n)`.
pub fn to_digits(call: &Call, operation: impl Fn(&Numeric, i32) -> Result<Numeric, Error>) -> Result<ArrayRef> {
    let operand = Operand::new(&call.args[0])?;
    let places: ArrayRef =
        if call.args.len() == 2 { call.array(1)? } else { Arc::new(Int32Array::from(vec![0; call.rows])) };
    let places = places.as_primitive::<Int32Type>();
    let mut results = NumericBuilder::with_capacity(call.rows);
    for row in 0..call.rows {
        match operand.get(row)? {
            Some(value) if places.is_valid(row) => {
                results.append(&operation(&value, places.value(row)).map_err(raise)?);
            }
            _ => results.append_null(),
        }
    }
    Ok(results.finish())
}

/// `scale` and `min_scale`; NULL for NaN and infinities.
fn digits(call: &Call, count: fn(&Numeric) -> Option<u32>) -> Result<ArrayRef> {
    let operand = Operand::new(&call.args[0])?;
    let counts = (0..call.rows).map(|row| Ok(operand.get(row)?.and_then(|value| count(&value)).map(|n| n as i32)));
    Ok(Arc::new(counts.collect::<Result<Int32Array>>()?))
}
