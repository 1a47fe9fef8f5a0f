//! `to_char`, `to_timestamp(text, text)` and `to_date(text, text)` over columns. `patterns::formats` has their templates.

use super::date_arithmetic::timestamp_out_of_range;
use crate::columns::LastParsed;
use crate::raise;
use crate::scalar::{Call, Function, Overload};
use crate::types::{Class, DATE, INTERVAL, NUMERIC, TEXT, TIMESTAMP, class, timestamptz};
use arrow::array::{Array, ArrayRef, AsArray, Date32Array, PrimitiveArray, StringBuilder};
use arrow::datatypes::{DataType, Float32Type, Float64Type, IntervalMonthDayNanoType, TimestampMicrosecondType};
use datafusion::common::Result;
use patterns::formats::number::{float_text, number_text};
use patterns::formats::read::{self, Read};
use patterns::formats::template::{Field, Piece, pieces};
use patterns::formats::write::{self, Fields};
use std::sync::Arc;
use types::calendar::{US_PER_DAY, US_PER_HOUR, US_PER_MINUTE, US_PER_SECOND};
use types::numeric::Numeric;
use types::{TimeLimits, Zone, is_finite};

pub fn functions() -> Vec<Function> {
    vec![Function::new("to_char", char_types, to_char), Function::fixed("to_date", [TEXT, TEXT], DATE, to_date)]
}

/// What `to_char` writes changes only at multiples of this on the local clock. `None` if it shows fractions of a second.
pub fn template_resolution_us(template: &str) -> Option<i64> {
    pieces(template).iter().try_fold(US_PER_DAY, |finest, piece| {
        let Piece::Field { pattern, .. } = piece else { return Some(finest) };
        Some(finest.min(match pattern.field {
            Field::Fraction(_) | Field::Milliseconds | Field::Microseconds => return None,
            Field::Second | Field::SecondOfDay => US_PER_SECOND,
            Field::Minute => US_PER_MINUTE,
            Field::Hour12 | Field::Hour24 | Field::HalfDay => US_PER_HOUR,
            _ => US_PER_DAY,
        }))
    })
}

fn char_types(types: &[DataType]) -> Option<Overload> {
    let [value, _] = types else { return None };
    let value = match class(value) {
        Class::Timestamptz => timestamptz(),
        Class::Timestamp | Class::Date => TIMESTAMP,
        Class::Interval => INTERVAL,
        Class::Integer | Class::Numeric => NUMERIC,
        Class::Float => value.clone(),
        _ => return None,
    };
    Some(Overload::new([value, DataType::Utf8], DataType::Utf8))
}

/// A float, and how many digits its type is sure of.
fn float(values: &ArrayRef, row: usize) -> Option<(f64, usize)> {
    match values.data_type() {
        DataType::Float32 => Some((values.as_primitive::<Float32Type>().value(row).into(), 6)),
        DataType::Float64 => Some((values.as_primitive::<Float64Type>().value(row), 15)),
        _ => None,
    }
}

fn to_char(call: &Call) -> Result<ArrayRef> {
    let (values, templates) = (call.array(0)?, call.array(1)?);
    let templates = templates.as_string::<i32>();
    let zoned = class(values.data_type()) == Class::Timestamptz;
    let zone = if zoned { call.zone()? } else { Zone::UTC };
    let mut results = StringBuilder::new();
    let mut last = LastParsed::new();
    let mut text = String::new();
    for row in 0..call.rows {
        if values.is_null(row) || templates.is_null(row) {
            results.append_null();
            continue;
        }
        let template = templates.value(row);
        if class(values.data_type()) == Class::Numeric {
            let value = Numeric::from_key(values.as_binary_view().value(row)).map_err(raise)?;
            results.append_value(number_text(&value, template).map_err(raise)?);
            continue;
        }
        if let Some((value, digits_max)) = float(&values, row) {
            results.append_value(float_text(value, digits_max, template).map_err(raise)?);
            continue;
        }
        let pieces = last.get(template, |template| Ok(pieces(template)))?;
        let fields = match class(values.data_type()) {
            Class::Interval => Fields::of_interval(IntervalMonthDayNanoType::to_parts(
                values.as_primitive::<IntervalMonthDayNanoType>().value(row),
            )),
            _ => {
                let us = values.as_primitive::<TimestampMicrosecondType>().value(row);
                if !is_finite(us) {
                    results.append_null();
                    continue;
                }
                let zone = zoned.then(|| (zone.offset_at(us), zone.abbreviation_at(us)));
                let east_us = zone.as_ref().map_or(0, |zone| i64::from(zone.0) * 1_000_000);
                Fields::of_time(us.saturating_add(east_us), zone)
            }
        };
        if template.is_empty() {
            results.append_null();
            continue;
        }
        text.clear();
        write::write(pieces, &fields, &mut text).map_err(raise)?;
        results.append_value(&text);
    }
    Ok(Arc::new(results.finish()))
}

fn read_all(call: &Call, mut take: impl FnMut(Option<Read>) -> Result<()>) -> Result<()> {
    let (texts, templates) = (call.array(0)?, call.array(1)?);
    let (texts, templates) = (texts.as_string::<i32>(), templates.as_string::<i32>());
    let mut last = LastParsed::new();
    for row in 0..call.rows {
        if texts.is_null(row) || templates.is_null(row) {
            take(None)?;
            continue;
        }
        let template = templates.value(row);
        let pieces = last.get(template, |template| Ok(pieces(template)))?;
        take(Some(read::read(texts.value(row), pieces).map_err(raise)?))?;
    }
    Ok(())
}

/// `to_timestamp(text, text)`; without a zone in the template, in the session's.
pub fn to_timestamp(call: &Call) -> Result<ArrayRef> {
    let session = call.zone()?;
    let mut results: Vec<Option<i64>> = Vec::with_capacity(call.rows);
    read_all(call, |read| {
        let us = read.map(|read| {
            let us = read.zone.map_or(session, Zone::of).to_utc(read.local_us);
            let limits = read.precision.map_or(TimeLimits::default(), |digits| TimeLimits::precision(digits.into()));
            limits.timestamp(us).ok_or_else(|| raise(timestamp_out_of_range()))
        });
        results.push(us.transpose()?);
        Ok(())
    })?;
    Ok(Arc::new(PrimitiveArray::<TimestampMicrosecondType>::from_iter(results).with_timezone("UTC")))
}

fn to_date(call: &Call) -> Result<ArrayRef> {
    let mut results: Vec<Option<i32>> = Vec::with_capacity(call.rows);
    read_all(call, |read| {
        results.push(read.map(|read| read.local_us.div_euclid(US_PER_DAY) as i32));
        Ok(())
    })?;
    Ok(Arc::new(Date32Array::from(results)))
}
