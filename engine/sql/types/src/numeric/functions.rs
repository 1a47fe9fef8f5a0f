//! Roots, logarithms, exponentials and powers with as many digits as PostgreSQL gives.
//!
//! Logarithms and exponentials are computed in binary fixed point: `Fixed` is an integer and the bits behind its point.
//! Guard bits cover the error of the series, so that the last digit is rounded from exact ones.

use super::{
    Decimal, Integer, Numeric, RESULT_SCALE_MAX, SIGNIFICANT_DIGITS_MIN, divided, division_by_zero, out_of_range,
    power_of_ten, result_scale,
};
use num_bigint::BigInt;
use proto::{Error, Result, SqlState};

/// As PostgreSQL rounds it, whose estimates decide how many digits a result has.
#[expect(clippy::approx_constant, reason = "the last digits matter")]
const LOG10_E: f64 = 0.434294481903252;
const BITS_PER_DIGIT: f64 = std::f64::consts::LOG2_10;
const GUARD_BITS: u64 = 64;

fn invalid_power(message: &str) -> Error {
    Error::new(SqlState::INVALID_ARGUMENT_FOR_POWER_FUNCTION, message)
}

fn invalid_logarithm(message: &str) -> Error {
    Error::new(SqlState::INVALID_ARGUMENT_FOR_LOGARITHM, message)
}

/// `value * 2^-bits`.
struct Fixed {
    value: BigInt,
    bits: u64,
}

fn bits_of(digits: i32) -> u64 {
    (f64::from(digits.max(1)) * BITS_PER_DIGIT) as u64 + GUARD_BITS
}

impl Fixed {
    fn of(decimal: &Decimal, bits: u64) -> Fixed {
        Fixed { value: (decimal.digits.to_big() << bits) / power_of_ten(decimal.scale).to_big(), bits }
    }

    fn times(&self, other: &Fixed) -> Fixed {
        Fixed { value: (&self.value * &other.value) >> self.bits, bits: self.bits }
    }

    /// Rounded half away from zero.
    fn to_decimal(&self, scale: u32) -> Decimal {
        let digits = Integer::from(&self.value * power_of_ten(scale).to_big());
        let unit = Integer::from(BigInt::from(1) << self.bits);
        Decimal::new(digits.rounded_quotient(&unit), scale)
    }
}

/// `2 * atanh(numerator / denominator)`, for small quotients.
fn double_atanh(numerator: &BigInt, denominator: &BigInt, bits: u64) -> BigInt {
    let quotient = (numerator << bits) / denominator;
    let square: BigInt = (&quotient * &quotient) >> bits;
    let (mut power, mut sum, mut divisor) = (quotient.clone(), quotient, 1);
    loop {
        power = (&power * &square) >> bits;
        divisor += 2;
        let term = &power / divisor;
        // A negative number shifted right ends at -1, not at 0.
        if term == BigInt::ZERO || power == BigInt::from(-1) {
            return sum * 2;
        }
        sum += term;
    }
}

fn ln_two(bits: u64) -> BigInt {
    double_atanh(&BigInt::from(1), &BigInt::from(3), bits)
}

/// The natural logarithm of a positive number, exact to about `bits` bits behind the point.
fn ln_fixed(decimal: &Decimal, bits: u64) -> Fixed {
    let (numerator, denominator) = (decimal.digits.to_big(), power_of_ten(decimal.scale).to_big());
    // numerator / denominator = mantissa * 2^exponent, with a mantissa around one.
    let mut exponent = numerator.bits() as i64 - denominator.bits() as i64;
    let (mut numerator, mut denominator) = match u64::try_from(exponent) {
        Ok(up) => (numerator, denominator << up),
        Err(_) => (numerator << exponent.unsigned_abs(), denominator),
    };
    // From (1/2, 2) to (2/3, 4/3].
    if &numerator * 3 > &denominator * 4 {
        denominator <<= 1;
        exponent += 1;
    } else if &numerator * 3 <= &denominator * 2 {
        numerator <<= 1;
        exponent -= 1;
    }
    let inner = bits + 32;
    let series = double_atanh(&(&numerator - &denominator), &(&numerator + &denominator), inner);
    Fixed { value: (series + ln_two(inner) * exponent) >> 32, bits }
}

/// `e^x`: the argument without whole multiples of ln 2, halved until the series is short, and squared back.
fn exp_fixed(x: &Fixed) -> Fixed {
    const HALVINGS: u64 = 8;
    let bits = x.bits + 2 * HALVINGS + 8;
    let value = &x.value << (bits - x.bits);
    let ln_two = ln_two(bits);
    // Rounded down, so that the rest is not negative.
    let twos = (&value - if value < BigInt::ZERO { &ln_two - 1 } else { BigInt::ZERO }) / &ln_two;
    let rest = Fixed { value: (value - &twos * &ln_two) >> HALVINGS, bits };
    let one = BigInt::from(1) << bits;
    let (mut term, mut sum, mut divisor) = (one.clone(), one, 1);
    while term != BigInt::ZERO {
        term = ((&term * &rest.value) >> bits) / divisor;
        sum += &term;
        divisor += 1;
    }
    let mut power = Fixed { value: sum, bits };
    for _ in 0..HALVINGS {
        power = power.times(&power);
    }
    let twos = i64::try_from(twos).expect("the caller has seen that the exponent is small");
    let shift = x.bits as i64 - bits as i64 + twos;
    let value = if shift >= 0 { power.value << shift.unsigned_abs() } else { power.value >> shift.unsigned_abs() };
    Fixed { value, bits: x.bits }
}

/// `e^x` to `scale` digits, of which about `magnitude` more stand before the point.
fn exp_of(x: impl Fn(u64) -> Fixed, magnitude: f64, scale: u32) -> Decimal {
    // The error of x is multiplied by the result: its digits before the point are wanted of x, too.
    let bits = bits_of(scale as i32 + magnitude.max(0.0) as i32 + 8);
    exp_fixed(&x(bits)).to_decimal(scale)
}

/// About the power of ten of `ln(value)`.
fn ln_magnitude(value: &Decimal) -> i32 {
    let one = Decimal::new(Integer::ONE, 0);
    let tenth = Decimal::new(Integer::ONE, 1);
    let (left, right, scale) = value.aligned(&one);
    let distance = Decimal::new(left.minus(&right), scale);
    let near = Decimal::new(distance.digits.abs(), scale);
    if near.compare(&tenth).is_le() {
        return distance.magnitude();
    }
    // The first two groups of digits, as a float.
    let (place, group) = value.first_group();
    let second = Decimal::new(value.digits.abs(), value.scale);
    let places = (place - 1) * 4;
    let whole = match u32::try_from(second.scale as i32 + places) {
        Ok(down) => second.digits.quotient(&power_of_ten(down)),
        Err(_) => second.digits.scaled_up((second.scale as i32 + places).unsigned_abs()),
    };
    let digits = whole.to_i128().unwrap_or(group * 10_000) as f64;
    let ln = digits.ln() + f64::from(places) * std::f64::consts::LN_10;
    ln.abs().log10() as i32
}

impl Decimal {
    /// The square root of what is not negative.
    pub(super) fn root(&self, scale: u32) -> Decimal {
        // One digit more, to round by.
        let shift = 2 * (scale as i32 + 1) - self.scale as i32;
        let square = match u32::try_from(shift) {
            Ok(up) => self.digits.scaled_up(up),
            Err(_) => self.digits.quotient(&power_of_ten(shift.unsigned_abs())),
        };
        let root = match square {
            Integer::Small(small @ 0..) => Integer::Small(small.isqrt()),
            large => Integer::from(large.to_big().sqrt()),
        };
        Decimal::new(root, scale + 1).with_scale(scale)
    }
}

impl Numeric {
    /// # Errors
    /// 2201F for a negative number.
    pub fn sqrt(&self) -> Result<Numeric> {
        let decimal = match self {
            _ if self.signum() < 0 => return Err(invalid_power("cannot take square root of a negative number")),
            Numeric::Finite(decimal) => decimal,
            other => return Ok(other.clone()),
        };
        let (place, _) = decimal.first_group();
        let scale = result_scale(SIGNIFICANT_DIGITS_MIN - (place * 2 + 1), &[decimal]);
        decimal.root(scale).checked()
    }

    /// # Errors
    /// 2201E for zero and negative numbers.
    pub fn ln(&self) -> Result<Numeric> {
        let Some(decimal) = self.logarithm_argument()? else { return Ok(self.clone()) };
        let scale = result_scale(SIGNIFICANT_DIGITS_MIN - ln_magnitude(decimal), &[decimal]);
        ln_fixed(decimal, bits_of(scale as i32 + 8)).to_decimal(scale).checked()
    }

    /// `None`: NaN or infinity, which is its own logarithm.
    fn logarithm_argument(&self) -> Result<Option<&Decimal>> {
        match self {
            _ if self.signum() < 0 => Err(invalid_logarithm("cannot take logarithm of a negative number")),
            Numeric::Finite(decimal) if decimal.digits.is_zero() => {
                Err(invalid_logarithm("cannot take logarithm of zero"))
            }
            Numeric::Finite(decimal) => Ok(Some(decimal)),
            _ => Ok(None),
        }
    }

    /// The logarithm to `base`.
    ///
    /// # Errors
    /// 2201E for zero and negative numbers, 22012 for the base 1.
    pub fn log(&self, base: &Numeric) -> Result<Numeric> {
        if matches!((self, base), (Numeric::NaN, _) | (_, Numeric::NaN)) {
            return Ok(Numeric::NaN);
        }
        let (base, decimal) = match (base.logarithm_argument()?, self.logarithm_argument()?) {
            (Some(base), Some(decimal)) => (base, decimal),
            (None, None) => return Ok(Numeric::NaN),
            (None, _) => return Ok(Numeric::ZERO),
            (_, None) => return Ok(Numeric::Infinity),
        };
        let magnitude = ln_magnitude(decimal) - ln_magnitude(base);
        let scale = result_scale(SIGNIFICANT_DIGITS_MIN - magnitude, &[base, decimal]);
        // Both logarithms may be small: their first digits must be there for the quotient.
        let bits = bits_of(scale as i32 + 16 + 2 * ln_magnitude(base).abs() + ln_magnitude(decimal).abs());
        let (numerator, denominator) = (ln_fixed(decimal, bits).value, ln_fixed(base, bits).value);
        if denominator == BigInt::ZERO {
            return Err(division_by_zero());
        }
        let quotient = Fixed { value: (numerator << bits) / denominator, bits };
        quotient.to_decimal(scale).checked()
    }

    /// # Errors
    /// 22003 when the result is too large.
    pub fn exp(&self) -> Result<Numeric> {
        let decimal = match self {
            Numeric::NegativeInfinity => return Ok(Numeric::ZERO),
            Numeric::Finite(decimal) => decimal,
            other => return Ok(other.clone()),
        };
        let value = self.to_f64().unwrap_or(if decimal.magnitude() > 0 { f64::MAX } else { 0.0 });
        let value = if decimal.digits.signum() < 0 { -value.abs() } else { value };
        // Far beyond the digits that a value can have.
        if value >= 6_000.0 {
            return Err(out_of_range());
        }
        let magnitude = (value * LOG10_E).max(f64::from(-2 * RESULT_SCALE_MAX));
        let scale = result_scale(SIGNIFICANT_DIGITS_MIN - magnitude as i32, &[decimal]);
        if value <= -6_000.0 {
            return Ok(Numeric::Finite(Decimal::new(Integer::ZERO, scale)));
        }
        exp_of(|bits| Fixed::of(decimal, bits), magnitude, scale).checked()
    }

    /// # Errors
    /// 2201F for zero to a negative power and a negative number to a broken one, 22003 when the result is too large.
    pub fn power(&self, exponent: &Numeric) -> Result<Numeric> {
        let (base, exponent) = match (self, exponent) {
            (Numeric::Finite(base), Numeric::Finite(exponent)) => (base, exponent),
            _ => return self.infinite_power(exponent),
        };
        if base.digits.is_zero() && exponent.digits.signum() < 0 {
            return Err(invalid_power("zero raised to a negative power is undefined"));
        }
        let whole = exponent.with_scale(0);
        let is_whole = whole.compare(exponent).is_eq();
        if is_whole && let Some(exponent) = whole.digits.to_i128().and_then(|value| i32::try_from(value).ok()) {
            return whole_power(base, exponent);
        }
        if base.digits.is_zero() {
            return Ok(Numeric::Finite(Decimal::new(Integer::ZERO, SIGNIFICANT_DIGITS_MIN.unsigned_abs())));
        }
        let negative = base.digits.signum() < 0;
        if negative && !is_whole {
            return Err(invalid_power("a negative number raised to a non-integer power yields a complex result"));
        }
        let odd = !whole.digits.remainder(&Integer::Small(2)).is_zero();
        let magnitude = Decimal::new(base.digits.abs(), base.scale);
        let estimate_scale = result_scale(8 - ln_magnitude(&magnitude), &[]);
        let estimate = ln_fixed(&magnitude, bits_of(estimate_scale as i32 + 8)).to_decimal(estimate_scale);
        let estimate = Decimal::new(estimate.digits.times(&exponent.digits), estimate.scale + exponent.scale);
        let estimate = estimate.with_scale(estimate_scale);
        let estimate = Numeric::Finite(estimate).to_f64().unwrap_or(f64::MAX);
        if estimate.abs() > f64::from(RESULT_SCALE_MAX) * 6.02 {
            return match estimate > 0.0 {
                true => Err(out_of_range()),
                false => Ok(Numeric::Finite(Decimal::new(Integer::ZERO, RESULT_SCALE_MAX.unsigned_abs()))),
            };
        }
        let scale = result_scale(SIGNIFICANT_DIGITS_MIN - (estimate * LOG10_E) as i32, &[base, exponent]);
        let exponent_digits = exponent.magnitude().max(0) + 2;
        let product = |bits: u64| {
            let inner = bits + bits_of(exponent_digits);
            let logarithm = ln_fixed(&magnitude, inner).times(&Fixed::of(exponent, inner));
            Fixed { value: logarithm.value >> (inner - bits), bits }
        };
        let power = exp_of(product, estimate * LOG10_E, scale);
        let digits = if negative && odd { power.digits.negated() } else { power.digits };
        Decimal::new(digits, scale).checked()
    }

    /// As IEEE 754 defines it for floats.
    fn infinite_power(&self, exponent: &Numeric) -> Result<Numeric> {
        let one = Numeric::from_integer(1);
        if *self == one || matches!(exponent, Numeric::Finite(exponent) if exponent.digits.is_zero()) {
            return Ok(one);
        }
        if matches!((self, exponent), (Numeric::NaN, _) | (_, Numeric::NaN)) {
            return Ok(Numeric::NaN);
        }
        let growing = exponent.signum() > 0;
        if self.signum() == 0 && !growing {
            return Err(invalid_power("zero raised to a negative power is undefined"));
        }
        let Numeric::Finite(finite) = exponent else {
            return Ok(match self.abs().cmp(&one) {
                std::cmp::Ordering::Equal => one,
                order if order.is_gt() == growing => Numeric::Infinity,
                _ => Numeric::ZERO,
            });
        };
        let whole = finite.with_scale(0);
        if *self == Numeric::NegativeInfinity && !whole.compare(finite).is_eq() {
            return Err(invalid_power("a negative number raised to a non-integer power yields a complex result"));
        }
        let odd = !whole.digits.remainder(&Integer::Small(2)).is_zero();
        Ok(match growing {
            true => Numeric::infinity(*self == Numeric::NegativeInfinity && odd),
            false => Numeric::ZERO,
        })
    }
}

/// Digits that an exact power is computed with; larger ones go through the logarithm.
const EXACT_DIGITS_MAX: f64 = 20_000.0;

fn whole_power(base: &Decimal, exponent: i32) -> Result<Numeric> {
    let scale = result_scale(SIGNIFICANT_DIGITS_MIN, &[base]);
    if exponent == 0 || base.digits.is_zero() {
        let digits = if exponent == 0 { Integer::ONE } else { Integer::ZERO };
        return Ok(Numeric::Finite(Decimal::new(digits, 0).with_scale(scale)));
    }
    let base = match Numeric::Finite(base.clone()).trimmed() {
        Numeric::Finite(base) => base,
        _ => base.clone(),
    };
    let magnitude = Decimal::new(base.digits.abs(), base.scale);
    let negative = base.digits.signum() < 0 && exponent % 2 != 0;
    let times = exponent.unsigned_abs();
    let power = if f64::from(times) * f64::from(magnitude.digits.digits_count()) <= EXACT_DIGITS_MAX {
        let power = Decimal::new(Integer::from(magnitude.digits.to_big().pow(times)), magnitude.scale * times);
        match exponent > 0 {
            true => power.with_scale(scale),
            false => divided(&Decimal::new(Integer::ONE, 0), &power, scale),
        }
    } else {
        let estimate = ln_fixed(&magnitude, bits_of(24)).value * exponent;
        let estimate = Numeric::Finite(Fixed { value: estimate, bits: bits_of(24) }.to_decimal(8)).to_f64()? * LOG10_E;
        if estimate > f64::from(super::WHOLE_DIGITS_MAX) {
            return Err(out_of_range());
        }
        if estimate < -f64::from(RESULT_SCALE_MAX + 1) {
            return Ok(Numeric::Finite(Decimal::new(Integer::ZERO, scale)));
        }
        power_by_squares(&magnitude, exponent, bits_of(estimate.max(0.0) as i32 + scale as i32 + 16), scale)
    };
    Decimal::new(if negative { power.digits.negated() } else { power.digits }, scale).checked()
}

/// `base^exponent` with `bits` leading bits kept on the way.
fn power_by_squares(base: &Decimal, exponent: i32, bits: u64, scale: u32) -> Decimal {
    /// `mantissa * 2^exponent`.
    struct Float(BigInt, i64);
    let times = |a: &Float, b: &Float| {
        let product = &a.0 * &b.0;
        let surplus = product.bits().saturating_sub(bits);
        Float(product >> surplus, a.1 + b.1 + surplus as i64)
    };
    let (digits, unit) = (base.digits.to_big(), power_of_ten(base.scale).to_big());
    let up = bits + unit.bits();
    let (mut square, mut power) = (Float((digits << up) / unit, -(up as i64)), Float(BigInt::from(1), 0));
    let mut left = exponent.unsigned_abs();
    while left > 0 {
        if left % 2 == 1 {
            power = times(&power, &square);
        }
        left /= 2;
        if left > 0 {
            square = times(&square, &square);
        }
    }
    let Float(mantissa, place) = power;
    let shifted = |value: BigInt, place: i64| value << place.max(0).unsigned_abs();
    let unit = power_of_ten(scale).to_big();
    let (numerator, denominator) = match exponent > 0 {
        true => (shifted(mantissa * unit, place), shifted(BigInt::from(1), -place)),
        false => (shifted(unit, -place), shifted(mantissa, place)),
    };
    Decimal::new(Integer::from(numerator).rounded_quotient(&Integer::from(denominator)), scale)
}
