//! Time zones as PostgreSQL names them, and the step between local and UTC time.
//!
//! `table` the zones with names, out of the system's files · `rules` what such a file says · `posix` zones that are spelled
//! out · `abbreviations` `CEST` and its kin.
//!
//! Instants are microseconds since 1970-01-01; offsets are seconds east of Greenwich. `i64::MAX` and `i64::MIN` are the
//! infinities and belong to no zone: the callers keep them away from here.
//!
//! Rules come from `/usr/share/zoneinfo`, as PostgreSQL's do on most systems, so that an update of the system mends them.

mod abbreviations;
mod posix;
mod rules;
mod table;

use super::calendar::{US_PER_DAY, US_PER_SECOND};
use super::datetime::{Fault, displacement};
use abbreviations::ABBREVIATIONS;
use chrono::{DateTime, Months};
use posix::PosixZone;
use proto::{Error, Result, SqlState};

pub use posix::Period;
pub use table::{NamedZone, ZoneFiles};

#[derive(Debug, Clone, Copy)]
pub enum TimeZone {
    /// Seconds east of Greenwich.
    Fixed(i32),
    /// `GMT+5`, `CET-1CEST,M3.5.0,M10.5.0/3`.
    Posix(PosixZone),
    Named(&'static NamedZone),
    /// `MSK`: an abbreviation, and the zone that tells what it meant when.
    Moved(&'static str, &'static NamedZone),
}

impl PartialEq for TimeZone {
    fn eq(&self, other: &TimeZone) -> bool {
        match (self, other) {
            (TimeZone::Fixed(a), TimeZone::Fixed(b)) => a == b,
            (TimeZone::Posix(a), TimeZone::Posix(b)) => a == b,
            (TimeZone::Named(a), TimeZone::Named(b)) => std::ptr::eq(*a, *b),
            (TimeZone::Moved(a, _), TimeZone::Moved(b, _)) => a == b,
            _ => false,
        }
    }
}

impl Eq for TimeZone {}

impl TimeZone {
    pub const UTC: TimeZone = TimeZone::Fixed(0);

    /// A zone as `AT TIME ZONE` takes it: an abbreviation (`EST`, `CEST`), the name of a zone in any case, or a POSIX form
    /// (`+05:30`, `UTC+3`), which counts *west* of Greenwich.
    ///
    /// # Errors
    /// 22023 when nothing of that name exists.
    pub fn parse(name: &str) -> Result<TimeZone> {
        TimeZone::find(name).ok_or_else(|| not_recognized(name))
    }

    pub fn find(name: &str) -> Option<TimeZone> {
        let name = name.trim();
        TimeZone::abbreviation(name).or_else(|| TimeZone::setting(name).map(|(zone, _)| zone))
    }

    /// A session's zone, out of its setting.
    ///
    /// # Errors
    /// 22023 when nothing of that name exists.
    pub fn of_session(name: &str) -> Result<TimeZone> {
        match name {
            "UTC" => Ok(TimeZone::UTC),
            name => TimeZone::setting(name).map(|(zone, _)| zone).ok_or_else(|| not_recognized(name)),
        }
    }

    /// `EST`, `CEST`, `Z`: PostgreSQL's default set of abbreviations.
    pub fn abbreviation(name: &str) -> Option<TimeZone> {
        let upper = |byte: u8| byte.to_ascii_uppercase();
        let order = |known: &str| known.bytes().cmp(name.bytes().map(upper));
        let (known, east_s, zone) = ABBREVIATIONS[ABBREVIATIONS.binary_search_by(|row| order(row.0)).ok()?];
        // A system without that zone still has today's offset.
        let zone = zone.and_then(table::find).filter(|zone| zone.rules().is_some());
        Some(zone.map_or(TimeZone::Fixed(east_s), |zone| TimeZone::Moved(known, zone)))
    }

    /// A zone as the setting `TimeZone` takes it, which knows no abbreviations, and how it is shown there: names as the
    /// database has them, POSIX forms in capitals.
    pub fn setting(name: &str) -> Option<(TimeZone, String)> {
        let bare = name.strip_prefix("posix/").unwrap_or(name);
        if let Some(zone) = table::find(bare)
            && let Some(rules) = zone.rules()
        {
            let shown = if bare == name { zone.name.clone() } else { format!("posix/{}", zone.name) };
            return Some((if rules.is_utc() { TimeZone::UTC } else { TimeZone::Named(zone) }, shown));
        }
        let upper = name.to_ascii_uppercase();
        Some((TimeZone::Posix(PosixZone::parse(&upper)?), upper))
    }

    /// A zone as `make_timestamptz` takes it: a number counts *east* of Greenwich there.
    ///
    /// # Errors
    /// 22023 for what is none.
    pub fn parse_argument(name: &str) -> Result<TimeZone> {
        match name.as_bytes().first() {
            Some(b'+' | b'-') => match displacement(name) {
                Ok(east_s) => Ok(TimeZone::Fixed(east_s)),
                Err(Fault::Displacement) => {
                    let message = format!("numeric time zone \"{name}\" out of range");
                    Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message))
                }
                Err(_) => Err(not_recognized(name)),
            },
            Some(b'0'..=b'9') => {
                let message = format!("invalid input syntax for type numeric time zone: \"{name}\"");
                Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
                    .hint("Numeric time zones must have \"-\" or \"+\" as first character."))
            }
            _ => TimeZone::parse(name),
        }
    }

    /// All zones of the database, by name.
    pub fn all() -> impl Iterator<Item = &'static NamedZone> {
        table::all().filter(|zone| zone.rules().is_some())
    }

    /// Which release of the database the rules are from.
    pub fn version() -> &'static str {
        table::version()
    }

    /// Has it had one offset at all times?
    pub fn is_constant(&self) -> bool {
        match self {
            TimeZone::Fixed(_) => true,
            TimeZone::Posix(zone) => zone.summer.is_none(),
            TimeZone::Named(zone) => zone.rules().is_none_or(|rules| rules.is_constant()),
            TimeZone::Moved(..) => false,
        }
    }

    /// Tells the rules in force from those of other processes; never 0.
    pub fn digest() -> u64 {
        table::digest()
    }

    /// The offset in force at a UTC instant.
    #[inline]
    pub fn offset_at_utc(&self, utc_us: i64) -> i32 {
        match self {
            TimeZone::Fixed(east_s) => *east_s,
            TimeZone::Named(zone) => zone.rules().map_or(0, |rules| rules.at_utc(utc_us).east_s),
            TimeZone::Posix(zone) => zone.at_utc(utc_us).east_s,
            TimeZone::Moved(abbreviation, zone) => moved(abbreviation, zone, utc_us),
        }
    }

    /// The abbreviation in force at a UTC instant; empty for a zone that has none.
    pub fn abbreviation_at_utc(&self, utc_us: i64) -> String {
        match self {
            TimeZone::Fixed(0) => "UTC".to_owned(),
            TimeZone::Fixed(_) => String::new(),
            _ => self.period_at_utc(utc_us).abbreviation.as_str().to_owned(),
        }
    }

    /// Offset, abbreviation and summer time at a UTC instant.
    pub fn period_at_utc(&self, utc_us: i64) -> Period {
        let nameless = |east_s| Period { east_s, is_dst: false, abbreviation: posix::Abbreviation::default() };
        match self {
            TimeZone::Named(zone) => zone.rules().map_or(nameless(0), |rules| *rules.at_utc(utc_us)),
            TimeZone::Posix(zone) => zone.at_utc(utc_us),
            other => nameless(other.offset_at_utc(utc_us)),
        }
    }

    /// The offset a local clock reading has. A reading that the clock skips takes the offset before the jump, one that
    /// it shows twice the offset after it, as PostgreSQL decides.
    #[inline]
    pub fn offset_at_local(&self, local_us: i64) -> i32 {
        match self {
            TimeZone::Fixed(east_s) => *east_s,
            TimeZone::Named(zone) => zone.rules().map_or(0, |rules| {
                let local_us = rules::covered(local_us);
                let (before, next) = rules.around_local(local_us);
                offset_of_reading(local_us, before.east_s, next.map(|(at, after)| (at, after.east_s)))
            }),
            TimeZone::Posix(zone) => {
                let day_before = local_us.saturating_sub(US_PER_DAY);
                let next = zone.next_change(day_before).map(|(at, after)| (at, after.east_s));
                offset_of_reading(local_us, zone.at_utc(day_before).east_s, next)
            }
            TimeZone::Moved(abbreviation, zone) => {
                let own = TimeZone::Named(zone);
                let utc_us = local_us.saturating_sub(i64::from(own.offset_at_local(local_us)) * US_PER_SECOND);
                moved(abbreviation, zone, utc_us)
            }
        }
    }

    /// `None` when the instant leaves the range of timestamps.
    pub fn to_utc(&self, local_us: i64) -> Option<i64> {
        local_us.checked_sub(i64::from(self.offset_at_local(local_us)) * US_PER_SECOND)
    }

    /// `None` when the local reading leaves the range of timestamps.
    pub fn to_local(&self, utc_us: i64) -> Option<i64> {
        utc_us.checked_add(i64::from(self.offset_at_utc(utc_us)) * US_PER_SECOND)
    }

    /// The instant an interval later: months by the calendar (the day clipped to the month's end) and days on the local
    /// clock, the rest as elapsed time. `None` when it leaves the range of timestamps.
    pub fn shift(&self, utc_us: i64, months: i32, days: i32, microseconds: i64) -> Option<i64> {
        if months == 0 && days == 0 {
            return utc_us.checked_add(microseconds);
        }
        let local = DateTime::from_timestamp_micros(self.to_local(utc_us)?)?;
        let count = Months::new(months.unsigned_abs());
        let month = if months < 0 { local.checked_sub_months(count)? } else { local.checked_add_months(count)? };
        let day = month.timestamp_micros().checked_add(i64::from(days) * US_PER_DAY)?;
        self.to_utc(day)?.checked_add(microseconds)
    }
}

fn not_recognized(name: &str) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("time zone \"{name}\" not recognized"))
}

/// The offset of a clock reading, given the one of a day before and the next change after that.
fn offset_of_reading(local_us: i64, before_s: i32, next: Option<(i64, i32)>) -> i32 {
    let Some((change, after_s)) = next else { return before_s };
    let by = |east_s: i32| local_us.saturating_sub(i64::from(east_s) * US_PER_SECOND);
    let (by_before, by_after) = (by(before_s), by(after_s));
    match (by_before < change, by_after < change) {
        (true, true) => before_s,
        (false, false) => after_s,
        // Skipped, or shown twice.
        _ => before_s.min(after_s),
    }
}

fn moved(abbreviation: &str, zone: &'static NamedZone, utc_us: i64) -> i32 {
    let rules = zone.rules().expect("seen when the abbreviation was looked up");
    rules.offset_of(abbreviation, utc_us).unwrap_or_else(|| rules.at_utc(utc_us).east_s)
}

#[cfg(test)]
mod tests;
