//! Mathematics with PostgreSQL's result types: rounding keeps `numeric` exact and `double precision` half-even. What has
//! to be computed of a `numeric` is `numeric`'s and `types::numeric`'s.

use super::arithmetic::{checked, float_out_of_range, out_of_range};
use super::{logarithms, numeric};
use crate::raise;
use crate::scalar::{Call, Function, Overload};
use crate::types::{Class, NUMERIC, as_decimal, class, is_exact, scale_of, wider_integer};
use arrow::array::{Array, ArrayRef, AsArray, Decimal128Array, Float64Array, PrimitiveArray};
use arrow::datatypes::{
    ArrowPrimitiveType, DataType, Decimal128Type, Field, FieldRef, Float32Type, Float64Type, Int16Type, Int32Type,
    Int64Type,
};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::ReturnFieldArgs;
use kernels::Kernels;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::numeric::{Long, LongScaled, Numeric, Rounding, Word};

pub fn functions() -> Vec<Function> {
    vec![
        Function::new("round", rounding, |call| round(call, Rounding::HalfAway))
            .field(rounded_field)
            .simplify(super::float_digits::fuse),
        Function::new("trunc", rounding, |call| round(call, Rounding::Zero)).field(rounded_field),
        Function::new("ceil", whole, |call| round(call, Rounding::Up)).field(rounded_field).alias("ceiling"),
        Function::new("floor", whole, |call| round(call, Rounding::Down)).field(rounded_field),
        Function::new("abs", same_number, abs),
        Function::new("sign", whole, sign),
        Function::new("mod", two_exact, remainder),
        Function::new("power", bases, power).alias("pow").operator("^"),
        Function::fixed("factorial", [NUMERIC], NUMERIC, |call| numeric::unary(call, factorial)),
        Function::new("exp", one_number, exp),
        Function::new("sqrt", one_number, |call| of_number(call, f64::sqrt, check_sqrt, |_| None, Numeric::sqrt)),
        Function::new("ln", one_number, |call| of_number(call, f64::ln, check_log, logarithms::ln, Numeric::ln)),
        Function::new("log10", one_number, log10),
        Function::new("log", log_types, log),
        Function::new("width_bucket", super::width_bucket::types, super::width_bucket::evaluate),
    ]
}

/// One number, or a `numeric` and a count of digits.
fn rounding(types: &[DataType]) -> Option<Overload> {
    match types {
        [_] => whole(types),
        [value, _] if is_exact(value) => {
            let value = as_decimal(value).unwrap_or_else(|| value.clone());
            Some(Overload::new([value, DataType::Int32], NUMERIC))
        }
        [value, _] if class(value) == Class::Unknown => Some(Overload::new([NUMERIC, DataType::Int32], NUMERIC)),
        _ => None,
    }
}

fn whole(types: &[DataType]) -> Option<Overload> {
    let [ty] = types else { return None };
    match class(ty) {
        Class::Numeric if *ty == NUMERIC => Some(Overload::new([NUMERIC], NUMERIC)),
        Class::Numeric => Some(Overload::new([ty.clone()], DataType::Decimal128(38, 0))),
        Class::Integer | Class::Float | Class::Unknown => Some(Overload::new([DataType::Float64], DataType::Float64)),
        _ => None,
    }
}

/// `round(x, 2)` with a constant 2 of a decimal has exactly two digits, if there is room for them.
fn rounded_field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let digits = match args.scalar_arguments.get(1) {
        Some(Some(ScalarValue::Int32(Some(digits)))) => i64::from(*digits),
        Some(Some(ScalarValue::Int64(Some(digits)))) => *digits,
        _ => return Ok(None),
    };
    let Some(DataType::Decimal128(precision, scale)) = args.arg_fields.first().map(|field| field.data_type()) else {
        return Ok(None);
    };
    // Rounding up may take one digit more.
    let whole = i64::from(*precision) - i64::from(*scale) + 1;
    if digits.max(0) + whole > 38 {
        return Ok(None);
    }
    Ok(Some(Arc::new(Field::new("round", DataType::Decimal128(38, digits.max(0) as i8), true))))
}

fn round(call: &Call, rounding: Rounding) -> Result<ArrayRef> {
    if *call.result == NUMERIC {
        return numeric::rounded(call, rounding);
    }
    let values = call.array(0)?;
    if let DataType::Float64 = values.data_type() {
        let floats = values.as_primitive::<Float64Type>();
        let (kernels, mut rounded) = (Kernels::best(), floats.values().to_vec());
        match rounding {
            Rounding::HalfAway => kernels.round_ties_even(&mut rounded),
            Rounding::Zero => kernels.trunc(&mut rounded),
            Rounding::Up => kernels.ceil(&mut rounded),
            Rounding::Down => kernels.floor(&mut rounded),
        }
        return Ok(Arc::new(Float64Array::new(rounded.into(), values.nulls().cloned())));
    }
    let from = i32::from(scale_of(values.data_type()));
    let to = i32::from(scale_of(call.result));
    // The result's scale is a constant's: the same for all rows.
    let digits = match call.scalar(1) {
        Some(ScalarValue::Int32(Some(digits))) => *digits,
        _ => 0,
    };
    let values = values.as_primitive::<Decimal128Type>();
    let in_word = move |value: i128| {
        let word = Word { digits: i64::try_from(value).ok()?, scale: u16::try_from(from).ok()? };
        word.rounded(u16::try_from(digits).ok().filter(|_| digits == to)?, rounding)
    };
    let rounded = move |value| {
        let rounded = in_word(value).or_else(|| round_decimal(value, from, digits, to, rounding));
        rounded.ok_or_else(|| raise(out_of_range(call.result)))
    };
    let results: Decimal128Array = values.try_unary(rounded)?;
    Ok(Arc::new(results.with_precision_and_scale(38, to as i8)?))
}

/// `value` of scale `from`, rounded to `digits` after the point, in scale `to`.
fn round_decimal(value: i128, from: i32, digits: i32, to: i32, rounding: Rounding) -> Option<i128> {
    let cut = from.saturating_sub(digits);
    let rounded = if cut <= 0 {
        value
    } else if cut > 38 {
        0
    } else {
        let unit = 10i128.checked_pow(cut as u32)?;
        let (quotient, rest) = (value / unit, value % unit);
        let away = match rounding {
            Rounding::HalfAway => rest.unsigned_abs() >= unit.unsigned_abs().div_ceil(2),
            Rounding::Zero => false,
            Rounding::Up => rest > 0,
            Rounding::Down => rest < 0,
        };
        let whole = if away { quotient + if value < 0 { -1 } else { 1 } } else { quotient };
        whole.checked_mul(unit)?
    };
    match to - from {
        0 => Some(rounded),
        up @ 1.. => rounded.checked_mul(10i128.checked_pow(up as u32)?),
        down => Some(rounded / 10i128.checked_pow(down.unsigned_abs())?),
    }
}

fn same_number(types: &[DataType]) -> Option<Overload> {
    let [ty] = types else { return None };
    let ty = match class(ty) {
        Class::Integer => wider_integer(ty, ty),
        Class::Numeric | Class::Float => ty.clone(),
        Class::Unknown => DataType::Float64,
        _ => return None,
    };
    Some(Overload::new([ty.clone()], ty))
}

fn abs(call: &Call) -> Result<ArrayRef> {
    fn integers<T: ArrowPrimitiveType>(call: &Call, abs: fn(T::Native) -> Option<T::Native>) -> Result<ArrayRef> {
        let values = call.array(0)?;
        let range = || raise(out_of_range(call.result));
        let absolute: PrimitiveArray<T> = values.as_primitive::<T>().try_unary(|value| abs(value).ok_or_else(range))?;
        Ok(Arc::new(absolute))
    }
    let values = call.array(0)?;
    match call.result {
        DataType::Int16 => integers::<Int16Type>(call, i16::checked_abs),
        DataType::Int32 => integers::<Int32Type>(call, i32::checked_abs),
        DataType::Int64 => integers::<Int64Type>(call, i64::checked_abs),
        DataType::Float32 => Ok(Arc::new(values.as_primitive::<Float32Type>().unary::<_, Float32Type>(f32::abs))),
        DataType::Float64 => Ok(Arc::new(values.as_primitive::<Float64Type>().unary::<_, Float64Type>(f64::abs))),
        &NUMERIC => numeric::with_sign(call, |is_negative| is_negative, Numeric::abs),
        _ => {
            let absolute: Decimal128Array = values.as_primitive::<Decimal128Type>().unary(i128::abs);
            Ok(Arc::new(absolute.with_data_type(call.result.clone())))
        }
    }
}

fn sign(call: &Call) -> Result<ArrayRef> {
    if *call.result == NUMERIC {
        return numeric::unary(call, |value| {
            Ok(if *value == Numeric::NaN { Numeric::NaN } else { Numeric::from_integer(value.signum()) })
        });
    }
    let values = call.array(0)?;
    if let DataType::Float64 = values.data_type() {
        let signs: Float64Array = values.as_primitive::<Float64Type>().unary(|value| match value {
            value if value > 0.0 => 1.0,
            value if value < 0.0 => -1.0,
            _ => 0.0,
        });
        return Ok(Arc::new(signs));
    }
    let signs: Decimal128Array = values.as_primitive::<Decimal128Type>().unary(i128::signum);
    Ok(Arc::new(signs.with_precision_and_scale(38, 0)?))
}

fn two_exact(types: &[DataType]) -> Option<Overload> {
    let [left, right] = types else { return None };
    match (class(left), class(right)) {
        (Class::Integer, Class::Integer | Class::Unknown) | (Class::Unknown, Class::Integer) => {
            let ty = wider_integer(left, right);
            Some(Overload::new([ty.clone(), ty.clone()], ty))
        }
        _ if is_exact(left) && is_exact(right) => Some(Overload::new([left.clone(), right.clone()], NUMERIC)),
        _ => None,
    }
}

fn remainder(call: &Call) -> Result<ArrayRef> {
    if *call.result == NUMERIC {
        return numeric::in_words(call, Word::modulo, Long::modulo, Numeric::modulo);
    }
    checked(call, arrow::compute::kernels::numeric::rem)
}

/// numeric ^ numeric stays numeric; anything else is double precision.
fn bases(types: &[DataType]) -> Option<Overload> {
    let [left, right] = types else { return None };
    let numeric = |ty: &DataType| class(ty) == Class::Numeric;
    let float = |ty: &DataType| class(ty) == Class::Float;
    if (numeric(left) || numeric(right)) && !float(left) && !float(right) {
        let given = |ty: &DataType| if is_exact(ty) { ty.clone() } else { NUMERIC };
        return Some(Overload::new([given(left), given(right)], NUMERIC));
    }
    Some(Overload::new([DataType::Float64, DataType::Float64], DataType::Float64))
}

fn power(call: &Call) -> Result<ArrayRef> {
    if *call.result == NUMERIC {
        return numeric::binary(call, Numeric::power);
    }
    let (bases, exponents) = (call.array(0)?, call.array(1)?);
    let (bases, exponents) = (bases.as_primitive::<Float64Type>(), exponents.as_primitive::<Float64Type>());
    let mut results: Vec<Option<f64>> = Vec::with_capacity(call.rows);
    for (base, exponent) in bases.iter().zip(exponents.iter()) {
        let (Some(base), Some(exponent)) = (base, exponent) else {
            results.push(None);
            continue;
        };
        if base == 0.0 && exponent < 0.0 {
            return Err(raise(invalid_power("zero raised to a negative power is undefined")));
        }
        if base < 0.0 && exponent.is_finite() && exponent.fract() != 0.0 {
            let message = "a negative number raised to a non-integer power yields a complex result";
            return Err(raise(invalid_power(message)));
        }
        let power = base.powf(exponent);
        if power.is_infinite() && base.is_finite() && exponent.is_finite() {
            return Err(raise(out_of_range(&DataType::Float64)));
        }
        if power == 0.0 && base != 0.0 && base.is_finite() && exponent.is_finite() {
            return Err(raise(float_out_of_range("underflow")));
        }
        results.push(Some(power));
    }
    Ok(Arc::new(Float64Array::from(results)))
}

fn factorial(number: &Numeric) -> Result<Numeric, Error> {
    /// The next factorial has more digits than a `numeric`.
    const NUMBER_MAX: i128 = 32_177;
    proto::budget::allowance::checkpoint();
    match number.to_i128() {
        Some(..0) => {
            Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "factorial of a negative number is undefined"))
        }
        Some(last @ 0..=NUMBER_MAX) => product(1, last.max(1)),
        _ => Err(out_of_range(&NUMERIC)),
    }
}

/// Of all integers from `first` to `last`. Halving the range keeps most factors short.
fn product(first: i128, last: i128) -> Result<Numeric, Error> {
    let middle = first.midpoint(last);
    if first == last {
        Ok(Numeric::from_integer(first))
    } else {
        product(first, middle)?.times(&product(middle + 1, last)?)
    }
}

fn invalid_power(message: &str) -> Error {
    Error::new(SqlState::INVALID_ARGUMENT_FOR_POWER_FUNCTION, message)
}

fn one_number(types: &[DataType]) -> Option<Overload> {
    let [ty] = types else { return None };
    match class(ty) {
        Class::Numeric => Some(Overload::new([ty.clone()], NUMERIC)),
        Class::Integer | Class::Float | Class::Unknown => Some(Overload::new([DataType::Float64], DataType::Float64)),
        _ => None,
    }
}

fn check_sqrt(value: f64) -> Result<(), Error> {
    match value < 0.0 {
        true => Err(invalid_power("cannot take square root of a negative number")),
        false => Ok(()),
    }
}

fn check_log(value: f64) -> Result<(), Error> {
    let message = match value {
        0.0 => "cannot take logarithm of zero",
        value if value < 0.0 => "cannot take logarithm of a negative number",
        _ => return Ok(()),
    };
    Err(Error::new(SqlState::INVALID_ARGUMENT_FOR_LOGARITHM, message))
}

/// By the type of the argument.
fn of_number(
    call: &Call,
    function: fn(f64) -> f64,
    check: fn(f64) -> Result<(), Error>,
    long: fn(Long) -> Option<LongScaled>,
    exact: fn(&Numeric) -> Result<Numeric, Error>,
) -> Result<ArrayRef> {
    if *call.result == NUMERIC {
        return numeric::unary_long(call, long, exact);
    }
    let values = call.array(0)?;
    let checked = |value: f64| check(value).map(|()| function(value)).map_err(raise);
    let results: Float64Array = values.as_primitive::<Float64Type>().try_unary(checked)?;
    Ok(Arc::new(results))
}

fn exp(call: &Call) -> Result<ArrayRef> {
    if *call.result == NUMERIC {
        return numeric::unary(call, Numeric::exp);
    }
    let values = call.array(0)?;
    let exponential = |value: f64| match value.exp() {
        infinite if infinite.is_infinite() && value.is_finite() => Err(raise(float_out_of_range("overflow"))),
        zero if zero == 0.0 && value.is_finite() => Err(raise(float_out_of_range("underflow"))),
        result => Ok(result),
    };
    let results: Float64Array = values.as_primitive::<Float64Type>().try_unary(exponential)?;
    Ok(Arc::new(results))
}

/// `log(x)` to base 10, or `log(base, x)`, which is `numeric`.
fn log_types(types: &[DataType]) -> Option<Overload> {
    match types {
        [base, value] => {
            let given = |ty: &DataType| if is_exact(ty) { ty.clone() } else { NUMERIC };
            Some(Overload::new([given(base), given(value)], NUMERIC))
        }
        types => one_number(types),
    }
}

fn log(call: &Call) -> Result<ArrayRef> {
    match call.args.len() {
        1 => log10(call),
        _ => numeric::binary(call, |base, value| value.log(base)),
    }
}

fn log10(call: &Call) -> Result<ArrayRef> {
    of_number(call, f64::log10, check_log, logarithms::log10, |value| value.log(&Numeric::from_integer(10)))
}
