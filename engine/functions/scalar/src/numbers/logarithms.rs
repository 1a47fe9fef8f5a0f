//! Logarithms of numerics in binary fixed point, without allocations. Each gives the digits and the scale that `Numeric` gives, or `None`.

use arrow::datatypes::i256;
use numeric_bytes::LONG_POWERS;
use types::numeric::{Long, LongScaled, SIGNIFICANT_DIGITS_MIN};

/// The bits after the point. The last `UNSURE_BITS` of a logarithm may be wrong.
const BITS: u8 = 112;
const UNSURE_BITS: u8 = 12;
const LN_2: i128 = 0xb172_17f7_d1cf_79ab_c9e3_b398_03f2;
const LOG10_E: i128 = 0x6f2d_ec54_9b94_38ca_9aad_d557_d699;

pub(super) fn ln(value: Long) -> Option<LongScaled> {
    let (logarithm, scale) = natural(value)?;
    rounded(logarithm, scale)
}

pub(super) fn log10(value: Long) -> Option<LongScaled> {
    let (logarithm, scale) = natural(value)?;
    rounded(product(logarithm, LOG10_E), scale)
}

/// The logarithm, and the scale that PostgreSQL gives it.
fn natural(value: Long) -> Option<(i128, u16)> {
    value.digits.to_i128().filter(|digits| *digits > 0 && value.scale <= 24)?;
    let float = value.nearest_float()?;
    // The scale follows from an estimate of the result, so values near its steps are left out.
    let magnitude = match float.ln().abs() {
        0.11..9.99 => 0,
        10.01..99.0 => 1,
        _ => return None,
    };
    let (twos, unit) = (float.log2().round() as i8, LONG_POWERS[usize::from(value.scale)]);
    let (above, below) = (value.digits << twos.min(0).unsigned_abs(), unit << twos.max(0).unsigned_abs());
    // ln(above / below) = 2 atanh(ratio), and the ratio is below 0.18.
    let ratio = (above.wrapping_sub(below) << BITS).wrapping_div(above.wrapping_add(below)).as_i128();
    let (square, mut power, mut sum, mut divisor) = (product(ratio, ratio), ratio.abs(), 0, 1);
    while power > 0 {
        (sum, power, divisor) = (sum + power / divisor, product(power, square), divisor + 2);
    }
    let scale = value.scale.max((SIGNIFICANT_DIGITS_MIN - magnitude) as u16);
    Some((2 * sum * ratio.signum() + LN_2 * i128::from(twos), scale))
}

fn product(left: i128, right: i128) -> i128 {
    (i256::from_i128(left).wrapping_mul(i256::from_i128(right)) >> BITS).as_i128()
}

/// `None` if the unsure bits decide the last digit.
fn rounded(fixed: i128, scale: u16) -> Option<LongScaled> {
    let doubled_unit = 2 * LONG_POWERS[usize::from(scale)].as_i128();
    let [low, high] = [-1_i128, 1].map(|side| (product(fixed + (side << UNSURE_BITS), doubled_unit) + 1) >> 1);
    (low == high).then_some((i256::from_i128(low), scale))
}
