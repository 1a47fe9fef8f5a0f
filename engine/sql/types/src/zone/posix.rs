//! Zones spelled out as in POSIX's `TZ`: `GMT+5`, `<+03>-3`, `CET-1CEST,M3.5.0,M10.5.0/3`. Offsets count *west* of Greenwich
//! there.
//!
//! As in PostgreSQL the first abbreviation may be missing (`+05:30`). Two abbreviations without rules are not taken: which
//! rules are meant then depends on the machine.
//!
//! `jiff` cannot read these for us. It keeps to POSIX, so it refuses `+05:30`, `A5` and `ABC167`, which PostgreSQL takes. Its
//! zones also live on the heap, while expressions copy ours for each row.

use crate::calendar::{US_PER_DAY, US_PER_SECOND, civil_from_days, days_from_civil, days_in_month, is_leap};

/// Largest displacement and time of a rule: just under a week.
const HOURS_MAX: i32 = 167;
/// When a rule does not say.
const CHANGE_S: i32 = 2 * 3600;

/// An abbreviation as a zone shows it, `CEST`; held in place, so that a zone can be copied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Abbreviation {
    bytes: [u8; 15],
    len: u8,
}

impl Abbreviation {
    /// `None` for more than 15 bytes, or what is not ASCII.
    pub fn new(text: &str) -> Option<Abbreviation> {
        let mut bytes = [0; 15];
        bytes.get_mut(..text.len())?.copy_from_slice(text.as_bytes());
        text.is_ascii().then_some(Abbreviation { bytes, len: text.len() as u8 })
    }

    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.bytes[..usize::from(self.len)]).expect("it was made from ASCII")
    }
}

/// What a clock shows for a while: its offset, and what that is called.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Period {
    /// Seconds east of Greenwich.
    pub east_s: i32,
    pub is_dst: bool,
    pub abbreviation: Abbreviation,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PosixZone {
    standard: Period,
    pub summer: Option<Summer>,
}

/// Summer time: what it is, and when it begins and ends, each on the clock that goes before the change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summer {
    period: Period,
    start: Change,
    end: Change,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Change {
    day: Day,
    /// Seconds after midnight, below zero for the day before.
    time_s: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Day {
    /// `J60`: from 1, without the leap day.
    Counted(u16),
    /// `59`: from 0, with the leap day.
    OfYear(u16),
    /// `M3.5.0`: month, week (5: the last), weekday from Sunday.
    OfWeek(u8, u8, u8),
}

impl PosixZone {
    pub fn parse(text: &str) -> Option<PosixZone> {
        let (abbreviation, rest) = name(text)?;
        let (west_s, rest) = offset(rest)?;
        let standard = Period { east_s: -west_s, is_dst: false, abbreviation };
        if rest.is_empty() {
            return Some(PosixZone { standard, summer: None });
        }
        let (abbreviation, rest) = name(rest)?;
        let (west_s, rest) = match rest.starts_with([',', ';']) || rest.is_empty() {
            true => (west_s - 3600, rest),
            false => offset(rest)?,
        };
        let (start, rest) = change(rest.strip_prefix([',', ';'])?)?;
        let (end, rest) = change(rest.strip_prefix(',')?)?;
        let period = Period { east_s: -west_s, is_dst: true, abbreviation };
        (rest.is_empty() && !abbreviation.as_str().is_empty())
            .then_some(PosixZone { standard, summer: Some(Summer { period, start, end }) })
    }

    /// When summer time begins and ends in a year, microseconds since 1970 UTC; `None` without summer time.
    fn changes(&self, year: i64) -> Option<(i64, i64)> {
        let summer = self.summer?;
        let at = |change: Change, before: Period| {
            let local = days_from_civil(year, 1, 1) + change.day.of_year(year);
            local * US_PER_DAY + i64::from(change.time_s - before.east_s) * US_PER_SECOND
        };
        Some((at(summer.start, self.standard), at(summer.end, summer.period)))
    }

    /// What is in force at a UTC instant.
    pub fn at_utc(&self, utc_us: i64) -> Period {
        let local_us = utc_us.saturating_add(i64::from(self.standard.east_s) * US_PER_SECOND);
        let (year, ..) = civil_from_days(local_us.div_euclid(US_PER_DAY));
        match (self.summer, self.changes(year)) {
            (Some(summer), Some((start, end))) => {
                // South of the equator the year begins in summer.
                let is_summer =
                    if start < end { (start..end).contains(&utc_us) } else { !(end..start).contains(&utc_us) };
                if is_summer { summer.period } else { self.standard }
            }
            _ => self.standard,
        }
    }

    /// The first change after a UTC instant, with what is in force from then on.
    pub fn next_change(&self, utc_us: i64) -> Option<(i64, Period)> {
        let summer = self.summer?;
        let (year, ..) = civil_from_days(utc_us.div_euclid(US_PER_DAY));
        let changes = (year - 1..=year + 1).filter_map(|year| self.changes(year));
        let changes = changes.flat_map(|(start, end)| [(start, summer.period), (end, self.standard)]);
        changes.filter(|(at, _)| *at > utc_us).min_by_key(|(at, _)| *at)
    }
}

impl Day {
    /// Days since 1 January.
    fn of_year(self, year: i64) -> i64 {
        match self {
            Day::Counted(day) => i64::from(day) - 1 + i64::from(is_leap(year) && day >= 60),
            Day::OfYear(day) => i64::from(day),
            Day::OfWeek(month, week, weekday) => {
                let first = days_from_civil(year, u32::from(month), 1);
                // 1970-01-01 was a Thursday.
                let until = (i64::from(weekday) - (first + 4)).rem_euclid(7);
                let length = i64::from(days_in_month(year, u32::from(month)));
                let mut day = until + 7 * (i64::from(week) - 1);
                if day >= length {
                    day -= 7;
                }
                first + day - days_from_civil(year, 1, 1)
            }
        }
    }
}

/// `CET`, `<+03>`, or nothing.
fn name(text: &str) -> Option<(Abbreviation, &str)> {
    let (name, rest) = match text.strip_prefix('<') {
        Some(quoted) => quoted.split_once('>')?,
        None => text.split_at(text.find(|c: char| c.is_ascii_digit() || "+-,".contains(c)).unwrap_or(text.len())),
    };
    Some((Abbreviation::new(name)?, rest))
}

/// Seconds of `[+-]hh[:mm[:ss]]`.
fn offset(text: &str) -> Option<(i32, &str)> {
    let (sign, mut rest) = match text.as_bytes().first()? {
        b'-' => (-1, &text[1..]),
        b'+' => (1, &text[1..]),
        _ => (1, text),
    };
    let mut seconds = 0;
    for (unit_s, max) in [(3600, HOURS_MAX), (60, 59), (1, 60)] {
        let (count, after) = number(rest, max)?;
        seconds += count * unit_s;
        rest = after;
        match rest.strip_prefix(':') {
            Some(more) if unit_s > 1 => rest = more,
            _ => break,
        }
    }
    Some((sign * seconds, rest))
}

fn number(text: &str, max: i32) -> Option<(i32, &str)> {
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let value = text[..end].parse::<i32>().ok().filter(|value| *value <= max)?;
    Some((value, &text[end..]))
}

fn change(text: &str) -> Option<(Change, &str)> {
    let (day, rest) = if let Some(rest) = text.strip_prefix('J') {
        let (day, rest) = number(rest, 365)?;
        (Day::Counted(u16::try_from(day).ok().filter(|day| *day > 0)?), rest)
    } else if let Some(rest) = text.strip_prefix('M') {
        let (month, rest) = number(rest, 12)?;
        let (week, rest) = number(rest.strip_prefix('.')?, 5)?;
        let (weekday, rest) = number(rest.strip_prefix('.')?, 6)?;
        (month > 0 && week > 0).then_some((Day::OfWeek(month as u8, week as u8, weekday as u8), rest))?
    } else {
        let (day, rest) = number(text, 365)?;
        (Day::OfYear(day as u16), rest)
    };
    match rest.strip_prefix('/') {
        Some(time) => offset(time).map(|(time_s, rest)| (Change { day, time_s }, rest)),
        None => Some((Change { day, time_s: CHANGE_S }, rest)),
    }
}
