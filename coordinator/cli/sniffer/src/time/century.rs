//! Years of two digits. They are read as 1970 to 2069, and then moved into the hundred years that `--first-year` begins.

use super::moment::{self, DAY_US, Moment};
use crate::number::simplified;
use anyhow::ensure;
use std::ops::Range;
use types::calendar::civil_from_days;

/// Without the flag, these may well be a century earlier.
const DOUBTFUL_YEARS: Range<i64> = 2040..2070;

/// The year that is meant by one of two digits.
pub fn meant(year: i64, first_year: Option<i64>) -> i64 {
    first_year.map_or(year, |first| first + (year - first).rem_euclid(100))
}

/// # Errors
/// If the `year`, which the field has with two digits, may be in either century.
pub fn check(year: i64, first_year: Option<i64>, field: &str, line: u64) -> anyhow::Result<()> {
    ensure!(
        first_year.is_some() || !DOUBTFUL_YEARS.contains(&year),
        "is the year of {field:?} in line {line} {} or {year}? Say --first-year with the earliest year that two digits can mean, \
         such as 1940 or 2000",
        year - 100
    );
    Ok(())
}

/// The year of a time that was read from this text, if the text has only two digits for it. Without the flag, it looks only at
/// doubtful years, which saves time.
pub fn short_year(time: Moment, text: &str, first_year: Option<i64>) -> Option<i64> {
    let year = civil_from_days(time.local_us.div_euclid(DAY_US)).0;
    let matters = DOUBTFUL_YEARS.contains(&year) || meant(year, first_year) != year;
    // 24:00 on December 31 is written with the year before. The form of .NET is a count of milliseconds.
    let is_whole = || [year, year - 1].iter().any(|year| simplified(text).contains(&year.to_string()));
    (matters && !is_whole() && !text.starts_with("/Date(")).then_some(year)
}

/// The same day and clock in another year. `None` if that has no such day.
pub fn moved(time: Moment, year: i64) -> Option<Moment> {
    let (_, month, day) = civil_from_days(time.local_us.div_euclid(DAY_US));
    Some(Moment { local_us: moment::day_us(year, month, day)? + time.local_us.rem_euclid(DAY_US), ..time })
}
