//! Numerics whose digits fit into 256 bits. An average has about 20 digits, so neither it nor what is computed from it fits into a
//! `Word`. As there, each operation gives exactly the digits and the scale that `Numeric` gives, or `None`, and allocates nothing.

use arrow::array::ArrayRef;
use arrow::datatypes::i256;
use proto::numeric::{LONG_POWERS, read_long, read_view};
use types::numeric::{LongScaled, Numbers, Rounding, SIGNIFICANT_DIGITS_MIN, Word};

/// `digits * 10^-scale`. The scale is at most 76, and the digits can be negated.
#[derive(Debug, Clone, Copy)]
pub struct Long {
    pub digits: i256,
    pub scale: u16,
}

impl Long {
    /// `None` for a value that does not fit. The answer for a NULL is arbitrary.
    #[inline]
    pub fn read(numbers: &Numbers, row: usize) -> Option<Long> {
        let (digits, scale) = match numbers {
            Numbers::Free(values) => match read_view(values.views()[row]) {
                Some((digits, scale)) => (i256::from(digits), scale),
                None => read_long(values.value(row))?,
            },
            Numbers::Decimals(values, scale) => (i256::from_i128(values.value(row)), u16::try_from(*scale).ok()?),
            Numbers::Wide(values, scale) => scaled(values.value(row), u16::try_from(*scale).ok()?)?,
            Numbers::Integers(values) => (i256::from(values.value(row)), 0),
            Numbers::Nulls => return None,
        };
        (usize::from(scale) < LONG_POWERS.len()).then_some(Long { digits, scale })
    }

    #[inline]
    pub fn plus(self, other: Long) -> Option<LongScaled> {
        let scale = self.scale.max(other.scale);
        scaled(self.widened(scale)?.checked_add(other.widened(scale)?)?, scale)
    }

    #[inline]
    pub fn minus(self, other: Long) -> Option<LongScaled> {
        self.plus(Long { digits: other.digits.wrapping_neg(), ..other })
    }

    #[inline]
    pub fn times(self, other: Long) -> Option<LongScaled> {
        scaled(self.digits.checked_mul(other.digits)?, self.scale + other.scale)
    }

    pub fn modulo(self, other: Long) -> Option<LongScaled> {
        let scale = self.scale.max(other.scale);
        Some((self.widened(scale)?.checked_rem(other.widened(scale)?)?, scale))
    }

    pub fn divided_by(self, other: Long) -> Option<LongScaled> {
        let ((left_place, left_group), (right_place, right_group)) = (self.first_group(), other.first_group());
        let place = left_place - right_place - i32::from(left_group <= right_group);
        let scale = (SIGNIFICANT_DIGITS_MIN - place * 4).max(self.scale.max(other.scale).into()) as u16;
        let (dividend, divisor) = (self.widened(scale + other.scale)?.wrapping_abs(), other.digits.wrapping_abs());
        let quotient = dividend.checked_add(divisor >> 1_u8)?.checked_div(divisor)?;
        Some((signed(quotient, self.digits.is_negative() != other.digits.is_negative()), scale))
    }

    /// The digits at the scale `places`.
    pub fn rounded(self, places: u16, rounding: Rounding) -> Option<i256> {
        let Some(cut @ 1..) = self.scale.checked_sub(places) else { return self.widened(places) };
        let (unit, is_negative) = (LONG_POWERS[usize::from(cut)], self.digits.is_negative());
        let added = match (rounding, is_negative) {
            (Rounding::HalfAway, _) => unit >> 1_u8,
            (Rounding::Up, false) | (Rounding::Down, true) => unit.wrapping_sub(i256::ONE),
            _ => i256::ZERO,
        };
        Some(signed(self.digits.wrapping_abs().checked_add(added)?.wrapping_div(unit), is_negative))
    }

    /// The nearest float. A power of ten is one of five times one of two, and only the first takes a division.
    pub fn to_f64(self) -> f64 {
        let (magnitude, fives) = (self.digits.wrapping_abs(), LONG_POWERS[usize::from(self.scale)] >> self.scale as u8);
        // The quotient gets 63 or 64 bits. Its last bit is set if anything was cut off, so that it is rounded only once.
        let shift = 63 + magnitude.leading_zeros() as i32 - fives.leading_zeros() as i32;
        let (quotient, rest) = match shift {
            0.. => (magnitude << shift as u8).wrapping_div_rem(fives),
            _ => magnitude.wrapping_div_rem(fives << shift.unsigned_abs() as u8),
        };
        let bits = quotient.as_i128() as u64 | u64::from(rest != i256::ZERO);
        let float = bits as f64 * f64::from_bits(((1023 - shift - i32::from(self.scale)) as u64) << 52);
        if self.digits.is_negative() { -float } else { float }
    }

    /// The digits at a scale that is no smaller.
    #[inline]
    fn widened(self, scale: u16) -> Option<i256> {
        match scale - self.scale {
            0 => Some(self.digits),
            more => self.digits.checked_mul(*LONG_POWERS.get(usize::from(more))?),
        }
    }

    /// The place and the value of the first group of four digits, counted from the point. Both are 0 for zero.
    #[inline]
    fn first_group(self) -> (i32, i128) {
        let magnitude = self.digits.wrapping_abs();
        if magnitude == i256::ZERO {
            return (0, 0);
        }
        // 1233 / 4096 is the logarithm of 2. The estimate of the first digit's power is right or one too large.
        let estimate = ((256 - magnitude.leading_zeros()) * 1233) >> 12;
        let first = estimate as i32 - i32::from(magnitude < LONG_POWERS[estimate as usize]);
        let place = (first - i32::from(self.scale)).div_euclid(4);
        match i32::from(self.scale) + 4 * place {
            down @ 1.. => (place, magnitude.wrapping_div(LONG_POWERS[down as usize]).as_i128()),
            up => (place, magnitude.as_i128() * LONG_POWERS[up.unsigned_abs() as usize].as_i128()),
        }
    }
}

/// `None` for the only digits that cannot be negated.
#[inline]
fn scaled(digits: i256, scale: u16) -> Option<LongScaled> {
    (digits != i256::MIN).then_some((digits, scale))
}

#[inline]
fn signed(magnitude: i256, is_negative: bool) -> i256 {
    if is_negative { magnitude.wrapping_neg() } else { magnitude }
}

/// The nearest float for each of some exact numbers. That of a NULL is arbitrary.
///
/// # Errors
/// 22003 for a value that is too large, or too small to be told from zero.
pub(crate) fn to_doubles(array: &ArrayRef) -> proto::Result<Vec<f64>> {
    let (numbers, mut floats) = (Numbers::new(array)?, vec![0.0; array.len()]);
    for (row, float) in floats.iter_mut().enumerate() {
        let long = || Long::read(&numbers, row).map(Long::to_f64);
        if let Some(nearest) = numbers.word(row).and_then(Word::to_f64).or_else(long) {
            *float = nearest;
        } else if let Some(number) = numbers.get(row)? {
            *float = number.to_f64()?;
        }
    }
    Ok(floats)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use types::numeric::Numeric;

    fn numeric((digits, scale): LongScaled) -> Numeric {
        Numeric::parse(&format!("{digits}e-{scale}")).unwrap()
    }

    fn longs() -> impl Strategy<Value = Long> {
        let printed = prop_oneof!["-?[0-9]{1,24}", "-?[0-9]{1,76}", "-?[0159]{1,3}0{0,30}[01]?", "-?9{1,76}"];
        let scales = prop_oneof![0..22_u16, 0..=76_u16];
        (printed, scales).prop_map(|(printed, scale)| Long { digits: i256::from_string(&printed).unwrap(), scale })
    }

    #[track_caller]
    fn assert_same(quick: Option<LongScaled>, general: proto::Result<Numeric>) {
        if let Some(quick) = quick {
            assert_eq!(numeric(quick).to_string(), general.unwrap().to_string());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn longs_compute_as_numerics_do(left in longs(), right in longs(), places in 0..30_u16) {
            let (a, b) = (numeric((left.digits, left.scale)), numeric((right.digits, right.scale)));
            assert_same(left.plus(right), a.plus(&b));
            assert_same(left.minus(right), a.minus(&b));
            assert_same(left.times(right), a.times(&b));
            assert_same(left.divided_by(right), a.divided_by(&b));
            assert_same(left.modulo(right), a.modulo(&b));
            assert_same(left.rounded(places, Rounding::HalfAway).zip(Some(places)), a.round(places.into()));
            assert_same(left.rounded(places, Rounding::Zero).zip(Some(places)), a.trunc(places.into()));
            assert_same(left.rounded(0, Rounding::Up).zip(Some(0)), a.ceil());
            assert_same(left.rounded(0, Rounding::Down).zip(Some(0)), a.floor());
            prop_assert_eq!(left.to_f64(), a.to_string().parse::<f64>().unwrap());
        }
    }
}
