//! A column of digits divided by a constant, with the scales that PostgreSQL gives to the quotients.
//!
//! Apart from zero, a larger dividend never has a quotient of a larger scale. So the dividends fall into a few ranges, and within each
//! the same power of ten is divided by the constant, which is done beforehand.

use super::narrow::Narrow;
use types::numeric::{Rounding, Word};

/// PostgreSQL first rounds a quotient to about 16 digits. Below this dividend, that cannot change how it is rounded afterwards.
const ROUNDED_DIVIDEND_MAX: u64 = 1 << 40;

/// The dividends whose quotients have one scale.
struct Range {
    magnitude_max: u64,
    scale: u16,
    /// The quotient and the remainder of the dividend 1.
    quotient: u128,
    remainder: u64,
}

/// The digits and the scales of the quotients. `None` for a division by zero, and for values that are too large.
pub(super) fn by_constant(dividends: &[i64], scale: u16, divisor: Word) -> Option<(Vec<i128>, Vec<u16>)> {
    let largest = dividends.iter().fold(0, |bits, digits| bits | digits.unsigned_abs());
    let by = divisor.digits.unsigned_abs();
    largest.checked_add(1)?.checked_mul(by)?;
    let ranges = ranges(largest.try_into().ok()?, scale, divisor)?;
    let mut scales = vec![0; dividends.len()];
    let quotients = dividends.iter().zip(&mut scales).map(|(digits, scale)| {
        let magnitude = digits.unsigned_abs();
        let range = &ranges[ranges.partition_point(|range| range.magnitude_max < magnitude)];
        let quotient = u128::from(magnitude) * range.quotient + u128::from((magnitude * range.remainder + by / 2) / by);
        let sign = i128::from((digits ^ divisor.digits) >> 63);
        *scale = range.scale;
        (quotient as i128 ^ sign) - sign
    });
    Some((quotients.collect(), scales))
}

/// The quotients rounded to so many places, as in `floor(seconds / 60.0)`, without their further digits. `None` as for [`by_constant`].
pub(super) fn rounded_quotients(dividends: &Narrow, divisor: Word, places: u16, rounding: Rounding) -> Option<Narrow> {
    let power = |exponent: u16| 10_u64.checked_pow(exponent.into());
    let unit = power((places + divisor.scale).saturating_sub(dividends.scale))?;
    let by =
        power(dividends.scale.saturating_sub(places + divisor.scale))?.checked_mul(divisor.digits.unsigned_abs())?;
    if unit.checked_mul(1 << dividends.magnitude())? > ROUNDED_DIVIDEND_MAX || !(1..1 << 62).contains(&by) {
        return None;
    }
    let [if_positive, if_negative] = [false, true].map(|is_negative| rounding.bias(by as i64, is_negative) as u64);
    let quotients = dividends.values.iter().map(|digits| {
        let (sign, added) = if digits ^ divisor.digits < 0 { (-1, if_negative) } else { (1, if_positive) };
        sign * ((digits.unsigned_abs() * unit + added) / by) as i64
    });
    Some(Narrow::new(quotients.collect(), places, dividends.nulls.clone()))
}

/// Finds the end of each range by bisection. The quotient there fits, and so do the others.
fn ranges(largest: i64, dividend_scale: u16, divisor: Word) -> Option<Vec<Range>> {
    let scale_of = |digits: i64| Some(Word { digits, scale: dividend_scale }.divided_by(divisor)?.1);
    let (mut ranges, mut low, by) = (Vec::new(), 0, u128::from(divisor.digits.unsigned_abs()));
    loop {
        let (scale, mut high) = (scale_of(low)?, if low == 0 { 0 } else { largest });
        while low < high {
            let middle = high - (high - low) / 2;
            (low, high) = if scale_of(middle)? == scale { (middle, high) } else { (low, middle - 1) };
        }
        let unit = 10_u128.checked_pow((scale + divisor.scale - dividend_scale).into())?;
        ranges.push(Range { magnitude_max: low as u64, scale, quotient: unit / by, remainder: (unit % by) as u64 });
        if low == largest {
            return Some(ranges);
        }
        low += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::columns::formula::wide::Wide;
    use proptest::prelude::*;

    fn digits() -> impl Strategy<Value = i64> {
        (any::<i64>(), 20..64_u32).prop_map(|(bits, shift)| bits >> shift)
    }

    proptest! {
        #[test]
        fn one_rounding_gives_what_two_do(halves in digits(), by in digits(), scales in (0..5_u16, 0..3_u16), places in 0..4_u16) {
            // They lie around a whole or a half.
            let near = halves.checked_mul(by).map_or(halves, |product| product / 2);
            let (dividends, divisor) = (Narrow::new(vec![near - 1, near, near + 1, 0], scales.0, None), Word { digits: by, scale: scales.1 });
            for rounding in [Rounding::HalfAway, Rounding::Zero, Rounding::Up, Rounding::Down] {
                if let Some(once) = rounded_quotients(&dividends, divisor, places, rounding) {
                    let (values, scales) = dividends.values.iter().map(|digits| Word { digits: *digits, scale: scales.0 }.divided_by(divisor).unwrap()).unzip();
                    prop_assert_eq!(once.values, Wide::new(values, scales, None).unwrap().rounded(places, rounding).unwrap().values);
                }
            }
        }

        #[test]
        fn ranges_divide_as_single_words_do(all in prop::collection::vec(digits(), 0..80), by in digits(), scales in (0..9_u16, 0..9_u16)) {
            let divisor = Word { digits: by, scale: scales.1 };
            if let Some((quotients, places)) = by_constant(&all, scales.0, divisor) {
                for (row, digits) in all.into_iter().enumerate() {
                    let dividend = Word { digits, scale: scales.0 };
                    prop_assert_eq!(Some((quotients[row], places[row])), dividend.divided_by(divisor));
                }
            }
        }
    }
}
