//! `date_trunc` and `date_bin`: the start of the unit or of the stride that holds a time.

use super::date_arithmetic::timestamp_out_of_range;
use super::units::{canonical, unknown_field, unsupported_field};
use crate::columns::LastParsed;
use crate::raise;
use crate::scalar::order::Order;
use crate::scalar::{Call, Function, Overload};
use crate::types::{Class, INTERVAL, TIMESTAMP, class, timestamptz};
use arrow::array::{Array, ArrayRef, AsArray, PrimitiveArray};
use arrow::datatypes::{DataType, IntervalMonthDayNano, IntervalMonthDayNanoType, TimestampMicrosecondType};
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::cell::Cell;
use std::sync::Arc;
use types::calendar::{US_PER_DAY, civil_from_days, days_from_civil, weekday};
use types::{Zone, is_finite};

pub fn functions() -> Vec<Function> {
    vec![
        Function::new("date_trunc", trunc_types, date_trunc).order(Order::Truncation),
        Function::new("date_bin", bin_types, date_bin).order(Order::Bucket),
    ]
}

fn trunc_types(types: &[DataType]) -> Option<Overload> {
    let time = match class(types.get(1)?) {
        Class::Timestamptz | Class::Date | Class::Text | Class::Unknown => timestamptz(),
        Class::Timestamp => TIMESTAMP,
        Class::Interval => INTERVAL,
        _ => return None,
    };
    match (types.len(), class(&time)) {
        (2, _) => Some(Overload::new([DataType::Utf8, time.clone()], time)),
        (3, Class::Timestamptz) => Some(Overload::new([DataType::Utf8, time.clone(), DataType::Utf8], time)),
        _ => None,
    }
}

fn date_trunc(call: &Call) -> Result<ArrayRef> {
    let values = call.array(1)?;
    let ty = values.data_type().clone();
    if let Some(starts) = by_one_field(call, &values)? {
        return Ok(starts);
    }
    let fields = call.array(0)?;
    let fields = fields.as_string::<i32>();
    let zones = if call.args.len() == 3 { Some(call.array(2)?) } else { None };
    let zone = match (&zones, class(&ty)) {
        (None, Class::Timestamptz) => call.zone()?,
        _ => Zone::UTC,
    };
    if class(&ty) == Class::Interval {
        let intervals = values.as_primitive::<IntervalMonthDayNanoType>();
        let rows = (0..call.rows).map(|row| {
            if fields.is_null(row) || intervals.is_null(row) {
                return Ok(None);
            }
            trunc_interval(&canonical(fields.value(row)), intervals.value(row)).map(Some).map_err(raise)
        });
        let array = PrimitiveArray::<IntervalMonthDayNanoType>::from_iter(rows.collect::<Result<Vec<_>>>()?);
        return Ok(Arc::new(array));
    }
    let times = values.as_primitive::<TimestampMicrosecondType>();
    let mut results: Vec<Option<i64>> = Vec::with_capacity(call.rows);
    let mut last = LastParsed::new();
    for row in 0..call.rows {
        let zone = match &zones {
            None => zone,
            Some(zones) if zones.is_null(row) => {
                results.push(None);
                continue;
            }
            Some(zones) => Zone::parse(zones.as_string::<i32>().value(row)).map_err(raise)?,
        };
        if fields.is_null(row) || times.is_null(row) {
            results.push(None);
            continue;
        }
        let field = last.get(fields.value(row), |name| Ok(canonical(name)))?.as_str();
        let is_whole_days = unit_us(field).is_none_or(|unit| unit == US_PER_DAY);
        let start = start_in(zone, times.value(row), is_whole_days, |local| truncate(field, local));
        results.push(Some(start.ok_or_else(|| raise(unknown_field(field, &ty)))?));
    }
    let array = PrimitiveArray::<TimestampMicrosecondType>::from_iter(results);
    Ok(Arc::new(array.with_data_type(call.result.clone())))
}

/// The usual call: times, with one field and one zone for all of them.
fn by_one_field(call: &Call, values: &ArrayRef) -> Result<Option<ArrayRef>> {
    let text = |at| call.scalar(at).and_then(|value| value.try_as_str()).flatten();
    let (Some(field), Some(times)) = (text(0).map(canonical), values.as_primitive_opt::<TimestampMicrosecondType>())
    else {
        return Ok(None);
    };
    let zone = match (call.args.len(), text(2), class(values.data_type())) {
        (3, Some(name), _) => Zone::parse(name).map_err(raise)?,
        (3, None, _) => return Ok(None),
        (_, _, Class::Timestamptz) => call.zone()?,
        _ => Zone::UTC,
    };
    let unknown = || raise(unknown_field(&field, values.data_type()));
    let starts: PrimitiveArray<TimestampMicrosecondType> = match unit_us(&field) {
        Some(unit) if zone.is_utc() => {
            times.unary(|us| if is_finite(us) { us.wrapping_sub(us.rem_euclid(unit)) } else { us })
        }
        Some(unit) => {
            let cut = |local: i64| Some(local - local.rem_euclid(unit));
            times.try_unary(|us| start_in(zone, us, unit == US_PER_DAY, cut).ok_or_else(unknown))?
        }
        None => {
            // Times that follow each other mostly are of one day.
            let last = Cell::new((i64::MIN, None));
            let cut = |local: i64| {
                let day = local.div_euclid(US_PER_DAY);
                if last.get().0 != day {
                    last.set((day, truncate(&field, local)));
                }
                last.get().1
            };
            times.try_unary(|us| start_in(zone, us, true, cut).ok_or_else(unknown))?
        }
    };
    Ok(Some(Arc::new(starts.with_data_type(call.result.clone()))))
}

/// The start of the unit that holds a time; `cut` finds it on the zone's clock, if there is such a unit.
fn start_in(zone: Zone, us: i64, is_whole_days: bool, cut: impl Fn(i64) -> Option<i64>) -> Option<i64> {
    if !is_finite(us) {
        return Some(us);
    }
    let local = zone.to_local(us);
    let start = cut(local)?;
    // Up to an hour the offset stays; from a day on the start is looked up on the clock.
    Some(if is_whole_days { zone.to_utc(start) } else { us - (local - start) })
}

/// Of the fields whose units are all alike.
fn unit_us(field: &str) -> Option<i64> {
    Some(match field {
        "microseconds" => 1,
        "milliseconds" => 1000,
        "second" => 1_000_000,
        "minute" => 60_000_000,
        "hour" => 3_600_000_000,
        "day" => US_PER_DAY,
        _ => return None,
    })
}

/// The start of the field's unit on a wall clock; `None` for an unknown field.
fn truncate(field: &str, local_us: i64) -> Option<i64> {
    if let Some(unit) = unit_us(field) {
        return Some(local_us - local_us.rem_euclid(unit));
    }
    let days = local_us.div_euclid(US_PER_DAY);
    let (year, month, _) = civil_from_days(days);
    let start = match field {
        "week" => days - weekday(days),
        "month" => days_from_civil(year, month, 1),
        "quarter" => days_from_civil(year, month - (month - 1) % 3, 1),
        "year" => days_from_civil(year, 1, 1),
        "decade" => days_from_civil(year.div_euclid(10) * 10, 1, 1),
        "century" => days_from_civil((year - 1).div_euclid(100) * 100 + 1, 1, 1),
        "millennium" => days_from_civil((year - 1).div_euclid(1000) * 1000 + 1, 1, 1),
        _ => return None,
    };
    start.checked_mul(US_PER_DAY)
}

fn trunc_interval(field: &str, value: IntervalMonthDayNano) -> Result<IntervalMonthDayNano, Error> {
    let (months, days, nanos) = IntervalMonthDayNanoType::to_parts(value);
    let cut = |unit: i64| nanos - nanos % unit;
    let (months, days, nanos) = match field {
        "microseconds" => (months, days, cut(1000)),
        "milliseconds" => (months, days, cut(1_000_000)),
        "second" => (months, days, cut(1_000_000_000)),
        "minute" => (months, days, cut(60_000_000_000)),
        "hour" => (months, days, cut(3_600_000_000_000)),
        "day" => (months, days, 0),
        "month" => (months, 0, 0),
        "quarter" => (months - months % 3, 0, 0),
        "year" => (months - months % 12, 0, 0),
        "decade" => (months - months % 120, 0, 0),
        "century" => (months - months % 1200, 0, 0),
        "millennium" => (months - months % 12_000, 0, 0),
        "week" => return Err(unsupported_field(field, &INTERVAL)),
        _ => return Err(unknown_field(field, &INTERVAL)),
    };
    Ok(IntervalMonthDayNanoType::make_value(months, days, nanos))
}

fn bin_types(types: &[DataType]) -> Option<Overload> {
    let [_, time, origin] = types else { return None };
    let zoned = [time, origin].into_iter().any(|ty| class(ty) == Class::Timestamptz);
    let plain = [time, origin].into_iter().any(|ty| class(ty) == Class::Timestamp);
    let time = if zoned || !plain { timestamptz() } else { TIMESTAMP };
    Some(Overload::new([INTERVAL, time.clone(), time.clone()], time))
}

fn date_bin(call: &Call) -> Result<ArrayRef> {
    let (strides, times, origins) = (call.array(0)?, call.array(1)?, call.array(2)?);
    let strides = strides.as_primitive::<IntervalMonthDayNanoType>();
    let (times, origins) =
        (times.as_primitive::<TimestampMicrosecondType>(), origins.as_primitive::<TimestampMicrosecondType>());
    let bin = |row: usize| -> Result<Option<i64>, Error> {
        if strides.is_null(row) || times.is_null(row) || origins.is_null(row) {
            return Ok(None);
        }
        let (months, days, nanos) = IntervalMonthDayNanoType::to_parts(strides.value(row));
        if months != 0 {
            let message = "timestamps cannot be binned into intervals containing months or years";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .hint("Use time_bucket or date_trunc, which take months."));
        }
        let stride = i64::from(days).checked_mul(US_PER_DAY).and_then(|us| us.checked_add(nanos / 1000));
        let stride = stride.ok_or_else(|| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "interval out of range"))?;
        if stride <= 0 {
            return Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "stride must be greater than zero"));
        }
        if !is_finite(times.value(row)) {
            return Ok(Some(times.value(row)));
        }
        if !is_finite(origins.value(row)) {
            return Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "origin out of range"));
        }
        let distance = times.value(row).checked_sub(origins.value(row)).ok_or_else(timestamp_out_of_range)?;
        let start = distance.checked_sub(distance.rem_euclid(stride)).and_then(|us| origins.value(row).checked_add(us));
        start.map(Some).ok_or_else(timestamp_out_of_range)
    };
    let starts = (0..call.rows).map(|row| bin(row).map_err(raise)).collect::<Result<Vec<_>>>()?;
    let array = PrimitiveArray::<TimestampMicrosecondType>::from_iter(starts);
    Ok(Arc::new(array.with_data_type(call.result.clone())))
}
