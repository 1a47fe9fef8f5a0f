//! The integers that hold the digits of a `Fixed`, and the few operations that each does in its own way.

use super::integer::POWERS as WIDE_POWERS;
use arrow::array::ArrowNativeTypeOp;
use arrow::datatypes::i256;
use numeric_bytes::{LONG_POWERS, POWERS};
use std::ops::{BitXor, Shl, Shr};

/// A signed integer. An operation gives `None` if its result does not fit.
pub trait Width: ArrowNativeTypeOp + BitXor<Output = Self> + Shl<u8, Output = Self> + Shr<u8, Output = Self> {
    /// The integer that holds results.
    type Result: Width<Result = Self::Result> + From<Self>;

    const SIGN_BIT: u8 = (size_of::<Self>() * 8 - 1) as u8;

    fn power_of_ten(exponent: u16) -> Option<Self>;

    /// The number of bits after the leading zeros.
    fn bits_count(self) -> u32;

    fn plus(self, other: Self) -> Option<Self>;

    fn times(self, other: Self) -> Option<Self::Result>;

    /// Divides a magnitude by a positive number.
    #[inline(always)]
    fn quotient(self, divisor: Self) -> Self {
        self.div_wrapping(divisor)
    }

    /// Divides a magnitude by a power of ten.
    #[inline(always)]
    fn shifted_down(self, exponent: u16) -> Option<Self> {
        Some(if exponent == 0 { self } else { self.quotient(Self::power_of_ten(exponent)?) })
    }

    /// Negates the value if `other` is negative, without a branch.
    #[inline(always)]
    fn times_sign_of(self, other: Self) -> Self {
        let sign = other >> Self::SIGN_BIT;
        (self ^ sign).sub_wrapping(sign)
    }

    #[inline(always)]
    fn magnitude(self) -> Option<Self> {
        let magnitude = self.times_sign_of(self);
        (magnitude >= Self::ZERO).then_some(magnitude)
    }
}

impl Width for i64 {
    type Result = i128;

    #[inline(always)]
    fn power_of_ten(exponent: u16) -> Option<i64> {
        POWERS.get(usize::from(exponent)).map(|power| *power as i64)
    }

    #[inline(always)]
    fn bits_count(self) -> u32 {
        i64::BITS - self.leading_zeros()
    }

    #[inline(always)]
    fn plus(self, other: i64) -> Option<i64> {
        self.checked_add(other)
    }

    #[inline(always)]
    fn times(self, other: i64) -> Option<i128> {
        Some(i128::from(self) * i128::from(other))
    }

    /// Division by a constant compiles to a multiplication.
    #[inline(always)]
    fn shifted_down(self, exponent: u16) -> Option<i64> {
        let magnitude = self as u64;
        let shifted = match exponent {
            0 => magnitude,
            1 => magnitude / 10,
            2 => magnitude / 100,
            3 => magnitude / 1_000,
            4 => magnitude / 10_000,
            _ => magnitude / *POWERS.get(usize::from(exponent))?,
        };
        Some(shifted as i64)
    }
}

/// Unsigned multiplication and division are quicker than signed ones.
impl Width for i128 {
    type Result = i128;

    #[inline(always)]
    fn power_of_ten(exponent: u16) -> Option<i128> {
        // The mask tells the compiler that the power is not negative.
        WIDE_POWERS.get(usize::from(exponent)).map(|power| *power & i128::MAX)
    }

    #[inline(always)]
    fn bits_count(self) -> u32 {
        i128::BITS - self.leading_zeros()
    }

    #[inline(always)]
    fn plus(self, other: i128) -> Option<i128> {
        self.checked_add(other)
    }

    #[inline(always)]
    fn times(self, other: i128) -> Option<i128> {
        let magnitude = self.unsigned_abs().checked_mul(other.unsigned_abs())?;
        Some(i128::try_from(magnitude).ok()?.times_sign_of(self ^ other))
    }

    #[inline(always)]
    fn quotient(self, divisor: i128) -> i128 {
        (self as u128 / divisor as u128) as i128
    }

    /// Single words need no call of the runtime library.
    #[inline(always)]
    fn shifted_down(self, exponent: u16) -> Option<i128> {
        let unit = i128::power_of_ten(exponent)?;
        Some(if (self | unit) >> 64 == 0 { i128::from(self as u64 / unit as u64) } else { self.quotient(unit) })
    }
}

/// No result is `i256::MIN`, which cannot be written to a column.
impl Width for i256 {
    type Result = i256;

    #[inline]
    fn power_of_ten(exponent: u16) -> Option<i256> {
        LONG_POWERS.get(usize::from(exponent)).copied()
    }

    #[inline]
    fn bits_count(self) -> u32 {
        256 - self.leading_zeros()
    }

    #[inline]
    fn plus(self, other: i256) -> Option<i256> {
        self.checked_add(other).filter(|sum| *sum != i256::MIN)
    }

    #[inline]
    fn times(self, other: i256) -> Option<i256> {
        let product = if other == i256::ONE { self } else { self.checked_mul(other)? };
        (product != i256::MIN).then_some(product)
    }
}
