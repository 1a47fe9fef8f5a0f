//! Intervals as text, in each of the four styles.

use crate::calendar::US_PER_SECOND;
use crate::datetime::IntervalStyle;
use crate::digits::{push_integer, push_padded, push_us_fraction};

pub fn write_interval(months: i32, days: i32, microseconds: i64, style: IntervalStyle, out: &mut Vec<u8>) {
    match style {
        IntervalStyle::Postgres => postgres(months, days, microseconds, out),
        IntervalStyle::PostgresVerbose => verbose(&Parts::new(months, days, microseconds), out),
        IntervalStyle::SqlStandard => sql_standard(Parts::new(months, days, microseconds), out),
        IntervalStyle::Iso8601 => iso_8601(&Parts::new(months, days, microseconds), out),
    }
}

/// In the `postgres` style: `1 year 2 mons -3 days +04:05:06.789`.
pub fn format_interval(months: i32, days: i32, microseconds: i64) -> String {
    let mut out = Vec::new();
    postgres(months, days, microseconds, &mut out);
    String::from_utf8(out).expect("an interval is written in ASCII")
}

fn postgres(months: i32, days: i32, microseconds: i64, out: &mut Vec<u8>) {
    let start = out.len();
    let mut after_negative = false;
    for (value, unit) in [(months / 12, "year"), (months % 12, "mon"), (days, "day")] {
        if value == 0 {
            continue;
        }
        if out.len() > start {
            out.push(b' ');
        }
        if after_negative && value > 0 {
            out.push(b'+');
        }
        push_integer(i64::from(value), out);
        out.push(b' ');
        out.extend_from_slice(unit.as_bytes());
        if value != 1 {
            out.push(b's');
        }
        after_negative = value < 0;
    }
    if microseconds == 0 && out.len() > start {
        return;
    }
    if out.len() > start {
        out.push(b' ');
    }
    match (microseconds < 0, after_negative) {
        (true, _) => out.push(b'-'),
        (false, true) => out.push(b'+'),
        (false, false) => {}
    }
    let total = microseconds.unsigned_abs();
    let seconds = total / US_PER_SECOND as u64;
    push_padded(seconds / 3600, 2, out);
    out.push(b':');
    push_padded(seconds / 60 % 60, 2, out);
    out.push(b':');
    push_padded(seconds % 60, 2, out);
    push_us_fraction((total % US_PER_SECOND as u64) as u32, out);
}

/// The fields that are shown; those of the time have its sign.
struct Parts {
    years: i64,
    months: i64,
    days: i64,
    hours: i64,
    minutes: i64,
    /// With their fraction.
    us: i64,
}

impl Parts {
    fn new(months: i32, days: i32, us: i64) -> Parts {
        Parts {
            years: i64::from(months / 12),
            months: i64::from(months % 12),
            days: i64::from(days),
            hours: us / (3600 * US_PER_SECOND),
            minutes: us / (60 * US_PER_SECOND) % 60,
            us: us % (60 * US_PER_SECOND),
        }
    }

    fn all(&self) -> [i64; 6] {
        [self.years, self.months, self.days, self.hours, self.minutes, self.us]
    }
}

/// Seconds without their sign, at least `width` digits before the point.
fn push_seconds(us: i64, width: usize, out: &mut Vec<u8>) {
    let us = us.unsigned_abs();
    push_padded(us / US_PER_SECOND as u64, width, out);
    push_us_fraction((us % US_PER_SECOND as u64) as u32, out);
}

/// `@ 1 day -2 hours ago`: the first field has no sign, and the others are relative to it.
fn verbose(parts: &Parts, out: &mut Vec<u8>) {
    let ago = parts.all().into_iter().find(|part| *part != 0).is_some_and(|first| first < 0);
    let sign = if ago { -1 } else { 1 };
    out.push(b'@');
    let units = ["year", "mon", "day", "hour", "min"];
    for (value, unit) in parts.all().into_iter().zip(units).filter(|(value, _)| *value != 0) {
        out.push(b' ');
        push_integer(value * sign, out);
        out.push(b' ');
        out.extend_from_slice(unit.as_bytes());
        if value * sign != 1 {
            out.push(b's');
        }
    }
    if parts.us != 0 {
        out.extend_from_slice(if parts.us * sign < 0 { b" -" } else { b" " });
        push_seconds(parts.us, 1, out);
        out.extend_from_slice(if parts.us.abs() == US_PER_SECOND { b" sec" } else { b" secs" });
    }
    if parts.all() == [0; 6] {
        out.extend_from_slice(b" 0");
    }
    if ago {
        out.extend_from_slice(b" ago");
    }
}

/// `1-2`, `3 4:05:06`; with signs everywhere where that is no interval of the standard.
fn sql_standard(parts: Parts, out: &mut Vec<u8>) {
    let negative = parts.all().iter().any(|part| *part < 0);
    let positive = parts.all().iter().any(|part| *part > 0);
    let has_months = parts.years != 0 || parts.months != 0;
    let has_days = parts.all()[2..].iter().any(|part| *part != 0);
    let clock = |parts: &Parts, out: &mut Vec<u8>| {
        push_padded(parts.hours.unsigned_abs(), 1, out);
        out.push(b':');
        push_padded(parts.minutes.unsigned_abs(), 2, out);
        out.push(b':');
        push_seconds(parts.us, 2, out);
    };
    let year_month = |parts: &Parts, out: &mut Vec<u8>| {
        push_padded(parts.years.unsigned_abs(), 1, out);
        out.push(b'-');
        push_padded(parts.months.unsigned_abs(), 1, out);
    };
    if !negative && !positive {
        return out.push(b'0');
    }
    if negative && positive || has_months && has_days {
        let sign = |negative: bool| if negative { b'-' } else { b'+' };
        out.push(sign(parts.years < 0 || parts.months < 0));
        year_month(&parts, out);
        out.extend_from_slice(&[b' ', sign(parts.days < 0)]);
        push_padded(parts.days.unsigned_abs(), 1, out);
        out.extend_from_slice(&[b' ', sign(parts.hours < 0 || parts.minutes < 0 || parts.us < 0)]);
        return clock(&parts, out);
    }
    if negative {
        out.push(b'-');
    }
    if has_months {
        return year_month(&parts, out);
    }
    if parts.days != 0 {
        push_padded(parts.days.unsigned_abs(), 1, out);
        out.push(b' ');
    }
    clock(&parts, out);
}

/// `P1Y2M3DT4H5M6.7S`.
fn iso_8601(parts: &Parts, out: &mut Vec<u8>) {
    if parts.all() == [0; 6] {
        return out.extend_from_slice(b"PT0S");
    }
    let push = |value: i64, designator: u8, out: &mut Vec<u8>| {
        if value != 0 {
            push_integer(value, out);
            out.push(designator);
        }
    };
    out.push(b'P');
    push(parts.years, b'Y', out);
    push(parts.months, b'M', out);
    push(parts.days, b'D', out);
    if parts.all()[3..] != [0; 3] {
        out.push(b'T');
    }
    push(parts.hours, b'H', out);
    push(parts.minutes, b'M', out);
    if parts.us != 0 {
        if parts.us < 0 {
            out.push(b'-');
        }
        push_seconds(parts.us, 1, out);
        out.push(b'S');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Answers of PostgreSQL 15.
    #[test]
    fn every_style_writes_as_postgres_does() {
        let (minute, second) = (60_000_000, 1_000_000);
        let cases = [
            (
                (0, -1, -(123 * minute + 4 * second)),
                ["-1 2:03:04", "P-1DT-2H-3M-4S", "@ 1 day 2 hours 3 mins 4 secs ago"],
            ),
            (
                (14, 3, 245 * minute + 6_700_000),
                ["+1-2 +3 +4:05:06.7", "P1Y2M3DT4H5M6.7S", "@ 1 year 2 mons 3 days 4 hours 5 mins 6.7 secs"],
            ),
            ((-14, 0, 0), ["-1-2", "P-1Y-2M", "@ 1 year 2 mons ago"]),
            ((0, 0, 0), ["0", "PT0S", "@ 0"]),
            ((0, 1, -60 * minute), ["+0-0 +1 -1:00:00", "P1DT-1H", "@ 1 day -1 hours"]),
            (
                (0, -1, 60 * minute + second / 2),
                ["+0-0 -1 +1:00:00.5", "P-1DT1H0.5S", "@ 1 day -1 hours -0.5 secs ago"],
            ),
            ((0, 1, 0), ["1 0:00:00", "P1D", "@ 1 day"]),
            ((0, 0, second), ["0:00:01", "PT1S", "@ 1 sec"]),
        ];
        for ((months, days, us), texts) in cases {
            let styles = [IntervalStyle::SqlStandard, IntervalStyle::Iso8601, IntervalStyle::PostgresVerbose];
            for (style, text) in styles.into_iter().zip(texts) {
                let mut out = Vec::new();
                write_interval(months, days, us, style, &mut out);
                assert_eq!(String::from_utf8(out).unwrap(), text);
            }
        }
    }
}
