//! Dates and times as text, in the session's style. ISO, which data leaves in, goes first and straight.

use super::Formatter;
use super::styles::{DateOrder, DateStyle, Styles};
use crate::calendar::{US_PER_DAY, US_PER_SECOND, civil_from_days};
use crate::digits::{push_padded, push_us_fraction};

const MONTHS: [&[u8; 3]; 12] =
    [b"Jan", b"Feb", b"Mar", b"Apr", b"May", b"Jun", b"Jul", b"Aug", b"Sep", b"Oct", b"Nov", b"Dec"];
/// 1970-01-01 was a Thursday.
const WEEKDAYS: [&[u8; 3]; 7] = [b"Thu", b"Fri", b"Sat", b"Sun", b"Mon", b"Tue", b"Wed"];

pub fn write_date(days: i32, styles: &Styles, out: &mut Vec<u8>) {
    match days {
        i32::MAX => out.extend_from_slice(b"infinity"),
        i32::MIN => out.extend_from_slice(b"-infinity"),
        days => {
            let year = push_date(i64::from(days), styles, out);
            push_era(year, out);
        }
    }
}

/// Microseconds since midnight; 24:00:00 is a value.
pub fn write_time(us: i64, out: &mut Vec<u8>) {
    let seconds = (us / US_PER_SECOND) as u64;
    push_padded(seconds / 3600, 2, out);
    out.push(b':');
    push_padded(seconds / 60 % 60, 2, out);
    out.push(b':');
    push_padded(seconds % 60, 2, out);
    push_us_fraction((us % US_PER_SECOND) as u32, out);
}

pub fn write_timestamp(us: i64, styles: &Styles, out: &mut Vec<u8>) {
    if write_infinity(us, out) {
        return;
    }
    let year = push_local(us, styles, out);
    push_era(year, out);
}

pub fn write_timestamptz(us: i64, formatter: &Formatter, out: &mut Vec<u8>) {
    if write_infinity(us, out) {
        return;
    }
    let Formatter { zone, styles } = formatter;
    let east_s = zone.offset_at_utc(us);
    let year = push_local(us.saturating_add(i64::from(east_s) * US_PER_SECOND), styles, out);
    match styles.date {
        DateStyle::Iso => push_offset(east_s, out),
        _ => {
            out.push(b' ');
            out.extend_from_slice(zone.abbreviation_at_utc(us).as_bytes());
        }
    }
    push_era(year, out);
}

fn write_infinity(us: i64, out: &mut Vec<u8>) -> bool {
    match us {
        i64::MAX => out.extend_from_slice(b"infinity"),
        i64::MIN => out.extend_from_slice(b"-infinity"),
        _ => return false,
    }
    true
}

/// Appends date and time, and returns the astronomical year.
fn push_local(us: i64, styles: &Styles, out: &mut Vec<u8>) -> i64 {
    let (days, clock_us) = (us.div_euclid(US_PER_DAY), us.rem_euclid(US_PER_DAY));
    if styles.date == DateStyle::Postgres {
        return push_long(days, clock_us, styles.order, out);
    }
    let year = push_date(days, styles, out);
    out.push(b' ');
    write_time(clock_us, out);
    year
}

/// `Wed Dec 17 07:37:16 1997`.
fn push_long(days: i64, clock_us: i64, order: DateOrder, out: &mut Vec<u8>) -> i64 {
    let (year, month, day) = civil_from_days(days);
    out.extend_from_slice(WEEKDAYS[days.rem_euclid(7) as usize]);
    out.push(b' ');
    let month = MONTHS[month as usize - 1];
    if order == DateOrder::Dmy {
        push_padded(u64::from(day), 2, out);
        out.push(b' ');
        out.extend_from_slice(month);
    } else {
        out.extend_from_slice(month);
        out.push(b' ');
        push_padded(u64::from(day), 2, out);
    }
    out.push(b' ');
    write_time(clock_us, out);
    out.push(b' ');
    push_year(year, out);
    year
}

/// Appends `YYYY-MM-DD`, or what the style makes of it, and returns the astronomical year.
fn push_date(days: i64, styles: &Styles, out: &mut Vec<u8>) -> i64 {
    let (year, month, day) = civil_from_days(days);
    let (month, day) = (u64::from(month), u64::from(day));
    if styles.date == DateStyle::Iso {
        push_year(year, out);
        out.push(b'-');
        push_padded(month, 2, out);
        out.push(b'-');
        push_padded(day, 2, out);
        return year;
    }
    let delimiter = match styles.date {
        DateStyle::German => b'.',
        DateStyle::Sql => b'/',
        _ => b'-',
    };
    let day_first = styles.date == DateStyle::German || styles.order == DateOrder::Dmy;
    for part in if day_first { [day, month] } else { [month, day] } {
        push_padded(part, 2, out);
        out.push(delimiter);
    }
    push_year(year, out);
    year
}

fn push_year(year: i64, out: &mut Vec<u8>) {
    push_padded(if year > 0 { year } else { 1 - year } as u64, 4, out);
}

fn push_era(year: i64, out: &mut Vec<u8>) {
    if year <= 0 {
        out.extend_from_slice(b" BC");
    }
}

/// `+hh[:mm[:ss]]`.
fn push_offset(east_s: i32, out: &mut Vec<u8>) {
    out.push(if east_s < 0 { b'-' } else { b'+' });
    let seconds = u64::from(east_s.unsigned_abs());
    push_padded(seconds / 3600, 2, out);
    if seconds % 3600 != 0 {
        out.push(b':');
        push_padded(seconds / 60 % 60, 2, out);
    }
    if seconds % 60 != 0 {
        out.push(b':');
        push_padded(seconds % 60, 2, out);
    }
}
