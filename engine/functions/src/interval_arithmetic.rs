//! Intervals reckoned with: sums, multiples, `justify_…`, `make_interval`. What does not fit is refused.

use super::date_arithmetic::DAY_US;
use super::scalar::{Call, Function, Overload, raise};
use super::types::INTERVAL;
use arrow::array::{Array, ArrayRef, AsArray, Int64Array, IntervalMonthDayNanoArray};
use arrow::compute::{try_binary, try_unary};
use arrow::datatypes::{DataType, Float64Type, Int32Type, IntervalMonthDayNano, IntervalMonthDayNanoType};
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::ScalarUDF;
use proto::{Error, SqlState};
use std::sync::Arc;

const DAY_NS: i64 = DAY_US * 1000;

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        Function::new("interval_add", two_intervals, |call| sum(call, 1)).operator("+").udf(),
        Function::new("interval_sub", two_intervals, |call| sum(call, -1)).operator("-").udf(),
        Function::new("interval_neg", same_interval, |call| each(call, |value| added(ZERO, value, -1))).udf(),
        Function::new("interval_mul", interval_and_float, interval_mul).operator("*").udf(),
        Function::new("interval_div", interval_and_float, interval_div).operator("/").udf(),
        Function::new("interval_key", one_interval, interval_key).udf(),
        Function::new("justify_hours", same_interval, |call| each(call, justify_hours)).udf(),
        Function::new("justify_days", same_interval, |call| each(call, justify_days)).udf(),
        Function::new("justify_interval", same_interval, |call| each(call, justify_interval)).udf(),
        Function::new("make_interval", make_interval_types, make_interval).udf(),
    ]
}

const ZERO: IntervalMonthDayNano = IntervalMonthDayNano::new(0, 0, 0);

pub fn interval_out_of_range() -> Error {
    Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "interval out of range")
}

fn out_of_range() -> DataFusionError {
    raise(interval_out_of_range())
}

fn two_intervals(types: &[DataType]) -> Option<Overload> {
    (types.len() == 2).then(|| Overload::new([INTERVAL, INTERVAL], INTERVAL))
}

fn interval_and_float(types: &[DataType]) -> Option<Overload> {
    (types.len() == 2).then(|| Overload::new([INTERVAL, DataType::Float64], INTERVAL))
}

fn one_interval(types: &[DataType]) -> Option<Overload> {
    (types.len() == 1).then(|| Overload::new([INTERVAL], DataType::Int64))
}

fn same_interval(types: &[DataType]) -> Option<Overload> {
    (types.len() == 1).then(|| Overload::new([INTERVAL], INTERVAL))
}

fn make_interval_types(types: &[DataType]) -> Option<Overload> {
    if types.len() > 7 {
        return None;
    }
    let mut args = vec![DataType::Int32; types.len()];
    if let Some(seconds) = args.get_mut(6) {
        *seconds = DataType::Float64;
    }
    Some(Overload::new(args, INTERVAL))
}

/// `value + sign * other`, part by part.
pub fn added(value: IntervalMonthDayNano, other: IntervalMonthDayNano, sign: i32) -> Option<IntervalMonthDayNano> {
    Some(IntervalMonthDayNano::new(
        value.months.checked_add(other.months.checked_mul(sign)?)?,
        value.days.checked_add(other.days.checked_mul(sign)?)?,
        value.nanoseconds.checked_add(other.nanoseconds.checked_mul(i64::from(sign))?)?,
    ))
}

fn sum(call: &Call, sign: i32) -> Result<ArrayRef> {
    let (left, right) = (call.array(0)?, call.array(1)?);
    let (left, right) =
        (left.as_primitive::<IntervalMonthDayNanoType>(), right.as_primitive::<IntervalMonthDayNanoType>());
    let failed = || arrow::error::ArrowError::DivideByZero;
    let sums: IntervalMonthDayNanoArray =
        try_binary(left, right, |a, b| added(a, b, sign).ok_or_else(failed)).map_err(|_| out_of_range())?;
    Ok(Arc::new(sums))
}

fn each(call: &Call, by: fn(IntervalMonthDayNano) -> Option<IntervalMonthDayNano>) -> Result<ArrayRef> {
    let intervals = call.array(0)?;
    let failed = || arrow::error::ArrowError::DivideByZero;
    let changed: IntervalMonthDayNanoArray =
        try_unary(intervals.as_primitive::<IntervalMonthDayNanoType>(), |value| by(value).ok_or_else(failed))
            .map_err(|_| out_of_range())?;
    Ok(Arc::new(changed))
}

fn scaled_by(call: &Call, scale: fn(f64, f64) -> f64) -> Result<ArrayRef> {
    let (intervals, factors) = (call.array(0)?, call.array(1)?);
    let (intervals, factors) =
        (intervals.as_primitive::<IntervalMonthDayNanoType>(), factors.as_primitive::<Float64Type>());
    let failed = || arrow::error::ArrowError::DivideByZero;
    let scaled: IntervalMonthDayNanoArray = try_binary(intervals, factors, |value, by: f64| {
        scaled_interval(value, |part| scale(part, by)).ok_or_else(failed)
    })
    .map_err(|_| out_of_range())?;
    Ok(Arc::new(scaled))
}

fn interval_mul(call: &Call) -> Result<ArrayRef> {
    scaled_by(call, |part, by| part * by)
}

fn interval_div(call: &Call) -> Result<ArrayRef> {
    let (intervals, divisors) = (call.array(0)?, call.array(1)?);
    let zero = |row: usize| {
        intervals.is_valid(row) && divisors.is_valid(row) && divisors.as_primitive::<Float64Type>().value(row) == 0.0
    };
    if (0..call.rows).any(zero) {
        return Err(raise(super::arithmetic::division_by_zero()));
    }
    scaled_by(call, |part, by| part / by)
}

/// Each part scaled: fractions of a month become days (30 to a month), fractions of a day become time. `None` when a part
/// does not fit.
pub fn scaled_interval(value: IntervalMonthDayNano, scale: impl Fn(f64) -> f64) -> Option<IntervalMonthDayNano> {
    let micros = |value: f64| (value * 1e6).round_ties_even() / 1e6;
    let (months, days, nanos) = IntervalMonthDayNanoType::to_parts(value);
    let (all_months, all_days) = (scale(f64::from(months)), scale(f64::from(days)));
    let days_of_month = micros((all_months - all_months.trunc()) * 30.0);
    let day_fraction = all_days - all_days.trunc() + days_of_month - days_of_month.trunc();
    let seconds = micros(day_fraction * 86_400.0);
    // Fractions of both may add up to a day.
    let carried_days = (seconds / 86_400.0).trunc();
    let us = scale(nanos as f64 / 1000.0) + (seconds - carried_days * 86_400.0) * 1e6;
    let part = |value: f64| (f64::from(i32::MIN)..=f64::from(i32::MAX)).contains(&value).then_some(value as i32);
    let ns = us.round_ties_even();
    // Whole microseconds whose nanoseconds fit.
    let ns = (-9.2e15..9.2e15).contains(&ns).then_some(ns as i64)?.checked_mul(1000)?;
    let days = part(all_days.trunc() + days_of_month.trunc() + carried_days)?;
    Some(IntervalMonthDayNanoType::make_value(part(all_months.trunc())?, days, ns))
}

/// A number that orders intervals as PostgreSQL does: a month has 30 days, a day 24 hours. Those of more than 292,000 years
/// have none.
fn interval_key(call: &Call) -> Result<ArrayRef> {
    let intervals = call.array(0)?;
    let key = |value| {
        let (months, days, nanos) = IntervalMonthDayNanoType::to_parts(value);
        let days = i64::from(months) * 30 + i64::from(days);
        days.checked_mul(DAY_US).and_then(|us| us.checked_add(nanos / 1000)).ok_or_else(out_of_range)
    };
    let keys: Int64Array = intervals.as_primitive::<IntervalMonthDayNanoType>().try_unary(key)?;
    Ok(Arc::new(keys))
}

/// As PostgreSQL: whole days out of the time, whole months out of the days, then one sign for all three parts.
fn justify_interval(value: IntervalMonthDayNano) -> Option<IntervalMonthDayNano> {
    let (months, days, nanos) = IntervalMonthDayNanoType::to_parts(value);
    let (mut days, mut nanos) = (i64::from(days) + nanos / DAY_NS, nanos % DAY_NS);
    let (mut months, rest) = (i64::from(months) + days / 30, days % 30);
    days = rest;
    if months > 0 && (days < 0 || (days == 0 && nanos < 0)) {
        (months, days) = (months - 1, days + 30);
    } else if months < 0 && (days > 0 || (days == 0 && nanos > 0)) {
        (months, days) = (months + 1, days - 30);
    }
    (days, nanos) = one_sign(days, nanos);
    Some(IntervalMonthDayNanoType::make_value(i32::try_from(months).ok()?, days as i32, nanos))
}

/// Days and time of less than a day, neither against the other.
fn one_sign(days: i64, nanos: i64) -> (i64, i64) {
    match (days.signum(), nanos.signum()) {
        (1, -1) => (days - 1, nanos + DAY_NS),
        (-1, 1) => (days + 1, nanos - DAY_NS),
        _ => (days, nanos),
    }
}

fn justify_hours(value: IntervalMonthDayNano) -> Option<IntervalMonthDayNano> {
    let (months, days, nanos) = IntervalMonthDayNanoType::to_parts(value);
    let (days, nanos) = one_sign(i64::from(days) + nanos / DAY_NS, nanos % DAY_NS);
    Some(IntervalMonthDayNanoType::make_value(months, i32::try_from(days).ok()?, nanos))
}

fn justify_days(value: IntervalMonthDayNano) -> Option<IntervalMonthDayNano> {
    let (months, days, nanos) = IntervalMonthDayNanoType::to_parts(value);
    let (mut months, mut days) = (i64::from(months) + i64::from(days / 30), days % 30);
    if months > 0 && days < 0 {
        (months, days) = (months - 1, days + 30);
    } else if months < 0 && days > 0 {
        (months, days) = (months + 1, days - 30);
    }
    Some(IntervalMonthDayNanoType::make_value(i32::try_from(months).ok()?, days, nanos))
}

/// `make_interval(years, months, weeks, days, hours, mins, secs)`, all optional.
fn make_interval(call: &Call) -> Result<ArrayRef> {
    let arrays = (0..call.args.len()).map(|index| call.array(index)).collect::<Result<Vec<_>>>()?;
    let part = |index: usize, row: usize| match arrays.get(index) {
        None => 0,
        Some(array) => i64::from(array.as_primitive::<Int32Type>().value(row)),
    };
    let interval = |row: usize| -> Result<Option<IntervalMonthDayNano>> {
        if arrays.iter().any(|array| array.is_null(row)) {
            return Ok(None);
        }
        let months = part(0, row) * 12 + part(1, row);
        let days = part(2, row) * 7 + part(3, row);
        let seconds = arrays.get(6).map_or(0.0, |array| array.as_primitive::<Float64Type>().value(row));
        let seconds_us = (seconds * 1e6).round();
        if !(-9.2e15..9.2e15).contains(&seconds_us) {
            return Err(out_of_range());
        }
        let us = part(4, row) * 3_600_000_000 + part(5, row) * 60_000_000 + seconds_us as i64;
        match (i32::try_from(months), i32::try_from(days), us.checked_mul(1000)) {
            (Ok(months), Ok(days), Some(ns)) => Ok(Some(IntervalMonthDayNano::new(months, days, ns))),
            _ => Err(out_of_range()),
        }
    };
    let intervals = (0..call.rows).map(interval).collect::<Result<Vec<_>>>()?;
    Ok(Arc::new(IntervalMonthDayNanoArray::from_iter(intervals)))
}
