//! Casts that differ from Arrow's: floats round half to even, numerics half away from zero and to floats by their digits,
//! text is read and shown as PostgreSQL does, and steps between `timestamptz` and local types go through the session's zone.

use super::{literal, text_form};
use crate::numbers::arithmetic::{float_out_of_range, out_of_range};
use crate::numbers::float_digits;
use crate::raise;
use crate::scalar::{Call, Function, Overload, type_name};
use crate::time::date_arithmetic::midnights;
use crate::types::{Class, INTERVAL, NUMERIC, TIME, TIMESTAMP, class, timestamptz};
use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, Float32Array, Float64Array, PrimitiveArray};
use arrow::compute::{CastOptions, cast, cast_with_options};
use arrow::datatypes::{
    DataType, Date32Type, Field, FieldRef, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type,
    IntervalMonthDayNano, IntervalMonthDayNanoType, Time64MicrosecondType, TimestampMicrosecondType, UInt32Type,
};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, ReturnFieldArgs};
use proto::{Error, SqlState};
use std::sync::Arc;
use types::calendar::US_PER_DAY;
use types::numeric::{Numbers, Numeric, NumericBuilder, Rounding, Word, to_decimals, to_free};
use types::{PgType, Zone, is_finite};

macro_rules! casts {
    ($(($name:literal, $ty:expr)),* $(,)?) => {
        &[$(($name, || $ty, |types| (types.len() == 1).then(|| Overload::new(types, $ty)))),*]
    };
}

type Target = (&'static str, fn() -> DataType, fn(&[DataType]) -> Option<Overload>);

const CASTS: &[Target] = casts![
    ("cast_bool", DataType::Boolean),
    ("cast_int2", DataType::Int16),
    ("cast_int4", DataType::Int32),
    ("cast_int8", DataType::Int64),
    ("cast_oid", DataType::UInt32),
    ("cast_float4", DataType::Float32),
    ("cast_float8", DataType::Float64),
    ("cast_numeric", NUMERIC),
    ("cast_text", DataType::Utf8),
    ("cast_bytea", DataType::Binary),
    ("cast_date", DataType::Date32),
    ("cast_time", TIME),
    ("cast_timestamp", TIMESTAMP),
    ("cast_timestamptz", timestamptz()),
    ("cast_interval", INTERVAL),
];

/// `inner` cast to `ty` as PostgreSQL does; `None` where there is no such function.
pub fn cast_call(inner: Expr, ty: &DataType) -> Option<Expr> {
    if let DataType::Decimal128(precision, scale) = ty {
        let modifier = |value: i32| Expr::Literal(ScalarValue::Int32(Some(value)), None);
        return Some(decimal_cast().call(vec![inner, modifier((*precision).into()), modifier((*scale).into())]));
    }
    let (name, _, resolve) = CASTS.iter().find(|row| (row.1)() == *ty)?;
    Some(Function::new(name, *resolve, evaluate).call(vec![inner]))
}

pub fn functions() -> Vec<Function> {
    let casts = CASTS.iter().map(|row| Function::new(row.0, row.2, evaluate));
    casts.chain([decimal_cast()]).collect()
}

fn decimal_cast() -> Function {
    Function::new("cast_decimal", decimal_types, evaluate).field(decimal_field)
}

/// A value, then precision and scale.
fn decimal_types(types: &[DataType]) -> Option<Overload> {
    (types.len() == 3).then(|| Overload::new(types, NUMERIC))
}

fn decimal_field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let [_, Some(ScalarValue::Int32(Some(precision))), Some(ScalarValue::Int32(Some(scale)))] = args.scalar_arguments
    else {
        return Ok(None);
    };
    let ty = DataType::Decimal128(*precision as u8, *scale as i8);
    Ok(Some(Arc::new(Field::new("numeric", ty, true))))
}

fn evaluate(call: &Call) -> Result<ArrayRef> {
    let value = call.array(0)?;
    let zone = call.zone()?;
    convert(&value, call.result, zone, crate::scalar::session_now(call.config))
}

/// One array, cast as PostgreSQL does in `zone`.
pub fn convert(value: &ArrayRef, to: &DataType, zone: Zone, now_us: i64) -> Result<ArrayRef> {
    // DataFusion's own coercion of a date and a timestamp counts in nanoseconds.
    let value = &match class(value.data_type()) {
        Class::Timestamp => cast(value, &TIMESTAMP)?,
        Class::Timestamptz => cast(value, &timestamptz())?,
        _ => Arc::clone(value),
    };
    match (class(value.data_type()), class(to)) {
        (Class::Text, Class::Text) => Ok(cast(value, to)?),
        (Class::Text, _) if *to == NUMERIC => {
            let texts = cast(value, &DataType::Utf8)?;
            numerics(texts.len(), texts.as_string::<i32>().iter().map(|text| text.map(Numeric::parse).transpose()))
        }
        (Class::Text, _) => {
            let texts = cast(value, &DataType::Utf8)?;
            let ty = PgType::from_arrow(to).ok_or_else(|| raise(Error::internal(format!("a cast to {to}"))))?;
            literal::parse_array(texts.as_string::<i32>(), &ty, zone, now_us).map_err(raise)
        }
        (_, Class::Text) => text_form::cast_to_text(value, zone),
        _ if let (Some(oids), DataType::Int32) = (value.as_primitive_opt::<UInt32Type>(), to) => {
            Ok(Arc::new(oids.unary::<_, Int32Type>(u32::cast_signed)))
        }
        _ if let (Some(integers), DataType::UInt32) = (value.as_primitive_opt::<Int32Type>(), to) => {
            Ok(Arc::new(integers.unary::<_, UInt32Type>(i32::cast_unsigned)))
        }
        (Class::Float, Class::Integer) => float_to_integer(value, to),
        (Class::Numeric, Class::Integer) => numeric_to_integer(value, to),
        (Class::Numeric, Class::Float) => numeric_to_float(value, to),
        (Class::Float, Class::Numeric) if *to == NUMERIC => float_digits::to_numeric(value),
        (Class::Float, Class::Numeric) => float_digits::to_decimal(value, to),
        (Class::Integer | Class::Numeric, Class::Numeric) if *to == NUMERIC => to_free(value).map_err(raise),
        (Class::Integer | Class::Numeric, Class::Numeric) => to_decimals(value, to).map_err(raise),
        (Class::Timestamptz, Class::Timestamp) => Ok(local_times(value, zone)?),
        (Class::Timestamptz, Class::Date | Class::Time) => Ok(date_or_clock(&local_times(value, zone)?, to)),
        (Class::Timestamp, Class::Date | Class::Time) => Ok(date_or_clock(value, to)),
        (Class::Float, Class::Float) if *to == DataType::Float32 => to_single(value),
        (Class::Timestamp, Class::Timestamptz) => absolute_times(value, zone),
        (Class::Date, Class::Timestamp) => midnights(value),
        (Class::Time, Class::Interval) => {
            let times = value.as_primitive::<Time64MicrosecondType>();
            let interval = |us| IntervalMonthDayNano::new(0, 0, us * 1000);
            Ok(Arc::new(times.unary::<_, IntervalMonthDayNanoType>(interval)))
        }
        // What is left of it within a day.
        (Class::Interval, Class::Time) => {
            let intervals = value.as_primitive::<IntervalMonthDayNanoType>();
            let clock = |interval: IntervalMonthDayNano| (interval.nanoseconds / 1000).rem_euclid(US_PER_DAY);
            Ok(Arc::new(intervals.unary::<_, Time64MicrosecondType>(clock)))
        }
        (Class::Date, Class::Timestamptz) => absolute_times(&midnights(value)?, zone),
        _ => Ok(cast_with_options(value, to, &CastOptions { safe: false, ..CastOptions::default() })?),
    }
}

/// `timestamptz` as the `timestamp` that a clock in `zone` shows.
fn local_times(value: &ArrayRef, zone: Zone) -> Result<ArrayRef> {
    let times = value.as_primitive::<TimestampMicrosecondType>();
    let local: PrimitiveArray<TimestampMicrosecondType> = times.unary(|us| zone.to_local(us));
    Ok(Arc::new(local.with_timezone_opt(None::<Arc<str>>)))
}

/// The day or the time of day; an infinity is an infinite date and has no time of day.
fn date_or_clock(local: &ArrayRef, to: &DataType) -> ArrayRef {
    let times = local.as_primitive::<TimestampMicrosecondType>();
    match to {
        DataType::Date32 => Arc::new(times.unary::<_, Date32Type>(|us| match us {
            i64::MIN => i32::MIN,
            i64::MAX => i32::MAX,
            us => us.div_euclid(US_PER_DAY) as i32,
        })),
        _ => {
            let clock = |us: i64| is_finite(us).then(|| us.rem_euclid(US_PER_DAY));
            Arc::new(times.unary_opt::<_, Time64MicrosecondType>(clock))
        }
    }
}

fn to_single(value: &ArrayRef) -> Result<ArrayRef> {
    let single = cast(value, &DataType::Float32)?;
    let doubles = value.as_primitive::<Float64Type>().iter();
    for (single, double) in single.as_primitive::<Float32Type>().iter().flatten().zip(doubles.flatten()) {
        if single.is_infinite() && double.is_finite() {
            return Err(raise(out_of_range(&DataType::Float32)));
        }
        if single == 0.0 && double != 0.0 {
            return Err(raise(float_out_of_range("underflow")));
        }
    }
    Ok(single)
}

/// The inverse of [`local_times`].
fn absolute_times(value: &ArrayRef, zone: Zone) -> Result<ArrayRef> {
    let times = value.as_primitive::<TimestampMicrosecondType>();
    let utc: PrimitiveArray<TimestampMicrosecondType> = times.unary(|us| zone.to_utc(us));
    Ok(Arc::new(utc.with_timezone("UTC")))
}

fn float_to_integer(value: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    fn rounded<T: ArrowPrimitiveType<Native: TryFrom<i64>>>(floats: &Float64Array, to: &DataType) -> Result<ArrayRef> {
        let round = |value: f64| {
            let rounded = value.round_ties_even();
            let fits = (-9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0).contains(&rounded);
            (rounded as i64).try_into().ok().filter(|_| fits).ok_or_else(|| raise(out_of_range(to)))
        };
        Ok(Arc::new(floats.try_unary::<_, T, _>(round)?))
    }
    let floats = cast(value, &DataType::Float64)?;
    match to {
        DataType::Int16 => rounded::<Int16Type>(floats.as_primitive(), to),
        DataType::Int32 => rounded::<Int32Type>(floats.as_primitive(), to),
        _ => rounded::<Int64Type>(floats.as_primitive(), to),
    }
}

fn numerics(
    count: usize,
    values: impl Iterator<Item = std::result::Result<Option<Numeric>, Error>>,
) -> Result<ArrayRef> {
    let mut builder = NumericBuilder::with_capacity(count);
    for value in values {
        builder.append_option(value.map_err(raise)?.as_ref());
    }
    Ok(builder.finish())
}

fn numeric_to_integer(value: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    match to {
        DataType::Int16 => rounded_to::<Int16Type>(value),
        DataType::Int32 => rounded_to::<Int32Type>(value),
        _ => rounded_to::<Int64Type>(value),
    }
}

fn rounded_to<T: ArrowPrimitiveType<Native: TryFrom<i128>>>(value: &ArrayRef) -> Result<ArrayRef> {
    let narrow = |digits: Option<i128>| <T::Native as TryFrom<i128>>::try_from(digits?).ok();
    let general = |number: Numeric| {
        if !number.is_finite() {
            let what = if number == Numeric::NaN { "NaN" } else { "infinity" };
            let message = format!("cannot convert {what} to {}", type_name(&T::DATA_TYPE));
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .hint("Replace such values first, for example with nullif or CASE."));
        }
        narrow(number.to_i128()).ok_or_else(|| out_of_range(&T::DATA_TYPE))
    };
    let integers = Numbers::map(value, |word| narrow(word.rounded(0, Rounding::HalfAway)), general).map_err(raise)?;
    Ok(Arc::new(PrimitiveArray::<T>::new(integers.into(), value.logical_nulls())))
}

/// By the digits, rounded once.
fn numeric_to_float(value: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    if *to == DataType::Float32 {
        // Within these limits both operands of the division are exact, and rounding its result twice changes nothing.
        let is_exact = |word: Word| word.digits.unsigned_abs() <= 1 << 24 && word.scale <= 10;
        let quick = |word: Word| word.to_f64().filter(|_| is_exact(word)).map(|double| double as f32);
        let floats = Numbers::map(value, quick, |number| number.to_f32()).map_err(raise)?;
        return Ok(Arc::new(Float32Array::new(floats.into(), value.logical_nulls())));
    }
    let floats = match value.as_binary_view_opt().and_then(crate::numbers::digits::to_doubles) {
        Some(floats) => floats,
        None => types::numeric::to_doubles(value).map_err(raise)?,
    };
    Ok(Arc::new(Float64Array::new(floats.into(), value.logical_nulls())))
}

/// A constant, cast as PostgreSQL does.
pub fn convert_scalar(value: &ScalarValue, to: &DataType, zone: Zone, now_us: i64) -> Result<ScalarValue> {
    ScalarValue::try_from_array(&convert(&value.to_array()?, to, zone, now_us)?, 0)
}
