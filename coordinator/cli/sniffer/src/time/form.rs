//! The ways in which a column writes its times.

use super::moment::{self, DAY_US, Moment, Offset, Order};
use anyhow::ensure;

/// Days from the spreadsheets' first one to 1970.
const SPREADSHEET_EPOCH_DAYS: f64 = 25569.0;
/// The years 1 to 9999.
const DAYS: std::ops::Range<i64> = -719_162..2_932_897;
/// Each is a thousandth of the one before: its name for `--time-format`, and for people.
pub const UNIX_UNITS: [(&str, &str); 4] =
    [("unix", "seconds"), ("unix-ms", "milliseconds"), ("unix-us", "microseconds"), ("unix-ns", "nanoseconds")];
const FIELDS: &str = "YyqmdejHIMSfpbBaAzZ";

#[derive(Debug, Clone, PartialEq)]
pub enum Form {
    /// With marks between the parts, or the name of a month.
    Written(Order),
    /// Written with two clocks, of which the first is kept.
    Period(Order),
    /// As for `strptime`.
    Pattern(String),
    /// Since 1970, in the unit at this place of `UNIX_UNITS`.
    Unix(usize),
    /// Days since 1899-12-30.
    Spreadsheet,
}

impl Form {
    /// Reads the value of `--time-format`.
    pub fn named(text: &str) -> anyhow::Result<Form> {
        if let Some(unit) = UNIX_UNITS.iter().position(|(name, _)| *name == text) {
            return Ok(Form::Unix(unit));
        }
        if text == "spreadsheet" {
            return Ok(Form::Spreadsheet);
        }
        let pattern = text.replace("%F", "%Y-%m-%d").replace("%T", "%H:%M:%S");
        let are_known = pattern.split('%').skip(1).all(|rest| rest.starts_with(|field: char| FIELDS.contains(field)));
        ensure!(
            are_known && pattern.to_lowercase().contains("%y"),
            "it takes unix, unix-ms, unix-us, unix-ns, spreadsheet, or a pattern with %Y or %y and any of %q %m %b %d %j %a %H %I %p %M %S %f %z"
        );
        Ok(Form::Pattern(pattern))
    }

    pub fn read(&self, text: &str) -> Option<Moment> {
        let (local_us, offset) = match self {
            Form::Written(order) => return moment::parse(text, *order),
            Form::Period(order) => {
                let start = moment::period(text)
                    .map(|(start, ..)| start)
                    .or(moment::hour_period(text).map(|(start, ..)| start));
                return moment::parse(start.unwrap_or(text), *order);
            }
            Form::Pattern(pattern) => return by_pattern(text, pattern),
            Form::Unix(unit) => (unix_us(text, *unit)?, Offset::Seconds(0)),
            Form::Spreadsheet => (spreadsheet_us(text)?, Offset::Missing),
        };
        DAYS.contains(&local_us.div_euclid(DAY_US)).then_some(Moment { local_us, has_time: true, offset })
    }

    /// Empty where that is plain.
    pub fn described(&self) -> String {
        match self {
            Form::Written(Order::Ymd) => String::new(),
            Form::Written(Order::Dmy) => "day first".to_owned(),
            Form::Written(Order::Mdy) => "month first".to_owned(),
            Form::Period(_) => "the start of each period".to_owned(),
            Form::Pattern(pattern) => format!("as {pattern}"),
            Form::Unix(unit) => format!("{} since 1970", UNIX_UNITS[*unit].1),
            Form::Spreadsheet => "days of a spreadsheet".to_owned(),
        }
    }
}

fn float(text: &str) -> Option<f64> {
    text.trim().replace(',', ".").parse::<f64>().ok().filter(|value| value.is_finite())
}

/// Whole numbers are exact. A float has room for the microseconds of this century.
fn unix_us(text: &str, unit: usize) -> Option<i64> {
    let unit_ns = 1000_i128.pow(3 - unit as u32);
    match text.parse::<i64>() {
        Ok(count) => i64::try_from((i128::from(count) * unit_ns + 500).div_euclid(1000)).ok(),
        Err(_) => Some((float(text)? * (unit_ns as f64 / 1e3)).round() as i64),
    }
}

/// Spreadsheets keep milliseconds at best, and fewer than nine decimals do not hold even those.
fn spreadsheet_us(text: &str) -> Option<i64> {
    let step_us = if text.split_once(['.', ',']).is_some_and(|(_, fraction)| fraction.len() >= 9) { 1e3 } else { 1e6 };
    Some((((float(text)? - SPREADSHEET_EPOCH_DAYS) * DAY_US as f64 / step_us).round() * step_us) as i64)
}

pub fn by_pattern(text: &str, pattern: &str) -> Option<Moment> {
    let (mut rest, mut pattern) = (text.trim(), pattern.chars());
    let (mut year, mut month, mut day, mut day_of_year) = (0, 1, 1, 1);
    let (mut hour, mut minute, mut second, mut micros) = (None::<i64>, None::<i64>, 0, 0);
    let (mut half, mut zone) = (None, "");
    while let Some(literal) = pattern.next() {
        if literal != '%' {
            rest = if literal == ' ' { rest.trim_start() } else { rest.strip_prefix(literal)? };
            continue;
        }
        let (field, digits) = (pattern.next()?, moment::digits(rest).0.len());
        let (part, later) = rest.split_at(match field {
            'Y' => digits.min(4),
            'j' => digits.min(3),
            'f' => digits,
            'z' | 'Z' => rest.find(' ').unwrap_or(rest.len()),
            'p' | 'b' | 'B' | 'a' | 'A' => rest.find(|c: char| !c.is_alphabetic()).unwrap_or(rest.len()),
            _ => digits.min(2),
        });
        rest = later;
        match field {
            'Y' if part.len() < 4 => return None,
            'Y' | 'y' => year = moment::year(part)?,
            'm' => month = part.parse::<u32>().ok()?,
            'q' => month = (3 * part.parse::<u32>().ok()?).checked_sub(2)?,
            'b' | 'B' => month = moment::month_named(part)?,
            'd' | 'e' => day = part.parse::<u32>().ok()?,
            'j' => day_of_year = part.parse::<i64>().ok()?,
            // A second clock is the end of a period.
            'H' | 'I' => hour = hour.or(Some(part.parse::<i64>().ok()?)),
            'M' => minute = minute.or(Some(part.parse::<i64>().ok()?)),
            'S' => second = part.parse::<i64>().ok()?,
            'f' => micros = moment::fraction_us(part)?,
            'p' => half = Some(["am", "pm"].iter().position(|half| part.eq_ignore_ascii_case(half))? as i64),
            'z' | 'Z' => zone = part,
            _ => {}
        }
    }
    if !rest.is_empty() || !(1..=365 + i64::from(types::calendar::is_leap(year))).contains(&day_of_year) {
        return None;
    }
    let hours = half.map_or(hour.unwrap_or(0), |half| hour.unwrap_or(0) % 12 + 12 * half);
    let day_us = moment::day_us(year, month, day)? + (day_of_year - 1) * DAY_US;
    let local_us = day_us + moment::clock_us(hours, minute.unwrap_or(0), second)? + micros;
    Some(Moment { local_us, has_time: hour.is_some(), offset: moment::offset(zone, local_us)? })
}
