//! The bytes of numerics of up to 76 digits, read and written eight pairs of digits at a time.

use super::views::{ONES, POWERS, digits_of, eight_pairs};
use super::{EXPONENT_MAX, MIDDLE, Number, WIDE_MIDDLE, write_pairs};
use arrow::datatypes::i256;

/// The powers of ten that fit into an `i256`.
pub static LONG_POWERS: [i256; 77] = {
    let mut powers = [i256::ONE; 77];
    let mut at = 1;
    while at < powers.len() {
        powers[at] = powers[at - 1].wrapping_mul(i256::from_i128(10));
        at += 1;
    }
    powers
};

/// So many pairs of digits always fit into an `i256`.
const PAIRS_MAX: usize = 38;

/// The digits and the scale of a number; `None` for infinities, NaN and what may not fit.
pub fn read_long(bytes: &[u8]) -> Option<(i256, u16)> {
    let number = Number::read(bytes).filter(|number| number.pairs.len() <= PAIRS_MAX)?;
    if number.pairs.is_empty() {
        return Some((i256::ZERO, number.scale));
    }
    let mask = if number.negative { u64::MAX } else { 0 };
    let (head, eights) = number.pairs.as_rchunks::<8>();
    let mut last = number.pairs().take(head.len()).fold(0, |sum: u64, pair| sum * 100 + u64::from(pair));
    let mut upper = i256::ZERO;
    for eight in eights {
        upper = appended::<16>(upper, last);
        last = digits_of((u64::from_le_bytes(*eight) ^ mask).wrapping_sub(ONES));
    }
    let digits = match number.missing_digits() {
        -1 => appended::<15>(upper, last / 10),
        0 => appended::<16>(upper, last),
        missing => appended::<16>(upper, last).checked_mul(*LONG_POWERS.get(usize::try_from(missing).ok()?)?)?,
    };
    Some((if number.negative { digits.wrapping_neg() } else { digits }, number.scale))
}

/// Appends the bytes of `digits * 10^-scale`. The digits are not `i256::MIN`.
pub fn write_long(digits: i256, scale: u16, out: &mut Vec<u8>) {
    /// Room for the class, a wide exponent and five times eight pairs.
    const PAIRS_END: usize = 44;
    if digits == i256::ZERO {
        return write_pairs(false, 0, &[], scale, out);
    }
    let mask = if digits.is_negative() { u64::MAX } else { 0 };
    let (mut rest, mut last) = if scale.is_multiple_of(2) {
        split::<16>(digits.wrapping_abs())
    } else {
        // The point lies between two pairs.
        let (rest, last) = split::<15>(digits.wrapping_abs());
        (rest, last * 10)
    };
    // The pairs of zeros at both ends lie outside `start..end`.
    let (mut bytes, mut start, mut end) = ([0_u8; PAIRS_END + 3], PAIRS_END, 0);
    loop {
        let pairs = eight_pairs(last);
        if end == 0 && pairs != 0 {
            end = start - pairs.leading_zeros() as usize / 8;
        }
        start -= 8;
        bytes[start..start + 8].copy_from_slice(&((pairs + ONES) ^ mask).to_le_bytes());
        if rest == i256::ZERO {
            start += pairs.trailing_zeros() as usize / 8;
            break;
        }
        (rest, last) = split::<16>(rest);
    }
    let exponent = (PAIRS_END - start) as i32 - i32::from(scale.div_ceil(2));
    if exponent.abs() > EXPONENT_MAX {
        bytes[start - 3..start].copy_from_slice(&((WIDE_MIDDLE + exponent) ^ mask as i32).to_be_bytes()[1..]);
        start -= 3;
    }
    bytes[start - 1] = (i32::from(MIDDLE) + exponent.clamp(-EXPONENT_MAX - 1, EXPONENT_MAX + 1)) as u8 ^ mask as u8;
    bytes[end] = mask as u8;
    bytes[end + 1..end + 3].copy_from_slice(&scale.to_be_bytes());
    out.extend_from_slice(&bytes[start - 1..end + 3]);
}

/// `upper * 10^DIGITS + last`.
#[inline(always)]
fn appended<const DIGITS: usize>(upper: i256, last: u64) -> i256 {
    upper.wrapping_mul(i256::from_i128(POWERS[DIGITS].into())).wrapping_add(i256::from_i128(last.into()))
}

/// The inverse of `appended`, for a value that is not negative.
#[inline(always)]
fn split<const DIGITS: usize>(value: i256) -> (i256, u64) {
    let ((low, high), unit) = (value.to_parts(), POWERS[DIGITS]);
    let upper = match u64::try_from(low >> DIGITS) {
        // Without the factors of two, 24 digits fit into a word, where division by a constant compiles to a multiplication.
        Ok(short) if high == 0 => i256::from_i128((short / (unit >> DIGITS)).into()),
        _ => value.wrapping_div(LONG_POWERS[DIGITS]),
    };
    (upper, (low as u64).wrapping_sub((upper.as_i128() as u64).wrapping_mul(unit)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn bytes_hold_the_pairs_of_the_printed_digits(
            printed in "[1-9][0-9]{0,20}0{0,18}[0-9]{0,18}0{0,18}",
            negative in any::<bool>(),
            scale in prop_oneof![0..40_u16, 0..400_u16],
        ) {
            let mut padded = printed.bytes().map(|digit| digit - b'0').collect::<Vec<u8>>();
            padded.resize(printed.len() + usize::from(scale % 2), 0);
            let pair = |digits: &[u8]| digits.iter().fold(0_u8, |sum, digit| sum * 10 + digit);
            let mut pairs = padded.rchunks(2).rev().map(pair).collect::<Vec<u8>>();
            let exponent = pairs.len() as i32 - i32::from(scale.div_ceil(2));
            while pairs.last() == Some(&0) {
                pairs.pop();
            }
            let magnitude = i256::from_string(&printed).unwrap();
            let digits = if negative { magnitude.wrapping_neg() } else { magnitude };
            let (mut expected, mut bytes) = (Vec::new(), Vec::new());
            write_pairs(negative, exponent, &pairs, scale, &mut expected);
            write_long(digits, scale, &mut bytes);
            prop_assert_eq!(read_long(&expected), Some((digits, scale)));
            prop_assert_eq!(bytes, expected);
        }
    }
}
