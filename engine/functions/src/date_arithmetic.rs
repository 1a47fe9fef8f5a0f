//! Sums and differences of times and dates, and ages. An infinity stays one, and has no distance to anything.

use super::order::Order;
use super::scalar::{Call, Function, Overload, raise};
use super::types::{Class, INTERVAL, TIME, TIMESTAMP, class, timestamptz};
use arrow::array::{ArrayRef, AsArray, Date32Array, Int32Array, IntervalMonthDayNanoArray};
use arrow::array::{PrimitiveArray, Time64MicrosecondArray, TimestampMicrosecondArray};
use arrow::compute::{try_binary, try_unary};
use arrow::datatypes::{
    DataType, Date32Type, Int32Type, IntervalMonthDayNano, IntervalMonthDayNanoType, Time64MicrosecondType,
    TimestampMicrosecondType,
};
use arrow::error::ArrowError;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::calendar::{DATE_MAX, DATE_MIN, TIMESTAMP_MIN, add_months, civil_from_days, days_in_month};
use types::{Zone, is_finite};

pub const DAY_US: i64 = 86_400_000_000;

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        Function::new("time_add", time_and_interval, |call| shift_times(call, 1))
            .operator("+")
            .order(Order::Shift)
            .udf(),
        Function::new("time_sub", time_and_interval, |call| shift_times(call, -1))
            .operator("-")
            .order(Order::Shift)
            .udf(),
        Function::new("time_diff", two_times, time_diff).operator("-").udf(),
        Function::new("date_add_days", date_and_days, |call| shift_dates(call, 1)).operator("+").udf(),
        Function::new("date_sub_days", date_and_days, |call| shift_dates(call, -1)).operator("-").udf(),
        Function::new("date_diff", two_dates, date_diff).operator("-").udf(),
        Function::new("date_add_time", date_and_time, date_add_time).operator("+").udf(),
        Function::new("clock_add", clock_and_interval, |call| shift_clocks(call, 1)).operator("+").udf(),
        Function::new("clock_sub", clock_and_interval, |call| shift_clocks(call, -1)).operator("-").udf(),
        Function::new("clock_diff", two_clocks, clock_diff).operator("-").udf(),
        Function::new("age", ages, age).stable().udf(),
    ]
}

fn overflow(message: &str) -> Error {
    Error::new(SqlState::DATETIME_FIELD_OVERFLOW, message)
}

pub fn timestamp_out_of_range() -> Error {
    overflow("timestamp out of range")
}

fn time_and_interval(types: &[DataType]) -> Option<Overload> {
    let [time, _] = types else { return None };
    let time = match class(time) {
        Class::Timestamptz => timestamptz(),
        Class::Timestamp | Class::Date | Class::Unknown => TIMESTAMP,
        _ => return None,
    };
    Some(Overload::new([time.clone(), INTERVAL], time))
}

fn two_times(types: &[DataType]) -> Option<Overload> {
    let [left, right] = types else { return None };
    let ty =
        if class(left) == Class::Timestamptz || class(right) == Class::Timestamptz { timestamptz() } else { TIMESTAMP };
    Some(Overload::new([ty.clone(), ty], INTERVAL))
}

fn date_and_days(types: &[DataType]) -> Option<Overload> {
    (types.len() == 2).then(|| Overload::new([DataType::Date32, DataType::Int32], DataType::Date32))
}

fn two_dates(types: &[DataType]) -> Option<Overload> {
    (types.len() == 2).then(|| Overload::new([DataType::Date32, DataType::Date32], DataType::Int32))
}

fn date_and_time(types: &[DataType]) -> Option<Overload> {
    (types.len() == 2).then(|| Overload::new([DataType::Date32, TIME], TIMESTAMP))
}

fn clock_and_interval(types: &[DataType]) -> Option<Overload> {
    (types.len() == 2).then(|| Overload::new([TIME, INTERVAL], TIME))
}

fn two_clocks(types: &[DataType]) -> Option<Overload> {
    (types.len() == 2).then(|| Overload::new([TIME, TIME], INTERVAL))
}

fn ages(types: &[DataType]) -> Option<Overload> {
    match types {
        [one] => {
            let ty = if class(one) == Class::Timestamptz { timestamptz() } else { TIMESTAMP };
            Some(Overload::new([ty], INTERVAL))
        }
        [_, _] => two_times(types),
        _ => None,
    }
}

/// Months by the calendar (the day clipped to the month's end), then days, both on the local clock; then the rest as
/// elapsed time. `None` beyond the range of timestamps.
pub fn shift(us: i64, by: IntervalMonthDayNano, sign: i64, zone: Zone) -> Option<i64> {
    if !is_finite(us) {
        return Some(us);
    }
    let (months, days, nanos) = IntervalMonthDayNanoType::to_parts(by);
    let mut us = us;
    if months != 0 {
        us = zone.to_utc(add_months(zone.to_local(us), i64::from(months) * sign)?);
    }
    if days != 0 {
        us = zone.to_utc(zone.to_local(us).checked_add((i64::from(days) * sign).checked_mul(DAY_US)?)?);
    }
    us.checked_add((nanos / 1000) * sign).filter(|us| (TIMESTAMP_MIN..i64::MAX).contains(us))
}

fn shift_times(call: &Call, sign: i64) -> Result<ArrayRef> {
    let zone = if class(call.result) == Class::Timestamptz { call.zone()? } else { Zone::UTC };
    let (times, intervals) = (call.array(0)?, call.array(1)?);
    let (times, intervals) =
        (times.as_primitive::<TimestampMicrosecondType>(), intervals.as_primitive::<IntervalMonthDayNanoType>());
    let shifted: TimestampMicrosecondArray =
        try_binary(times, intervals, |us, by| shift(us, by, sign, zone).ok_or(ArrowError::DivideByZero))
            .map_err(|_| raise(timestamp_out_of_range()))?;
    Ok(Arc::new(shifted.with_data_type(call.result.clone())))
}

/// Days and time between two instants, without regard to months or zones.
pub fn interval_of_us(us: i64) -> IntervalMonthDayNano {
    IntervalMonthDayNanoType::make_value(0, (us / DAY_US) as i32, (us % DAY_US) * 1000)
}

/// A kernel whose only fault has this message.
fn checked(result: std::result::Result<ArrayRef, ArrowError>, message: &str) -> Result<ArrayRef> {
    result.map_err(|_| raise(overflow(message)))
}

fn time_diff(call: &Call) -> Result<ArrayRef> {
    let (left, right) = (call.array(0)?, call.array(1)?);
    let difference = try_binary::<_, _, _, IntervalMonthDayNanoType>(
        left.as_primitive::<TimestampMicrosecondType>(),
        right.as_primitive::<TimestampMicrosecondType>(),
        |a: i64, b: i64| match is_finite(a) && is_finite(b) {
            true => a.checked_sub(b).map(interval_of_us).ok_or(ArrowError::DivideByZero),
            false => Err(ArrowError::DivideByZero),
        },
    );
    checked(difference.map(|array| Arc::new(array) as ArrayRef), "cannot subtract infinite timestamps")
}

fn is_finite_date(days: i32) -> bool {
    days != i32::MIN && days != i32::MAX
}

fn shift_dates(call: &Call, sign: i32) -> Result<ArrayRef> {
    let (dates, days) = (call.array(0)?, call.array(1)?);
    let add = |date: i32, days: i32| {
        if !is_finite_date(date) {
            return Ok(date);
        }
        let sum = days.checked_mul(sign).and_then(|days| date.checked_add(days));
        sum.filter(|sum| (DATE_MIN..=DATE_MAX).contains(sum)).ok_or(ArrowError::DivideByZero)
    };
    let shifted: std::result::Result<Date32Array, _> =
        try_binary(dates.as_primitive::<Date32Type>(), days.as_primitive::<Int32Type>(), add);
    checked(shifted.map(|array| Arc::new(array) as ArrayRef), "date out of range")
}

fn date_diff(call: &Call) -> Result<ArrayRef> {
    let (left, right) = (call.array(0)?, call.array(1)?);
    let subtract = |a: i32, b: i32| match is_finite_date(a) && is_finite_date(b) {
        true => Ok(a.saturating_sub(b)),
        false => Err(ArrowError::DivideByZero),
    };
    let days: std::result::Result<Int32Array, _> =
        try_binary(left.as_primitive::<Date32Type>(), right.as_primitive::<Date32Type>(), subtract);
    checked(days.map(|array| Arc::new(array) as ArrayRef), "cannot subtract infinite dates")
}

/// Midnight of a day on the local clock; infinities stay. `None` where timestamps end.
pub fn midnight(days: i32) -> Option<i64> {
    match days {
        i32::MAX => Some(i64::MAX),
        i32::MIN => Some(i64::MIN),
        days => i64::from(days).checked_mul(DAY_US),
    }
}

/// Dates as timestamps.
///
/// # Errors
/// 22008 for dates behind the last timestamp.
pub fn midnights(dates: &ArrayRef) -> Result<ArrayRef> {
    let times: std::result::Result<TimestampMicrosecondArray, _> =
        try_unary(dates.as_primitive::<Date32Type>(), |days| midnight(days).ok_or(ArrowError::DivideByZero));
    checked(times.map(|array| Arc::new(array) as ArrayRef), "date out of range for timestamp")
}

fn date_add_time(call: &Call) -> Result<ArrayRef> {
    let (dates, times) = (midnights(&call.array(0)?)?, call.array(1)?);
    let sum: TimestampMicrosecondArray = arrow::compute::binary(
        dates.as_primitive::<TimestampMicrosecondType>(),
        times.as_primitive::<Time64MicrosecondType>(),
        |date: i64, us: i64| if is_finite(date) { date + us } else { date },
    )?;
    Ok(Arc::new(sum))
}

/// A time of day goes round: only the interval's time part counts.
fn shift_clocks(call: &Call, sign: i64) -> Result<ArrayRef> {
    let (clocks, intervals) = (call.array(0)?, call.array(1)?);
    let shifted: Time64MicrosecondArray = arrow::compute::binary(
        clocks.as_primitive::<Time64MicrosecondType>(),
        intervals.as_primitive::<IntervalMonthDayNanoType>(),
        |us: i64, by| (us + sign * (by.nanoseconds / 1000 % DAY_US)).rem_euclid(DAY_US),
    )?;
    Ok(Arc::new(shifted))
}

fn clock_diff(call: &Call) -> Result<ArrayRef> {
    let (left, right) = (call.array(0)?, call.array(1)?);
    let difference: IntervalMonthDayNanoArray = arrow::compute::binary(
        left.as_primitive::<Time64MicrosecondType>(),
        right.as_primitive::<Time64MicrosecondType>(),
        |a: i64, b: i64| IntervalMonthDayNanoType::make_value(0, 0, (a - b) * 1000),
    )?;
    Ok(Arc::new(difference))
}

fn age(call: &Call) -> Result<ArrayRef> {
    let zone = match class(&call.args[0].data_type()) {
        Class::Timestamptz => call.zone()?,
        _ => Zone::UTC,
    };
    let first = call.array(0)?;
    let first = first.as_primitive::<TimestampMicrosecondType>();
    let finite = |us: i64| if is_finite(us) { Ok(zone.to_local(us)) } else { Err(ArrowError::DivideByZero) };
    let ages: std::result::Result<PrimitiveArray<IntervalMonthDayNanoType>, _> = if call.args.len() == 1 {
        let today = zone.to_local(super::scalar::session_now(call.config)).div_euclid(DAY_US) * DAY_US;
        try_unary(first, |us| Ok(calendar_age(today, finite(us)?)))
    } else {
        let second = call.array(1)?;
        let second = second.as_primitive::<TimestampMicrosecondType>();
        try_binary(first, second, |a: i64, b: i64| Ok(calendar_age(finite(a)?, finite(b)?)))
    };
    checked(ages.map(|array| Arc::new(array) as ArrayRef), "cannot subtract infinite timestamps")
}

/// Years and months by the calendar, then days of the earlier month, then time.
fn calendar_age(later_us: i64, earlier_us: i64) -> IntervalMonthDayNano {
    if later_us < earlier_us {
        let (months, days, nanos) = IntervalMonthDayNanoType::to_parts(calendar_age(earlier_us, later_us));
        return IntervalMonthDayNanoType::make_value(-months, -days, -nanos);
    }
    let (later, earlier) =
        (civil_from_days(later_us.div_euclid(DAY_US)), civil_from_days(earlier_us.div_euclid(DAY_US)));
    let mut time = later_us.rem_euclid(DAY_US) - earlier_us.rem_euclid(DAY_US);
    let mut days = i64::from(later.2) - i64::from(earlier.2);
    let mut months = (later.0 - earlier.0) * 12 + i64::from(later.1) - i64::from(earlier.1);
    if time < 0 {
        time += DAY_US;
        days -= 1;
    }
    if days < 0 {
        months -= 1;
        days += i64::from(days_in_month(earlier.0, earlier.1));
    }
    IntervalMonthDayNanoType::make_value(months as i32, days as i32, time * 1000)
}
