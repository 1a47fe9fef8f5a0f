//! Arguments of "any" type as what a time dimension means by them: an interval, a point in time, a number of units.

use crate::arguments::Argument;
use catalog::Span;
use datafusion::scalar::ScalarValue;
use ddl::errors::invalid_value;
use ddl::width;
use functions::scalar_value::parse_scalar;
use pgcatalog::{Interval, Value};
use proto::Result;
use std::sync::Arc;
use types::calendar::US_PER_DAY;
use types::{PgType, TimeContext, parse_interval};

/// The slice width, in the units of the column, of a hypertable that names none. `setting` is an interval, or empty.
///
/// # Errors
/// As [`width`].
pub fn default_width(ty: &PgType, setting: &str) -> Result<i64> {
    Ok(match ty {
        PgType::Int2 => 10_000,
        PgType::Int4 => 100_000,
        PgType::Int8 => 1_000_000,
        _ if setting.is_empty() => 7 * US_PER_DAY,
        _ => {
            let (months, days, micros) = parse_interval(setting)?;
            width(&interval(Span { months, days, micros }), ty)?.expect("an interval was given")
        }
    })
}

/// An argument of type interval. `None` when not given.
///
/// # Errors
/// `22007` for text that is no interval.
pub fn span(argument: Option<&Argument>) -> Result<Option<Span>> {
    Ok(match argument.map(|argument| &argument.value) {
        Some(Value::Interval(interval)) => {
            Some(Span { months: interval.months, days: interval.days, micros: interval.micros })
        }
        Some(Value::Text(text)) => {
            let (months, days, micros) = parse_interval(text)?;
            Some(Span { months, days, micros })
        }
        _ => None,
    })
}

pub fn interval(span: Span) -> Value {
    Value::Interval(Arc::new(Interval { months: span.months, days: span.days, micros: span.micros }))
}

/// An argument of type timestamptz. `None` when not given.
///
/// # Errors
/// `22007` for text that is no time.
pub fn instant(argument: Option<&Argument>, context: &TimeContext) -> Result<Option<i64>> {
    Ok(match argument.map(|argument| &argument.value) {
        Some(Value::Timestamp(us)) => Some(*us),
        Some(Value::Date(days)) => Some(midnight(*days)),
        Some(Value::Text(text)) => match parse_scalar(&PgType::Timestamptz, text, context)? {
            ScalarValue::TimestampMicrosecond(us, _) => us,
            _ => None,
        },
        _ => None,
    })
}

/// An end of a range of chunks or buckets, such as `older_than`. As in TimescaleDB, a `timestamp` or a `date` is in UTC.
///
/// # Errors
/// As [`point_in_time`].
pub fn boundary(argument: Option<&Argument>, ty: &PgType, context: &TimeContext) -> Result<Option<i64>> {
    let lacks_zone = argument.is_some_and(|own| matches!(own.ty.unlimited(), PgType::Timestamp | PgType::Date));
    point_in_time(argument, ty, if lacks_zone { &TimeContext::UTC } else { context })
}

/// A point in time, or an interval before now, in the units of the time column.
///
/// # Errors
/// A kind of value that the column's type cannot be compared with.
pub fn point_in_time(argument: Option<&Argument>, ty: &PgType, context: &TimeContext) -> Result<Option<i64>> {
    let Some(argument) = argument.filter(|argument| !argument.value.is_null()) else { return Ok(None) };
    let ty = if *ty == PgType::Uuid { &PgType::Timestamptz } else { ty.unlimited() };
    let is_integer = ty.is_integer();
    let given = argument.ty.unlimited();
    let mismatch = || {
        invalid_value(format!("invalid time argument type \"{given}\""))
            .hint(format!("Try casting the argument to \"{ty}\"."))
    };
    // What PostgreSQL casts without being asked.
    let fits = match given {
        PgType::Text | PgType::Interval => true,
        PgType::Date => !is_integer,
        PgType::Timestamp => matches!(ty, PgType::Timestamp | PgType::Timestamptz),
        PgType::Timestamptz => *ty == PgType::Timestamptz,
        PgType::Int2 | PgType::Int4 | PgType::Int8 => is_integer,
        _ => false,
    };
    if !fits {
        return Err(mismatch());
    }
    let ago = |span: Span| before_now(span, ty, context);
    Ok(Some(match &argument.value {
        Value::Interval(_) if is_integer => return Err(mismatch()),
        Value::Int(value) => *value,
        Value::Text(text) if is_integer => text.trim().parse().map_err(|_| mismatch())?,
        Value::Timestamp(us) if *given == PgType::Timestamp && *ty == PgType::Timestamptz => at_utc(*us, context),
        Value::Timestamp(us) => *us,
        Value::Date(days) if *ty == PgType::Timestamptz => at_utc(midnight(*days), context),
        Value::Date(days) => midnight(*days),
        Value::Text(text) => match parse_scalar(ty, text, context) {
            Ok(ScalarValue::TimestampMicrosecond(Some(us), _)) => us,
            Ok(ScalarValue::Date32(Some(days))) => midnight(days),
            // TimescaleDB wants a cast here.
            _ => ago(span(Some(argument))?.expect("text is read as an interval")),
        },
        Value::Interval(_) => ago(span(Some(argument))?.expect("an interval was given")),
        _ => return Err(mismatch()),
    }))
}

/// Of a day, in microseconds; infinite dates stay infinite.
fn midnight(days: i32) -> i64 {
    i64::from(days).saturating_mul(US_PER_DAY)
}

fn at_utc(local_us: i64, context: &TimeContext) -> i64 {
    match local_us {
        i64::MIN | i64::MAX => local_us,
        finite => context.zone.to_utc(finite).unwrap_or(finite),
    }
}

/// Now minus an interval, on the clock of the session's zone, as a value of the time column.
fn before_now(span: Span, ty: &PgType, context: &TimeContext) -> i64 {
    let at = span.before(context.now_us, &context.zone);
    match ty {
        _ if at == i64::MIN => at,
        PgType::Timestamptz => at,
        _ => {
            let local = context.zone.to_local(at).unwrap_or(at);
            if *ty == PgType::Date { local.div_euclid(US_PER_DAY) * US_PER_DAY } else { local }
        }
    }
}
