//! The rules of one zone of the tz database: when its clocks changed, and to what.
//!
//! `jiff` reads the TZif file. Its times end with the year 9999, and it computes recent changes anew for each lookup. So the
//! changes are listed here up to 2570, and a later time is moved back by whole cycles of the calendar: an offset is one binary
//! search, whatever the year.

use super::posix::{Abbreviation, Period};
use crate::calendar::US_PER_DAY;
use jiff::Timestamp;
use jiff::tz::{Dst, Offset, TimeZone};

/// The Gregorian calendar repeats itself after 400 years.
const CYCLE_US: i64 = 146_097 * US_PER_DAY;
/// In the cycle before this, each zone follows its final rule.
const COVERED_END_US: i64 = CYCLE_US / 2 * 3;

#[derive(Debug, PartialEq)]
pub struct ZoneRules {
    /// Microseconds since 1970 UTC, rising: where each period but the first begins.
    starts: Vec<i64>,
    /// One more than `starts`; an index into `kinds` each.
    periods: Vec<u8>,
    kinds: Vec<Period>,
}

impl ZoneRules {
    /// `None` for what is no TZif file, or one that counts leap seconds.
    pub fn read(bytes: &[u8]) -> Option<ZoneRules> {
        let zone = TimeZone::tzif("", bytes).ok().filter(|_| !counts_leap_seconds(bytes))?;
        let mut rules = ZoneRules { starts: Vec::new(), periods: Vec::new(), kinds: Vec::new() };
        let first = zone.to_offset_info(Timestamp::MIN);
        rules.add_period(first.offset(), first.dst(), first.abbreviation())?;
        for change in zone.following(Timestamp::MIN) {
            let start = change.timestamp().as_microsecond();
            if rules.starts.last().is_some_and(|last| *last >= start) {
                return None;
            }
            rules.starts.push(start);
            rules.add_period(change.offset(), change.dst(), change.abbreviation())?;
            if start > COVERED_END_US {
                break;
            }
        }
        Some(rules)
    }

    fn add_period(&mut self, offset: Offset, dst: Dst, name: &str) -> Option<()> {
        let period = Period { east_s: offset.seconds(), is_dst: dst.is_dst(), abbreviation: Abbreviation::new(name)? };
        let known = self.kinds.iter().position(|kind| *kind == period);
        let index = known.unwrap_or_else(|| {
            self.kinds.push(period);
            self.kinds.len() - 1
        });
        self.periods.push(u8::try_from(index).ok()?);
        Some(())
    }

    fn index(&self, utc_us: i64) -> usize {
        self.starts.partition_point(|start| *start <= utc_us)
    }

    fn period(&self, index: usize) -> &Period {
        &self.kinds[usize::from(self.periods[index])]
    }

    /// What is in force at a UTC instant.
    pub fn at_utc(&self, utc_us: i64) -> &Period {
        self.period(self.index(covered(utc_us)))
    }

    /// What was in force a day before a clock reading, and the next change: `(before, when, after)`.
    pub fn around_local(&self, local_us: i64) -> (&Period, Option<(i64, &Period)>) {
        let index = self.index(local_us.saturating_sub(US_PER_DAY));
        (self.period(index), self.starts.get(index).map(|start| (*start, self.period(index + 1))))
    }

    /// The offset that an abbreviation had in this zone last before an instant, or else first after it.
    pub fn offset_of(&self, abbreviation: &str, utc_us: i64) -> Option<i32> {
        let index = self.index(covered(utc_us));
        let named = |index: &usize| self.period(*index).abbreviation.as_str() == abbreviation;
        let found = (0..=index).rev().find(named).or_else(|| (index + 1..self.periods.len()).find(named));
        found.map(|index| self.period(index).east_s)
    }

    pub fn is_constant(&self) -> bool {
        self.starts.is_empty()
    }

    /// Has it always been UTC, and called so?
    pub fn is_utc(&self) -> bool {
        self.is_constant() && self.period(0).east_s == 0 && self.period(0).abbreviation.as_str() == "UTC"
    }
}

/// An instant or a clock reading, moved into the years whose changes are listed.
#[inline]
pub fn covered(us: i64) -> i64 {
    if us > COVERED_END_US { COVERED_END_US - CYCLE_US + (us - COVERED_END_US) % CYCLE_US } else { us }
}

/// `jiff` ignores leap seconds. Each of a file's headers has their number at offset 28 (RFC 9636).
fn counts_leap_seconds(file: &[u8]) -> bool {
    file.windows(32).any(|header| header.starts_with(b"TZif") && header[28..] != [0; 4])
}
