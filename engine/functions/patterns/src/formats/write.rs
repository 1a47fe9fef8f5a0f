//! `to_char` of times and intervals.

use super::template::{Case, Field, Piece};
use proto::{Error, Result, SqlState};
use std::fmt::Write;
use types::calendar::{US_PER_DAY, civil_from_days, day_of_year, iso_week, weekday};

pub const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
/// From Monday.
pub const DAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
pub const ROMAN: [&str; 12] = ["I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII"];

/// What patterns show.
pub struct Fields {
    /// Astronomical; of an interval the whole years.
    year: i64,
    month: i64,
    day: i64,
    hour: i64,
    minute: i64,
    second: i64,
    us: i64,
    /// Days since 1970; `None` for an interval, which has no place in the calendar.
    days: Option<i64>,
    zone: Option<(i32, String)>,
}

impl Fields {
    /// `zone`: offset and abbreviation, for a time that has them.
    pub fn of_time(local_us: i64, zone: Option<(i32, String)>) -> Fields {
        let days = local_us.div_euclid(US_PER_DAY);
        let (year, month, day) = civil_from_days(days);
        let clock = local_us.rem_euclid(US_PER_DAY);
        Fields { days: Some(days), zone, ..Fields::of((year, i64::from(month), i64::from(day)), clock) }
    }

    pub fn of_interval((months, days, nanos): (i32, i32, i64)) -> Fields {
        Fields::of((i64::from(months / 12), i64::from(months % 12), i64::from(days)), nanos / 1000)
    }

    fn of((year, month, day): (i64, i64, i64), us: i64) -> Fields {
        Fields {
            year,
            month,
            day,
            hour: us / 3_600_000_000,
            minute: us / 60_000_000 % 60,
            second: us / 1_000_000 % 60,
            us: us % 1_000_000,
            days: None,
            zone: None,
        }
    }

    /// 1 BC is year 0, and is shown as 1.
    fn shown_year(&self, year: i64) -> i64 {
        if self.days.is_some() && year <= 0 { 1 - year } else { year }
    }

    /// Of an interval, its length in days.
    fn day_of_year(&self) -> i64 {
        self.days.map_or((self.year * 12 + self.month) * 30 + self.day, day_of_year)
    }
}

/// # Errors
/// 22007 for a pattern that an interval has nothing for.
pub fn write(pieces: &[Piece], fields: &Fields, out: &mut String) -> Result<()> {
    for piece in pieces {
        match piece {
            Piece::Separator(c) | Piece::Text(c) => out.push(*c),
            Piece::Field { pattern, case, fill, ordinal, .. } => {
                let start = out.len();
                let number = field(pattern.field, pattern.text, *case, *fill, fields, out)?;
                if let (Some(upper), true) = (ordinal, number) {
                    let suffix = ordinal_suffix(&out[start..]);
                    out.push_str(&if *upper { suffix.to_ascii_uppercase() } else { suffix.to_owned() });
                }
            }
        }
    }
    Ok(())
}

fn ordinal_suffix(digits: &str) -> &'static str {
    let mut last = digits.bytes().rev();
    match (last.next(), last.next()) {
        (_, Some(b'1')) => "th",
        (Some(b'1'), _) => "st",
        (Some(b'2'), _) => "nd",
        (Some(b'3'), _) => "rd",
        _ => "th",
    }
}

/// At least `width` digits; a sign is not one of them.
fn push_number(value: i64, width: usize, fill: bool, out: &mut String) {
    let width = if fill { 0 } else { width + usize::from(value < 0) };
    let _ = write!(out, "{value:0width$}");
}

fn cased(name: &str, case: Case) -> String {
    match case {
        Case::Upper => name.to_ascii_uppercase(),
        Case::Lower => name.to_ascii_lowercase(),
        Case::Capitalized => name.to_owned(),
    }
}

/// Appends a field; true when it is a number.
fn field(field: Field, text: &str, case: Case, fill: bool, fields: &Fields, out: &mut String) -> Result<bool> {
    let calendar = || {
        fields.days.ok_or_else(|| {
            Error::new(SqlState::INVALID_DATETIME_FORMAT, "invalid format specification for an interval value")
                .hint("Intervals are not tied to specific calendar dates.")
        })
    };
    let padded = |name: &str, width: usize, out: &mut String| {
        let width = if fill { 0 } else { width };
        let _ = write!(out, "{:width$}", cased(name, case));
    };
    let (offset_s, abbreviation) = fields.zone.as_ref().map_or((0, ""), |(offset, name)| (*offset, name.as_str()));
    let sign = if offset_s < 0 { '-' } else { '+' };
    let (offset_hours, offset_minutes) = (i64::from(offset_s.abs() / 3600), offset_s.abs() / 60 % 60);
    let (value, width) = match field {
        Field::Exact => return Ok(false),
        Field::HalfDay => {
            let name = if fields.hour % 24 >= 12 { ["PM", "P.M."] } else { ["AM", "A.M."] };
            out.push_str(&cased(name[usize::from(text.len() > 2)], case));
            return Ok(false);
        }
        Field::Era => {
            calendar()?;
            let name = if fields.year <= 0 { ["BC", "B.C."] } else { ["AD", "A.D."] };
            out.push_str(&cased(name[usize::from(text.len() > 2)], case));
            return Ok(false);
        }
        Field::DayName | Field::DayNameShort => {
            let name = DAYS[weekday(calendar()?) as usize];
            match field {
                Field::DayName => padded(name, 9, out),
                _ => padded(&name[..3], 0, out),
            }
            return Ok(false);
        }
        Field::MonthName | Field::MonthNameShort => {
            calendar()?;
            let name = MONTHS[fields.month as usize - 1];
            match field {
                Field::MonthName => padded(name, 9, out),
                _ => padded(&name[..3], 0, out),
            }
            return Ok(false);
        }
        Field::Roman => {
            // Whole years are December, and months before now are counted from there.
            let month = match fields.month {
                0 if fields.year == 0 => return Ok(false),
                0 if fields.year > 0 => 12,
                0 => 1,
                month if month < 0 => 13 + month,
                month => month,
            };
            padded(ROMAN[month as usize - 1], 4, out);
            return Ok(false);
        }
        Field::Zone => {
            calendar()?;
            out.push_str(&if case == Case::Lower {
                abbreviation.to_ascii_lowercase()
            } else {
                abbreviation.to_owned()
            });
            return Ok(false);
        }
        Field::Offset => {
            calendar()?;
            out.push(sign);
            push_number(offset_hours, 2, fill, out);
            if offset_minutes != 0 {
                let _ = write!(out, ":{offset_minutes:02}");
            }
            return Ok(false);
        }
        Field::ZoneHour => {
            calendar()?;
            let _ = write!(out, "{sign}{offset_hours:02}");
            return Ok(false);
        }
        Field::ZoneMinute => {
            calendar()?;
            let _ = write!(out, "{offset_minutes:02}");
            return Ok(false);
        }
        Field::YearWithComma => {
            let year = fields.shown_year(fields.year);
            let _ = write!(out, "{},{:03}", year / 1000, year % 1000);
            return Ok(true);
        }
        Field::Century => {
            let century = match fields.days {
                None => fields.year / 100,
                Some(_) if fields.year > 0 => (fields.year - 1) / 100 + 1,
                Some(_) => fields.year / 100 - 1,
            };
            (century, if century.abs() <= 99 { 2 } else { 0 })
        }
        Field::Year(digits) => year_digits(fields.shown_year(fields.year), digits),
        Field::IsoYear(digits) => year_digits(fields.shown_year(iso_week(calendar()?).0), digits),
        Field::Month => (fields.month, 2),
        // The sign is one of the digits here.
        Field::Day => {
            let width = if fill { 0 } else { 2 };
            let _ = write!(out, "{:0width$}", fields.day);
            return Ok(true);
        }
        Field::DayOfYear => (fields.day_of_year(), 3),
        Field::IsoDayOfYear => {
            let days = calendar()?;
            ((iso_week(days).1 - 1) * 7 + weekday(days) + 1, 3)
        }
        Field::DayOfWeek => ((weekday(calendar()?) + 1) % 7 + 1, 1),
        Field::IsoDayOfWeek => (weekday(calendar()?) + 1, 1),
        Field::Week => ((fields.day_of_year() - 1) / 7 + 1, 2),
        Field::IsoWeek => (iso_week(calendar()?).1, 2),
        Field::WeekOfMonth => ((fields.day - 1) / 7 + 1, 1),
        Field::Quarter if fields.month == 0 => return Ok(false),
        Field::Quarter => ((fields.month - 1) / 3 + 1, 1),
        Field::JulianDay => (calendar()? + 2_440_588, 1),
        Field::Hour24 => (fields.hour, 2),
        Field::Hour12 => (if fields.hour % 12 == 0 { 12 } else { fields.hour % 12 }, 2),
        Field::Minute => (fields.minute, 2),
        Field::Second => (fields.second, 2),
        Field::SecondOfDay => (fields.hour * 3600 + fields.minute * 60 + fields.second, 1),
        Field::Milliseconds => return Ok(fraction(fields.us, 3, out)),
        Field::Microseconds => return Ok(fraction(fields.us, 6, out)),
        Field::Fraction(digits) => return Ok(fraction(fields.us, digits, out)),
    };
    push_number(value, width, fill, out);
    Ok(true)
}

fn year_digits(year: i64, digits: u8) -> (i64, usize) {
    let shown = if digits == 4 { year } else { year % 10_i64.pow(u32::from(digits)) };
    (shown, usize::from(digits))
}

fn fraction(us: i64, digits: u8, out: &mut String) -> bool {
    let (value, width) = (us / 10_i64.pow(6 - u32::from(digits)), usize::from(digits));
    let _ = write!(out, "{value:0width$}");
    true
}
