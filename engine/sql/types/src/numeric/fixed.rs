//! Arithmetic on numerics whose digits fit into 64, 128 or 256 bits. Each operation gives exactly the digits and the scale that
//! `Numeric` gives, or `None`, after which the caller asks a wider integer or `Numeric`. Nothing here allocates or raises an error.

use super::width::Width;
use super::{Decimal, Integer, Numeric, scale_from_groups};
use arrow::array::ArrowNativeTypeOp;
use arrow::datatypes::i256;

/// `digits * 10^-scale`. The scale is at most 38, or 76 in a `Long`. Values are equal only if their scales are too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fixed<D> {
    pub digits: D,
    pub scale: u16,
}

pub type Word = Fixed<i64>;
/// An average has about 20 digits, so what is computed from it needs this width.
pub type Long = Fixed<i256>;

/// The digits and the scale of a result. The scale may be too large for an operand.
pub type Scaled<D = i128> = (D, u16);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rounding {
    HalfAway,
    Zero,
    Up,
    Down,
}

impl Rounding {
    /// What to add to a magnitude so that a truncating division by `divisor` rounds in this way.
    #[inline(always)]
    pub fn bias<D: Width>(self, divisor: D, is_negative: bool) -> D {
        match (self, is_negative) {
            (Rounding::HalfAway, _) => divisor >> 1_u8,
            (Rounding::Up, false) | (Rounding::Down, true) => divisor.sub_wrapping(D::ONE),
            _ => D::ZERO,
        }
    }
}

impl<D: Width> Fixed<D> {
    #[inline(always)]
    pub fn scaled(self) -> Scaled<D::Result> {
        (self.digits.into(), self.scale)
    }

    /// The digits at a scale that is no smaller.
    #[inline(always)]
    pub fn widened(self, scale: u16) -> Option<D::Result> {
        self.digits.times(D::power_of_ten(scale.checked_sub(self.scale)?)?)
    }

    #[inline(always)]
    pub fn plus(self, other: Self) -> Option<Scaled<D::Result>> {
        let (coarse, fine) = if self.scale < other.scale { (self, other) } else { (other, self) };
        Some((coarse.widened(fine.scale)?.plus(fine.digits.into())?, fine.scale))
    }

    #[inline(always)]
    pub fn minus(self, other: Self) -> Option<Scaled<D::Result>> {
        let digits = (other.digits != D::MIN_TOTAL_ORDER).then_some(other.digits.neg_wrapping())?;
        self.plus(Fixed { digits, ..other })
    }

    #[inline(always)]
    pub fn times(self, other: Self) -> Option<Scaled<D::Result>> {
        Some((self.digits.times(other.digits)?, self.scale + other.scale))
    }

    #[inline]
    pub fn modulo(self, other: Self) -> Option<Scaled<D::Result>> {
        let scale = self.scale.max(other.scale);
        let divisor = other.widened(scale).filter(|_| other.digits != D::ZERO)?;
        Some((self.widened(scale)?.mod_wrapping(divisor), scale))
    }

    #[inline(always)]
    pub fn divided_by(self, other: Self) -> Option<Scaled<D::Result>> {
        let (left, right) = (self.digits.magnitude()?, other.digits.magnitude().filter(|right| *right != D::ZERO)?);
        let (left_place, left_group) = first_group(left, self.scale)?;
        let (right_place, right_group) = first_group(right, other.scale)?;
        // Comparing with the next whole number saves the division that would cut off the fraction of the left group.
        let next = right_group.digits.shifted_down(right_group.scale)?.add_wrapping(D::ONE);
        let bound = next.times(D::power_of_ten(left_group.scale)?);
        let is_greater = bound.is_some_and(|bound| left_group.scaled().0 >= bound);
        let scale = scale_from_groups(left_place - right_place, is_greater, self.scale.max(other.scale).into()) as u16;

        let dividend = Fixed::<D::Result> { digits: left.into(), scale: self.scale }.widened(scale + other.scale)?;
        let quotient = dividend.plus((right >> 1_u8).into())?.quotient(right.into());
        Some((quotient.times_sign_of((self.digits ^ other.digits).into()), scale))
    }

    /// The digits at the scale `places`.
    #[inline(always)]
    pub fn rounded(self, places: u16, rounding: Rounding) -> Option<D::Result> {
        let Some(cut @ 1..) = self.scale.checked_sub(places) else { return self.widened(places) };
        let bias = rounding.bias(D::power_of_ten(cut)?, self.digits < D::ZERO);
        Some(self.digits.magnitude()?.plus(bias)?.shifted_down(cut)?.times_sign_of(self.digits).into())
    }

    /// A power of ten is one of five times one of two, and only the first takes a division.
    #[inline(always)]
    pub fn nearest_float(self) -> Option<f64> {
        let (magnitude, fives) = (self.digits.magnitude()?, D::power_of_ten(self.scale)? >> self.scale as u8);
        // The quotient gets 62 or 63 bits. Its last bit is set if anything was cut off, so that it is rounded only once.
        let dividend_bits = 62 + fives.bits_count();
        if dividend_bits > u32::from(D::SIGN_BIT) {
            return None;
        }
        let shift = dividend_bits as i32 - magnitude.bits_count() as i32;
        let (dividend, divisor) = match shift {
            0.. => (magnitude << shift as u8, fives),
            _ => (magnitude, fives << shift.unsigned_abs() as u8),
        };
        let quotient = dividend.quotient(divisor);
        let bits = quotient.to_i64()? | i64::from(quotient.mul_wrapping(divisor) != dividend);
        let signed = if self.digits < D::ZERO { -bits } else { bits };
        Some(signed as f64 * f64::from_bits(((1023 - shift - i32::from(self.scale)) as u64) << 52))
    }
}

/// The place of the first group of four digits, counted from the point, and a number whose whole part is that group.
#[inline(always)]
fn first_group<D: Width>(magnitude: D, scale: u16) -> Option<(i32, Fixed<D>)> {
    // 1233 / 4096 is the logarithm of 2. The estimate of the first digit's power is right or one too large.
    let estimate = ((magnitude.bits_count() * 1233) >> 12) as u16;
    let first = i32::from(estimate) - i32::from(magnitude < D::power_of_ten(estimate)?);
    let place = (first - i32::from(scale)) >> 2;
    let shift = i32::from(scale) + 4 * place;
    let digits = magnitude.mul_wrapping(D::power_of_ten((-shift).max(0) as u16)?);
    Some((if magnitude == D::ZERO { 0 } else { place }, Fixed { digits, scale: shift.max(0) as u16 }))
}

impl From<Scaled> for Numeric {
    #[inline]
    fn from((digits, scale): Scaled) -> Numeric {
        Numeric::Finite(Decimal::new(Integer::Small(digits), scale.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::fmt::Debug;

    /// Digits of any length, and the neighbors of the powers of two and ten. The limits of the integer are among them.
    fn numbers<D: Width>(scale_max: u16, cut: fn(i256) -> D) -> impl Strategy<Value = Fixed<D>> {
        let random = (any::<[u8; 32]>(), 0..=D::SIGN_BIT)
            .prop_map(move |(bytes, shift)| cut(i256::from_le_bytes(bytes)) >> shift);
        let twos = prop_oneof![0..=D::SIGN_BIT, Just(D::SIGN_BIT)].prop_map(|shift: u8| D::ONE << shift);
        let tens = (0..=u16::from(D::SIGN_BIT) * 3 / 10, 0..2_u8)
            .prop_map(|(exponent, shift)| D::power_of_ten(exponent).unwrap() >> shift);
        let parts = (prop_oneof![random, twos, tens], -1..=1_i128, any::<bool>(), prop_oneof![0..5_u16, 0..=scale_max]);
        parts.prop_map(move |(near, step, negates, scale): (D, i128, bool, u16)| {
            let digits = near.add_wrapping(cut(i256::from_i128(step)));
            Fixed { digits: if negates { digits.neg_wrapping() } else { digits }, scale }
        })
    }

    fn numeric<D: Debug>((digits, scale): Scaled<D>) -> Numeric {
        Numeric::parse(&format!("{digits:?}e-{scale}")).unwrap()
    }

    fn compare<D: Width>(left: Fixed<D>, right: Fixed<D>, places: u16) {
        let (a, b) = (numeric(left.scaled()), numeric(right.scaled()));
        let is_small = |it: Fixed<D>| it.scale < 5 && it.digits.magnitude().is_some_and(|it| it.bits_count() < 30);
        let must_fit = is_small(left) && is_small(right) && places <= 18;
        let rounded = |places: u16, rounding| left.rounded(places, rounding).zip(Some(places));
        for (name, quick, general) in [
            ("+", left.plus(right), a.plus(&b)),
            ("-", left.minus(right), a.minus(&b)),
            ("*", left.times(right), a.times(&b)),
            ("/", left.divided_by(right), a.divided_by(&b)),
            ("%", left.modulo(right), a.modulo(&b)),
            ("round", rounded(places, Rounding::HalfAway), a.round(places.into())),
            ("trunc", rounded(places, Rounding::Zero), a.trunc(places.into())),
            ("ceil", rounded(0, Rounding::Up), a.ceil()),
            ("floor", rounded(0, Rounding::Down), a.floor()),
        ] {
            if quick.is_some() || must_fit {
                assert_eq!(quick.map(|it| numeric(it).to_string()), general.ok().map(|it| it.to_string()), "{name}");
            }
        }
        if let Some(float) = left.nearest_float() {
            assert_eq!(float.to_bits(), a.to_string().parse::<f64>().unwrap().to_bits());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4000))]

        #[test]
        fn words_compute_as_numerics_do(both in prop::array::uniform2(numbers(38, |it| it.as_i128() as i64)), places in 0..30_u16) {
            compare(both[0], both[1], places);
        }

        #[test]
        fn double_words_compute_as_numerics_do(both in prop::array::uniform2(numbers(38, i256::as_i128)), places in 0..30_u16) {
            compare(both[0], both[1], places);
        }

        #[test]
        fn longs_compute_as_numerics_do(left in numbers(76, |it| it), right in numbers(76, |it| it), places in 0..30_u16) {
            compare(left, right, places);
            prop_assert_eq!(left.nearest_float().is_none(), left.digits == i256::MIN);
        }
    }
}
