//! Times, where the session's time zone or another one decides.

use super::super::run::Context;
use super::super::value::Value;
use super::Eval;
use proto::{Error, Result, SqlState};
use types::TimeZone;

pub(super) const FUNCTIONS: &[(&str, Eval)] = &[
    // What `+` and `-` call.
    ("timestamptz_pl_interval(timestamptz, interval) timestamptz", |ctx, args| shifted(ctx, args, 1)),
    ("timestamptz_mi_interval(timestamptz, interval) timestamptz", |ctx, args| shifted(ctx, args, -1)),
    // And AT TIME ZONE.
    ("timezone(text, timestamp) timestamptz", |_, args| converted(args, TimeZone::to_utc)),
    ("timezone(text, timestamptz) timestamp", |_, args| converted(args, TimeZone::to_local)),
];

fn out_of_range() -> Error {
    Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range")
}

/// Days and months are those of the session's zone, hours are not.
fn shifted(ctx: &Context, args: &[Value], sign: i32) -> Result<Value> {
    let [Value::Timestamp(us), Value::Interval(span)] = args else { return Ok(Value::Null) };
    if [i64::MIN, i64::MAX].contains(us) {
        return Ok(args[0].clone());
    }
    let zone = ctx.time_context()?.zone;
    let (months, days) = (span.months.checked_mul(sign), span.days.checked_mul(sign));
    let shifted = months.zip(days).zip(span.micros.checked_mul(i64::from(sign)));
    let shifted = shifted.and_then(|((months, days), micros)| zone.shift(*us, months, days, micros));
    shifted.map(Value::Timestamp).ok_or_else(out_of_range)
}

fn converted(args: &[Value], convert: fn(&TimeZone, i64) -> Option<i64>) -> Result<Value> {
    let Value::Timestamp(us) = args[1] else { return Ok(Value::Null) };
    if [i64::MIN, i64::MAX].contains(&us) {
        return Ok(args[1].clone());
    }
    let zone = TimeZone::parse_argument(args[0].as_str())?;
    convert(&zone, us).map(Value::Timestamp).ok_or_else(out_of_range)
}
