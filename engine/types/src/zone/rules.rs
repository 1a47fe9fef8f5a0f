//! The rules of one zone of the tz database, out of a TZif file (RFC 9636): when its clocks changed, and to what.
//!
//! The changes that a file's last line describes as a rule are spelled out for 400 years, after which weekdays and leap years
//! come again: an offset is one binary search, whatever the year.

use super::super::calendar::{US_PER_DAY, US_PER_SECOND, civil_from_days};
use super::posix::{Abbreviation, Period, PosixZone};

/// The Gregorian calendar repeats itself after 400 years.
const CYCLE_YEARS: i64 = 400;
const CYCLE_US: i64 = 146_097 * US_PER_DAY;
/// Years for which a rule is spelled out begin here if a file has no change at all.
const FIRST_YEAR: i64 = 1970;

#[derive(Debug, PartialEq)]
pub struct ZoneRules {
    /// Microseconds since 1970 UTC, rising: where each period but the first begins.
    starts: Vec<i64>,
    /// One more than `starts`; an index into `kinds` each.
    periods: Vec<u8>,
    kinds: Vec<Period>,
    /// A rule goes on behind the last start.
    repeats: bool,
}

impl ZoneRules {
    /// `None` for what is no TZif file, or one that counts leap seconds.
    pub fn read(bytes: &[u8]) -> Option<ZoneRules> {
        let (version, first) = Header::read(bytes)?;
        // The first block has 32-bit times and is there for old readers.
        let block = &bytes[Header::BYTES..];
        let (header, block, time_bytes) = match version {
            0 => (first, block, 4),
            _ => {
                let second = block.get(first.block_bytes(4)..)?;
                (Header::read(second)?.1, &second[Header::BYTES..], 8)
            }
        };
        if header.leap_seconds > 0 {
            return None;
        }
        let mut rest = block;
        let mut take = |bytes: usize| {
            let (part, after) = rest.split_at_checked(bytes)?;
            rest = after;
            Some(part)
        };
        let times = take(header.changes * time_bytes)?;
        let kind_of = take(header.changes)?;
        let kinds = take(header.kinds * 6)?;
        let names = take(header.names_bytes)?;
        take(header.standards + header.universals)?;
        let kinds = kinds.chunks_exact(6).map(|kind| read_kind(kind, names)).collect::<Option<Vec<Period>>>()?;
        let times = times.chunks_exact(time_bytes).map(|time| match time_bytes {
            4 => i64::from(i32::from_be_bytes(time.try_into().expect("a chunk of four"))),
            _ => i64::from_be_bytes(time.try_into().expect("a chunk of eight")),
        });
        let mut rules = ZoneRules { starts: Vec::new(), periods: vec![0], kinds, repeats: false };
        for (seconds, kind) in times.zip(kind_of) {
            rules.kinds.get(usize::from(*kind))?;
            let start = seconds.saturating_mul(US_PER_SECOND);
            // A file may begin with a change at the big bang.
            if start < super::super::calendar::TIMESTAMP_MIN {
                rules.periods[0] = *kind;
            } else if rules.starts.last().is_none_or(|last| *last < start) {
                rules.starts.push(start);
                rules.periods.push(*kind);
            } else {
                return None;
            }
        }
        if version > 0 {
            let footer = rest.strip_prefix(b"\n")?.strip_suffix(b"\n")?;
            if !footer.is_empty() {
                rules.go_on(&PosixZone::parse(std::str::from_utf8(footer).ok()?)?)?;
            }
        }
        (!rules.kinds.is_empty()).then_some(rules)
    }

    /// Spells out what holds after the last change.
    fn go_on(&mut self, rule: &PosixZone) -> Option<()> {
        let Some(summer) = rule.summer else {
            // Without changes the file has one kind, which is this one.
            if self.starts.is_empty() && self.kinds.is_empty() {
                self.kinds.push(rule.standard);
            }
            return Some(());
        };
        let (standard, summer) = (self.kind(rule.standard)?, self.kind(summer.period)?);
        let last = self.starts.last().copied().unwrap_or(i64::MIN);
        let first_year = self.starts.last().map_or(FIRST_YEAR, |last| civil_from_days(last.div_euclid(US_PER_DAY)).0);
        for year in first_year..=first_year + CYCLE_YEARS + 1 {
            let (start, end) = rule.changes(year)?;
            let mut changes = [(start, summer), (end, standard)];
            changes.sort_unstable();
            for (at, kind) in changes.into_iter().filter(|(at, _)| *at > last) {
                if self.starts.last() == Some(&at) {
                    // Where summer never ends, it begins as it ends.
                    self.periods.pop();
                } else {
                    self.starts.push(at);
                }
                self.periods.push(kind);
            }
        }
        self.repeats = true;
        Some(())
    }

    fn kind(&mut self, period: Period) -> Option<u8> {
        let known = self.kinds.iter().position(|kind| *kind == period);
        let index = known.unwrap_or_else(|| {
            self.kinds.push(period);
            self.kinds.len() - 1
        });
        u8::try_from(index).ok()
    }

    /// The instant, moved into the years that are spelled out.
    fn covered(&self, us: i64) -> i64 {
        // Two days of room for offsets and for what looks at the day before.
        let end = self.starts.last().map_or(i64::MAX, |last| last - 2 * US_PER_DAY);
        match self.repeats && us > end {
            true => us - ((us - end) / CYCLE_US + 1) * CYCLE_US,
            false => us,
        }
    }

    fn index(&self, utc_us: i64) -> usize {
        self.starts.partition_point(|start| *start <= utc_us)
    }

    fn period(&self, index: usize) -> &Period {
        &self.kinds[usize::from(self.periods[index])]
    }

    /// What is in force at a UTC instant.
    pub fn at_utc(&self, utc_us: i64) -> &Period {
        self.period(self.index(self.covered(utc_us)))
    }

    /// What was in force a day before a clock reading, and the next change: `(before, when, after)`.
    pub fn around_local(&self, local_us: i64) -> (&Period, Option<(i64, &Period)>) {
        let index = self.index(local_us.saturating_sub(US_PER_DAY));
        (self.period(index), self.starts.get(index).map(|start| (*start, self.period(index + 1))))
    }

    /// A clock reading moved as `at_utc` moves an instant.
    pub fn covered_local(&self, local_us: i64) -> i64 {
        self.covered(local_us)
    }

    /// The offset that an abbreviation had in this zone last before an instant, or else first after it.
    pub fn offset_of(&self, abbreviation: &str, utc_us: i64) -> Option<i32> {
        let index = self.index(self.covered(utc_us));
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

/// The counts at the head of a block.
struct Header {
    universals: usize,
    standards: usize,
    leap_seconds: usize,
    changes: usize,
    kinds: usize,
    names_bytes: usize,
}

impl Header {
    const BYTES: usize = 44;

    /// `(version, counts)`.
    fn read(bytes: &[u8]) -> Option<(u8, Header)> {
        let head = bytes.get(..Header::BYTES)?;
        if &head[..4] != b"TZif" {
            return None;
        }
        let count = |index: usize| {
            let at = 20 + 4 * index;
            u32::from_be_bytes(head[at..at + 4].try_into().expect("four bytes")) as usize
        };
        let header = Header {
            universals: count(0),
            standards: count(1),
            leap_seconds: count(2),
            changes: count(3),
            kinds: count(4),
            names_bytes: count(5),
        };
        Some((head[4], header))
    }

    fn block_bytes(&self, time_bytes: usize) -> usize {
        self.changes * (time_bytes + 1)
            + self.kinds * 6
            + self.names_bytes
            + self.leap_seconds * (time_bytes + 4)
            + self.standards
            + self.universals
    }
}

/// `offset i32 | is summer time u8 | where its name begins u8`.
fn read_kind(kind: &[u8], names: &[u8]) -> Option<Period> {
    let east_s = i32::from_be_bytes(kind[..4].try_into().expect("four of six bytes"));
    let name = names.get(usize::from(kind[5])..)?.split(|byte| *byte == 0).next()?;
    let abbreviation = Abbreviation::new(std::str::from_utf8(name).ok()?)?;
    Some(Period { east_s, is_dst: kind[4] != 0, abbreviation })
}
