//! What a type about time may be limited to: a number of decimals of seconds (`timestamp(3)`), and for an interval some of its
//! fields (`interval day to hour`).

use super::PgType;
use crate::calendar::{PG_EPOCH_US, US_PER_HOUR, US_PER_MINUTE};
use crate::{TimeContext, numeric};
use arrow::array::{ArrayRef, AsArray, BinaryArray, ListArray, PrimitiveArray, StringArray};
use arrow::datatypes::{
    IntervalMonthDayNano, IntervalMonthDayNanoType, Time64MicrosecondType, TimestampMicrosecondType,
};
use proto::{Error, Result, SqlState};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A clock shows no more decimals.
pub(super) const PRECISION_MAX: u8 = 6;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct TimeLimits {
    /// Decimals of seconds, at most 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub precision: Option<u8>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fields: Option<IntervalFields>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum IntervalFields {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
    YearToMonth,
    DayToHour,
    DayToMinute,
    DayToSecond,
    HourToMinute,
    HourToSecond,
    MinuteToSecond,
}

/// `(fields, their name, their bits in a type modifier)`.
const FIELDS: [(IntervalFields, &str, i32); 13] = [
    (IntervalFields::Year, "year", YEAR),
    (IntervalFields::Month, "month", MONTH),
    (IntervalFields::Day, "day", DAY),
    (IntervalFields::Hour, "hour", HOUR),
    (IntervalFields::Minute, "minute", MINUTE),
    (IntervalFields::Second, "second", SECOND),
    (IntervalFields::YearToMonth, "year to month", YEAR | MONTH),
    (IntervalFields::DayToHour, "day to hour", DAY | HOUR),
    (IntervalFields::DayToMinute, "day to minute", DAY | HOUR | MINUTE),
    (IntervalFields::DayToSecond, "day to second", DAY | HOUR | MINUTE | SECOND),
    (IntervalFields::HourToMinute, "hour to minute", HOUR | MINUTE),
    (IntervalFields::HourToSecond, "hour to second", HOUR | MINUTE | SECOND),
    (IntervalFields::MinuteToSecond, "minute to second", MINUTE | SECOND),
];
const MONTH: i32 = 1 << 1;
const YEAR: i32 = 1 << 2;
const DAY: i32 = 1 << 3;
const HOUR: i32 = 1 << 10;
const MINUTE: i32 = 1 << 11;
const SECOND: i32 = 1 << 12;
const ALL_FIELDS: i32 = 0x7fff;
const FULL_PRECISION: i32 = 0xffff;

impl TimeLimits {
    /// More decimals than there are mean all.
    pub fn precision(digits: u64) -> TimeLimits {
        TimeLimits { precision: Some(digits.min(u64::from(PRECISION_MAX)) as u8), fields: None }
    }

    /// Whether they change no value that keeps the `other` limits.
    pub(super) fn allow_all_of(self, other: TimeLimits) -> bool {
        self.precision.unwrap_or(PRECISION_MAX) >= other.precision.unwrap_or(PRECISION_MAX)
            && (self.fields.is_none() || self.fields == other.fields)
    }

    /// As an interval's `atttypmod` has them.
    pub(super) fn interval_modifier(self) -> i32 {
        let bits = FIELDS.iter().find(|row| Some(row.0) == self.fields).map_or(ALL_FIELDS, |row| row.2);
        bits << 16 | self.precision.map_or(FULL_PRECISION, i32::from)
    }

    /// The inverse, for any type about time.
    pub fn of_modifier(ty: &PgType, modifier: i32) -> TimeLimits {
        let (bits, precision) = match ty {
            PgType::Interval => (modifier >> 16 & ALL_FIELDS, modifier & FULL_PRECISION),
            _ => (ALL_FIELDS, modifier),
        };
        let precision = u8::try_from(precision).ok().filter(|digits| modifier >= 0 && *digits <= PRECISION_MAX);
        TimeLimits { precision, fields: FIELDS.iter().find(|row| row.2 == bits && modifier >= 0).map(|row| row.0) }
    }

    /// `minute to second`; empty for all fields.
    pub(super) fn fields_name(self) -> &'static str {
        FIELDS.iter().find(|row| Some(row.0) == self.fields).map_or("", |row| row.1)
    }

    pub(super) fn fields_named(name: &str) -> Option<IntervalFields> {
        FIELDS.iter().find(|row| row.1 == name).map(|row| row.0)
    }

    /// Microseconds, rounded half away from zero. `None` when the result is beyond all numbers.
    fn rounded(self, us: i64) -> Option<i64> {
        let Some(digits @ 0..PRECISION_MAX) = self.precision else { return Some(us) };
        let unit = 10_i64.pow(u32::from(PRECISION_MAX - digits));
        let half = if us < 0 { -unit / 2 } else { unit / 2 };
        Some(us.checked_add(half)? / unit * unit)
    }

    /// A time of day.
    pub fn time(self, us: i64) -> i64 {
        self.rounded(us).unwrap_or(us)
    }

    /// A timestamp of either kind; the infinities stay. PostgreSQL rounds what it counts from 2000, so halves before that
    /// year go back in time. `None` when the result is out of range.
    pub fn timestamp(self, us: i64) -> Option<i64> {
        if us == i64::MAX || us == i64::MIN {
            return Some(us);
        }
        let since_2000 = i128::from(us) - i128::from(PG_EPOCH_US);
        let whole = i64::try_from(since_2000).ok()?;
        self.rounded(whole)?.checked_add(PG_EPOCH_US).filter(|us| *us < i64::MAX)
    }

    /// The fields that are allowed of `(months, days, microseconds)`; smaller ones are cut off, larger ones stay.
    pub fn interval(self, (months, days, us): (i32, i32, i64)) -> Option<(i32, i32, i64)> {
        use IntervalFields::{
            Day, DayToHour, DayToMinute, DayToSecond, Hour, HourToMinute, HourToSecond, Minute, MinuteToSecond, Month,
            Second, Year, YearToMonth,
        };
        let (months, days, us) = match self.fields {
            None | Some(Second | DayToSecond | HourToSecond | MinuteToSecond) => (months, days, us),
            Some(Year) => (months - months % 12, 0, 0),
            Some(Month | YearToMonth) => (months, 0, 0),
            Some(Day) => (months, days, 0),
            Some(Hour | DayToHour) => (months, days, us - us % US_PER_HOUR),
            Some(Minute | DayToMinute | HourToMinute) => (months, days, us - us % US_PER_MINUTE),
        };
        Some((months, days, self.rounded(us)?))
    }
}

/// A column of the type's Arrow form, brought to the limits of its type.
///
/// # Errors
/// 22008 when rounding leaves the range of the type.
pub fn limited_column(column: &ArrayRef, ty: &PgType) -> Result<ArrayRef> {
    let (ty, limits) = match ty {
        PgType::Limited(ty, limits) => (ty, limits),
        ty if ty.is_wide() => return numeric::limited(column, ty),
        ty if ty.own_modifier().is_some() => {
            let fitted = column.as_binary::<i32>().iter().map(|value| value.map(|value| ty.fitted(value)).transpose());
            return Ok(Arc::new(fitted.collect::<Result<Vec<_>>>()?.into_iter().collect::<BinaryArray>()));
        }
        PgType::Array(element) if element.without_limits().is_some() => {
            let (_, offsets, values, nulls) = column.as_list::<i32>().clone().into_parts();
            let (field, values) = (Arc::new(element.field("item", true)), limited_column(&values, element)?);
            return Ok(Arc::new(ListArray::new(field, offsets, values, nulls)));
        }
        _ => return Ok(Arc::clone(column)),
    };
    let out_of_range = |what: &str| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("{what} out of range"));
    Ok(match **ty {
        PgType::Time => {
            let times: PrimitiveArray<Time64MicrosecondType> =
                column.as_primitive::<Time64MicrosecondType>().unary(|us| limits.time(us));
            Arc::new(times)
        }
        _ if let Some(forms) = ty.canonical_text() => {
            let limited = |text| (forms.from_text)(text, &TimeContext::UTC, *limits);
            let texts = column.as_string::<i32>().iter().map(|text| text.map(limited).transpose());
            Arc::new(texts.collect::<Result<StringArray>>()?)
        }
        PgType::Interval => {
            let intervals = column.as_primitive::<IntervalMonthDayNanoType>();
            let limited: PrimitiveArray<IntervalMonthDayNanoType> = intervals.try_unary(|value| {
                let parts = limits.interval((value.months, value.days, value.nanoseconds / 1000));
                let (months, days, us) = parts.ok_or_else(|| out_of_range("interval"))?;
                let nanoseconds = us.checked_mul(1000).ok_or_else(|| out_of_range("interval"))?;
                Ok::<_, Error>(IntervalMonthDayNano::new(months, days, nanoseconds))
            })?;
            Arc::new(limited)
        }
        _ => {
            let times = column.as_primitive::<TimestampMicrosecondType>();
            let limited: PrimitiveArray<TimestampMicrosecondType> =
                times.try_unary(|us| limits.timestamp(us).ok_or_else(|| out_of_range("timestamp")))?;
            Arc::new(limited.with_data_type(column.data_type().clone()))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::calendar::US_PER_DAY;

    /// Half a second on either side of 2000 and of 1970, as PostgreSQL 15 rounds it.
    #[test]
    fn halves_go_away_from_the_year_2000() {
        let whole = TimeLimits::precision(0);
        let second = 1_000_000;
        assert_eq!(whole.timestamp(PG_EPOCH_US + second / 2), Some(PG_EPOCH_US + second));
        assert_eq!(whole.timestamp(PG_EPOCH_US - second / 2), Some(PG_EPOCH_US - second));
        assert_eq!(whole.timestamp(second / 2), Some(0));
        assert_eq!(whole.timestamp(i64::MAX), Some(i64::MAX));
        assert_eq!(whole.timestamp(i64::MAX - 1), None);
        assert_eq!(whole.time(US_PER_DAY - 1), US_PER_DAY);
        assert_eq!(TimeLimits::precision(9).timestamp(1), Some(1));
    }

    #[test]
    fn modifiers_are_postgres_ones() {
        let of = |precision, fields| TimeLimits { precision, fields }.interval_modifier();
        assert_eq!(of(Some(3), None), 2_147_418_115);
        assert_eq!(of(None, Some(IntervalFields::DayToHour)), 67_698_687);
        assert_eq!(of(Some(2), Some(IntervalFields::Second)), 268_435_458);
        let back = TimeLimits::of_modifier(&PgType::Interval, 268_435_458);
        assert_eq!(back, TimeLimits { precision: Some(2), fields: Some(IntervalFields::Second) });
        assert_eq!(TimeLimits::of_modifier(&PgType::Timestamp, -1), TimeLimits::default());
    }
}
