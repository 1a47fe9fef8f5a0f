//! Conversions of a `Word` from and to text, floats and decimals. Each gives exactly what `Numeric` gives, or `None`, after which the
//! caller asks `Numeric`.

use super::fixed::{Rounding, Word};
use super::integer::POWERS as WIDE_POWERS;
use super::width::Width;

impl Word {
    /// Reads up to 18 digits with an optional minus sign and point.
    #[inline]
    pub fn parse(text: &[u8]) -> Option<Word> {
        let body = text.strip_prefix(b"-").unwrap_or(text);
        if body.len() > 18 || !body.first()?.is_ascii_digit() {
            return None;
        }
        let (mut digits, mut scale) = (0, None);
        for (at, byte) in body.iter().enumerate() {
            match byte.wrapping_sub(b'0') {
                digit @ 0..=9 => digits = digits * 10 + i64::from(digit),
                _ if *byte == b'.' && scale.is_none() => scale = Some((body.len() - at - 1) as u16),
                _ => return None,
            }
        }
        Some(Word { digits: if body.len() < text.len() { -digits } else { digits }, scale: scale.unwrap_or(0) })
    }

    /// The first `significant` digits of a float, at most 15, rounded half to even as `printf` does, and trimmed.
    #[inline]
    pub fn from_float(value: f64, significant: u16) -> Option<Word> {
        let bound = i64::power_of_ten(significant)?;
        if !(1e-7..bound as f64).contains(&value.abs()) {
            return (value == 0.0).then_some(Word { digits: 0, scale: 0 });
        }
        let bits = value.abs().to_bits();
        let (mantissa, exponent) = ((bits & ((1 << 52) - 1)) | (1 << 52), (bits >> 52) as i32 - 1023);
        let shift = (52 - exponent) as u32;
        // 1233 / 4096 is the logarithm of 2. The estimate is right or one too large, and at most 22, so the product fits.
        let mut scale = u16::try_from(i32::from(significant) - 1 - ((exponent * 1233) >> 12)).ok()?;
        let product = |scale: u16| u128::from(mantissa) * WIDE_POWERS[usize::from(scale)] as u128;
        scale -= u16::from((product(scale) >> shift) as i64 >= bound);
        let exact = product(scale);
        let digits = ((exact + (1 << (shift - 1)) - 1 + ((exact >> shift) & 1)) >> shift) as i64;
        Some(Word { digits: if value < 0.0 { -digits } else { digits }, scale }.trimmed())
    }

    /// The digits of `round(value::numeric, places)` without the cast. Cutting a float to its `significant` digits matters only
    /// if it is that near to the middle between two results, and then the answer is `None`.
    #[inline(always)]
    pub fn rounded_float(value: f64, significant: u16, places: u16) -> Option<i64> {
        /// A sum with it has no bits after the point, and its lowest bits are the nearest integer.
        const ROUNDER: f64 = (3_u64 << 51) as f64;
        let (scaled, tolerance) =
            (value * i64::power_of_ten(places)? as f64, 10.0 / i64::power_of_ten(significant)? as f64);
        let sum = scaled + ROUNDER;
        let is_clear = (scaled - (sum - ROUNDER)).abs() + scaled.abs() * tolerance < 0.5;
        is_clear.then_some(sum.to_bits().wrapping_sub(ROUNDER.to_bits()) as i64)
    }

    /// Without zeros at the end of its fraction.
    #[inline]
    fn trimmed(mut self) -> Word {
        for (zeros, unit) in [(8, 100_000_000), (4, 10_000), (2, 100), (1, 10)] {
            while self.scale >= zeros && self.digits % unit == 0 {
                self = Word { digits: self.digits / unit, scale: self.scale - zeros };
            }
        }
        self
    }

    /// The digits that a `numeric(precision, scale)` holds.
    #[inline(always)]
    pub fn limited(self, precision: u8, scale: i8) -> Option<i128> {
        let digits = self.rounded(u16::try_from(scale).ok()?, Rounding::HalfAway)?;
        (digits.abs() < *WIDE_POWERS.get(usize::from(precision))?).then_some(digits)
    }

    /// Both operands are exact floats, so the division rounds once.
    #[inline(always)]
    pub fn to_f64(self) -> Option<f64> {
        (self.digits.unsigned_abs() <= 1 << 53).then_some(self.digits as f64 / i64::power_of_ten(self.scale)? as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::numeric::{Numeric, Scaled};
    use proptest::prelude::*;
    use proto::Result;

    fn words() -> impl Strategy<Value = Word> {
        let bits = prop_oneof![9 => any::<i64>(), 1 => Just(i64::MIN), 1 => Just(i64::MAX)];
        let scales = prop_oneof![0..5_u16, 0..=38_u16];
        (bits, 0..64_u32, scales).prop_map(|(bits, shift, scale)| Word { digits: bits >> shift, scale })
    }

    /// Any floats, and the neighbours of short decimals, of powers of ten and of binary fractions, where rounding is close.
    fn floats() -> impl Strategy<Value = f64> {
        let decimals = (-99_999..99_999_i32, 0..8_i32).prop_map(|(n, places)| f64::from(n * 5) / 10_f64.powi(places));
        let fractions = (words(), 0..12_i32).prop_map(|(word, bits)| word.digits as f64 / 2_f64.powi(bits));
        let near = prop_oneof![decimals, fractions, (-9..17_i32).prop_map(|n| 10_f64.powi(n)), any::<f64>()];
        let steps = prop_oneof![Just(0_i64), -60..60_i64];
        (near, steps).prop_map(|(value, steps)| f64::from_bits(value.to_bits().wrapping_add_signed(steps)))
    }

    #[track_caller]
    fn assert_same(quick: Option<Scaled>, general: Result<Numeric>) {
        if let Some(quick) = quick {
            assert_eq!(Numeric::from(quick).to_string(), general.unwrap().to_string());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5000))]

        #[test]
        fn words_convert_as_numerics_do(word in words(), places in 0..20_u16) {
            let a = Numeric::from(word.scaled());
            assert_same(word.limited(12, places as i8).zip(Some(places)), a.limited(12, places as i16));
            let text = a.to_string();
            prop_assert!(word.to_f64().is_none_or(|float| Ok(float) == text.parse::<f64>()));
            assert_same(Word::parse(text.as_bytes()).map(Word::scaled), Ok(a));
        }

        #[test]
        fn floats_get_the_digits_that_printing_gives(double in floats(), places in 0..8_u16) {
            for (value, significant) in [(double, 15_u16), (f64::from(double as f32), 6)] {
                let printed = format!("{value:.*e}", usize::from(significant) - 1);
                let general = Numeric::parse(&printed).unwrap().trimmed();
                let rounded = Word::rounded_float(value, significant, places);
                assert_same(rounded.map(|digits| (digits.into(), places)), general.round(places.into()));
                assert_same(Word::from_float(value, significant).map(Word::scaled), Ok(general));
            }
        }
    }
}
