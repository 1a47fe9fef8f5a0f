//! `time_bucket`, all sixteen overloads of TimescaleDB 2.13.
//!
//! Buckets of days and less start from Monday 2000-01-03, of months and years from 2000-01-01, unless an origin is
//! given. Without a zone a `timestamptz` is bucketed in UTC, whatever the session's zone; with one, on its wall clock.
//! Where that clock changes, the rules are those of TimescaleDB 2.28: no bucket starts after its rows, the hours of an offset are
//! elapsed time, and its days and months are those of the session's zone. The query of a continuous aggregate names that zone
//! in a sixth argument, which users cannot write.

use super::date_arithmetic::{midnight, shift};
use crate::columns::LastParsed;
use crate::raise;
use crate::scalar::order::Order;
use crate::scalar::{Call, Function, Overload};
use crate::types::{Class, INTERVAL, TIMESTAMP, class, timestamptz, wider_integer};
use arrow::array::{Array, ArrayRef, AsArray, PrimitiveArray};
use arrow::datatypes::{
    ArrowPrimitiveType, DataType, Date32Type, Int16Type, Int32Type, Int64Type, IntervalMonthDayNano,
    IntervalMonthDayNanoType, TimestampMicrosecondType,
};
use datafusion::common::{Result, ScalarValue};
use proto::{Error, SqlState};
use std::sync::Arc;
use types::bucket::{Width, bucket, period_error, range_error};
use types::calendar::US_PER_DAY;
use types::{TimeZone, Zone, is_finite};

/// The position of the argument that takes the place of the session's zone.
const OFFSET_ZONE: usize = 5;

pub fn functions() -> Vec<Function> {
    vec![Function::new("time_bucket", overload, evaluate).order(Order::Bucket)]
}

pub(super) fn overload(types: &[DataType]) -> Option<Overload> {
    let (width, time) = (types.first()?, types.get(1)?);
    if class(width) == Class::Integer || (class(time) == Class::Integer && class(width) == Class::Unknown) {
        if class(time) != Class::Integer || types.len() > 3 {
            return None;
        }
        let ty = types.iter().fold(DataType::Int16, |wide, ty| match class(ty) {
            Class::Integer => wider_integer(&wide, ty),
            _ => wide,
        });
        return Some(Overload::new(vec![ty.clone(); types.len()], ty));
    }
    if !matches!(class(width), Class::Interval | Class::Text | Class::Unknown) {
        return None;
    }
    let time = match class(time) {
        Class::Date => DataType::Date32,
        Class::Timestamp => TIMESTAMP,
        // An untyped literal is a timestamptz, as the preferred type of its category.
        Class::Timestamptz | Class::Text | Class::Unknown => timestamptz(),
        _ => return None,
    };
    let mut args = vec![INTERVAL, time.clone()];
    match (&types[2..], class(&time)) {
        ([], _) => {}
        ([third], Class::Timestamptz) if matches!(class(third), Class::Text) => args.push(DataType::Utf8),
        ([third], _) if class(third) == Class::Interval => args.push(INTERVAL),
        ([_], _) => args.push(time.clone()),
        ([_, origin], Class::Timestamptz) if class(origin) == Class::Interval => return None,
        ([_, _], Class::Timestamptz) => args.extend([DataType::Utf8, time.clone()]),
        ([_, _, _], Class::Timestamptz) => args.extend([DataType::Utf8, time.clone(), INTERVAL]),
        ([_, _, _, _], Class::Timestamptz) => args.extend([DataType::Utf8, time.clone(), INTERVAL, DataType::Utf8]),
        _ => return None,
    }
    Some(Overload::new(args, time))
}

pub(super) fn evaluate(call: &Call) -> Result<ArrayRef> {
    match class(call.result) {
        Class::Integer => match call.result {
            DataType::Int16 => integers::<Int16Type>(call),
            DataType::Int32 => integers::<Int32Type>(call),
            _ => integers::<Int64Type>(call),
        },
        Class::Date => dates(call),
        _ => times(call),
    }
}

fn integers<T: ArrowPrimitiveType>(call: &Call) -> Result<ArrayRef>
where
    T::Native: Into<i64> + TryFrom<i64>,
{
    let (periods, values) = (call.array(0)?, call.array(1)?);
    let (periods, values) = (periods.as_primitive::<T>(), values.as_primitive::<T>());
    let offsets = if call.args.len() == 3 { Some(call.array(2)?) } else { None };
    let offsets = offsets.as_ref().map(|array| array.as_primitive::<T>());
    let start = |row: usize| -> Result<Option<T::Native>> {
        if periods.is_null(row) || values.is_null(row) || offsets.is_some_and(|array| array.is_null(row)) {
            return Ok(None);
        }
        let period: i64 = periods.value(row).into();
        if period <= 0 {
            return Err(raise(period_error()));
        }
        let offset: i64 = offsets.map_or(0, |array| array.value(row).into());
        let start = bucket(period, values.value(row).into(), offset).map_err(raise)?;
        Ok(Some(T::Native::try_from(start).map_err(|_| raise(range_error()))?))
    };
    Ok(Arc::new((0..call.rows).map(start).collect::<Result<PrimitiveArray<T>>>()?))
}

fn dates(call: &Call) -> Result<ArrayRef> {
    let (widths, days) = (call.array(0)?, call.array(1)?);
    let (widths, days) = (widths.as_primitive::<IntervalMonthDayNanoType>(), days.as_primitive::<Date32Type>());
    let third = if call.args.len() == 3 { Some(call.array(2)?) } else { None };
    let start = |row: usize| -> Result<Option<i32>> {
        if widths.is_null(row) || days.is_null(row) || third.as_ref().is_some_and(|array| array.is_null(row)) {
            return Ok(None);
        }
        let width = Width::new(widths.value(row)).map_err(raise)?;
        if let Width::Us(us) = width
            && us % US_PER_DAY != 0
        {
            let error = Error::new(SqlState::FEATURE_NOT_SUPPORTED, "interval must not have sub-day precision")
                .hint("Cast the date to timestamp, or use a width of whole days.");
            return Err(raise(error));
        }
        let us = midnight(days.value(row)).ok_or_else(|| raise(range_error()))?;
        if !is_finite(us) {
            return Ok(Some(days.value(row)));
        }
        let start = match &third {
            Some(array) if class(array.data_type()) == Class::Interval => {
                let offset = array.as_primitive::<IntervalMonthDayNanoType>().value(row);
                with_offset(us, offset, Zone::UTC, |us| width.start(us, None))
            }
            Some(array) => {
                let origin = midnight(array.as_primitive::<Date32Type>().value(row)).filter(|us| is_finite(*us));
                width.start(us, Some(origin.ok_or_else(|| raise(range_error()))?))
            }
            None => width.start(us, None),
        };
        Ok(Some(start.map_err(raise)?.div_euclid(US_PER_DAY) as i32))
    };
    Ok(Arc::new((0..call.rows).map(start).collect::<Result<PrimitiveArray<Date32Type>>>()?))
}

/// Shifts back, buckets, shifts forth: a bucket that starts `offset` late.
fn with_offset(
    us: i64,
    offset: IntervalMonthDayNano,
    zone: Zone,
    start: impl Fn(i64) -> Result<i64, Error>,
) -> Result<i64, Error> {
    let shifted = shift(us, offset, -1, zone).ok_or_else(range_error)?;
    shift(start(shifted)?, offset, 1, zone).ok_or_else(range_error)
}

/// What stands behind the width and the time.
struct Options {
    zone: Option<ArrayRef>,
    origin: Option<ArrayRef>,
    offset: Option<ArrayRef>,
}

impl Options {
    fn of(call: &Call) -> Result<Options> {
        let mut options = Options { zone: None, origin: None, offset: None };
        for index in 2..call.args.len().min(OFFSET_ZONE) {
            let array = call.array(index)?;
            match class(array.data_type()) {
                Class::Text => options.zone = Some(array),
                Class::Interval => options.offset = Some(array),
                _ => options.origin = Some(array),
            }
        }
        Ok(options)
    }
}

fn times(call: &Call) -> Result<ArrayRef> {
    let times = call.array(1)?;
    let times = times.as_primitive::<TimestampMicrosecondType>();
    // The usual call: one width for all rows, nothing else.
    if call.args.len() == 2
        && let Some(ScalarValue::IntervalMonthDayNano(Some(width))) = call.scalar(0)
    {
        let width = Width::new(*width).map_err(raise)?;
        let starts: PrimitiveArray<TimestampMicrosecondType> =
            times.try_unary(|us| width.start(us, None).map_err(raise))?;
        return Ok(Arc::new(starts.with_data_type(call.result.clone())));
    }
    let widths = call.array(0)?;
    let widths = widths.as_primitive::<IntervalMonthDayNanoType>();
    let options = Options::of(call)?;
    let session = match class(call.result) {
        Class::Timestamptz if call.args.len() > OFFSET_ZONE && call.rows > 0 => {
            let names = call.array(OFFSET_ZONE)?;
            Zone::of(TimeZone::of_session(names.as_string::<i32>().value(0)).map_err(raise)?)
        }
        Class::Timestamptz => call.zone()?,
        _ => Zone::UTC,
    };
    let mut zones = LastParsed::new();
    let mut starts: Vec<Option<i64>> = Vec::with_capacity(call.rows);
    for row in 0..call.rows {
        if times.is_null(row) || widths.is_null(row) || options.zone.as_ref().is_some_and(|array| array.is_null(row)) {
            starts.push(None);
            continue;
        }
        let width = Width::new(widths.value(row)).map_err(raise)?;
        let start = match &options.zone {
            Some(names) => {
                let zone = *zones.get(names.as_string::<i32>().value(row), Zone::parse)?;
                in_zone(width, times.value(row), zone, session, &options, row).map(Some)
            }
            None => without_zone(width, times.value(row), session, &options, row),
        };
        starts.push(start.map_err(raise)?);
    }
    let array = PrimitiveArray::<TimestampMicrosecondType>::from_iter(starts);
    Ok(Arc::new(array.with_data_type(call.result.clone())))
}

fn value_us(array: &Option<ArrayRef>, row: usize) -> Option<i64> {
    let array = array.as_ref()?.as_primitive::<TimestampMicrosecondType>();
    array.is_valid(row).then(|| array.value(row))
}

fn value_interval(array: &Option<ArrayRef>, row: usize) -> Option<IntervalMonthDayNano> {
    let array = array.as_ref()?.as_primitive::<IntervalMonthDayNanoType>();
    array.is_valid(row).then(|| array.value(row))
}

/// These overloads are strict: a NULL origin or offset gives NULL.
fn without_zone(width: Width, us: i64, session: Zone, options: &Options, row: usize) -> Result<Option<i64>, Error> {
    if options.offset.is_some() {
        let Some(offset) = value_interval(&options.offset, row) else { return Ok(None) };
        return with_offset(us, offset, session, |us| width.start(us, None)).map(Some);
    }
    if options.origin.is_some() {
        let Some(origin) = value_us(&options.origin, row) else { return Ok(None) };
        return width.start(us, Some(origin)).map(Some);
    }
    width.start(us, None).map(Some)
}

/// On the wall clock of `zone`; a NULL origin or offset counts as not given.
fn in_zone(width: Width, us: i64, zone: Zone, session: Zone, options: &Options, row: usize) -> Result<i64, Error> {
    let origin = value_us(&options.origin, row).map(|us| zone.to_local(us));
    match value_interval(&options.offset, row) {
        Some(offset) => with_offset(us, offset, session, |us| width.start_in(zone, us, origin)),
        None => width.start_in(zone, us, origin),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::bucket::ORIGIN_US;

    const HOUR_US: i64 = 3_600_000_000;

    fn us(text: &str) -> i64 {
        chrono::DateTime::parse_from_rfc3339(text).unwrap().timestamp_micros()
    }

    #[test]
    fn buckets_start_on_mondays_and_on_firsts() {
        let week = Width::Us(7 * US_PER_DAY);
        assert_eq!(week.start(us("2019-01-01T12:00:00Z"), None), Ok(us("2018-12-31T00:00:00Z")));
        let five_hours = Width::Us(5 * HOUR_US);
        assert_eq!(five_hours.start(ORIGIN_US - 1, None), Ok(ORIGIN_US - 5 * HOUR_US));
        let quarter = Width::Months(3);
        assert_eq!(quarter.start(us("2019-05-17T00:00:00Z"), None), Ok(us("2019-04-01T00:00:00Z")));
        assert_eq!(quarter.start(us("1999-12-31T23:00:00Z"), None), Ok(us("1999-10-01T00:00:00Z")));
    }

    #[test]
    fn widths_that_have_no_buckets_are_refused() {
        let interval = IntervalMonthDayNanoType::make_value;
        assert_eq!(Width::new(interval(0, 0, 0)).unwrap_err(), period_error());
        assert_eq!(Width::new(interval(0, -1, 0)).unwrap_err(), period_error());
        assert_eq!(
            Width::new(interval(1, 1, 0)).unwrap_err().message,
            "month intervals cannot have day or time component"
        );
        assert_eq!(bucket(US_PER_DAY, i64::MIN, ORIGIN_US).unwrap_err(), range_error());
    }
}
