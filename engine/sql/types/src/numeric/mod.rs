//! PostgreSQL's `numeric` as a value: decimal digits and the number of them that is shown after the point, or NaN or an
//! infinity. `1.5` and `1.50` are equal and print differently.
//!
//! `column` has the Arrow forms of such values. `integer` holds the digits; here are sums, products, quotients and rounding;
//! `functions` has roots, logarithms and powers, `moments` sums and variances, `text` the text and binary forms and floats,
//! `key` the bytes that columns hold. `fixed` computes the same results faster in an integer of some `width`, and `word` has
//! the conversions of the narrowest.
//!
//! How many digits a result has follows PostgreSQL 15: a quotient has 16 significant digits or
//! more, counted in groups of four.
//!
//! Invariants
//! - At most 131,072 digits before the point and 16,383 after it; operations that leave this range fail with 22003.

mod column;
mod fixed;
mod functions;
mod integer;
mod key;
mod moments;
mod text;
mod width;
mod word;

#[cfg(test)]
mod laws;
#[cfg(test)]
mod tests;

pub use column::{
    FREE, LongScaled, Numbers, NumericBuilder, as_decimal, computed, computed_long, limited, to_decimals, to_doubles,
    to_free,
};
pub use fixed::{Fixed, Long, Rounding, Scaled, Word};
pub use integer::Integer;
pub use moments::{Moments, Spread};

use super::PgType;
use super::decimal::overflow;
use arrow::datatypes::i256;
use integer::power_of_ten;
use proto::{Error, Result, SqlState};
use std::cmp::Ordering;
use std::ops::RangeInclusive;

/// Digits before the point that a value may have.
const WHOLE_DIGITS_MAX: u32 = 131_072;
/// Digits after the point that a value may have.
const SCALE_MAX: u32 = 16_383;
/// Significant digits that quotients and functions give at least.
pub const SIGNIFICANT_DIGITS_MIN: i32 = 16;
/// Digits after the point that quotients and functions give at most.
const RESULT_SCALE_MAX: i32 = 1_000;
/// The digits `round` and `trunc` can be asked for.
const ROUND_SCALES: RangeInclusive<i32> = -131_073..=16_383;

#[derive(Debug, Clone)]
pub enum Numeric {
    NegativeInfinity,
    Finite(Decimal),
    Infinity,
    NaN,
}

/// `digits * 10^-scale`.
#[derive(Debug, Clone)]
pub struct Decimal {
    pub digits: Integer,
    pub scale: u32,
}

pub fn out_of_range() -> Error {
    Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format")
}

fn division_by_zero() -> Error {
    Error::new(SqlState::DIVISION_BY_ZERO, "division by zero")
}

impl Decimal {
    fn new(digits: Integer, scale: u32) -> Decimal {
        Decimal { digits, scale }
    }

    /// Rounded half away from zero, or with zeros added.
    fn with_scale(&self, scale: u32) -> Decimal {
        let digits = match scale.checked_sub(self.scale) {
            Some(more) => self.digits.scaled_up(more),
            None => self.digits.rounded_quotient(&power_of_ten(self.scale - scale)),
        };
        Decimal { digits, scale }
    }

    /// Both values' digits at the larger scale, and that scale.
    fn aligned(&self, other: &Decimal) -> (Integer, Integer, u32) {
        let scale = self.scale.max(other.scale);
        (self.digits.scaled_up(scale - self.scale), other.digits.scaled_up(scale - other.scale), scale)
    }

    fn compare(&self, other: &Decimal) -> Ordering {
        if self.scale == other.scale || self.digits.signum() != other.digits.signum() {
            return self.digits.compare(&other.digits);
        }
        let (left, right, _) = self.aligned(other);
        left.compare(&right)
    }

    /// The power of ten of the first digit; 0 for zero.
    fn magnitude(&self) -> i32 {
        if self.digits.is_zero() { 0 } else { self.digits.digits_count() as i32 - 1 - self.scale as i32 }
    }

    /// Groups of four digits, counted from the point as PostgreSQL keeps them: the first one's place and value. Both 0 for
    /// zero.
    fn first_group(&self) -> (i32, i128) {
        if self.digits.is_zero() {
            return (0, 0);
        }
        let place = self.magnitude().div_euclid(4);
        let shift = self.scale as i32 + 4 * place;
        let digits = self.digits.abs();
        let group = match u32::try_from(shift) {
            Ok(down) => digits.quotient(&power_of_ten(down)),
            Err(_) => digits.scaled_up(shift.unsigned_abs()),
        };
        (place, group.to_i128().expect("a group has at most four digits"))
    }

    fn checked(self) -> Result<Numeric> {
        let is_large = matches!(self.digits, Integer::Large(_));
        if self.scale > SCALE_MAX || (is_large && self.magnitude() >= WHOLE_DIGITS_MAX as i32) {
            return Err(out_of_range());
        }
        Ok(Numeric::Finite(self))
    }

    /// Rounded half away from zero to a place that may lie before the point.
    fn rounded(&self, digits: i32) -> Decimal {
        match u32::try_from(digits) {
            Ok(scale) => self.with_scale(scale),
            Err(_) => {
                let place = digits.unsigned_abs();
                let whole = self.digits.rounded_quotient(&power_of_ten(self.scale + place));
                Decimal::new(whole.scaled_up(place), 0)
            }
        }
    }

    fn truncated(&self, digits: i32) -> Decimal {
        let place = digits.min(0).unsigned_abs();
        let scale = digits.max(0).unsigned_abs();
        match (scale + place).checked_sub(self.scale) {
            Some(more) if place == 0 => Decimal::new(self.digits.scaled_up(more), scale),
            _ => {
                let cut = self.scale + place - scale;
                Decimal::new(self.digits.quotient(&power_of_ten(cut)).scaled_up(place), scale)
            }
        }
    }
}

fn quotient_scale(left: &Decimal, right: &Decimal) -> u32 {
    let ((left_place, left_group), (right_place, right_group)) = (left.first_group(), right.first_group());
    scale_from_groups(left_place - right_place, left_group > right_group, left.scale.max(right.scale))
}

/// How many digits a quotient gets after the point. The dividend's first group of four digits lies `places_apart` groups before the
/// divisor's, and `is_greater` says whether its value is the greater one. `scale_min` is the larger scale of the two operands.
#[inline(always)]
fn scale_from_groups(places_apart: i32, is_greater: bool, scale_min: u32) -> u32 {
    let place = places_apart - i32::from(!is_greater);
    (SIGNIFICANT_DIGITS_MIN - place * 4).max(scale_min as i32).min(RESULT_SCALE_MAX) as u32
}

/// `wanted`, but no less than the operands have.
fn result_scale(wanted: i32, operands: &[&Decimal]) -> u32 {
    let least = operands.iter().map(|operand| operand.scale as i32).max().unwrap_or(0);
    wanted.max(least).clamp(0, RESULT_SCALE_MAX).unsigned_abs()
}

fn divided(left: &Decimal, right: &Decimal, scale: u32) -> Decimal {
    let shift = scale as i32 + right.scale as i32 - left.scale as i32;
    let digits = match u32::try_from(shift) {
        Ok(up) => left.digits.scaled_up(up).rounded_quotient(&right.digits),
        Err(_) => left.digits.rounded_quotient(&right.digits.scaled_up(shift.unsigned_abs())),
    };
    Decimal::new(digits, scale)
}

impl Numeric {
    pub const ZERO: Numeric = Numeric::Finite(Decimal { digits: Integer::ZERO, scale: 0 });

    /// `digits * 10^-scale`; a negative scale adds zeros.
    pub fn new(digits: i128, scale: i8) -> Numeric {
        Numeric::Finite(match u32::try_from(scale) {
            Ok(scale) => Decimal::new(Integer::Small(digits), scale),
            Err(_) => Decimal::new(Integer::Small(digits).scaled_up(scale.unsigned_abs().into()), 0),
        })
    }

    /// As `new`, for wider sums.
    pub fn from_i256(digits: i256, scale: i8) -> Numeric {
        let (down, up) = (scale.max(0).unsigned_abs(), scale.min(0).unsigned_abs());
        Numeric::Finite(Decimal::new(Integer::from_i256(digits).scaled_up(up.into()), down.into()))
    }

    pub fn from_integer(value: impl Into<i128>) -> Numeric {
        Numeric::new(value.into(), 0)
    }

    fn infinity(negative: bool) -> Numeric {
        if negative { Numeric::NegativeInfinity } else { Numeric::Infinity }
    }

    pub fn is_finite(&self) -> bool {
        matches!(self, Numeric::Finite(_))
    }

    /// -1, 0 or 1; 0 for NaN.
    pub fn signum(&self) -> i32 {
        match self {
            Numeric::NegativeInfinity => -1,
            Numeric::Finite(decimal) => decimal.digits.signum(),
            Numeric::Infinity => 1,
            Numeric::NaN => 0,
        }
    }

    /// Digits shown after the point; `None` for what is not finite.
    pub fn scale(&self) -> Option<u32> {
        match self {
            Numeric::Finite(decimal) => Some(decimal.scale),
            _ => None,
        }
    }

    pub fn negated(&self) -> Numeric {
        match self {
            Numeric::NegativeInfinity => Numeric::Infinity,
            Numeric::Finite(decimal) => Numeric::Finite(Decimal::new(decimal.digits.negated(), decimal.scale)),
            Numeric::Infinity => Numeric::NegativeInfinity,
            Numeric::NaN => Numeric::NaN,
        }
    }

    pub fn abs(&self) -> Numeric {
        if self.signum() < 0 { self.negated() } else { self.clone() }
    }

    /// # Errors
    /// 22003, as for all operations below, when the result has too many digits.
    pub fn plus(&self, other: &Numeric) -> Result<Numeric> {
        use Numeric::{Finite, Infinity, NaN, NegativeInfinity};
        match (self, other) {
            (Finite(left), Finite(right)) => {
                let (left, right, scale) = left.aligned(right);
                Decimal::new(left.plus(&right), scale).checked()
            }
            (NaN, _) | (_, NaN) | (Infinity, NegativeInfinity) | (NegativeInfinity, Infinity) => Ok(NaN),
            (Finite(_), infinite) | (infinite, _) => Ok(infinite.clone()),
        }
    }

    /// # Errors
    /// 22003.
    pub fn minus(&self, other: &Numeric) -> Result<Numeric> {
        self.plus(&other.negated())
    }

    /// # Errors
    /// 22003.
    pub fn times(&self, other: &Numeric) -> Result<Numeric> {
        match (self, other) {
            (Numeric::Finite(left), Numeric::Finite(right)) => {
                let product = Decimal::new(left.digits.times(&right.digits), left.scale + right.scale);
                if product.scale > SCALE_MAX { product.with_scale(SCALE_MAX).checked() } else { product.checked() }
            }
            _ => Ok(match self.signum() * other.signum() {
                0 => Numeric::NaN,
                sign => Numeric::infinity(sign < 0),
            }),
        }
    }

    /// # Errors
    /// 22012, 22003.
    pub fn divided_by(&self, other: &Numeric) -> Result<Numeric> {
        match (self, other) {
            (Numeric::NaN, _) | (_, Numeric::NaN) => Ok(Numeric::NaN),
            (_, Numeric::Finite(right)) if right.digits.is_zero() => Err(division_by_zero()),
            (Numeric::Finite(left), Numeric::Finite(right)) => {
                divided(left, right, quotient_scale(left, right)).checked()
            }
            (Numeric::Finite(_), _) => Ok(Numeric::ZERO),
            (_, Numeric::Finite(_)) => Ok(Numeric::infinity(self.signum() * other.signum() < 0)),
            _ => Ok(Numeric::NaN),
        }
    }

    /// The quotient's whole part.
    ///
    /// # Errors
    /// 22012, 22003.
    pub fn whole_quotient(&self, other: &Numeric) -> Result<Numeric> {
        match (self, other) {
            (Numeric::Finite(left), Numeric::Finite(right)) if !right.digits.is_zero() => {
                let (left, right, _) = left.aligned(right);
                Decimal::new(left.quotient(&right), 0).checked()
            }
            _ => self.divided_by(other),
        }
    }

    /// With the sign of `self`.
    ///
    /// # Errors
    /// 22012.
    pub fn modulo(&self, other: &Numeric) -> Result<Numeric> {
        match (self, other) {
            (Numeric::NaN, _) | (_, Numeric::NaN) => Ok(Numeric::NaN),
            (_, Numeric::Finite(right)) if right.digits.is_zero() => Err(division_by_zero()),
            (Numeric::Finite(left), Numeric::Finite(right)) => {
                let (left, right, scale) = left.aligned(right);
                Decimal::new(left.remainder(&right), scale).checked()
            }
            (Numeric::Finite(_), _) => Ok(self.clone()),
            _ => Ok(Numeric::NaN),
        }
    }

    /// Applied to a finite value; others stay as they are.
    fn map(&self, change: impl FnOnce(&Decimal) -> Decimal) -> Result<Numeric> {
        match self {
            Numeric::Finite(decimal) => change(decimal).checked(),
            other => Ok(other.clone()),
        }
    }

    /// Half away from zero, with exactly that many digits after the point; negative ones round before it.
    ///
    /// # Errors
    /// 22003.
    pub fn round(&self, digits: i32) -> Result<Numeric> {
        self.map(|decimal| decimal.rounded(digits.clamp(*ROUND_SCALES.start(), *ROUND_SCALES.end())))
    }

    /// # Errors
    /// 22003.
    pub fn trunc(&self, digits: i32) -> Result<Numeric> {
        self.map(|decimal| decimal.truncated(digits.clamp(*ROUND_SCALES.start(), *ROUND_SCALES.end())))
    }

    /// # Errors
    /// 22003.
    pub fn ceil(&self) -> Result<Numeric> {
        let whole = self.trunc(0)?;
        if *self > whole { whole.plus(&Numeric::from_integer(1)) } else { Ok(whole) }
    }

    /// # Errors
    /// 22003.
    pub fn floor(&self) -> Result<Numeric> {
        let whole = self.trunc(0)?;
        if *self < whole { whole.minus(&Numeric::from_integer(1)) } else { Ok(whole) }
    }

    /// Digits after the point without zeros at the end; `None` for what is not finite.
    pub fn scale_min(&self) -> Option<u32> {
        match self.trimmed() {
            Numeric::Finite(decimal) => Some(decimal.scale),
            _ => None,
        }
    }

    /// The same value without zeros at the end of its fraction.
    #[must_use]
    pub fn trimmed(&self) -> Numeric {
        let Numeric::Finite(decimal) = self else { return self.clone() };
        if decimal.digits.is_zero() {
            return Numeric::ZERO;
        }
        let (digits, zeros) = decimal.digits.without_zeros(decimal.scale);
        Numeric::Finite(Decimal::new(digits, decimal.scale - zeros))
    }

    /// As a column of this type holds it.
    ///
    /// # Errors
    /// 22003 when there is no room.
    pub fn within(self, ty: &PgType) -> Result<Numeric> {
        match ty {
            PgType::Numeric(Some((precision, scale))) => self.limited(*precision, *scale),
            _ => Ok(self),
        }
    }

    /// As `numeric(precision, scale)` holds it.
    ///
    /// # Errors
    /// 22003 when there is no room.
    pub fn limited(&self, precision: u16, scale: i16) -> Result<Numeric> {
        match self {
            Numeric::NaN => Ok(Numeric::NaN),
            Numeric::Finite(decimal) => {
                let rounded = decimal.rounded(scale.into());
                let room = i32::from(precision) - i32::from(scale);
                if !rounded.digits.is_zero() && rounded.magnitude() >= room {
                    return Err(overflow(precision, scale, false));
                }
                Ok(Numeric::Finite(rounded))
            }
            _ => Err(overflow(precision, scale, true)),
        }
    }

    /// Rounded half away from zero; `None` for what does not fit or is not finite.
    pub fn to_i128(&self) -> Option<i128> {
        match self {
            Numeric::Finite(decimal) => decimal.with_scale(0).digits.to_i128(),
            _ => None,
        }
    }

    /// The integer `n` for which this is `n * 10^-scale`, rounded half away from zero.
    pub fn to_scaled(&self, scale: i8) -> Option<i128> {
        let Numeric::Finite(decimal) = self else { return None };
        match u32::try_from(scale) {
            Ok(scale) => decimal.with_scale(scale).digits.to_i128(),
            Err(_) => {
                let unit = power_of_ten(decimal.scale + u32::from(scale.unsigned_abs()));
                decimal.digits.rounded_quotient(&unit).to_i128()
            }
        }
    }
}

/// PostgreSQL's order: infinities around the numbers, NaN above all and equal to itself.
impl Ord for Numeric {
    fn cmp(&self, other: &Numeric) -> Ordering {
        let class = |value: &Numeric| match value {
            Numeric::NegativeInfinity => 0,
            Numeric::Finite(_) => 1,
            Numeric::Infinity => 2,
            Numeric::NaN => 3,
        };
        match (self, other) {
            (Numeric::Finite(left), Numeric::Finite(right)) => left.compare(right),
            _ => class(self).cmp(&class(other)),
        }
    }
}

impl PartialOrd for Numeric {
    fn partial_cmp(&self, other: &Numeric) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Numeric {
    fn eq(&self, other: &Numeric) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Numeric {}
