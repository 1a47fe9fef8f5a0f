//! The texts of common values, each written into a slot of a fixed size. A function returns where the text lies in its slot, or
//! `None` for a value that needs the general code. None of them panics, since anything may lie under a NULL.

use crate::TimeZone;
use crate::calendar::{US_PER_DAY, US_PER_SECOND, civil_from_days};
use numeric_bytes::POWERS;
use std::ops::Range;

pub(super) const SLOT_BYTES: usize = 32;
pub(super) type Slot = [u8; SLOT_BYTES];

/// Where the decimal point of a number is: behind a sign and 16 digits.
const POINT: usize = 17;
const EIGHT_DIGITS: u64 = 100_000_000;
const ZEROS: u64 = u64::from_le_bytes([b'0'; 8]);
/// The lowest bits of a sum with it are the nearest integer.
const ROUNDER: f64 = (1_u64 << 52) as f64;
/// These times have years of four digits in every zone.
const COMMON_TIMES_US: Range<i64> = -30_000_000_000_000_000..250_000_000_000_000_000;

/// Four digits of each number, the first in the lowest byte.
static DIGITS: [u32; 10_000] = {
    let (mut all, mut n) = ([0; 10_000], 0_u32);
    while n < 10_000 {
        all[n as usize] = ZEROS as u32 | (n / 1000) | ((n / 100 % 10) << 8) | ((n / 10 % 10) << 16) | ((n % 10) << 24);
        n += 1;
    }
    all
};

#[inline(always)]
pub(super) fn put<const N: usize>(bytes: [u8; N], at: usize, slot: &mut Slot) -> Range<usize> {
    slot[at..at + N].copy_from_slice(&bytes);
    at..at + N
}

#[inline(always)]
fn two(value: u32) -> [u8; 2] {
    ((DIGITS[value as usize] >> 16) as u16).to_le_bytes()
}

#[inline(always)]
fn eight(value: u64) -> u64 {
    let value = value as u32;
    u64::from(DIGITS[(value / 10_000) as usize]) | (u64::from(DIGITS[(value % 10_000) as usize]) << 32)
}

/// The digits before the point.
#[inline(always)]
fn whole(is_negative: bool, value: u64, slot: &mut Slot) -> Option<Range<usize>> {
    let zeros = |digits: u64, count: usize| ((digits ^ ZEROS) | (1 << (8 * (count - 1)))).trailing_zeros() as usize / 8;
    let start = if value < 10_000 {
        let digits = DIGITS[value as usize];
        put(digits.to_le_bytes(), POINT - 4, slot).start + zeros(u64::from(digits), 4)
    } else if value < EIGHT_DIGITS {
        let digits = eight(value);
        put(digits.to_le_bytes(), POINT - 8, slot).start + zeros(digits, 8)
    } else if value < EIGHT_DIGITS * EIGHT_DIGITS {
        put(eight(value % EIGHT_DIGITS).to_le_bytes(), POINT - 8, slot);
        let digits = eight(value / EIGHT_DIGITS);
        put(digits.to_le_bytes(), POINT - 16, slot).start + zeros(digits, 8)
    } else {
        return None;
    };
    slot[start - 1] = b'-';
    Some(start - usize::from(is_negative)..POINT)
}

/// Writes a point and eight digits. Returns how many of them remain without the zeros at their end.
#[inline(always)]
fn fraction(value: u64, point: usize, slot: &mut Slot) -> usize {
    let digits = eight(value);
    slot[point] = b'.';
    put(digits.to_le_bytes(), point + 1, slot);
    8 - (digits ^ ZEROS).leading_zeros() as usize / 8
}

#[inline(always)]
fn end_of(point: usize, places: usize) -> usize {
    point + usize::from(places > 0) + places
}

#[inline(always)]
pub(super) fn integer(value: i64, slot: &mut Slot) -> Option<Range<usize>> {
    whole(value < 0, value.unsigned_abs(), slot)
}

/// `digits * 10^-places`.
#[inline(always)]
pub(super) fn fixed_point(digits: i64, places: usize, slot: &mut Slot) -> Option<Range<usize>> {
    let (magnitude, missing) = (digits.unsigned_abs(), 8_usize.checked_sub(places)?);
    fraction(magnitude % POWERS[places] * POWERS[missing], POINT, slot);
    Some(whole(digits < 0, magnitude / POWERS[places], slot)?.start..end_of(POINT, places))
}

/// No two decimals of at most 15 digits read back as the same float, so one that does is the shortest.
#[inline(always)]
pub(super) fn float(value: f64, slot: &mut Slot) -> Option<Range<usize>> {
    let nearest = (value + ROUNDER).to_bits() as u32;
    if f64::from(nearest).to_bits() == value.to_bits() {
        return whole(false, u64::from(nearest), slot);
    }
    let (magnitude, scale) = (value.abs(), EIGHT_DIGITS as f64);
    let rounded = magnitude * scale + ROUNDER;
    if !(1e-4..1e7).contains(&magnitude) || (rounded - ROUNDER) / scale != magnitude {
        return (1e-4..1e15).contains(&magnitude).then(|| shortest(value, slot));
    }
    let digits = rounded.to_bits() - ROUNDER.to_bits();
    let places = fraction(digits % EIGHT_DIGITS, POINT, slot);
    Some(whole(value < 0.0, digits / EIGHT_DIGITS, slot)?.start..end_of(POINT, places))
}

/// As `float`, with six digits instead of 15.
#[inline(always)]
pub(super) fn real(value: f32, slot: &mut Slot) -> Option<Range<usize>> {
    let magnitude = value.abs();
    if !(1e-4..1e6).contains(&magnitude) {
        return None;
    }
    let places = [1.0, 1e1, 1e2, 1e3, 1e4, 1e5].into_iter().filter(|power| magnitude < *power).count();
    let scale = POWERS[places] as f64;
    let decimal = (f64::from(magnitude) * scale + ROUNDER - ROUNDER) / scale;
    if decimal as f32 == magnitude { float(decimal.copysign(value.into()), slot) } else { Some(shortest(value, slot)) }
}

/// For a finite value that needs no exponent.
#[inline(never)]
fn shortest(value: impl ryu::Float, slot: &mut Slot) -> Range<usize> {
    let mut buffer = ryu::Buffer::new();
    let text = buffer.format_finite(value);
    let text = text.strip_suffix(".0").unwrap_or(text);
    slot[..text.len()].copy_from_slice(text.as_bytes());
    0..text.len()
}

/// Dates and timestamps in the ISO style. A date is formatted once for all consecutive rows that have it.
pub(super) struct Timestamps {
    /// `None` for timestamps without a zone.
    zone: Option<TimeZone>,
    /// The local times that begin as `prefix` does.
    day_us: Range<i64>,
    prefix: Slot,
}

impl Timestamps {
    pub(super) fn new(zone: Option<TimeZone>) -> Timestamps {
        Timestamps { zone, day_us: 0..0, prefix: *b"0000-00-00 00:00:00.000000+00:00" }
    }

    #[inline(always)]
    pub(super) fn write(&mut self, us: i64, slot: &mut Slot) -> Option<Range<usize>> {
        if !COMMON_TIMES_US.contains(&us) {
            return None;
        }
        let east_s = match &self.zone {
            None => 0,
            Some(TimeZone::Fixed(east_s)) => *east_s,
            Some(zone) => zone.offset_at_utc(us),
        };
        let local_us = us + i64::from(east_s) * US_PER_SECOND;
        if !self.day_us.contains(&local_us) {
            self.move_to(local_us.div_euclid(US_PER_DAY));
        }
        let clock_us = (local_us - self.day_us.start) as u64;
        let seconds = (clock_us / 1_000_000) as u32;
        *slot = self.prefix;
        put(two(seconds / 3600), 11, slot);
        put(two(seconds / 60 % 60), 14, slot);
        put(two(seconds % 60), 17, slot);
        let end = match clock_us % 1_000_000 {
            0 => 19,
            us => end_of(19, fraction(us * 100, 19, slot)),
        };
        match east_s.unsigned_abs() {
            _ if self.zone.is_none() => Some(0..end),
            0 => Some(0..put(*b"+00", end, slot).end),
            offset_s if offset_s.is_multiple_of(60) && offset_s < 100 * 3600 => {
                let (hours, minutes) = (two(offset_s / 3600), two(offset_s / 60 % 60));
                put(
                    [if east_s < 0 { b'-' } else { b'+' }, hours[0], hours[1], b':', minutes[0], minutes[1]],
                    end,
                    slot,
                );
                Some(0..end + if minutes == *b"00" { 3 } else { 6 })
            }
            _ => None,
        }
    }

    #[inline(always)]
    pub(super) fn write_date(&mut self, days: i32, slot: &mut Slot) -> Option<Range<usize>> {
        let us = i64::from(days).checked_mul(US_PER_DAY).filter(|us| COMMON_TIMES_US.contains(us))?;
        if !self.day_us.contains(&us) {
            self.move_to(days.into());
        }
        *slot = self.prefix;
        Some(0..10)
    }

    fn move_to(&mut self, days: i64) {
        let (year, month, day) = civil_from_days(days);
        self.day_us = days * US_PER_DAY..(days + 1) * US_PER_DAY;
        put(DIGITS[year as usize].to_le_bytes(), 0, &mut self.prefix);
        put(two(month), 5, &mut self.prefix);
        put(two(day), 8, &mut self.prefix);
    }
}
