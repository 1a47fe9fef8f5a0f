//! The arithmetic of `time_bucket`: where the bucket of a given width starts and ends.

use crate::calendar::{US_PER_DAY, add_months, civil_from_days, days_from_civil};
use crate::{Zone, is_finite};
use arrow::datatypes::{IntervalMonthDayNano, IntervalMonthDayNanoType};
use proto::{Error, SqlState};
use serde::{Deserialize, Serialize};

/// Monday 2000-01-03 00:00, microseconds since 1970.
pub const ORIGIN_US: i64 = 946_857_600_000_000;
/// January 2000, in months since year 0.
const ORIGIN_MONTH: i64 = 2000 * 12;

pub fn period_error() -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, "period must be greater than 0")
}

pub fn range_error() -> Error {
    Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "timestamp out of range")
}

fn mixed_error() -> Error {
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, "month intervals cannot have day or time component")
        .hint("Use either whole months, or days and smaller units.")
}

/// A bucket width that has been checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Width {
    Months(i64),
    Us(i64),
}

impl Width {
    pub fn new(value: IntervalMonthDayNano) -> Result<Width, Error> {
        let (months, days, nanos) = IntervalMonthDayNanoType::to_parts(value);
        match (months, days, nanos) {
            (0, _, _) => {
                let us = i64::from(days) * US_PER_DAY + nanos / 1000;
                if us > 0 { Ok(Width::Us(us)) } else { Err(period_error()) }
            }
            (_, 0, 0) if months > 0 => Ok(Width::Months(i64::from(months))),
            (_, 0, 0) => Err(period_error()),
            _ => Err(mixed_error()),
        }
    }

    /// The start of the bucket that holds `us`; both on the same clock.
    pub fn start(self, us: i64, origin_us: Option<i64>) -> Result<i64, Error> {
        if !is_finite(us) {
            return Ok(us);
        }
        match self {
            Width::Us(period) => bucket(period, us, origin_us.unwrap_or(ORIGIN_US)),
            Width::Months(period) => {
                let origin = match origin_us {
                    None => ORIGIN_MONTH,
                    Some(us) => month_of(us)?,
                };
                let month = bucket(period, month_of(us)?, origin)?;
                month_start(month)
            }
        }
    }

    /// The start of the bucket that holds the absolute time `us`. Buckets and `origin_us` are on the wall clock of `zone`.
    pub fn start_in(self, zone: Zone, us: i64, origin_us: Option<i64>) -> Result<i64, Error> {
        self.not_after(zone.to_utc(self.start(zone.to_local(us), origin_us)?), us)
    }

    /// A wall-clock time that is repeated or skipped converts to the later of its two candidates, which may be after `us`. Such a
    /// start moves back by whole widths.
    pub fn not_after(self, start: i64, us: i64) -> Result<i64, Error> {
        match self {
            _ if start <= us => Ok(start),
            Width::Us(period) => bucket(period, us, start),
            Width::Months(months) => add_months(start, -months).ok_or_else(range_error),
        }
    }

    /// Where the bucket that starts at `us` ends; `None` beyond the range of times.
    pub fn end(self, us: i64) -> Option<i64> {
        match self {
            Width::Us(period) => us.checked_add(period),
            Width::Months(months) => add_months(us, months),
        }
    }
}

/// The greatest `origin + n * period` that is not beyond `value`.
pub fn bucket(period: i64, value: i64, origin: i64) -> Result<i64, Error> {
    let offset = origin % period;
    let from_offset = value.checked_sub(offset).ok_or_else(range_error)?;
    let start = from_offset.checked_sub(from_offset.rem_euclid(period)).ok_or_else(range_error)?;
    start.checked_add(offset).ok_or_else(range_error)
}

fn month_of(us: i64) -> Result<i64, Error> {
    let (year, month, _) = civil_from_days(us.div_euclid(US_PER_DAY));
    Ok(year * 12 + i64::from(month) - 1)
}

fn month_start(month: i64) -> Result<i64, Error> {
    let days = days_from_civil(month.div_euclid(12), month.rem_euclid(12) as u32 + 1, 1);
    days.checked_mul(US_PER_DAY).ok_or_else(range_error)
}
