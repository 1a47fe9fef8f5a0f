//! What lowering makes the operators and functions of `time with time zone` of.

use super::clock::zones_of;
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function, Overload, session_now};
use crate::types::{Class, DATE, INT8, INTERVAL, TEXT, TIME, class, timestamptz};
use arrow::array::{ArrayRef, AsArray, Int64Array, TimestampMicrosecondArray};
use arrow::datatypes::{
    DataType, Date32Type, IntervalMonthDayNanoType, Time64MicrosecondType, TimestampMicrosecondType,
};
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::calendar::US_PER_DAY;
use types::pg_type::time_with_zone::{TIMETZ_KEY, TimeWithZone};
use types::{PgType, TimeContext, is_finite};

pub fn functions() -> Vec<Function> {
    let by_interval = |_: &[DataType]| Some(Overload::new([TEXT, INTERVAL], TEXT));
    let of_time = |types: &[DataType]| {
        Some(Overload::new([if class(types.first()?) == Class::Time { TIME } else { timestamptz() }], TEXT))
    };
    let in_zone = |types: &[DataType]| {
        Some(Overload::new([if class(types.first()?) == Class::Interval { INTERVAL } else { TEXT }, TEXT], TEXT))
    };
    vec![
        Function::fixed(TIMETZ_KEY, [TEXT], INT8, |call| numbers(call, TimeWithZone::key)),
        Function::fixed("timetz_east", [TEXT], INT8, |call| numbers(call, |time| time.east_s.into())),
        Function::new("timetz_of", of_time, of).stable().returns(PgType::Timetz),
        Function::new("timetz_in_zone", in_zone, moved_to_zone).stable().returns(PgType::Timetz),
        Function::new("timetz_plus", by_interval, |call| shifted(call, 1)).returns(PgType::Timetz),
        Function::new("timetz_minus", by_interval, |call| shifted(call, -1)).returns(PgType::Timetz),
        Function::fixed("timetz_on_day", [TEXT, DATE], timestamptz(), on_day),
    ]
}

fn times(call: &Call, argument: usize) -> Result<Vec<Option<TimeWithZone>>> {
    let read =
        |text: Option<&str>| text.map(|text| TimeWithZone::parse(text, &TimeContext::UTC)).transpose().map_err(raise);
    call.array(argument)?.as_string::<i32>().iter().map(read).collect()
}

fn shown(call: &Call, times: impl Iterator<Item = Option<TimeWithZone>>) -> Result<ArrayRef> {
    let mut output = Output::new(call);
    for time in times {
        output.append_option(time.map(|time| time.to_string()))?;
    }
    output.texts()
}

fn numbers(call: &Call, number: fn(TimeWithZone) -> i64) -> Result<ArrayRef> {
    Ok(Arc::new(times(call, 0)?.into_iter().map(|time| time.map(number)).collect::<Int64Array>()))
}

/// Of a moment, or of a time of today, in the session's zone.
fn of(call: &Call) -> Result<ArrayRef> {
    let (zone, values) = (call.zone()?, call.array(0)?);
    if let Some(times) = values.as_primitive_opt::<Time64MicrosecondType>() {
        let today = zone.to_local(session_now(call.config)).div_euclid(US_PER_DAY) * US_PER_DAY;
        let of_today = |us: i64| TimeWithZone { us, east_s: zone.offset_at(zone.to_utc(today + us)) };
        return shown(call, times.iter().map(|us| us.map(of_today)));
    }
    let of_moment = |us: i64| TimeWithZone { us: zone.to_local(us).rem_euclid(US_PER_DAY), east_s: zone.offset_at(us) };
    let moments = values.as_primitive::<TimestampMicrosecondType>().iter();
    shown(call, moments.map(|us| us.filter(|us| is_finite(*us)).map(of_moment)))
}

/// By the offset that the zone has now.
fn moved_to_zone(call: &Call) -> Result<ArrayRef> {
    let (now_us, pairs) = (session_now(call.config), zones_of(&call.array(0)?)?.into_iter().zip(times(call, 1)?));
    shown(call, pairs.map(|(zone, time)| Some(time?.in_zone(zone?.offset_at(now_us)))))
}

fn shifted(call: &Call, sign: i64) -> Result<ArrayRef> {
    let intervals = call.array(1)?;
    let pairs = times(call, 0)?.into_iter().zip(intervals.as_primitive::<IntervalMonthDayNanoType>());
    shown(
        call,
        pairs.map(|(time, by)| {
            Some(TimeWithZone { us: (time?.us + by?.nanoseconds / 1000 * sign).rem_euclid(US_PER_DAY), ..time? })
        }),
    )
}

fn on_day(call: &Call) -> Result<ArrayRef> {
    let days = call.array(1)?;
    let moment = |(time, day): (TimeWithZone, i32)| match day {
        i32::MIN => Ok(i64::MIN),
        i32::MAX => Ok(i64::MAX),
        day => i64::from(day)
            .checked_mul(US_PER_DAY)
            .and_then(|us| us.checked_add(time.utc_us()))
            .ok_or_else(|| raise(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "date out of range for timestamp"))),
    };
    let pairs = times(call, 0)?.into_iter().zip(days.as_primitive::<Date32Type>());
    let moments = pairs.map(|(time, day)| time.zip(day).map(moment).transpose());
    Ok(Arc::new(moments.collect::<Result<TimestampMicrosecondArray>>()?.with_timezone("UTC")))
}
