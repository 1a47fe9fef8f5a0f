//! RANGE frames with a distance. Lowering leaves each distance as an interval or as the text of a number; here it is checked
//! against the sort key. DataFusion is given a wider frame in its place, which holds the rows that `aggregates::windows::ranged` needs.

use aggregates::windows::range_frame::{Bound, Distance, RangeFrame};
use arrow::datatypes::{DataType, IntervalMonthDayNano};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr::WindowFunctionParams;
use datafusion::logical_expr::{ExprSchemable, WindowFrame, WindowFrameBound, WindowFrameUnits};
use functions::options::SqlOptions;
use functions::raise;
use functions::scalar::{session_zone, type_name};
use functions::types::{Class, class};
use proto::{Error, SqlState};
use types::calendar::US_PER_DAY;
use types::numeric::Numeric;

const UTC: &str = "UTC";
/// No change of a zone's offset has been larger.
const CLOCK_CHANGE_DAYS_MAX: i32 = 2;
/// A `real` holds any smaller distance.
const FLOAT_REACH_MAX: f64 = 1e30;

/// The frame of a window, and the wider one for DataFusion; `None` unless it is a RANGE frame with a distance.
///
/// # Errors
/// 22013 for a distance that is negative or NaN, 0A000 for a key without distances.
pub(super) fn by_distance(
    window: &WindowFunctionParams,
    schema: &DFSchema,
    config: &ConfigOptions,
) -> Result<Option<(RangeFrame, WindowFrame)>> {
    let written = &window.window_frame;
    let (WindowFrameUnits::Range, false, [key]) = (written.units, written.free_range(), &window.order_by[..]) else {
        return Ok(None);
    };
    let ty = key.expr.get_type(schema)?;
    let read = |bound: &WindowFrameBound| -> Result<Bound> {
        Ok(match bound {
            WindowFrameBound::CurrentRow => Bound::CurrentRow,
            _ if bound.is_unbounded() => Bound::Unbounded,
            WindowFrameBound::Preceding(value) => Bound::Preceding(distance(value, &ty, config)?),
            WindowFrameBound::Following(value) => Bound::Following(distance(value, &ty, config)?),
        })
    };
    let (start, end) = (read(&written.start_bound)?, read(&written.end_bound)?);
    let frame = RangeFrame { start, end, descending: !key.asc, nulls_first: key.nulls_first };
    let wider = wider(&frame, &ty);
    Ok(Some((frame, wider)))
}

fn distance(value: &ScalarValue, key: &DataType, config: &ConfigOptions) -> Result<Distance> {
    match (class(key), value) {
        (Class::Integer | Class::Numeric | Class::Float, ScalarValue::Utf8(Some(text))) => {
            number(text, key).map_err(raise)
        }
        (
            Class::Date | Class::Time | Class::Timestamp | Class::Timestamptz | Class::Interval,
            ScalarValue::IntervalMonthDayNano(Some(length)),
        ) => interval(*length, key, config),
        _ => Err(raise(no_distance(&format!("column type {}", type_name(key))))),
    }
}

fn number(text: &str, key: &DataType) -> proto::Result<Distance> {
    let number = Numeric::parse(text)?;
    if number == Numeric::NaN || number < Numeric::ZERO {
        return Err(invalid_size());
    }
    let digits = number.to_string();
    if class(key) == Class::Integer && digits.parse::<i64>().is_err() {
        return Err(no_distance(&format!("column type {} and offset type numeric", type_name(key))));
    }
    Ok(Distance::Number(digits))
}

fn interval(length: IntervalMonthDayNano, key: &DataType, config: &ConfigOptions) -> Result<Distance> {
    let session = session_zone(config)?;
    let IntervalMonthDayNano { months, days, nanoseconds } = length;
    // Between times of day, months and days do not count.
    let whole_days = if class(key) == Class::Time { 0 } else { i128::from(months) * 30 + i128::from(days) };
    let length_us = whole_days * i128::from(US_PER_DAY) + i128::from(nanoseconds / 1000);
    if length_us < 0 {
        return Err(raise(invalid_size()));
    }
    if matches!(class(key), Class::Time | Class::Interval) {
        return Ok(Distance::Number(length_us.min(i128::from(i64::MAX)).to_string()));
    }
    let needs_zone = class(key) == Class::Timestamptz && (months, days) != (0, 0) && !session.is_utc();
    let options = config.extensions.get::<SqlOptions>().filter(|_| needs_zone);
    let zone = options.map_or(UTC, |options| options.time_zone.as_str()).to_owned();
    Ok(Distance::Interval { months, days, nanoseconds, zone })
}

fn invalid_size() -> Error {
    Error::new(SqlState::INVALID_PRECEDING_OR_FOLLOWING_SIZE, "invalid preceding or following size in window function")
}

fn no_distance(types: &str) -> Error {
    let message = format!("RANGE with offset PRECEDING/FOLLOWING is not supported for {types}");
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        .hint("Use ROWS or GROUPS, or order by a number with a numeric offset or by a time with an interval.")
}

/// A frame that has all rows of `frame` and the peers of the current row, however DataFusion rounds.
fn wider(frame: &RangeFrame, key: &DataType) -> WindowFrame {
    let unbounded = || ScalarValue::UInt64(None);
    // '1 month -29 days' leads back in March, and ahead in February.
    let may_turn = [&frame.start, &frame.end].into_iter().any(|bound| match bound {
        Bound::Preceding(Distance::Interval { months, days, nanoseconds, .. })
        | Bound::Following(Distance::Interval { months, days, nanoseconds, .. }) => {
            *months < 0 || *days < 0 || *nanoseconds < 0
        }
        _ => false,
    });
    let start = match if may_turn { &Bound::Unbounded } else { &frame.start } {
        Bound::Unbounded => WindowFrameBound::Preceding(unbounded()),
        Bound::Preceding(distance) => WindowFrameBound::Preceding(reach(distance, key).unwrap_or_else(unbounded)),
        Bound::CurrentRow | Bound::Following(_) => WindowFrameBound::CurrentRow,
    };
    let end = match if may_turn { &Bound::Unbounded } else { &frame.end } {
        Bound::Unbounded => WindowFrameBound::Following(unbounded()),
        Bound::Following(distance) => WindowFrameBound::Following(reach(distance, key).unwrap_or_else(unbounded)),
        Bound::CurrentRow | Bound::Preceding(_) => WindowFrameBound::CurrentRow,
    };
    WindowFrame::new_bounds(WindowFrameUnits::Range, start, end)
}

/// A distance for DataFusion that reaches at least as many rows; `None` where it has none.
fn reach(distance: &Distance, key: &DataType) -> Option<ScalarValue> {
    match distance {
        Distance::Interval { months, days, nanoseconds, zone } => {
            let slack = if zone == UTC { 0 } else { CLOCK_CHANGE_DAYS_MAX };
            let days = months.checked_mul(31)?.checked_add(*days)?.checked_add(slack)?;
            Some(ScalarValue::IntervalMonthDayNano(Some(IntervalMonthDayNano::new(0, days, *nanoseconds))))
        }
        // DataFusion reads a text as the type of the key. No exact key lies between a distance and its rounded value.
        Distance::Number(digits) => {
            let size = digits.parse::<f64>().ok()?;
            let text = match key {
                DataType::Int16 | DataType::Int32 | DataType::Int64 | DataType::UInt64 => digits.clone(),
                DataType::Float32 | DataType::Float64 if size < FLOAT_REACH_MAX => (size * 1.001).to_string(),
                DataType::Decimal128(precision, scale @ 0..)
                    if size * 2.0 < 10f64.powi(i32::from(*precision) - i32::from(*scale)) =>
                {
                    digits.clone()
                }
                _ => return None,
            };
            Some(ScalarValue::Utf8(Some(text)))
        }
    }
}
