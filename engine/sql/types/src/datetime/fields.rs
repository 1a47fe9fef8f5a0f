//! What the words of a date or time mean: a date in one of many forms, a time, a zone, an era, in nearly any order
//! (`8 Jan 1999 04:05 PM PST`, `19990108T040506+01`, `tomorrow 12:00`).
//!
//! Each word says which fields it holds, and a field may come once. Where only the place tells day, month and year apart, the
//! session's order decides, and nothing is guessed.

use super::digits::{clock_us, displacement, fraction_us, integer, parts_of_date};
use super::names::{Name, find};
use super::styles::DateOrder;
use super::words::{Kind, Word, split};
use crate::calendar::{US_PER_DAY, US_PER_HOUR, civil_from_days, days_from_civil, days_in_month};
use crate::zone::TimeZone;

#[derive(Debug, PartialEq)]
pub enum Fault {
    Syntax,
    Field,
    /// Like `Field`, where another order of day and month might have worked.
    MonthOrDay,
    Displacement,
    UnknownZone(String),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Special {
    Infinity,
    MinusInfinity,
    Epoch,
    Now,
    /// Days from today.
    Today(i64),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Zone {
    /// Seconds east.
    Offset(i32),
    Named(TimeZone),
}

#[derive(Debug, Default)]
pub struct DateTimeFields {
    pub special: Option<Special>,
    /// Astronomical year, month, day; valid.
    pub date: Option<(i64, u32, u32)>,
    /// 0 to 24 hours inclusive.
    pub time_us: Option<i64>,
    pub zone: Option<Zone>,
}

const YEAR: u8 = 1;
const MONTH: u8 = 2;
const DAY: u8 = 4;
const DATE: u8 = YEAR | MONTH | DAY;
const DAY_OF_YEAR: u8 = 8;
const TIME: u8 = 16;
const ZONE: u8 = 32;
const SUMMER: u8 = 64;
/// A weekday, an era, a half of the day. Behind one, and behind a time, a date has no delimiters.
const OTHER: u8 = 128;

/// What has been read so far.
struct Draft {
    order: DateOrder,
    /// The text is of a time: there, digits are one.
    time_only: bool,
    seen: u8,
    special: Option<Special>,
    year: i64,
    month: i64,
    day: i64,
    day_of_year: i64,
    /// The year was written with one or two digits.
    short_year: bool,
    month_by_name: bool,
    julian: bool,
    before_christ: bool,
    afternoon: Option<bool>,
    time_us: i64,
    zone: Option<Zone>,
    /// `DST` behind an abbreviation.
    summer_s: i32,
}

/// What a word says of the next.
#[derive(Clone, Copy, PartialEq)]
enum Prefix {
    Julian,
    Time,
}

type Step = Result<(), Fault>;

impl DateTimeFields {
    pub fn read(text: &str, time_only: bool, order: DateOrder) -> Result<DateTimeFields, Fault> {
        let words = split(text).ok_or(Fault::Syntax)?;
        let mut draft = Draft {
            order,
            time_only,
            seen: 0,
            special: None,
            year: 0,
            month: 0,
            day: 0,
            day_of_year: 0,
            short_year: false,
            month_by_name: false,
            julian: false,
            before_christ: false,
            afternoon: None,
            time_us: 0,
            zone: None,
            summer_s: 0,
        };
        let mut prefix = None;
        for (index, word) in words.iter().enumerate() {
            prefix = draft.word(word, prefix, &words[index + 1..])?;
        }
        match prefix {
            Some(_) => Err(Fault::Syntax),
            None => draft.finish(),
        }
    }
}

impl Draft {
    fn mark(&mut self, fields: u8) -> Step {
        if self.seen & fields != 0 {
            return Err(Fault::Syntax);
        }
        self.seen |= fields;
        Ok(())
    }

    fn has(&self, fields: u8) -> bool {
        self.seen & fields == fields
    }

    /// Reads one word; the prefix it may be for the next one comes back.
    fn word(&mut self, word: &Word, prefix: Option<Prefix>, next: &[Word]) -> Result<Option<Prefix>, Fault> {
        let text = word.text.as_str();
        match (word.kind, prefix) {
            (Kind::Time, None | Some(Prefix::Time)) => self.clock(text)?,
            (Kind::Number, Some(Prefix::Julian)) => self.julian_day(text)?,
            (Kind::Number, Some(Prefix::Time)) => self.run_together_time(text)?,
            (Kind::Number, None) => self.number(text)?,
            // `j2451187-08`: a Julian day and a zone.
            (Kind::Date, Some(Prefix::Julian)) => {
                let (day, zone) = text.split_at(text.find('-').ok_or(Fault::Syntax)?);
                self.julian_day(day)?;
                self.offset(zone)?;
            }
            (Kind::Date, prefix) => self.date_or_zone(text, prefix == Some(Prefix::Time), next)?,
            (Kind::Signed, None) => self.offset(text)?,
            (Kind::Letters | Kind::SignedLetters, None) => return self.letters(text, next),
            _ => return Err(Fault::Syntax),
        }
        Ok(None)
    }

    /// `h:mm`, `h:mm:ss[.f]`, `mm:ss.f`.
    fn clock(&mut self, text: &str) -> Step {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let parts: Vec<&str> = whole.split(':').collect();
        let (hour, minute, second) = match parts[..] {
            [minute, second] if text.contains('.') => (0, integer(minute)?, integer(second)?),
            [hour, minute] => (integer(hour)?, integer(minute)?, 0),
            [hour, minute, second] => (integer(hour)?, integer(minute)?, integer(second)?),
            _ => return Err(Fault::Syntax),
        };
        let us = clock_us(hour, minute, second, fraction_us(fraction)?)?;
        self.set_time(us)
    }

    fn set_time(&mut self, us: i64) -> Step {
        self.mark(TIME)?;
        self.time_us = us;
        Ok(())
    }

    fn julian_day(&mut self, text: &str) -> Step {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        self.mark(DATE)?;
        let (year, month, day) = civil_from_days(integer(whole)? - 2_440_588);
        (self.year, self.month, self.day, self.julian) = (year, i64::from(month), i64::from(day), true);
        if text.contains('.') {
            let day: f64 = format!("0.{fraction}").parse().map_err(|_| Fault::Syntax)?;
            self.set_time((day * US_PER_DAY as f64) as i64)?;
        }
        Ok(())
    }

    /// `hhmmss[.f]` and `hhmm`.
    fn run_together_time(&mut self, text: &str) -> Step {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let part = |from: usize| integer(&whole[from..from + 2]);
        let (hour, minute, second) = match whole.len() {
            6 => (part(0)?, part(2)?, part(4)?),
            4 => (part(0)?, part(2)?, 0),
            _ => return Err(Fault::Syntax),
        };
        let us = clock_us(hour, minute, second, fraction_us(fraction)?)?;
        self.set_time(us)
    }

    /// A whole date without delimiters, else a time.
    fn run_together(&mut self, text: &str) -> Step {
        if self.time_only || text.contains('.') || self.has(DATE) || text.len() < 6 {
            return self.run_together_time(text);
        }
        // From the end: two digits of day, two of month, the rest is the year.
        let end = text.len();
        self.mark(DATE)?;
        self.day = integer(&text[end - 2..])?;
        self.month = integer(&text[end - 4..end - 2])?;
        self.year = integer(&text[..end - 4])?;
        self.short_year = end == 6;
        Ok(())
    }

    fn number(&mut self, text: &str) -> Step {
        let point = text.find('.');
        match point {
            Some(_) if !self.time_only && self.seen & DATE == 0 => self.delimited_date(text),
            Some(at) if at > 2 => self.run_together(text),
            Some(_) => Err(Fault::Syntax),
            None if self.time_only && text.len() > 4 => self.run_together(text),
            None if !self.time_only && text.len() >= 6 && !(self.has(DATE) && self.has(TIME)) => {
                self.run_together(text)
            }
            None => self.single(text),
        }
    }

    /// One field of a date; which, what was read so far tells, and the order of the session where nothing was.
    fn single(&mut self, text: &str) -> Step {
        if let Some(at) = text.find('.') {
            return if at > 2 { self.run_together_time(text) } else { Err(Fault::Syntax) };
        }
        let value = integer(text)?;
        let long = text.len() >= 3;
        let date = if self.time_only { DATE } else { self.seen & DATE };
        if text.len() == 3 && date == YEAR && (1..=366).contains(&value) {
            self.day_of_year = value;
            return self.mark(DAY_OF_YEAR | MONTH | DAY);
        }
        let field = match date {
            0 if long || self.order == DateOrder::Ymd => YEAR,
            0 if self.order == DateOrder::Dmy => DAY,
            0 => MONTH,
            YEAR | DAY => MONTH,
            MONTH if self.month_by_name && (long || self.order == DateOrder::Ymd) => YEAR,
            MONTH => DAY,
            // `08-Jan-1999` where years are expected first.
            date if date == YEAR | MONTH && self.month_by_name && long && self.short_year => {
                self.mark(DAY)?;
                (self.day, self.year, self.short_year) = (self.year, value, false);
                return Ok(());
            }
            date if date == YEAR | MONTH => DAY,
            date if date == MONTH | DAY => YEAR,
            _ => return self.run_together_time(text),
        };
        self.mark(field)?;
        match field {
            YEAR => (self.year, self.short_year) = (value, text.len() <= 2),
            MONTH => self.month = value,
            _ => self.day = value,
        }
        Ok(())
    }

    /// `1999-01-08`, `1/8/1999`, `08-Jan-1999`, `1999.008`; with a field that came before, a part of one.
    fn delimited_date(&mut self, text: &str) -> Step {
        let parts = parts_of_date(text).ok_or(Fault::Syntax)?;
        let is_name = |part: &str| part.starts_with(|c: char| c.is_ascii_alphabetic());
        for part in parts.iter().filter(|part| is_name(part)) {
            match find(part) {
                Some(Name::Month(month)) => {
                    self.mark(MONTH)?;
                    (self.month, self.month_by_name) = (month, true);
                }
                Some(Name::Ignored) => {}
                _ => return Err(Fault::Syntax),
            }
        }
        for part in parts.iter().filter(|part| !is_name(part)) {
            self.single(part)?;
        }
        match self.seen & !(DAY_OF_YEAR | ZONE) {
            DATE => Ok(()),
            _ => Err(Fault::Syntax),
        }
    }

    /// With a date at hand this is a zone's name, or a time with a zone: `040506-08`.
    fn date_or_zone(&mut self, text: &str, after_t: bool, next: &[Word]) -> Step {
        let digit_first = text.starts_with(|c: char| c.is_ascii_digit());
        let date_may_come = match self.time_only {
            true => {
                let followed = next.first().is_some_and(|word| word.kind == Kind::Time)
                    || next.last().is_some_and(|word| word.kind == Kind::Date);
                self.seen == 0 && followed
            }
            false => self.seen & (MONTH | DAY) != MONTH | DAY,
        };
        if date_may_come && !after_t {
            self.time_only_date(text)
        } else if digit_first || after_t {
            let (time, zone) = text.split_at(text.find('-').ok_or(Fault::Syntax)?);
            self.run_together_time(time)?;
            self.offset(zone)
        } else {
            let zone = TimeZone::setting(text).ok_or_else(|| Fault::UnknownZone(text.to_owned()))?.0;
            self.set_zone(Zone::Named(zone))
        }
    }

    /// A date before a time is read and left out.
    fn time_only_date(&mut self, text: &str) -> Step {
        let time_only = std::mem::replace(&mut self.time_only, false);
        let read = self.delimited_date(text);
        self.time_only = time_only;
        read
    }

    fn set_zone(&mut self, zone: Zone) -> Step {
        self.mark(ZONE)?;
        self.zone = Some(zone);
        Ok(())
    }

    fn offset(&mut self, text: &str) -> Step {
        let east_s = displacement(text)?;
        self.set_zone(Zone::Offset(east_s))
    }

    fn letters(&mut self, text: &str, next: &[Word]) -> Result<Option<Prefix>, Fault> {
        // Abbreviations of zones go before all other words.
        if let Some(zone) = TimeZone::abbreviation(text) {
            self.set_zone(match zone {
                TimeZone::Fixed(east_s) => Zone::Offset(east_s),
                zone => Zone::Named(zone),
            })?;
            return Ok(None);
        }
        let Some(name) = find(text) else {
            let zone = TimeZone::setting(text).ok_or(Fault::Syntax)?.0;
            self.set_zone(Zone::Named(zone))?;
            return Ok(None);
        };
        match name {
            Name::Special(special) => {
                match special {
                    Special::Today(_) => self.mark(DATE)?,
                    Special::Now => self.mark(DATE | TIME | ZONE)?,
                    Special::Infinity | Special::MinusInfinity | Special::Epoch if self.special.is_some() => {
                        return Err(Fault::Syntax);
                    }
                    // Beside these everything else is left out.
                    Special::Infinity | Special::MinusInfinity | Special::Epoch => {}
                }
                self.special = Some(special);
            }
            Name::Midnight => {
                self.set_time(0)?;
                self.set_zone(Zone::Offset(0))?;
            }
            Name::Month(month) => {
                // A lone number before it was the day.
                if self.has(MONTH) && !self.month_by_name && !self.has(DAY) && (1..=31).contains(&self.month) {
                    self.day = self.month;
                    self.mark(DAY)?;
                } else {
                    self.mark(MONTH)?;
                }
                (self.month, self.month_by_name) = (month, true);
            }
            Name::HalfDay(afternoon) => {
                if self.afternoon.replace(afternoon).is_some() {
                    return Err(Fault::Syntax);
                }
                self.seen |= OTHER;
            }
            Name::Era(before_christ) => {
                self.before_christ = before_christ;
                self.seen |= OTHER;
            }
            Name::SummerTime => {
                self.mark(SUMMER)?;
                self.summer_s = 3600;
            }
            Name::Weekday => self.seen |= OTHER,
            Name::Ignored => {}
            Name::Julian => return Ok(Some(Prefix::Julian)),
            Name::Time => {
                let time_next = next.first().is_some_and(|w| matches!(w.kind, Kind::Number | Kind::Time | Kind::Date));
                return match time_next && (self.time_only || self.has(DATE)) {
                    true => Ok(Some(Prefix::Time)),
                    false => Err(Fault::Syntax),
                };
            }
        }
        Ok(None)
    }

    fn finish(mut self) -> Result<DateTimeFields, Fault> {
        let date = if self.special.is_none() && self.seen & (DATE | DAY_OF_YEAR) != 0 { self.date()? } else { None };
        if let Some(afternoon) = self.afternoon {
            let hour = self.time_us / US_PER_HOUR;
            if hour > 12 {
                return Err(Fault::Field);
            }
            let shift = match (afternoon, hour) {
                (true, 12) | (false, 0..12) => 0,
                (true, _) => 12,
                (false, _) => -12,
            };
            self.time_us += shift * US_PER_HOUR;
        }
        let zone = match (self.zone, self.summer_s) {
            (zone, 0) => zone,
            (Some(Zone::Offset(east_s)), summer_s) => Some(Zone::Offset(east_s + summer_s)),
            _ => return Err(Fault::Syntax),
        };
        let changes = matches!(zone, Some(Zone::Named(zone)) if !zone.is_constant());
        if !self.has(DATE) && (if self.time_only { changes } else { self.special.is_none() }) {
            return Err(Fault::Syntax);
        }
        let time_us = (self.has(TIME) || self.afternoon.is_some()).then_some(self.time_us);
        Ok(DateTimeFields { special: self.special, date, time_us, zone })
    }

    fn date(&self) -> Result<Option<(i64, u32, u32)>, Fault> {
        let year = match self.year {
            year if self.julian || !self.has(YEAR) => year,
            year if self.before_christ && year > 0 => 1 - year,
            year if self.short_year && !self.before_christ => year + if year < 70 { 2000 } else { 1900 },
            year if year <= 0 => return Err(Fault::Field),
            year => year,
        };
        let (year, month, day) = match self.has(DAY_OF_YEAR) {
            true => civil_from_days(days_from_civil(year, 1, 1) + self.day_of_year - 1),
            false => {
                let bad = |value: i64, max: i64, field: u8| self.has(field) && !(1..=max).contains(&value);
                if bad(self.month, 12, MONTH) || bad(self.day, 31, DAY) {
                    return Err(Fault::MonthOrDay);
                }
                (year, self.month as u32, self.day as u32)
            }
        };
        match self.has(DATE) {
            true if day > days_in_month(year, month) => Err(Fault::Field),
            whole => Ok(whole.then_some((year, month, day))),
        }
    }
}
