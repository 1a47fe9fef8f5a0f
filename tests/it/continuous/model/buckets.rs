//! The model's calendar. Times are whole hours from 2024-03-28 00:00 UTC. Within the next days, summer time begins in Berlin and a
//! month ends.

use std::ops::Range;

pub type Hour = i64;

/// Statements name these times.
pub const DRAWN: Range<Hour> = 0..144;
/// All rows and chunks lie within these times.
pub const ALL: Range<Hour> = -120..288;

const MARCH: Hour = -27 * 24;
const APRIL: Hour = 4 * 24;
const MAY: Hour = 34 * 24;
const SUMMER_TIME: Hour = 3 * 24 + 1;
/// `time_bucket` counts from 2000-01-03.
const ORIGIN: Hour = -8851 * 24;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Bucket {
    Hours(i64),
    /// Half a day that begins at two o'clock.
    Shifted,
    BerlinDay,
    Month,
    BerlinMonth,
}

impl Bucket {
    pub fn around(self, hour: Hour) -> Range<Hour> {
        let fixed = |width: i64, origin: Hour| {
            let start = hour - (hour - origin).rem_euclid(width);
            start..start + width
        };
        let berlin = |local: Hour| local - if local <= SUMMER_TIME { 1 } else { 2 };
        match self {
            Bucket::Hours(width) => fixed(width, ORIGIN),
            Bucket::Shifted => fixed(12, 2),
            Bucket::BerlinDay => {
                let midnight = (hour + if hour < SUMMER_TIME { 1 } else { 2 }).div_euclid(24) * 24;
                berlin(midnight)..berlin(midnight + 24)
            }
            Bucket::Month if hour < APRIL => MARCH..APRIL,
            Bucket::Month => APRIL..MAY,
            Bucket::BerlinMonth if hour < berlin(APRIL) => berlin(MARCH)..berlin(APRIL),
            Bucket::BerlinMonth => berlin(APRIL)..berlin(MAY),
        }
    }

    /// The buckets that can have rows.
    pub fn all(self) -> Vec<Range<Hour>> {
        let next = |last: &Range<Hour>| (last.end < ALL.end).then(|| self.around(last.end));
        std::iter::successors(Some(self.around(ALL.start)), next).collect()
    }

    /// Whether each of its buckets consists of several whole ones of `lower`.
    pub fn is_made_of(self, lower: Bucket) -> bool {
        self != lower && self.all().iter().all(|bucket| lower.around(bucket.start).start == bucket.start)
    }

    pub fn sql(self, column: &str) -> String {
        match self {
            Bucket::Hours(width) => format!("time_bucket('{width} hours', {column})"),
            Bucket::Shifted => format!("time_bucket('12 hours', {column}, \"offset\" => interval '2 hours')"),
            Bucket::BerlinDay => format!("time_bucket('1 day', {column}, 'Europe/Berlin')"),
            Bucket::Month => format!("time_bucket('1 month', {column})"),
            Bucket::BerlinMonth => format!("time_bucket('1 month', {column}, 'Europe/Berlin')"),
        }
    }
}

/// A half-open range of time, either end of which may be missing.
#[derive(Debug, Clone, Copy, Default)]
pub struct Window {
    pub start: Option<Hour>,
    pub end: Option<Hour>,
}

impl Window {
    pub fn of(hours: &Range<Hour>) -> Window {
        Window { start: Some(hours.start), end: Some(hours.end) }
    }

    pub fn covers(self, hours: &Range<Hour>) -> bool {
        self.start.is_none_or(|start| start <= hours.start) && self.end.is_none_or(|end| hours.end <= end)
    }

    pub fn contains(self, hour: Hour) -> bool {
        self.covers(&(hour..hour + 1))
    }
}

/// The time as a session in UTC prints it.
pub fn text(hour: Hour) -> String {
    let months = [(5, MAY), (4, APRIL), (3, MARCH), (2, MARCH - 29 * 24)];
    let (month, start) = months.into_iter().find(|(_, start)| *start <= hour).expect("no time is before February");
    format!("2024-{month:02}-{:02} {:02}:00:00+00", (hour - start) / 24 + 1, hour.rem_euclid(24))
}
