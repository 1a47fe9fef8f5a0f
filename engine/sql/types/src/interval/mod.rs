//! Intervals: months, days and microseconds that are never converted into each other, except for the fractions of a
//! text (`1.5 days`).
//!
//! Arrow holds the time part in nanoseconds, so a time part beyond ±292 years is refused where it is stored; everything
//! here counts microseconds.

use super::calendar::{US_PER_DAY, US_PER_HOUR, US_PER_MINUTE, US_PER_SECOND};
use super::datetime::IntervalStyle;
use super::datetime::words::{Kind, split};
use super::plain::trim;
use crate::pg_type::IntervalFields;
use proto::{Error, Result, SqlState};

mod iso8601;
mod units;
mod write;

use units::{Unit, UnitOf};

pub use write::{format_interval, write_interval};

/// `(months, days, microseconds)` of an interval text in any of PostgreSQL's forms: verbose units, `@ … ago`,
/// `HH:MM:SS`, `years-months`, ISO 8601 with and without designators.
///
/// # Errors
/// 22007 for a text that is no interval, 22015 when a field overflows.
pub fn parse_interval(text: &str) -> Result<(i32, i32, i64)> {
    parse_interval_as(text, None, IntervalStyle::Postgres)
}

/// The same where `fields` are expected, which say what a number without a unit counts, in a session of this style.
///
/// # Errors
/// As `parse_interval`.
pub fn parse_interval_as(text: &str, fields: Option<IntervalFields>, style: IntervalStyle) -> Result<(i32, i32, i64)> {
    let trimmed = trim(text);
    let parsed = match trimmed.strip_prefix('P') {
        Some(designated) => iso8601::parse(designated),
        None => parse_words(trimmed, fields, style),
    };
    parsed.map_err(|fault| match fault {
        Fault::Syntax => {
            Error::new(SqlState::INVALID_DATETIME_FORMAT, format!("invalid input syntax for type interval: \"{text}\""))
        }
        Fault::Range => {
            Error::new(SqlState::INTERVAL_FIELD_OVERFLOW, format!("interval field value out of range: \"{text}\""))
        }
        Fault::Total => Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "interval out of range"),
    })
}

enum Fault {
    Syntax,
    /// A field does not fit.
    Range,
    /// All fields fit, but not their sum.
    Total,
}

/// The sum of the fields read so far. Wide enough that no single field overflows it; checked at the end.
#[derive(Default)]
struct Sum {
    years: i128,
    months: i128,
    days: i128,
    us: i128,
}

impl Sum {
    /// `value + fraction` units; the fraction spills into the smaller fields (a month is 30 days, a day 24 hours).
    fn add(&mut self, unit: Unit, value: i64, fraction: f64) {
        let count = i128::from(unit.count);
        match unit.of {
            UnitOf::Microseconds => {
                self.us += i128::from(value) * count + rounded(fraction * unit.count as f64);
            }
            UnitOf::Days => {
                self.days += i128::from(value) * count;
                self.add_days(fraction * unit.count as f64);
            }
            UnitOf::Months if unit.count == 1 => {
                self.months += i128::from(value);
                self.add_days(fraction * 30.0);
            }
            UnitOf::Months => {
                let months = (fraction * unit.count as f64).round_ties_even();
                self.years += i128::from(value) * count / 12;
                self.months += months as i128;
            }
        }
    }

    fn add_days(&mut self, days: f64) {
        self.days += days.trunc() as i128;
        self.us += rounded(days.fract() * US_PER_DAY as f64);
    }

    fn negate(&mut self) {
        (self.years, self.months, self.days, self.us) = (-self.years, -self.months, -self.days, -self.us);
    }

    fn finish(self) -> std::result::Result<(i32, i32, i64), Fault> {
        let [years, months, days] = [self.years, self.months, self.days].map(i32::try_from);
        let (Ok(_), Ok(_), Ok(days), Ok(us)) = (years, months, days, i64::try_from(self.us)) else {
            return Err(Fault::Range);
        };
        Ok((i32::try_from(self.years * 12 + self.months).map_err(|_| Fault::Total)?, days, us))
    }
}

/// Microseconds of a fraction: a half goes towards zero.
fn rounded(us: f64) -> i128 {
    let whole = us.trunc();
    let rest = us - whole;
    whole as i128 + i128::from(rest > 0.5) - i128::from(rest < -0.5)
}

/// A number with what is behind its point; the sign belongs to both.
fn number(text: &str) -> std::result::Result<(i64, f64), Fault> {
    let (sign, digits) = match text.as_bytes().first() {
        Some(b'-') => (-1, &text[1..]),
        Some(b'+') => (1, &text[1..]),
        _ => (1, text),
    };
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let all_digits = |part: &str| part.bytes().all(|b| b.is_ascii_digit());
    if !all_digits(whole) || !all_digits(fraction) || whole.len() + fraction.len() == 0 {
        return Err(Fault::Syntax);
    }
    let value = if whole.is_empty() { 0 } else { whole.parse::<i64>().map_err(|_| Fault::Range)? };
    let fraction: f64 = if fraction.is_empty() { 0.0 } else { format!("0.{fraction}").parse().unwrap_or(0.0) };
    Ok((sign * value, sign as f64 * fraction))
}

/// `h:m[:s[.f]]`, or `m:s[.f]` where that is said or seen.
fn clock(text: &str, fields: Option<IntervalFields>) -> std::result::Result<i64, Fault> {
    let parts: Vec<&str> = text.split(':').collect();
    let whole = |part: &str| match part.bytes().all(|b| b.is_ascii_digit()) {
        true if !part.is_empty() => part.parse::<i64>().map_err(|_| Fault::Range),
        _ => Err(Fault::Syntax),
    };
    let (hours, minutes, (seconds, fraction)) = match parts[..] {
        [minutes, seconds] if seconds.contains('.') || fields == Some(IntervalFields::MinuteToSecond) => {
            (0, whole(minutes)?, number(seconds)?)
        }
        [hours, minutes] => (whole(hours)?, whole(minutes)?, (0, 0.0)),
        [hours, minutes, seconds] => (whole(hours)?, whole(minutes)?, number(seconds)?),
        _ => return Err(Fault::Syntax),
    };
    let fraction_us = (fraction * 1e6).round_ties_even() as i64;
    if !(0..60).contains(&minutes) || !(0..=60).contains(&seconds) {
        return Err(Fault::Range);
    }
    let rest = minutes * US_PER_MINUTE + seconds * US_PER_SECOND + fraction_us;
    hours.checked_mul(US_PER_HOUR).and_then(|us| us.checked_add(rest)).ok_or(Fault::Range)
}

/// Words, right to left: a unit says what the number before it counts, a bare number counts the next smaller unit after
/// the one to its right (`1 2:03:04` is a day), or the last of the expected fields at the very end.
fn parse_words(
    text: &str,
    fields: Option<IntervalFields>,
    style: IntervalStyle,
) -> std::result::Result<(i32, i32, i64), Fault> {
    let words = split(text).ok_or(Fault::Syntax)?;
    // In the standard one sign stands for all fields.
    let signed = |word: &str| word.starts_with(['-', '+']);
    let all_negative = style == IntervalStyle::SqlStandard
        && words.first().is_some_and(|word| word.text.starts_with('-'))
        && !words[1..].iter().any(|word| signed(&word.text));
    let mut sum = Sum::default();
    let mut seen: u32 = 0;
    let mut ago = false;
    // What the next number counts, and whether a word said so. Behind `ago` one must.
    let (mut unit, mut unit_waits) = (Some(Unit::last_of(fields)), false);
    for word in words.iter().rev() {
        let text = word.text.as_str();
        let (sign, body) = match text.strip_prefix('-') {
            Some(body) => (-1, body),
            None => (if all_negative { -1 } else { 1 }, text.strip_prefix('+').unwrap_or(text)),
        };
        match word.kind {
            Kind::Letters if text == "ago" => (ago, unit) = (true, None),
            Kind::Letters | Kind::SignedLetters => {
                if unit_waits {
                    return Err(Fault::Syntax);
                }
                (unit, unit_waits) = (Some(Unit::find(text).ok_or(Fault::Syntax)?), true);
            }
            Kind::Time | Kind::Signed if body.contains(':') => {
                let seconds = Unit::SECOND.class | Unit::MILLISECOND.class | Unit::MICROSECOND.class;
                mark(&mut seen, Unit::HOUR.class | Unit::MINUTE.class | seconds)?;
                sum.us += i128::from(sign * clock(body, fields)?);
                (unit, unit_waits) = (Some(Unit::DAY), false);
            }
            _ => {
                let (years, months) = body.split_once('-').map_or((body, None), |(years, rest)| (years, Some(rest)));
                let (value, fraction) = number(years)?;
                let counted = match months {
                    Some(months) => {
                        let months = months.parse::<i64>().map_err(|_| Fault::Syntax)?;
                        if years.contains('.') {
                            return Err(Fault::Syntax);
                        }
                        if !(0..12).contains(&months) {
                            return Err(Fault::Range);
                        }
                        sum.months += i128::from(sign) * (i128::from(value) * 12 + i128::from(months));
                        mark(&mut seen, Unit::MONTH.class)?;
                        Unit::MONTH
                    }
                    None => {
                        let unit = unit.ok_or(Fault::Syntax)?;
                        // Decimals of a second are milliseconds and microseconds too.
                        let finer = match unit == Unit::SECOND && fraction != 0.0 {
                            true => Unit::MILLISECOND.class | Unit::MICROSECOND.class,
                            false => 0,
                        };
                        mark(&mut seen, unit.class | finer)?;
                        sum.add(unit, sign * value, sign as f64 * fraction);
                        unit
                    }
                };
                (unit, unit_waits) = (Some(if counted == Unit::HOUR { Unit::DAY } else { counted }), false);
            }
        }
    }
    if seen == 0 || unit_waits {
        return Err(Fault::Syntax);
    }
    if ago {
        sum.negate();
    }
    sum.finish()
}

/// A field may come once.
fn mark(seen: &mut u32, class: u32) -> std::result::Result<(), Fault> {
    if *seen & class != 0 {
        return Err(Fault::Syntax);
    }
    *seen |= class;
    Ok(())
}
