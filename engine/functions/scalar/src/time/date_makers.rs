//! Times from their fields: `make_date`, `make_time`, `make_timestamp`, `to_timestamp(number)`.

use super::date_arithmetic::timestamp_out_of_range;
use crate::raise;
use crate::scalar::{Call, Function, Overload};
use crate::types::{Class, DATE, FLOAT8, INT4, TIME, TIMESTAMP, class, timestamptz};
use arrow::array::{Array, ArrayRef, AsArray, Date32Array, PrimitiveArray};
use arrow::datatypes::{DataType, Float64Type, Int32Type, Time64MicrosecondType, TimestampMicrosecondType};
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::calendar::{DATE_MAX, DATE_MIN, TIMESTAMP_MIN, US_PER_DAY, days_from_civil, days_in_month};
use types::{TimeZone, Zone};

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed("make_date", [INT4, INT4, INT4], DATE, make_date),
        Function::new("make_timestamp", |types| make_types(types, TIMESTAMP), make_timestamp),
        Function::new("make_timestamptz", |types| make_types(types, timestamptz()), make_timestamp),
        Function::fixed("make_time", [INT4, INT4, FLOAT8], TIME, make_time),
        Function::new("to_timestamp", to_timestamp_types, to_timestamp),
    ]
}

fn make_date(call: &Call) -> Result<ArrayRef> {
    let arrays = [call.array(0)?, call.array(1)?, call.array(2)?];
    let [years, months, days] = arrays.each_ref().map(|array| array.as_primitive::<Int32Type>());
    let make = |row: usize| -> Result<Option<i32>> {
        if years.is_null(row) || months.is_null(row) || days.is_null(row) {
            return Ok(None);
        }
        let (year, month, day) = (years.value(row), months.value(row), days.value(row));
        date_of(year, month, day).map(Some).map_err(raise)
    };
    Ok(Arc::new(Date32Array::from_iter((0..call.rows).map(make).collect::<Result<Vec<_>>>()?)))
}

fn date_of(year: i32, month: i32, day: i32) -> Result<i32, Error> {
    let out_of_range = || {
        let message = format!("date field value out of range: {year}-{month:02}-{day:02}");
        Error::new(SqlState::DATETIME_FIELD_OVERFLOW, message)
    };
    // A negative year is BC, and there is no year 0.
    let astronomical = match year {
        0 => return Err(out_of_range()),
        year if year < 0 => year + 1,
        year => year,
    };
    let (Ok(month @ 1..=12), Ok(day @ 1..)) = (u32::try_from(month), u32::try_from(day)) else {
        return Err(out_of_range());
    };
    if day > days_in_month(i64::from(astronomical), month) {
        return Err(out_of_range());
    }
    let days = days_from_civil(i64::from(astronomical), month, day);
    let fits = |days: &i32| (DATE_MIN..=DATE_MAX).contains(days);
    let too_far =
        || Error::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("date out of range: {year}-{month:02}-{day:02}"));
    i32::try_from(days).ok().filter(fits).ok_or_else(too_far)
}

/// `(year, month, day, hour, min, sec [, zone])`.
fn make_types(types: &[DataType], result: DataType) -> Option<Overload> {
    let mut args = vec![DataType::Int32; 5];
    args.push(DataType::Float64);
    match (types.len(), class(&result)) {
        (6, _) => {}
        (7, Class::Timestamptz) => args.push(DataType::Utf8),
        _ => return None,
    }
    Some(Overload::new(args, result))
}

fn make_timestamp(call: &Call) -> Result<ArrayRef> {
    let arrays = call.arrays()?;
    let session = if class(call.result) == Class::Timestamptz { call.zone()? } else { Zone::UTC };
    let make = |row: usize| -> Result<Option<i64>> {
        if arrays.iter().any(|array| array.is_null(row)) {
            return Ok(None);
        }
        let part = |index: usize| arrays[index].as_primitive::<Int32Type>().value(row);
        let seconds = arrays[5].as_primitive::<Float64Type>().value(row);
        let (hour, minute) = (part(3), part(4));
        if !(0..=24).contains(&hour) || !(0..60).contains(&minute) || !(0.0..=60.0).contains(&seconds) {
            let message = format!("time field value out of range: {hour}:{minute:02}:{seconds:02}");
            return Err(raise(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, message)));
        }
        let days = i64::from(date_of(part(0), part(1), part(2)).map_err(raise)?);
        let clock = i64::from(hour) * 3_600_000_000 + i64::from(minute) * 60_000_000 + (seconds * 1e6).round() as i64;
        let zone = match arrays.get(6) {
            None => session,
            Some(names) => Zone::of(TimeZone::parse_argument(names.as_string::<i32>().value(row)).map_err(raise)?),
        };
        let local = days.checked_mul(US_PER_DAY).and_then(|us| us.checked_add(clock));
        Ok(Some(zone.to_utc(local.ok_or_else(|| raise(timestamp_out_of_range()))?)))
    };
    let results = (0..call.rows).map(make).collect::<Result<Vec<_>>>()?;
    let array = PrimitiveArray::<TimestampMicrosecondType>::from_iter(results);
    Ok(Arc::new(array.with_data_type(call.result.clone())))
}

fn make_time(call: &Call) -> Result<ArrayRef> {
    let arrays = [call.array(0)?, call.array(1)?, call.array(2)?];
    let make = |row: usize| -> Result<Option<i64>> {
        if arrays.iter().any(|array| array.is_null(row)) {
            return Ok(None);
        }
        let part = |index: usize| arrays[index].as_primitive::<Int32Type>().value(row);
        let (hour, minute, second) = (part(0), part(1), arrays[2].as_primitive::<Float64Type>().value(row));
        if !(0..24).contains(&hour) || !(0..60).contains(&minute) || !(0.0..=60.0).contains(&second) {
            let message = format!("time field value out of range: {hour}:{minute:02}:{second:02}");
            return Err(raise(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, message)));
        }
        let us = i64::from(hour) * 3_600_000_000 + i64::from(minute) * 60_000_000 + (second * 1e6).round() as i64;
        Ok(Some(us))
    };
    Ok(Arc::new((0..call.rows).map(make).collect::<Result<PrimitiveArray<Time64MicrosecondType>>>()?))
}

fn to_timestamp_types(types: &[DataType]) -> Option<Overload> {
    match types {
        [one] if matches!(class(one), Class::Integer | Class::Numeric | Class::Float | Class::Unknown) => {
            Some(Overload::new([DataType::Float64], timestamptz()))
        }
        [_, _] => Some(Overload::new([DataType::Utf8, DataType::Utf8], timestamptz())),
        _ => None,
    }
}

fn to_timestamp(call: &Call) -> Result<ArrayRef> {
    if call.args.len() == 2 {
        return super::to_char::to_timestamp(call);
    }
    let seconds = call.array(0)?;
    let times: PrimitiveArray<TimestampMicrosecondType> =
        seconds.as_primitive::<Float64Type>().try_unary(|seconds| {
            let us = (seconds * 1e6).round_ties_even();
            match us {
                us if us.is_nan() => {
                    Err(raise(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp cannot be NaN")))
                }
                f64::INFINITY => Ok(i64::MAX),
                f64::NEG_INFINITY => Ok(i64::MIN),
                us if (TIMESTAMP_MIN as f64..9.2e18).contains(&us) => Ok(us as i64),
                _ => Err(raise(timestamp_out_of_range())),
            }
        })?;
    Ok(Arc::new(times.with_timezone("UTC")))
}
