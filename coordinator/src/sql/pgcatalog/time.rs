//! Times of the catalogs as text. They are written and read by `types`, as all others.

use super::value::Interval;
use types::datetime::{write_date, write_time, write_timestamp, write_timestamptz};
use types::{Formatter, write_interval};

pub(crate) const DAY_US: i64 = 86_400_000_000;

fn text(write: impl FnOnce(&mut Vec<u8>)) -> String {
    let mut out = Vec::new();
    write(&mut out);
    String::from_utf8(out).expect("times are written in ASCII")
}

/// `zoned`: a timestamp with time zone.
pub(crate) fn timestamp_text(us: i64, zoned: bool, formatter: &Formatter) -> String {
    text(|out| match zoned {
        true => write_timestamptz(us, formatter, out),
        false => write_timestamp(us, &formatter.styles, out),
    })
}

pub(crate) fn date_text(days: i32, formatter: &Formatter) -> String {
    text(|out| write_date(days, &formatter.styles, out))
}

pub(crate) fn time_text(us: i64) -> String {
    text(|out| write_time(us, out))
}

pub(crate) fn interval_text(interval: &Interval, formatter: &Formatter) -> String {
    text(|out| write_interval(interval.months, interval.days, interval.micros, formatter.styles.interval, out))
}
