//! Decimal digits into byte buffers, without the formatting machinery.

use numeric_bytes::POWERS;

#[inline]
pub(super) fn push_integer(value: i64, out: &mut Vec<u8>) {
    push_fixed_point(value, 0, out);
}

/// `digits * 10^-places`, for at most 18 places.
#[inline(always)]
pub(super) fn push_fixed_point(digits: i64, places: usize, out: &mut Vec<u8>) {
    if digits < 0 {
        out.push(b'-');
    }
    push_padded(digits.unsigned_abs() / POWERS[places], 1, out);
    if places > 0 {
        out.push(b'.');
        push_padded(digits.unsigned_abs() % POWERS[places], places, out);
    }
}

/// At least `width` digits, zeros in front.
#[inline(always)]
pub(super) fn push_padded(value: u64, width: usize, out: &mut Vec<u8>) {
    match (value, width) {
        (0..100, 2) => out.extend_from_slice(&[b'0' + value as u8 / 10, b'0' + value as u8 % 10]),
        (0..100_000_000, 0..=8) => push_eight(value as u32, width.max(1), out),
        _ => push_many(value, width, out),
    }
}

#[inline(never)]
fn push_many(value: u64, width: usize, out: &mut Vec<u8>) {
    push_padded(value / POWERS[8], width.saturating_sub(8), out);
    push_eight((value % POWERS[8]) as u32, 8, out);
}

/// Up to eight digits, computed side by side in one word. Appending the whole word and cutting it short saves a call of `memcpy`.
#[inline]
fn push_eight(value: u32, width: usize, out: &mut Vec<u8>) {
    let fours = u64::from(value / 10_000) | (u64::from(value % 10_000) << 32);
    let hundreds = ((fours * 5243) >> 19) & 0x7f_0000_007f;
    let pairs = hundreds | ((fours - hundreds * 100) << 16);
    let tens = ((pairs * 103) >> 10) & 0xf_000f_000f_000f;
    let digits = tens | ((pairs - tens * 10) << 8);
    let zeros = (digits.trailing_zeros() as usize / 8).min(8 - width);
    let end = out.len() + 8 - zeros;
    out.extend_from_slice(&((digits | u64::from_le_bytes([b'0'; 8])) >> (8 * zeros)).to_le_bytes());
    out.truncate(end);
}

/// `.ffffff` without trailing zeros; nothing for zero.
pub(super) fn push_us_fraction(us: u32, out: &mut Vec<u8>) {
    if us == 0 {
        return;
    }
    out.push(b'.');
    push_padded(u64::from(us), 6, out);
    while out.last() == Some(&b'0') {
        out.pop();
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn digits_are_those_of_the_standard_library(bits in any::<u64>(), width in 1..=20_usize) {
            for value in (0..64).map(|shift| bits >> shift) {
                let mut out = Vec::new();
                super::push_padded(value, width, &mut out);
                assert_eq!(out, format!("{value:0width$}").into_bytes());
            }
        }
    }
}
