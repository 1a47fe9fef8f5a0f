//! The names of the fields of times.

use crate::error::invalid;
use arrow::datatypes::DataType;
use proto::{Error, SqlState};
use types::calendar::{US_PER_DAY, US_PER_HOUR, US_PER_MINUTE};

/// Fields that PostgreSQL knows, if not for every type.
#[rustfmt::skip]
const UNITS: &[&str] = &[
    "day", "week", "month", "quarter", "year", "decade", "century", "millennium", "timezone", "timezone_hour",
    "timezone_minute",
];

pub(super) fn unknown_field(field: &str, ty: &DataType) -> Error {
    if UNITS.contains(&field) {
        return unsupported_field(field, ty);
    }
    let ty = crate::scalar::type_name(ty);
    invalid(format!("unit \"{field}\" not recognized for type {ty}"))
}

pub(super) fn unsupported_field(field: &str, ty: &DataType) -> Error {
    let ty = crate::scalar::type_name(ty);
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, format!("unit \"{field}\" not supported for type {ty}"))
        .hint("Cast the value to a type that has this unit, such as timestamptz.")
}

/// One spelling for each field.
pub(super) fn canonical(field: &str) -> String {
    let lower = field.trim().to_ascii_lowercase();
    match lower.as_str() {
        "years" | "y" | "yr" | "yrs" => "year",
        "months" | "mon" | "mons" => "month",
        "days" | "d" => "day",
        "hours" | "h" | "hr" | "hrs" => "hour",
        "minutes" | "m" | "min" | "mins" => "minute",
        "seconds" | "s" | "sec" | "secs" => "second",
        "milliseconds" | "ms" | "msec" | "msecs" => "milliseconds",
        "millisecond" => "milliseconds",
        "microsecond" | "us" | "usec" | "usecs" => "microseconds",
        "weeks" | "w" => "week",
        "qtr" => "quarter",
        "decades" | "dec" | "decs" => "decade",
        "centuries" | "cent" | "c" => "century",
        "millennia" | "mil" | "mils" => "millennium",
        "timezone_h" => "timezone_hour",
        "timezone_m" => "timezone_minute",
        other => return other.to_owned(),
    }
    .to_owned()
}

/// A field of `extract` or `date_trunc` changes only at multiples of this on the local clock. `None` below a minute.
pub fn field_resolution_us(field: &str) -> Option<i64> {
    match canonical(field).as_str() {
        "minute" => Some(US_PER_MINUTE),
        "hour" => Some(US_PER_HOUR),
        "dow" | "isodow" | "doy" | "isoyear" => Some(US_PER_DAY),
        other => UNITS.contains(&other).then_some(US_PER_DAY),
    }
}

/// A field, in a form that is quick to tell from the others in each row.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Unit {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
    Milliseconds,
    Microseconds,
    Week,
    Quarter,
    Decade,
    Century,
    Millennium,
    Dow,
    Isodow,
    Doy,
    Isoyear,
    Julian,
    Epoch,
    Timezone,
    TimezoneHour,
    TimezoneMinute,
    Unknown,
}

impl Unit {
    pub fn named(field: &str) -> Unit {
        match canonical(field).as_str() {
            "year" => Unit::Year,
            "month" => Unit::Month,
            "day" => Unit::Day,
            "hour" => Unit::Hour,
            "minute" => Unit::Minute,
            "second" => Unit::Second,
            "milliseconds" => Unit::Milliseconds,
            "microseconds" => Unit::Microseconds,
            "week" => Unit::Week,
            "quarter" => Unit::Quarter,
            "decade" => Unit::Decade,
            "century" => Unit::Century,
            "millennium" => Unit::Millennium,
            "dow" => Unit::Dow,
            "isodow" => Unit::Isodow,
            "doy" => Unit::Doy,
            "isoyear" => Unit::Isoyear,
            "julian" => Unit::Julian,
            "epoch" => Unit::Epoch,
            "timezone" => Unit::Timezone,
            "timezone_hour" => Unit::TimezoneHour,
            "timezone_minute" => Unit::TimezoneMinute,
            _ => Unit::Unknown,
        }
    }
}
