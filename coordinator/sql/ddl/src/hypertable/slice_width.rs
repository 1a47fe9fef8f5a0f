//! The width of a time slice, as an option or an argument gives it.

use crate::errors::invalid_value;
use pgcatalog::{Interval, Value};
use proto::Result;
use types::calendar::US_PER_DAY;
use types::{PgType, parse_interval};

/// TimescaleDB's month, where a fixed width is needed.
const DAYS_PER_MONTH: i64 = 30;

/// `chunk_time_interval`: an interval, or plain units (microseconds on a time column). `None` for NULL.
///
/// # Errors
/// What TimescaleDB says of widths that are not positive or do not fit the column.
pub fn width(value: &Value, ty: &PgType) -> Result<Option<i64>> {
    let ty = ty.unlimited();
    let is_integer = ty.is_integer();
    let width = match value {
        Value::Null => return Ok(None),
        Value::Int(units) => *units,
        Value::Interval(_) if is_integer => {
            return Err(invalid_value("invalid interval type for integer dimension"));
        }
        Value::Interval(interval) => interval_us(interval),
        Value::Text(text) => match (text.parse::<i64>(), is_integer) {
            (Ok(units), _) => units,
            (Err(_), true) => return Err(invalid_value("invalid interval type for integer dimension")),
            (Err(_), false) => {
                let (months, days, micros) = parse_interval(text)?;
                interval_us(&Interval { months, days, micros })
            }
        },
        _ => return Err(invalid_value(format!("invalid interval type for {ty} dimension"))),
    };
    let max = match ty {
        PgType::Int2 => i64::from(i16::MAX),
        PgType::Int4 => i64::from(i32::MAX),
        _ => i64::MAX,
    };
    if width < 1 || width > max {
        let unit = if is_integer { "" } else { " microseconds" };
        return Err(invalid_value(format!("invalid interval: must be between 1 and {max}{unit}")));
    }
    Ok(Some(width))
}

pub fn interval_us(interval: &Interval) -> i64 {
    let days = i64::from(interval.months) * DAYS_PER_MONTH + i64::from(interval.days);
    days.saturating_mul(US_PER_DAY).saturating_add(interval.micros)
}
