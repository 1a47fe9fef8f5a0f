//! Intervals reckoned with: sums, multiples, `justify_…`, `make_interval`. What does not fit is refused.

use crate::raise;
use crate::scalar::{Call, Function};
use crate::types::{FLOAT8, INT4, INT8, INTERVAL};
use arrow::array::{Array, ArrayRef, AsArray, Int64Array, IntervalMonthDayNanoArray};
use arrow::datatypes::{Float64Type, Int32Type, IntervalMonthDayNano, IntervalMonthDayNanoType};
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::calendar::US_PER_DAY;

const DAY_NS: i64 = US_PER_DAY * 1000;

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed("interval_add", [INTERVAL, INTERVAL], INTERVAL, |call| sum(call, 1)).operator("+"),
        Function::fixed("interval_sub", [INTERVAL, INTERVAL], INTERVAL, |call| sum(call, -1)).operator("-"),
        Function::fixed("interval_neg", [INTERVAL], INTERVAL, |call| each(call, |value| added(ZERO, value, -1))),
        Function::fixed("interval_mul", [INTERVAL, FLOAT8], INTERVAL, interval_mul).operator("*"),
        Function::fixed("interval_div", [INTERVAL, FLOAT8], INTERVAL, interval_div).operator("/"),
        Function::fixed("interval_key", [INTERVAL], INT8, interval_key),
        Function::fixed("justify_hours", [INTERVAL], INTERVAL, |call| each(call, justify_hours)),
        Function::fixed("justify_days", [INTERVAL], INTERVAL, |call| each(call, justify_days)),
        Function::fixed("justify_interval", [INTERVAL], INTERVAL, |call| each(call, justify_interval)),
        Function::fixed("make_interval", [INT4, INT4, INT4, INT4, INT4, INT4, FLOAT8], INTERVAL, make_interval)
            .optional(7),
    ]
}

const ZERO: IntervalMonthDayNano = IntervalMonthDayNano::new(0, 0, 0);

pub fn interval_out_of_range() -> Error {
    Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "interval out of range")
}

fn out_of_range() -> DataFusionError {
    raise(interval_out_of_range())
}

/// `value + sign * other`, part by part.
#[inline]
pub fn added(value: IntervalMonthDayNano, other: IntervalMonthDayNano, sign: i32) -> Option<IntervalMonthDayNano> {
    Some(IntervalMonthDayNano::new(
        value.months.checked_add(other.months.checked_mul(sign)?)?,
        value.days.checked_add(other.days.checked_mul(sign)?)?,
        value.nanoseconds.checked_add(other.nanoseconds.checked_mul(i64::from(sign))?)?,
    ))
}

fn sum(call: &Call, sign: i32) -> Result<ArrayRef> {
    let add = |a, b| added(a, b, sign);
    call.checked_pairs::<IntervalMonthDayNanoType, IntervalMonthDayNanoType, IntervalMonthDayNanoType>(
        add,
        interval_out_of_range,
    )
}

fn each(call: &Call, by: fn(IntervalMonthDayNano) -> Option<IntervalMonthDayNano>) -> Result<ArrayRef> {
    let change = |value| by(value).ok_or_else(out_of_range);
    let changed: IntervalMonthDayNanoArray =
        call.array(0)?.as_primitive::<IntervalMonthDayNanoType>().try_unary(change)?;
    Ok(Arc::new(changed))
}

fn scaled_by(call: &Call, scale: fn(f64, f64) -> f64) -> Result<ArrayRef> {
    let scaled = |value, by| scaled_interval(value, |part| scale(part, by));
    call.checked_pairs::<IntervalMonthDayNanoType, Float64Type, IntervalMonthDayNanoType>(scaled, interval_out_of_range)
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
        return Err(raise(crate::numbers::arithmetic::division_by_zero()));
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
        days.checked_mul(US_PER_DAY).and_then(|us| us.checked_add(nanos / 1000)).ok_or_else(out_of_range)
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
    let arrays = call.arrays()?;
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
    Ok(Arc::new((0..call.rows).map(interval).collect::<Result<IntervalMonthDayNanoArray>>()?))
}
