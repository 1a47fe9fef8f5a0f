//! Sums and differences of times and dates, and ages. An infinity stays one, and has no distance to anything.

use crate::raise;
use crate::scalar::order::Order;
use crate::scalar::{Call, Function, Overload, session_now};
use crate::types::{Class, DATE, INT4, INTERVAL, TIME, TIMESTAMP, class, timestamptz};
use arrow::array::{ArrayRef, AsArray, IntervalMonthDayNanoArray, Time64MicrosecondArray, TimestampMicrosecondArray};
use arrow::datatypes::{
    DataType, Date32Type, Int32Type, IntervalMonthDayNano, IntervalMonthDayNanoType, Time64MicrosecondType,
    TimestampMicrosecondType,
};
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::calendar::{DATE_MAX, DATE_MIN, TIMESTAMP_MIN, US_PER_DAY, add_months, civil_from_days, days_in_month};
use types::{Zone, is_finite};

pub fn functions() -> Vec<Function> {
    vec![
        Function::new("time_add", time_and_interval, |call| shift_times(call, 1)).operator("+").order(Order::Shift),
        Function::new("time_sub", time_and_interval, |call| shift_times(call, -1)).operator("-").order(Order::Shift),
        Function::new("time_diff", two_times, time_diff).operator("-"),
        Function::fixed("date_add_days", [DATE, INT4], DATE, |call| shift_dates(call, 1)).operator("+"),
        Function::fixed("date_sub_days", [DATE, INT4], DATE, |call| shift_dates(call, -1)).operator("-"),
        Function::fixed("date_diff", [DATE, DATE], INT4, date_diff).operator("-"),
        Function::fixed("date_add_time", [DATE, TIME], TIMESTAMP, date_add_time).operator("+"),
        Function::fixed("clock_add", [TIME, INTERVAL], TIME, |call| shift_clocks(call, 1)).operator("+"),
        Function::fixed("clock_sub", [TIME, INTERVAL], TIME, |call| shift_clocks(call, -1)).operator("-"),
        Function::fixed("clock_diff", [TIME, TIME], INTERVAL, clock_diff).operator("-"),
        Function::new("age", ages, age).stable(),
    ]
}

fn overflow(message: &str) -> Error {
    Error::new(SqlState::DATETIME_FIELD_OVERFLOW, message)
}

pub fn timestamp_out_of_range() -> Error {
    overflow("timestamp out of range")
}

fn infinite_operand() -> Error {
    overflow("cannot subtract infinite timestamps")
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
#[inline]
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
        us = zone.to_utc(zone.to_local(us).checked_add((i64::from(days) * sign).checked_mul(US_PER_DAY)?)?);
    }
    us.checked_add((nanos / 1000) * sign).filter(|us| (TIMESTAMP_MIN..i64::MAX).contains(us))
}

fn shift_times(call: &Call, sign: i64) -> Result<ArrayRef> {
    let zone = if class(call.result) == Class::Timestamptz { call.zone()? } else { Zone::UTC };
    let shifted = |us, by| shift(us, by, sign, zone);
    call.checked_pairs::<TimestampMicrosecondType, IntervalMonthDayNanoType, TimestampMicrosecondType>(
        shifted,
        timestamp_out_of_range,
    )
}

/// Days and time between two instants, without regard to months or zones.
fn interval_of_us(us: i64) -> IntervalMonthDayNano {
    IntervalMonthDayNanoType::make_value(0, (us / US_PER_DAY) as i32, (us % US_PER_DAY) * 1000)
}

fn time_diff(call: &Call) -> Result<ArrayRef> {
    let subtract = |a: i64, b: i64| a.checked_sub(b).filter(|_| is_finite(a) && is_finite(b)).map(interval_of_us);
    call.checked_pairs::<TimestampMicrosecondType, TimestampMicrosecondType, IntervalMonthDayNanoType>(
        subtract,
        infinite_operand,
    )
}

fn is_finite_date(days: i32) -> bool {
    days != i32::MIN && days != i32::MAX
}

fn shift_dates(call: &Call, sign: i32) -> Result<ArrayRef> {
    let add = |date: i32, days: i32| match is_finite_date(date) {
        true => date.checked_add(days.checked_mul(sign)?).filter(|sum| (DATE_MIN..=DATE_MAX).contains(sum)),
        false => Some(date),
    };
    call.checked_pairs::<Date32Type, Int32Type, Date32Type>(add, || overflow("date out of range"))
}

fn date_diff(call: &Call) -> Result<ArrayRef> {
    let subtract = |a: i32, b: i32| (is_finite_date(a) && is_finite_date(b)).then(|| a.saturating_sub(b));
    call.checked_pairs::<Date32Type, Date32Type, Int32Type>(subtract, || overflow("cannot subtract infinite dates"))
}

/// Midnight of a day on the local clock; infinities stay. `None` where timestamps end.
pub fn midnight(days: i32) -> Option<i64> {
    match days {
        i32::MAX => Some(i64::MAX),
        i32::MIN => Some(i64::MIN),
        days => i64::from(days).checked_mul(US_PER_DAY),
    }
}

/// Dates as timestamps.
///
/// # Errors
/// 22008 for dates behind the last timestamp.
pub fn midnights(dates: &ArrayRef) -> Result<ArrayRef> {
    let time = |days| midnight(days).ok_or_else(|| raise(overflow("date out of range for timestamp")));
    Ok(Arc::new(dates.as_primitive::<Date32Type>().try_unary::<_, TimestampMicrosecondType, _>(time)?))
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
        |us: i64, by| (us + sign * (by.nanoseconds / 1000 % US_PER_DAY)).rem_euclid(US_PER_DAY),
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
    let finite = |us: i64| is_finite(us).then(|| zone.to_local(us));
    if call.args.len() == 2 {
        let age = |later, earlier| Some(calendar_age(finite(later)?, finite(earlier)?));
        return call.checked_pairs::<TimestampMicrosecondType, TimestampMicrosecondType, IntervalMonthDayNanoType>(
            age,
            infinite_operand,
        );
    }
    let today = zone.to_local(session_now(call.config)).div_euclid(US_PER_DAY) * US_PER_DAY;
    let age = |us| finite(us).map(|us| calendar_age(today, us)).ok_or_else(|| raise(infinite_operand()));
    let ages: IntervalMonthDayNanoArray = call.array(0)?.as_primitive::<TimestampMicrosecondType>().try_unary(age)?;
    Ok(Arc::new(ages))
}

/// Years and months by the calendar, then days of the earlier month, then time.
fn calendar_age(later_us: i64, earlier_us: i64) -> IntervalMonthDayNano {
    if later_us < earlier_us {
        let (months, days, nanos) = IntervalMonthDayNanoType::to_parts(calendar_age(earlier_us, later_us));
        return IntervalMonthDayNanoType::make_value(-months, -days, -nanos);
    }
    let (later, earlier) =
        (civil_from_days(later_us.div_euclid(US_PER_DAY)), civil_from_days(earlier_us.div_euclid(US_PER_DAY)));
    let mut time = later_us.rem_euclid(US_PER_DAY) - earlier_us.rem_euclid(US_PER_DAY);
    let mut days = i64::from(later.2) - i64::from(earlier.2);
    let mut months = (later.0 - earlier.0) * 12 + i64::from(later.1) - i64::from(earlier.1);
    if time < 0 {
        time += US_PER_DAY;
        days -= 1;
    }
    if days < 0 {
        months -= 1;
        days += i64::from(days_in_month(earlier.0, earlier.1));
    }
    IntervalMonthDayNanoType::make_value(months as i32, days as i32, time * 1000)
}
