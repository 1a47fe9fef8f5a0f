//! Fields of times: `extract`, `date_part`, `isfinite`. The way back is in `date_makers`.

use super::units::{Unit, canonical, unknown_field, unsupported_field};
use crate::columns::LastParsed;
use crate::options::shortcuts;
use crate::raise;
use crate::scalar::{Call, Function, Overload};
use crate::types::{Class, INTERVAL, NUMERIC, TIME, TIMESTAMP, class, timestamptz};
use arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, BooleanArray, Decimal128Array, Float64Array, Int64Array,
};
use arrow::datatypes::{
    DataType, Date32Type, Field, FieldRef, Float64Type, IntervalMonthDayNano, IntervalMonthDayNanoType,
    Time64MicrosecondType, TimestampMicrosecondType,
};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::ReturnFieldArgs;
use proto::{Error, Shortcut};
use std::sync::Arc;
use types::calendar::{US_PER_DAY, civil_from_days, day_of_year, iso_week, weekday};
use types::numeric::{Numeric, computed, to_free};
use types::{Zone, is_finite};

pub fn functions() -> Vec<Function> {
    vec![
        Function::new("extract", |types| part_types(types, NUMERIC), extract).field(extracted),
        Function::new("date_part", |types| part_types(types, DataType::Float64), date_part),
        Function::new("isfinite", finite_types, isfinite),
    ]
}

const US: i128 = 1_000_000;

fn part_types(types: &[DataType], result: DataType) -> Option<Overload> {
    let [_, value] = types else { return None };
    let value = match class(value) {
        Class::Timestamptz => timestamptz(),
        Class::Timestamp | Class::Text | Class::Unknown => TIMESTAMP,
        Class::Date => DataType::Date32,
        Class::Time => TIME,
        Class::Interval => INTERVAL,
        _ => return None,
    };
    Some(Overload::new([DataType::Utf8, value], result))
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Part {
    /// Exact, with the number of digits that it shows after the point.
    Millionths(i128, i8),
    /// Days, by their microseconds.
    Days(i128),
    /// Of an infinite time: fields that grow with it are infinite too.
    Infinity,
    MinusInfinity,
}

/// `None` for NULL, and for the fields of an infinite time that go round.
fn parts(call: &Call) -> Result<Vec<Option<Part>>> {
    let (fields, values) = (call.array(0)?, call.array(1)?);
    let fields = fields.as_string::<i32>();
    let zone = if class(values.data_type()) == Class::Timestamptz { call.zone()? } else { Zone::UTC };
    let is_date = class(values.data_type()) == Class::Date;
    let mut results = Vec::with_capacity(call.rows);
    let mut last = LastParsed::new();
    for row in 0..call.rows {
        if fields.is_null(row) || values.is_null(row) {
            results.push(None);
            continue;
        }
        let &(ref field, unit) = last.get(fields.value(row), |name| Ok((canonical(name), Unit::named(name))))?;
        let (value, infinite) = part(field, unit, &values, row, zone).map_err(raise)?;
        results.push(match infinite {
            None if unit == Unit::Julian && is_date => Some(Part::Millionths(value / i128::from(US_PER_DAY) * US, 0)),
            None if unit == Unit::Julian => Some(Part::Days(value)),
            None => Some(Part::Millionths(value, scale(unit, is_date))),
            Some(_) if !grows(unit) => None,
            Some(true) => Some(Part::Infinity),
            Some(false) => Some(Part::MinusInfinity),
        });
    }
    Ok(results)
}

fn grows(unit: Unit) -> bool {
    matches!(
        unit,
        Unit::Year | Unit::Decade | Unit::Century | Unit::Millennium | Unit::Julian | Unit::Isoyear | Unit::Epoch
    )
}

/// Fields that can have a fraction show all of it: six digits of seconds, three of milliseconds.
fn scale(unit: Unit, is_date: bool) -> i8 {
    match unit {
        Unit::Epoch | Unit::Second if !is_date => 6,
        Unit::Milliseconds => 3,
        _ => 0,
    }
}

/// The decimal that holds this field of every finite value of a type, if there is one.
pub fn finite_field_type(field: &str, ty: &DataType) -> Option<DataType> {
    let (unit, is_date) = (Unit::named(field), class(ty) == Class::Date);
    (unit != Unit::Julian || is_date).then(|| DataType::Decimal128(38, scale(unit, is_date)))
}

/// A field that cannot be infinite is a decimal.
fn extracted(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let (Some(Some(ScalarValue::Utf8(Some(name)))), Some(value)) =
        (args.scalar_arguments.first(), args.arg_fields.get(1))
    else {
        return Ok(None);
    };
    let is_finite = matches!(class(value.data_type()), Class::Time | Class::Interval) || !grows(Unit::named(name));
    let ty = finite_field_type(name, value.data_type()).filter(|_| is_finite);
    Ok(ty.map(|ty| Arc::new(Field::new("extract", ty, true))))
}

/// With the digits that PostgreSQL gives the quotient.
fn days(us: i128) -> Result<Numeric, Error> {
    let day = i128::from(US_PER_DAY);
    let part = Numeric::from_integer(us % day).divided_by(&Numeric::from_integer(day))?;
    Numeric::from_integer(us / day).plus(&part)
}

/// One field for all rows, in millionths and with its scale. `None` unless all values are finite and have that field.
fn finite_parts(call: &Call) -> Option<(Int64Array, i8)> {
    fn each<T: ArrowPrimitiveType>(values: &ArrayRef, part: impl Fn(T::Native) -> Option<i128>) -> Option<Int64Array> {
        let word = |value| part(value).and_then(|part| i64::try_from(part).ok()).ok_or(());
        values.as_primitive::<T>().try_unary(word).ok()
    }
    shortcuts(call.config).takes_always(Shortcut::OwnExpressions).then_some(())?;
    let (field, values) = (call.scalar(0)?.try_as_str()??, call.array(1).ok()?);
    let (unit, ty) = (Unit::named(field), class(values.data_type()));
    let parts = match (ty, unit) {
        (_, Unit::Julian | Unit::Timezone | Unit::TimezoneHour | Unit::TimezoneMinute) => None,
        (Class::Interval, Unit::Epoch) => each::<IntervalMonthDayNanoType>(&values, |value| Some(interval_us(value))),
        (Class::Interval, _) => each::<IntervalMonthDayNanoType>(&values, |it| interval_part(field, unit, it).ok()),
        (Class::Time, _) => each::<Time64MicrosecondType>(&values, |us| clock_part(unit, us)),
        (Class::Date, _) => each::<Date32Type>(&values, |days| {
            calendar_part(unit, days.into(), 0).filter(|_| !matches!(days, i32::MIN | i32::MAX))
        }),
        (_, Unit::Epoch) => each::<TimestampMicrosecondType>(&values, |us| is_finite(us).then_some(us.into())),
        (Class::Timestamp, _) => {
            each::<TimestampMicrosecondType>(&values, |us| time_part(unit, is_finite(us).then_some(us)?, us, 0))
        }
        _ => {
            let zone = call.zone().ok()?;
            let part = |us| time_part(unit, is_finite(us).then_some(us)?, zone.to_local(us), 0);
            each::<TimestampMicrosecondType>(&values, part)
        }
    };
    Some((parts?, scale(unit, ty == Class::Date)))
}

fn extract(call: &Call) -> Result<ArrayRef> {
    if let Some((parts, scale)) = finite_parts(call) {
        let digits: Decimal128Array = match scale {
            0 => parts.unary(|part| i128::from(part / 1_000_000)),
            3 => parts.unary(|part| i128::from(part / 1_000)),
            _ => parts.unary(i128::from),
        };
        let decimals: ArrayRef = Arc::new(digits.with_data_type(DataType::Decimal128(38, scale)));
        return if *call.result == NUMERIC { to_free(&decimals).map_err(raise) } else { Ok(decimals) };
    }
    let digits = |millionths: i128, scale: i8| millionths / 10_i128.pow(scale.abs_diff(6).into());
    if *call.result != NUMERIC {
        let values = parts(call)?.into_iter().map(|part| match part {
            Some(Part::Millionths(value, scale)) => Some(digits(value, scale)),
            _ => None,
        });
        return Ok(Arc::new(values.collect::<Decimal128Array>().with_data_type(call.result.clone())));
    }
    let parts = parts(call)?;
    let nulls = parts.contains(&None).then(|| parts.iter().map(Option::is_some).collect());
    let quick = |row: usize| match parts[row]? {
        Part::Millionths(value, scale) => Some((digits(value, scale), scale.unsigned_abs().into())),
        _ => None,
    };
    let general = |row: usize| match parts[row] {
        Some(Part::Days(us)) => days(us),
        Some(Part::MinusInfinity) => Ok(Numeric::NegativeInfinity),
        _ => Ok(Numeric::Infinity),
    };
    computed(call.rows, nulls, quick, general).map_err(raise)
}

fn date_part(call: &Call) -> Result<ArrayRef> {
    let constant = call.scalar(0).and_then(|field| field.try_as_str()?).map(Unit::named);
    let values = call.array(1)?;
    let intervals = values.as_primitive_opt::<IntervalMonthDayNanoType>();
    if let Some((Unit::Epoch, intervals)) = constant.zip(intervals) {
        return Ok(Arc::new(intervals.unary::<_, Float64Type>(float_epoch)));
    }
    if let Some((unit, (parts, _))) = constant.zip(finite_parts(call)) {
        return Ok(Arc::new(parts.unary::<_, Float64Type>(|part| float_part(unit, part as f64))));
    }
    let fields = call.array(0)?;
    let float = |(row, part): (usize, Option<Part>)| {
        let unit = constant.unwrap_or_else(|| Unit::named(fields.as_string::<i32>().value(row)));
        Some(match (part?, intervals) {
            (_, Some(intervals)) if unit == Unit::Epoch => float_epoch(intervals.value(row)),
            (Part::Millionths(value, _), _) => float_part(unit, value as f64),
            (Part::Days(us), _) => {
                let day = i128::from(US_PER_DAY);
                (us / day) as f64 + float_part(Unit::Second, (us % day) as f64) / 86_400.0
            }
            (Part::Infinity, _) => f64::INFINITY,
            (Part::MinusInfinity, _) => f64::NEG_INFINITY,
        })
    };
    Ok(Arc::new(parts(call)?.into_iter().enumerate().map(float).collect::<Float64Array>()))
}

/// PostgreSQL rounds the fraction of a second before it adds the whole seconds.
fn float_part(unit: Unit, millionths: f64) -> f64 {
    let fraction = match unit {
        Unit::Second => millionths as i64 % 1_000_000,
        Unit::Milliseconds => millionths as i64 % 1_000_000_000,
        _ => return millionths / 1e6,
    } as f64;
    (millionths - fraction) / 1e6 + fraction / 1e6
}

/// The terms are added in PostgreSQL's order, which decides the last digit.
fn float_epoch(IntervalMonthDayNano { months, days, nanoseconds }: IntervalMonthDayNano) -> f64 {
    let [years, months, days] = [months / 12, months % 12, days].map(f64::from);
    (nanoseconds / 1000) as f64 / 1e6 + years * 31_557_600.0 + months * 2_592_000.0 + days * 86_400.0
}

/// The field in millionths; for an infinite time whether it is in the future, and a number that says nothing.
fn part(field: &str, unit: Unit, values: &ArrayRef, row: usize, zone: Zone) -> Result<(i128, Option<bool>), Error> {
    let ty = values.data_type();
    let of_time = |us: i64, local_us: i64, offset: i32| {
        let (us, local_us) = if is_finite(us) { (us, local_us) } else { (0, 0) };
        time_part(unit, us, local_us, offset).ok_or_else(|| unknown_field(field, ty))
    };
    match class(ty) {
        Class::Interval => interval_part(field, unit, values.as_primitive::<IntervalMonthDayNanoType>().value(row))
            .map(|part| (part, None)),
        Class::Time => clock_part(unit, values.as_primitive::<Time64MicrosecondType>().value(row))
            .map(|part| (part, None))
            .ok_or_else(|| if unit == Unit::Unknown { unknown_field(field, ty) } else { unsupported_field(field, ty) }),
        Class::Date => {
            let days = values.as_primitive::<Date32Type>().value(row);
            let infinite = matches!(days, i32::MIN | i32::MAX).then_some(days > 0);
            match unit {
                Unit::Hour
                | Unit::Minute
                | Unit::Second
                | Unit::Milliseconds
                | Unit::Microseconds
                | Unit::Timezone
                | Unit::TimezoneHour
                | Unit::TimezoneMinute => Err(unsupported_field(field, ty)),
                Unit::Epoch => Ok((i128::from(days) * i128::from(US_PER_DAY), infinite)),
                // Their years go beyond those of timestamps.
                _ => calendar_part(unit, i64::from(days), 0)
                    .map(|part| (part, infinite))
                    .ok_or_else(|| unknown_field(field, ty)),
            }
        }
        class => {
            let us = values.as_primitive::<TimestampMicrosecondType>().value(row);
            if class == Class::Timestamp && matches!(unit, Unit::Timezone | Unit::TimezoneHour | Unit::TimezoneMinute) {
                return Err(unsupported_field(field, ty));
            }
            let infinite = (!is_finite(us)).then_some(us > 0);
            Ok((of_time(us, zone.to_local(us), zone.offset_at(us))?, infinite))
        }
    }
}

#[inline(always)]
fn clock_part(unit: Unit, us: i64) -> Option<i128> {
    Some(match unit {
        Unit::Hour => i128::from(us / 3_600_000_000) * US,
        Unit::Minute => i128::from(us / 60_000_000 % 60) * US,
        Unit::Second => i128::from(us % 60_000_000),
        Unit::Milliseconds => i128::from(us % 60_000_000) * 1000,
        Unit::Microseconds => i128::from(us % 60_000_000) * US,
        Unit::Epoch => i128::from(us),
        _ => return None,
    })
}

#[inline(always)]
fn time_part(unit: Unit, utc_us: i64, local_us: i64, offset: i32) -> Option<i128> {
    if unit == Unit::Epoch {
        return Some(i128::from(utc_us));
    }
    let clock = local_us.rem_euclid(US_PER_DAY);
    if let Some(value) = clock_part(unit, clock) {
        return Some(value);
    }
    let whole = match unit {
        Unit::Timezone => offset,
        Unit::TimezoneHour => offset / 3600,
        Unit::TimezoneMinute => offset / 60 % 60,
        _ => return calendar_part(unit, local_us.div_euclid(US_PER_DAY), clock),
    };
    Some(i128::from(whole) * US)
}

/// A field of a day, in millionths; the Julian day in microseconds.
fn calendar_part(unit: Unit, days: i64, clock_us: i64) -> Option<i128> {
    let (year, month, day) = civil_from_days(days);
    // Year 0 is 1 BC, and there is no century 0.
    let named = |year: i64| if year > 0 { year } else { year - 1 };
    let ages = |length: i64| if year > 0 { (year + length - 1) / length } else { -((length - year) / length) };
    let whole = match unit {
        Unit::Year => named(year),
        Unit::Month => i64::from(month),
        Unit::Day => i64::from(day),
        Unit::Dow => (weekday(days) + 1) % 7,
        Unit::Isodow => weekday(days) + 1,
        Unit::Doy => day_of_year(days),
        Unit::Week => iso_week(days).1,
        Unit::Isoyear => named(iso_week(days).0),
        Unit::Quarter => i64::from(month - 1) / 3 + 1,
        Unit::Decade => year.div_euclid(10),
        Unit::Century => ages(100),
        Unit::Millennium => ages(1000),
        // 4714-11-24 BC is day 0.
        Unit::Julian => {
            return Some(i128::from(days + 2_440_588) * i128::from(US_PER_DAY) + i128::from(clock_us));
        }
        _ => return None,
    };
    Some(i128::from(whole) * US)
}

fn interval_part(field: &str, unit: Unit, value: IntervalMonthDayNano) -> Result<i128, Error> {
    let (months, days, nanos) = IntervalMonthDayNanoType::to_parts(value);
    let us = i128::from(nanos / 1000);
    let (months, days) = (i128::from(months), i128::from(days));
    Ok(match unit {
        Unit::Year => months / 12 * US,
        Unit::Month => months % 12 * US,
        Unit::Day => days * US,
        Unit::Hour => us / 3_600_000_000 * US,
        Unit::Minute => us / 60_000_000 % 60 * US,
        Unit::Second => us % 60_000_000,
        Unit::Milliseconds => us % 60_000_000 * 1000,
        Unit::Microseconds => us % 60_000_000 * US,
        Unit::Quarter => (months % 12 / 3 + 1) * US,
        Unit::Decade => months / 120 * US,
        Unit::Century => months / 1200 * US,
        Unit::Millennium => months / 12_000 * US,
        Unit::Epoch => interval_us(value),
        Unit::Week | Unit::Dow | Unit::Doy | Unit::Isodow | Unit::Isoyear | Unit::Julian | Unit::Timezone => {
            return Err(unsupported_field(field, &INTERVAL));
        }
        _ => return Err(unknown_field(field, &INTERVAL)),
    })
}

/// A year has 365.25 days here, and a month 30.
#[inline]
fn interval_us(IntervalMonthDayNano { months, days, nanoseconds }: IntervalMonthDayNano) -> i128 {
    let seconds = i64::from(months / 12) * 31_557_600 + i64::from(months % 12) * 2_592_000 + i64::from(days) * 86_400;
    i128::from(seconds) * US + i128::from(nanoseconds / 1000)
}

fn finite_types(types: &[DataType]) -> Option<Overload> {
    let [ty] = types else { return None };
    let ty = match class(ty) {
        Class::Timestamptz | Class::Text | Class::Unknown => timestamptz(),
        Class::Timestamp => TIMESTAMP,
        Class::Date => DataType::Date32,
        Class::Interval => INTERVAL,
        _ => return None,
    };
    Some(Overload::new([ty], DataType::Boolean))
}

fn isfinite(call: &Call) -> Result<ArrayRef> {
    let values = call.array(0)?;
    let finite = |row: usize| {
        values.is_valid(row).then(|| match class(values.data_type()) {
            Class::Date => !matches!(values.as_primitive::<Date32Type>().value(row), i32::MIN | i32::MAX),
            Class::Interval => true,
            _ => is_finite(values.as_primitive::<TimestampMicrosecondType>().value(row)),
        })
    };
    Ok(Arc::new(BooleanArray::from_iter((0..call.rows).map(finite))))
}
