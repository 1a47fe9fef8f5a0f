//! Spans of time, in nanoseconds since 1970. A window is what is read at once, and at most that much is repeated after a failure.

use anyhow::{Context, ensure};
use chrono::{DateTime, SecondsFormat};
use std::ops::Range;

pub const MILLISECOND_NS: i64 = 1_000_000;
pub const HOUR_NS: i64 = 3_600_000 * MILLISECOND_NS;
/// The factor by which one window may differ from the last.
const GROWTH_MAX: f64 = 8.0;

/// Chooses windows so that each has about the same number of values.
pub struct Windows {
    values_wanted: u64,
    length_ns: i64,
    length_ns_max: i64,
}

impl Windows {
    pub fn new(values_wanted: u64, length_ns_max: i64) -> Windows {
        Windows { values_wanted, length_ns: HOUR_NS, length_ns_max }
    }

    /// The beginning of `rest`.
    pub fn next(&self, rest: Range<i64>) -> Range<i64> {
        rest.start..rest.end.min(rest.start.saturating_add(self.length_ns))
    }

    /// Takes note of how many values a window had.
    pub fn finish(&mut self, window: &Range<i64>, values_count: u64) {
        let fitting_ns = (window.end - window.start) as f64 * self.values_wanted as f64 / values_count as f64;
        self.length_ns =
            (fitting_ns.min(self.length_ns as f64 * GROWTH_MAX) as i64).clamp(MILLISECOND_NS, self.length_ns_max);
    }
}

/// The later half and the earlier one.
///
/// # Errors
/// If the window is a single millisecond.
pub fn halves(window: &Range<i64>) -> anyhow::Result<[Range<i64>; 2]> {
    ensure!(
        window.end - window.start > MILLISECOND_NS,
        "one millisecond has more values than a request may read; raise the source's limit"
    );
    let middle = window.start.midpoint(window.end);
    Ok([middle..window.end, window.start..middle])
}

/// How much of `whole` lies before the time, from 0 to 1.
pub fn share(whole: &Range<i64>, time_ns: i64) -> f64 {
    time_ns.abs_diff(whole.start) as f64 / whole.end.abs_diff(whole.start) as f64
}

pub fn parse_ns(text: &str) -> anyhow::Result<i64> {
    ensure!(
        text.starts_with(|first: char| first.is_ascii_digit()),
        "give a date, such as 2025-01-31 or '2025-01-31 12:00+01'"
    );
    crate::backup::instant(text)?.checked_mul(1000).context("the time must be in the years 1678 to 2261")
}

pub fn shown(time_ns: i64) -> String {
    DateTime::from_timestamp_nanos(time_ns).to_rfc3339_opts(SecondsFormat::AutoSi, true)
}
