//! `to_timestamp(text, text)` and `to_date(text, text)`: a text is read along a template. Outside `FX` separators stand for
//! each other, and a field that no digit can follow takes all digits there are.

use super::template::{Convention, Field, Piece};
use super::write::{DAYS, MONTHS, ROMAN};
use proto::{Error, Result, SqlState};
use types::TimeZone;
use types::calendar::{US_PER_DAY, civil_from_days, days_from_civil, days_in_month, is_leap, weekday};

/// What a text said, as it stands there; 0 is nothing, as in PostgreSQL.
#[derive(Default)]
struct Values {
    hour: i64,
    half_day: Option<bool>,
    clock_12: bool,
    minute: i64,
    second: i64,
    second_of_day: i64,
    ms: i64,
    us: i64,
    /// Digits to round the result to.
    precision: Option<u8>,
    year: i64,
    year_digits: u8,
    century: i64,
    before_christ: Option<bool>,
    month: i64,
    week: i64,
    week_of_month: i64,
    day_of_year: i64,
    day: i64,
    /// From Sunday, 1 to 7.
    day_of_week: i64,
    julian_day: i64,
    iso_weeks: bool,
    zone_sign: i64,
    zone_hour: i64,
    zone_minute: i64,
    zone: Option<TimeZone>,
}

/// A time as a template read it.
pub struct Read {
    pub local_us: i64,
    pub zone: Option<TimeZone>,
    pub precision: Option<u8>,
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_DATETIME_FORMAT, message)
}

/// # Errors
/// 22007 where text and template do not fit together, 22008 for fields out of range.
pub fn read(text: &str, pieces: &[Piece]) -> Result<Read> {
    let mut reader = Reader { rest: text, skipped: 0, last: None };
    let mut values = Values::default();
    let mut exact = false;
    let mut convention = None;
    for (index, piece) in pieces.iter().enumerate() {
        if reader.rest.is_empty() {
            break;
        }
        let is_exact = matches!(piece, Piece::Field { pattern, .. } if pattern.field == Field::Exact);
        if !exact && !is_exact && (index == 0 || matches!(piece, Piece::Field { .. })) {
            reader.skip_blanks();
        }
        match piece {
            Piece::Separator(_) if exact => reader.take(),
            Piece::Separator(_) => {
                reader.skipped -= 1;
                if reader.rest.starts_with(|c: char| c.is_ascii_punctuation() || c.is_ascii_whitespace()) {
                    reader.take();
                    reader.skipped += 1;
                }
            }
            // Blanks that were skipped before count for it.
            Piece::Text(_) if !exact && reader.skipped > 0 => reader.skipped -= 1,
            Piece::Text(_) => reader.take(),
            Piece::Field { .. } if is_exact => exact = true,
            Piece::Field { pattern, name, fill, ordinal, .. } => {
                if let (Some(before), Some(now)) = (convention, pattern.convention)
                    && before != now
                {
                    let hint = "Do not mix Gregorian and ISO week date conventions in a formatting template.";
                    return Err(invalid("invalid combination of date conventions".to_owned()).hint(hint));
                }
                convention = convention.or(pattern.convention);
                let open = *fill || ordinal.is_some() || pieces.get(index + 1).is_none_or(|next| !next.is_digits());
                values.take(pattern.field, name, open, &mut reader)?;
                if ordinal.is_some() {
                    reader.take();
                    reader.take();
                }
                if !exact {
                    reader.skipped = 0;
                    reader.skip_blanks();
                }
            }
        }
    }
    values.iso_weeks = convention == Some(Convention::IsoWeek);
    values.finish(text)
}

struct Reader<'a> {
    rest: &'a str,
    /// Characters taken beyond what the template has.
    skipped: i64,
    last: Option<char>,
}

impl Reader<'_> {
    fn take(&mut self) {
        if let Some(c) = self.rest.chars().next() {
            self.last = Some(c);
            self.rest = &self.rest[c.len_utf8()..];
        }
    }

    fn skip_blanks(&mut self) {
        while self.rest.starts_with(|c: char| c.is_ascii_whitespace()) {
            self.take();
            self.skipped += 1;
        }
    }

    /// A whole number of exactly `width` characters, or of all its digits where the field is open. Also how many
    /// characters it had.
    fn number(&mut self, name: &str, width: usize, open: bool) -> Result<(i64, usize)> {
        let blanks = self.rest.len() - self.rest.trim_start_matches(|c: char| c.is_ascii_whitespace()).len();
        let body = &self.rest[blanks..];
        let copy = body.char_indices().nth(width).map_or(body, |(end, _)| &body[..end]);
        let source = if open { body } else { copy };
        let signed = usize::from(source.starts_with(['+', '-']));
        let digits = source[signed..].bytes().take_while(u8::is_ascii_digit).count();
        let used = if digits == 0 { 0 } else { signed + digits };
        let hint = "If your source string is not fixed-width, try using the \"FM\" modifier.";
        if !open && copy.chars().count() < width {
            let detail = format!("Field requires {width} characters, but only {} remain.", copy.chars().count());
            let message = format!("source string too short for \"{name}\" formatting field");
            return Err(invalid(message).detail(detail).hint(hint));
        }
        let message = || format!("invalid value \"{copy}\" for \"{name}\"");
        if !open && used > 0 && used < width {
            let detail = format!("Field requires {width} characters, but only {used} could be parsed.");
            return Err(invalid(message()).detail(detail).hint(hint));
        }
        if used == 0 {
            return Err(invalid(message()).detail("Value must be an integer."));
        }
        let value = source[..used].parse::<i32>().map_err(|_| {
            let message = format!("value for \"{name}\" in source string is out of range");
            let detail = format!("Value must be in the range {} to {}.", i32::MIN, i32::MAX);
            Error::new(SqlState::DATETIME_FIELD_OVERFLOW, message).detail(detail)
        })?;
        self.rest = &body[used..];
        Ok((i64::from(value), blanks + used))
    }

    /// The place of the name that the text goes on with, in any case.
    fn name<'n>(&mut self, pattern: &str, names: impl IntoIterator<Item = &'n str>) -> Result<usize> {
        let begins = |name: &&str| self.rest.get(..name.len()).is_some_and(|head| head.eq_ignore_ascii_case(name));
        match names.into_iter().enumerate().find(|(_, name)| begins(name)) {
            Some((place, name)) => {
                self.rest = &self.rest[name.len()..];
                Ok(place)
            }
            None => {
                let word = self.rest.split_ascii_whitespace().next().unwrap_or("");
                Err(invalid(format!("invalid value \"{word}\" for \"{pattern}\""))
                    .detail("The given value did not match any of the allowed values for this field."))
            }
        }
    }
}

/// A field may come twice if it says the same.
fn set(place: &mut i64, value: i64, name: &str) -> Result<()> {
    if *place != 0 && *place != value {
        return Err(invalid(format!("conflicting values for \"{name}\" field in formatting string"))
            .detail("This value contradicts a previous setting for the same field type."));
    }
    *place = value;
    Ok(())
}

/// Years of up to three digits are those around 2020.
fn full_year(year: i64) -> i64 {
    match year {
        ..70 | 100..520 => year + 2000,
        70..100 => year + 1900,
        520..1000 => year + 1000,
        _ => year,
    }
}

impl Values {
    fn take(&mut self, field: Field, name: &str, open: bool, from: &mut Reader) -> Result<()> {
        let width = name.len();
        let mut number = |width: usize| from.number(name, width, open);
        let short = |name: &'static str| &name[..3];
        match field {
            Field::Exact => {}
            Field::HalfDay => {
                let names = if width > 2 { ["a.m.", "p.m."] } else { ["am", "pm"] };
                (self.half_day, self.clock_12) = (Some(from.name(name, names)? == 1), true);
            }
            Field::Era => {
                let names = if width > 2 { ["a.d.", "b.c."] } else { ["ad", "bc"] };
                self.before_christ = Some(from.name(name, names)? == 1);
            }
            Field::Hour12 => {
                set(&mut self.hour, number(2)?.0, name)?;
                self.clock_12 = true;
            }
            Field::Hour24 => set(&mut self.hour, number(2)?.0, name)?,
            Field::Minute => set(&mut self.minute, number(width)?.0, name)?,
            Field::Second => set(&mut self.second, number(width)?.0, name)?,
            Field::SecondOfDay => set(&mut self.second_of_day, number(width)?.0, name)?,
            // `25` is 250 milliseconds, and so is `250`.
            Field::Milliseconds => {
                let (value, digits) = number(3)?;
                set(&mut self.ms, value * 10_i64.pow(3_u32.saturating_sub(digits as u32)), name)?;
            }
            Field::Microseconds | Field::Fraction(_) => {
                let width = if let Field::Fraction(digits) = field { digits } else { 6 };
                if field != Field::Microseconds {
                    self.precision = Some(width);
                }
                let (value, digits) = number(usize::from(width))?;
                set(&mut self.us, value * 10_i64.pow(6_u32.saturating_sub(digits as u32)), name)?;
            }
            Field::ZoneHour => {
                // The sign may have been taken for a separator.
                let sign = from.rest.chars().next().filter(|c| matches!(c, '+' | '-' | ' '));
                self.zone_sign = match sign {
                    Some('-') => -1,
                    None if from.skipped > 0 && from.last == Some('-') => -1,
                    _ => 1,
                };
                if sign.is_some() {
                    from.take();
                }
                set(&mut self.zone_hour, from.number(name, 2, open)?.0, name)?;
            }
            Field::ZoneMinute => {
                self.zone_sign = if self.zone_sign == 0 { 1 } else { self.zone_sign };
                set(&mut self.zone_minute, number(2)?.0, name)?;
            }
            Field::Zone | Field::Offset => {
                let is_name = |c: char| c.is_ascii_alphanumeric() || "+-:/_".contains(c);
                let end = from.rest.find(|c| !is_name(c)).unwrap_or(from.rest.len());
                // The sign may have been taken for a separator.
                let lacks_sign = from.skipped > 0 && from.rest.starts_with(|c: char| c.is_ascii_digit());
                let sign = from.last.filter(|last| lacks_sign && matches!(last, '+' | '-'));
                let written = sign.into_iter().chain(from.rest[..end].chars()).collect::<String>();
                self.zone = Some(TimeZone::parse_argument(&written)?);
                from.rest = &from.rest[end..];
            }
            Field::MonthName => set(&mut self.month, from.name(name, MONTHS)? as i64 + 1, name)?,
            Field::MonthNameShort => set(&mut self.month, from.name(name, MONTHS.map(short))? as i64 + 1, name)?,
            // `VIII` begins with `V`.
            Field::Roman => {
                let place = from.name(name, ROMAN.into_iter().rev())? as i64;
                set(&mut self.month, 12 - place, name)?;
            }
            Field::Month => set(&mut self.month, number(width)?.0, name)?,
            Field::DayName => set(&mut self.day_of_week, (from.name(name, DAYS)? as i64 + 1) % 7 + 1, name)?,
            Field::DayNameShort => {
                set(&mut self.day_of_week, (from.name(name, DAYS.map(short))? as i64 + 1) % 7 + 1, name)?;
            }
            Field::DayOfYear => set(&mut self.day_of_year, number(width)?.0, name)?,
            Field::IsoDayOfYear => set(&mut self.day_of_year, number(3)?.0, name)?,
            Field::Day => set(&mut self.day, number(width)?.0, name)?,
            Field::DayOfWeek => set(&mut self.day_of_week, number(width)?.0, name)?,
            Field::IsoDayOfWeek => {
                let day = number(1)?.0 + 1;
                set(&mut self.day_of_week, if day > 7 { 1 } else { day }, name)?;
            }
            Field::Week | Field::IsoWeek => set(&mut self.week, number(width)?.0, name)?,
            Field::WeekOfMonth => set(&mut self.week_of_month, number(width)?.0, name)?,
            // Which day of the quarter is meant nobody knows.
            Field::Quarter => drop(number(width)?),
            Field::Century => set(&mut self.century, number(width)?.0, name)?,
            Field::JulianDay => set(&mut self.julian_day, number(width)?.0, name)?,
            Field::YearWithComma => {
                let invalid = || invalid("invalid input string for \"Y,YYY\"".to_owned());
                let (thousands, _) = from.number(name, 1, true).map_err(|_| invalid())?;
                from.rest = from.rest.strip_prefix(',').ok_or_else(invalid)?;
                let digits = from.rest.bytes().take(3).take_while(u8::is_ascii_digit).count();
                let rest: i64 = from.rest[..digits].parse().map_err(|_| invalid())?;
                from.rest = &from.rest[digits..];
                set(&mut self.year, thousands * 1000 + rest, name)?;
                self.year_digits = 4;
            }
            Field::Year(digits) | Field::IsoYear(digits) => {
                let (year, read) = number(width)?;
                let year = if digits < 4 && read < 4 { full_year(year) } else { year };
                set(&mut self.year, year, name)?;
                self.year_digits = digits;
            }
        }
        Ok(())
    }

    fn finish(mut self, text: &str) -> Result<Read> {
        let out_of_range =
            || Error::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("date/time field value out of range: \"{text}\""));
        let part = |value: i64, of_day: i64| if value != 0 { value } else { of_day };
        let second = part(self.second, self.second_of_day % 60);
        let minute = part(self.minute, self.second_of_day / 60 % 60);
        let mut hour = part(self.hour, self.second_of_day / 3600);
        if self.clock_12 {
            if !(1..=12).contains(&hour) {
                return Err(invalid(format!("hour \"{hour}\" is invalid for the 12-hour clock"))
                    .hint("Use the 24-hour clock, or give an hour between 1 and 12."));
            }
            hour = hour % 12 + if self.half_day == Some(true) { 12 } else { 0 };
        }
        let fraction_us = self.ms * 1000 + self.us;
        let clock_fits = (0..24).contains(&hour)
            && (0..60).contains(&minute)
            && (0..60).contains(&second)
            && (0..1_000_000).contains(&fraction_us);
        let date = self.date(text)?;
        let zone = match self.zone_sign {
            0 => self.zone,
            _ if !(0..16).contains(&self.zone_hour) || !(0..60).contains(&self.zone_minute) => {
                return Err(out_of_range());
            }
            sign => Some(TimeZone::Fixed((sign * (self.zone_hour * 3600 + self.zone_minute * 60)) as i32)),
        };
        if !clock_fits {
            return Err(out_of_range());
        }
        let clock = hour * 3_600_000_000 + minute * 60_000_000 + second * 1_000_000 + fraction_us;
        let local_us = date.checked_mul(US_PER_DAY).and_then(|us| us.checked_add(clock)).ok_or_else(out_of_range)?;
        Ok(Read { local_us, zone, precision: self.precision })
    }

    /// Astronomical; `None` when the text had none.
    fn year(&self) -> Option<i64> {
        let before = self.before_christ == Some(true);
        let century = if before { -self.century } else { self.century };
        if self.year != 0 && self.century != 0 && self.year_digits <= 2 {
            return Some(match (self.year % 100, century) {
                (0, century) => century * 100 + i64::from(century < 0),
                (year, 0..) => year + (century - 1) * 100,
                (year, _) => (century + 1) * 100 - year + 1,
            });
        }
        if self.year != 0 {
            let year = if before { -self.year } else { self.year };
            return Some(if year < 0 { year + 1 } else { year });
        }
        (century != 0).then(|| if century > 0 { (century - 1) * 100 + 1 } else { century * 100 + 1 })
    }

    /// Days since 1970.
    fn date(&mut self, text: &str) -> Result<i64> {
        let out_of_range =
            || Error::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("date/time field value out of range: \"{text}\""));
        let given = self.year();
        let mut year = given.unwrap_or(0);
        let (mut month, mut day) = (1, 1);
        if self.julian_day != 0 {
            let date = civil_from_days(self.julian_day - 2_440_588);
            (year, month, day) = (date.0, i64::from(date.1), i64::from(date.2));
        }
        if self.week != 0 && self.iso_weeks {
            // Monday of the first week, which has the 4th of January.
            let fourth = days_from_civil(year, 1, 4);
            let monday = fourth - weekday(fourth) + (self.week - 1) * 7;
            let into = if self.day_of_week > 1 { self.day_of_week - 2 } else { 6 * self.day_of_week };
            let date = civil_from_days(monday + into);
            (year, month, day) = (date.0, i64::from(date.1), i64::from(date.2));
        } else if self.week != 0 {
            self.day_of_year = (self.week - 1) * 7 + 1;
        }
        if self.week_of_month != 0 {
            self.day = (self.week_of_month - 1) * 7 + 1;
        }
        day = if self.day != 0 { self.day } else { day };
        month = if self.month != 0 { self.month } else { month };
        if self.day_of_year != 0 && (month <= 1 || day <= 1) {
            if year == 0 && self.before_christ != Some(true) {
                return Err(invalid("cannot calculate day of year without year information".to_owned()));
            }
            if self.iso_weeks {
                let fourth = days_from_civil(year, 1, 4);
                return Ok(fourth - weekday(fourth) + self.day_of_year - 1);
            }
            if !(1..=365 + i64::from(is_leap(year))).contains(&self.day_of_year) {
                return Err(out_of_range());
            }
            let date = civil_from_days(days_from_civil(year, 1, 1) + self.day_of_year - 1);
            month = if month <= 1 { i64::from(date.1) } else { month };
            day = if day <= 1 { i64::from(date.2) } else { day };
        }
        if !(1..=12).contains(&month) || !(1..=31).contains(&day) {
            return Err(out_of_range());
        }
        if day > i64::from(days_in_month(year, month as u32)) {
            return Err(out_of_range());
        }
        Ok(days_from_civil(year, month as u32, day as u32))
    }
}
