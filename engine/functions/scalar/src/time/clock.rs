//! `now()`, `clock_timestamp()` and `AT TIME ZONE`.

use crate::columns::LastParsed;
use crate::error::invalid;
use crate::raise;
use crate::scalar::{Call, Function, Overload, session_now};
use crate::types::{Class, INTERVAL, TIMESTAMP, class, timestamptz};
use arrow::array::{ArrayRef, AsArray, PrimitiveArray, TimestampMicrosecondArray};
use arrow::datatypes::{DataType, IntervalMonthDayNanoType, TimestampMicrosecondType};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::simplify::SimplifyContext;
use proto::{Clock, SystemClock};
use std::sync::Arc;
use types::Zone;
use types::calendar::US_PER_DAY;

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed("now", [], timestamptz(), now).alias("transaction_timestamp").stable().simplify(now_literal),
        Function::fixed("clock_timestamp", [], timestamptz(), clock_timestamp).volatile(),
        Function::new("timezone", zone_and_time, timezone),
    ]
}

fn now(call: &Call) -> Result<ArrayRef> {
    let times = TimestampMicrosecondArray::from_value(session_now(call.config), call.rows);
    Ok(Arc::new(times.with_timezone("UTC")))
}

/// Programs use it in keys, because PostgreSQL takes more than a microsecond to insert a row. So each row waits for the clock's next
/// microsecond. A node whose clock is behind the coordinator's counts from `now()`.
fn clock_timestamp(call: &Call) -> Result<ArrayRef> {
    let clock = SystemClock::new();
    let mut last_us = clock.now_us();
    let behind_us = (session_now(call.config) - last_us).max(0);
    let ticks = std::iter::repeat_with(|| clock.now_us()).filter(|us| std::mem::replace(&mut last_us, *us) != *us);
    let times = TimestampMicrosecondArray::from_iter_values(ticks.take(call.rows).map(|us| us + behind_us));
    Ok(Arc::new(times.with_timezone("UTC")))
}

/// `now()` is a constant of the statement: it leaves the plan before the plan leaves the coordinator.
fn now_literal(_args: &[Expr], context: &SimplifyContext) -> Result<Option<Expr>> {
    let now = session_now(context.config_options());
    Ok(Some(Expr::Literal(ScalarValue::TimestampMicrosecond(Some(now), Some("UTC".into())), None)))
}

/// `AT TIME ZONE`: an absolute time becomes the wall clock of a zone, a wall clock becomes absolute.
fn zone_and_time(types: &[DataType]) -> Option<Overload> {
    let [zone, time] = types else { return None };
    let zone = if class(zone) == Class::Interval { INTERVAL } else { DataType::Utf8 };
    match class(time) {
        Class::Timestamptz | Class::Text | Class::Unknown | Class::Date => {
            Some(Overload::new([zone, timestamptz()], TIMESTAMP))
        }
        Class::Timestamp => Some(Overload::new([zone, TIMESTAMP], timestamptz())),
        _ => None,
    }
}

fn timezone(call: &Call) -> Result<ArrayRef> {
    let (zones, times) = (zones_of(&call.array(0)?)?, call.array(1)?);
    let to_local = class(call.result) == Class::Timestamp;
    let convert = |(zone, us): (Zone, i64)| if to_local { zone.to_local(us) } else { zone.to_utc(us) };
    let pairs = zones.into_iter().zip(times.as_primitive::<TimestampMicrosecondType>());
    let array =
        PrimitiveArray::<TimestampMicrosecondType>::from_iter(pairs.map(|(zone, us)| zone.zip(us).map(convert)));
    Ok(Arc::new(array.with_data_type(call.result.clone())))
}

/// Of names or of intervals.
pub(super) fn zones_of(zones: &ArrayRef) -> Result<Vec<Option<Zone>>> {
    if let Some(intervals) = zones.as_primitive_opt::<IntervalMonthDayNanoType>() {
        return intervals.iter().map(|interval| interval.map(interval_zone).transpose()).collect();
    }
    let mut last = LastParsed::new();
    let mut zone = |name| last.get(name, Zone::parse).copied();
    zones.as_string::<i32>().iter().map(|name| name.map(&mut zone).transpose()).collect()
}

fn interval_zone(value: arrow::datatypes::IntervalMonthDayNano) -> Result<Zone> {
    let (months, days, nanos) = IntervalMonthDayNanoType::to_parts(value);
    if months != 0 || days != 0 || (nanos / 1000).abs() >= US_PER_DAY {
        let message = "interval time zone must not include months or days";
        return Err(raise(invalid(message)));
    }
    Ok(Zone::fixed((nanos / 1_000_000_000) as i32))
}
