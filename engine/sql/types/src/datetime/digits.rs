//! The digits of a date or time: numbers, fractions, a clock's time, an offset, the parts of a delimited date.

use super::fields::Fault;
use crate::calendar::{US_PER_DAY, US_PER_HOUR, US_PER_MINUTE, US_PER_SECOND};

/// Offsets in a text stay below 16 hours.
const DISPLACEMENT_HOURS_MAX: i32 = 15;

pub fn integer(digits: &str) -> Result<i64, Fault> {
    match digits.bytes().all(|byte| byte.is_ascii_digit()) && !digits.is_empty() {
        true => digits.parse::<i32>().map(i64::from).map_err(|_| Fault::Field),
        false => Err(Fault::Syntax),
    }
}

/// Microseconds of the digits behind a point.
pub fn fraction_us(digits: &str) -> Result<i64, Fault> {
    match digits {
        "" => Ok(0),
        digits if digits.bytes().all(|byte| byte.is_ascii_digit()) => {
            let fraction: f64 = format!("0.{digits}").parse().map_err(|_| Fault::Syntax)?;
            Ok((fraction * 1e6).round_ties_even() as i64)
        }
        _ => Err(Fault::Syntax),
    }
}

/// Runs of digits and of letters, with one character between them.
pub fn parts_of_date(text: &str) -> Option<Vec<&str>> {
    let mut parts = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        rest = rest.trim_start_matches(|c: char| !c.is_ascii_alphanumeric());
        let digits = rest.chars().next()?.is_ascii_digit();
        let alike = |c: char| if digits { c.is_ascii_digit() } else { c.is_ascii_alphabetic() };
        let end = rest.find(|c: char| !alike(c)).unwrap_or(rest.len());
        parts.push(&rest[..end]);
        rest = rest.get(end + 1..).unwrap_or("");
    }
    Some(parts)
}

pub fn clock_us(hour: i64, minute: i64, second: i64, fraction_us: i64) -> Result<i64, Fault> {
    let us = hour * US_PER_HOUR + minute * US_PER_MINUTE + second * US_PER_SECOND + fraction_us;
    match hour > 24 || minute > 59 || second > 60 || us > US_PER_DAY {
        true => Err(Fault::Field),
        false => Ok(us),
    }
}

/// Seconds east of `+h`, `-hh`, `+hmm`, `+hhmm`, `+hh:mm`, `+hh:mm:ss`.
pub fn displacement(text: &str) -> Result<i32, Fault> {
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let body = text.strip_prefix(['+', '-']).ok_or(Fault::Syntax)?;
    let number =
        |part: &str| integer(part).map_err(|fault| if fault == Fault::Field { Fault::Displacement } else { fault });
    let parts: Vec<&str> = body.split(':').collect();
    let (hours, minutes, seconds) = match parts[..] {
        [digits] if digits.len() > 2 => {
            let both = number(digits)?;
            (both / 100, both % 100, 0)
        }
        [hours] => (number(hours)?, 0, 0),
        [hours, minutes] => (number(hours)?, number(minutes)?, 0),
        [hours, minutes, seconds] => (number(hours)?, number(minutes)?, number(seconds)?),
        _ => return Err(Fault::Syntax),
    };
    if hours > i64::from(DISPLACEMENT_HOURS_MAX) || minutes > 59 || seconds > 59 {
        return Err(Fault::Displacement);
    }
    Ok(sign * (hours * 3600 + minutes * 60 + seconds) as i32)
}
