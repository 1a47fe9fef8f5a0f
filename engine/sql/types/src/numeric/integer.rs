//! The digits of a `numeric` as one signed integer: `i128` where they fit, a big integer beyond.

use arrow::datatypes::i256;
use num_bigint::{BigInt, Sign};
use proto::budget::allowance::checkpoint;
use std::cell::RefCell;
use std::cmp::Ordering;

/// `Small` whenever the value fits, so that equal integers have equal forms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Integer {
    Small(i128),
    Large(BigInt),
}

impl Default for Integer {
    fn default() -> Integer {
        Integer::ZERO
    }
}

pub(super) const POWERS: [i128; 39] = {
    let mut powers = [1; 39];
    let mut at = 1;
    while at < 39 {
        powers[at] = powers[at - 1] * 10;
        at += 1;
    }
    powers
};

/// `10^exponent`.
pub fn power_of_ten(exponent: u32) -> Integer {
    match POWERS.get(exponent as usize) {
        Some(power) => Integer::Small(*power),
        None => Integer::Large(large_power(exponent)),
    }
}

/// A power can take milliseconds, and neighboring values mostly need the same one.
fn large_power(exponent: u32) -> BigInt {
    thread_local! {
        static LAST: RefCell<(u32, BigInt)> = RefCell::new((0, BigInt::from(1)));
    }
    checkpoint();
    LAST.with_borrow_mut(|last| {
        if last.0 != exponent {
            *last = (exponent, BigInt::from(10).pow(exponent));
        }
        last.1.clone()
    })
}

impl Integer {
    pub const ZERO: Integer = Integer::Small(0);
    pub const ONE: Integer = Integer::Small(1);

    pub(super) fn from_i256(value: i256) -> Integer {
        match value.to_i128() {
            Some(small) => Integer::Small(small),
            None => Integer::Large(BigInt::from_signed_bytes_le(&value.to_le_bytes())),
        }
    }

    pub fn to_big(&self) -> BigInt {
        match self {
            Integer::Small(value) => BigInt::from(*value),
            Integer::Large(value) => value.clone(),
        }
    }

    pub fn signum(&self) -> i32 {
        match self {
            Integer::Small(value) => value.signum() as i32,
            Integer::Large(value) if value.sign() == Sign::Minus => -1,
            Integer::Large(_) => 1,
        }
    }

    pub fn is_zero(&self) -> bool {
        *self == Integer::ZERO
    }

    pub fn negated(&self) -> Integer {
        match self {
            Integer::Small(value) if *value != i128::MIN => Integer::Small(-value),
            value => Integer::from(-value.to_big()),
        }
    }

    pub fn abs(&self) -> Integer {
        if self.signum() < 0 { self.negated() } else { self.clone() }
    }

    #[inline(always)]
    fn combined(
        &self,
        other: &Integer,
        small: fn(i128, i128) -> Option<i128>,
        large: fn(BigInt, BigInt) -> BigInt,
    ) -> Integer {
        if let (Integer::Small(a), Integer::Small(b)) = (self, other)
            && let Some(value) = small(*a, *b)
        {
            return Integer::Small(value);
        }
        Integer::from(large(self.to_big(), other.to_big()))
    }

    pub fn plus(&self, other: &Integer) -> Integer {
        self.combined(other, i128::checked_add, |a, b| a + b)
    }

    pub fn minus(&self, other: &Integer) -> Integer {
        self.combined(other, i128::checked_sub, |a, b| a - b)
    }

    pub fn times(&self, other: &Integer) -> Integer {
        self.combined(other, i128::checked_mul, |a, b| a * b)
    }

    /// Cut off towards zero.
    ///
    /// # Panics
    /// When `other` is zero.
    pub fn quotient(&self, other: &Integer) -> Integer {
        self.combined(other, i128::checked_div, |a, b| a / b)
    }

    /// With the sign of `self`.
    ///
    /// # Panics
    /// When `other` is zero.
    pub fn remainder(&self, other: &Integer) -> Integer {
        self.combined(other, i128::checked_rem, |a, b| a % b)
    }

    /// Half away from zero.
    ///
    /// # Panics
    /// When `other` is zero.
    pub fn rounded_quotient(&self, other: &Integer) -> Integer {
        let (quotient, rest) = (self.quotient(other), self.remainder(other));
        let twice = rest.abs().times(&Integer::Small(2));
        if twice.compare(&other.abs()) == Ordering::Less {
            return quotient;
        }
        quotient.plus(&Integer::Small(i128::from(self.signum() * other.signum())))
    }

    pub fn scaled_up(&self, digits: u32) -> Integer {
        if digits == 0 || self.is_zero() { self.clone() } else { self.times(&power_of_ten(digits)) }
    }

    /// Without zeros at the end, at most `zeros_max` of them, and how many they were. The value is not zero.
    pub fn without_zeros(&self, zeros_max: u32) -> (Integer, u32) {
        let (mut digits, mut zeros) = (self.clone(), 0);
        // Long runs first; machine words where they do, which divide much faster.
        for step in [64, 32, 16, 8, 4, 2, 1] {
            while zeros + step <= zeros_max {
                let shorter = match &digits {
                    Integer::Small(value) => match (i64::try_from(*value), POWERS.get(step as usize)) {
                        (Ok(value), Some(power)) => match i64::try_from(*power) {
                            Ok(power) if value % power == 0 => Integer::Small((value / power).into()),
                            _ => break,
                        },
                        (_, Some(power)) if value % power == 0 => Integer::Small(value / power),
                        _ => break,
                    },
                    Integer::Large(value) => {
                        let power = power_of_ten(step).to_big();
                        if value % &power != BigInt::ZERO {
                            break;
                        }
                        Integer::from(value / power)
                    }
                };
                (digits, zeros) = (shorter, zeros + step);
            }
        }
        (digits, zeros)
    }

    pub fn compare(&self, other: &Integer) -> Ordering {
        match (self, other) {
            (Integer::Small(a), Integer::Small(b)) => a.cmp(b),
            (Integer::Large(a), Integer::Large(b)) => a.cmp(b),
            (Integer::Small(_), large) => 0.cmp(&large.signum()),
            (large, Integer::Small(_)) => large.signum().cmp(&0),
        }
    }

    /// Decimal digits without the sign; 1 for zero.
    pub fn digits_count(&self) -> u32 {
        match self {
            Integer::Small(value) => value.unsigned_abs().checked_ilog10().unwrap_or(0) + 1,
            Integer::Large(_) => self.digits().len() as u32,
        }
    }

    /// The digits without the sign.
    pub fn digits(&self) -> String {
        match self {
            Integer::Small(value) => value.unsigned_abs().to_string(),
            Integer::Large(value) => {
                checkpoint();
                value.magnitude().to_string()
            }
        }
    }

    pub fn to_i128(&self) -> Option<i128> {
        match self {
            Integer::Small(value) => Some(*value),
            Integer::Large(_) => None,
        }
    }

    /// Reads ASCII digits.
    ///
    /// # Panics
    /// When there is anything else.
    pub fn from_digits(digits: &[u8]) -> Integer {
        if digits.len() <= 38 {
            return Integer::Small(digits.iter().fold(0, |value, digit| value * 10 + i128::from(digit - b'0')));
        }
        Integer::from(BigInt::parse_bytes(digits, 10).expect("the caller has seen that these are digits"))
    }
}

impl From<BigInt> for Integer {
    fn from(value: BigInt) -> Integer {
        match i128::try_from(&value) {
            Ok(small) => Integer::Small(small),
            Err(_) => Integer::Large(value),
        }
    }
}

impl From<i128> for Integer {
    fn from(value: i128) -> Integer {
        Integer::Small(value)
    }
}
