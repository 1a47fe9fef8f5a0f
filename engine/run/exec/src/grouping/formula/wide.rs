//! Digits in 128 bits, with a scale for each row. A quotient has about 20 digits, and a scale that depends on its value.
//!
//! Each operation gives exactly the digits and the scales that `Numeric` gives, or `None` for the whole column.

use super::narrow::{Narrow, words};
use arrow::array::{Array, ArrayRef};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::i256;
use datafusion::logical_expr::Operator;
use functions::numbers::long::Long;
use proto::numeric::ViewMaker;
use std::cmp::Ordering;
use std::sync::Arc;
use types::numeric::{Numbers, Rounding, SIGNIFICANT_DIGITS_MIN, Scaled};

const SCALE_MAX: u16 = 38;
static POWERS: [u128; SCALE_MAX as usize + 1] = {
    let (mut powers, mut at) = ([1; SCALE_MAX as usize + 1], 1);
    while at < powers.len() {
        powers[at] = powers[at - 1] * 10;
        at += 1;
    }
    powers
};

#[derive(Clone)]
pub(crate) struct Wide {
    /// None is `i128::MIN`.
    pub values: Vec<i128>,
    pub scales: Vec<u16>,
    pub nulls: Option<NullBuffer>,
}

impl From<Narrow> for Wide {
    fn from(Narrow { values, scale, nulls, .. }: Narrow) -> Wide {
        Wide { scales: vec![scale; values.len()], values: values.into_iter().map(i128::from).collect(), nulls }
    }
}

impl Wide {
    /// `None` if a scale is too large.
    pub fn new(values: Vec<i128>, scales: Vec<u16>, nulls: Option<NullBuffer>) -> Option<Wide> {
        (scales.iter().copied().fold(0, u16::max) <= SCALE_MAX).then_some(Wide { values, scales, nulls })
    }

    pub fn nulls(count: usize) -> Wide {
        Wide { values: vec![0; count], scales: vec![0; count], nulls: Some(NullBuffer::new_null(count)) }
    }

    pub fn of(column: &ArrayRef, nulls: Option<NullBuffer>) -> Option<Wide> {
        let numbers = Numbers::new(column).ok()?;
        Wide { nulls, ..Wide::nulls(column.len()) }.mapped(|row, _| {
            let Long { digits, scale } = Long::read(&numbers, row)?;
            Some((digits.to_i128()?, scale))
        })
    }

    pub fn narrow(self) -> Option<Narrow> {
        let scale = self.valid().set_indices().next().map_or(0, |row| self.scales[row]);
        self.valid().set_indices().all(|row| self.scales[row] == scale).then_some(())?;
        Some(Narrow::new(words(&self.values)?, scale, self.nulls))
    }

    pub fn valid(&self) -> BooleanBuffer {
        self.nulls.clone().map_or_else(|| BooleanBuffer::new_set(self.values.len()), NullBuffer::into_inner)
    }

    /// Takes these rows of `other`, which are not NULL.
    pub fn replace(&mut self, rows: &BooleanBuffer, other: &Wide) {
        rows.set_indices().for_each(|row| (self.values[row], self.scales[row]) = other.at(row));
        self.nulls = Some(NullBuffer::new(&self.valid() | rows)).filter(|nulls| nulls.null_count() > 0);
    }

    pub fn combined(mut self, op: Operator, other: &Wide) -> Option<Wide> {
        self.nulls = NullBuffer::union(self.nulls.as_ref(), other.nulls.as_ref());
        match op {
            Operator::Plus => self.mapped(|row, own| sum(own, other.at(row))),
            Operator::Minus => self.mapped(|row, own| sum(own, (-other.values[row], other.scales[row]))),
            Operator::Multiply => {
                self.mapped(|row, own| Some((product(own.0, other.values[row])?, own.1 + other.scales[row])))
            }
            _ => self.mapped(|row, own| quotient(own, other.at(row))),
        }
    }

    /// The rows that have this order to those of `other`. The answer for a NULL is arbitrary.
    pub fn compared(self, other: &Wide, order: Ordering) -> Option<BooleanBuffer> {
        let differences = self.combined(Operator::Minus, other)?.values;
        Some(BooleanBuffer::collect_bool(differences.len(), |row| differences[row].cmp(&0) == order))
    }

    pub fn extreme(mut self, better: Ordering, other: &Wide) -> Option<Wide> {
        let wins = other.clone().compared(&self, better)?;
        self.replace(&(&other.valid() & &(&wins | &!&self.valid())), other);
        Some(self)
    }

    pub fn rounded(self, places: u16, rounding: Rounding) -> Option<Narrow> {
        let Wide { values, nulls, .. } = self.mapped(|_, own| Some((rounded(own, places, rounding)?, places)))?;
        Some(Narrow::new(words(&values)?, places, nulls))
    }

    pub fn floats(&self) -> Vec<f64> {
        (0..self.values.len()).map(|row| float(self.at(row))).collect()
    }

    pub fn numerics(self) -> ArrayRef {
        let (mut maker, mut views) = (ViewMaker::default(), vec![0; self.values.len()]);
        for row in self.valid().set_indices() {
            views[row] = maker.of_digits(self.values[row], self.scales[row]);
        }
        Arc::new(maker.finish(views, self.nulls))
    }

    #[inline(always)]
    fn at(&self, row: usize) -> Scaled {
        (self.values[row], self.scales[row])
    }

    /// Replaces each row that is not NULL. The others become zero.
    #[inline(always)]
    fn mapped(mut self, change: impl Fn(usize, Scaled) -> Option<Scaled>) -> Option<Wide> {
        let valid = self.valid();
        for row in valid.set_indices() {
            (self.values[row], self.scales[row]) = change(row, self.at(row)).filter(|new| new.0 != i128::MIN)?;
        }
        (!&valid).set_indices().for_each(|row| self.values[row] = 0);
        Wide::new(self.values, self.scales, self.nulls)
    }
}

#[inline(always)]
fn product(left: i128, right: i128) -> Option<i128> {
    signed(left.unsigned_abs().checked_mul(right.unsigned_abs())?, left ^ right)
}

/// The magnitude with the sign of `like`.
#[inline(always)]
fn signed(magnitude: u128, like: i128) -> Option<i128> {
    Some((i128::try_from(magnitude).ok()? ^ (like >> 127)) - (like >> 127))
}

/// The digits at a scale that is no smaller.
#[inline(always)]
fn widened((digits, own): Scaled, scale: u16) -> Option<i128> {
    signed(digits.unsigned_abs().checked_mul(*POWERS.get(usize::from(scale - own))?)?, digits)
}

#[inline(always)]
fn sum(left: Scaled, right: Scaled) -> Option<Scaled> {
    let (coarse, fine) = if left.1 < right.1 { (left, right) } else { (right, left) };
    Some((widened(coarse, fine.1)?.checked_add(fine.0)?, fine.1))
}

#[inline(always)]
fn quotient(left: Scaled, right: Scaled) -> Option<Scaled> {
    let ((left_place, left_digits, left_unit), (right_place, right_digits, right_unit)) =
        (first_group(left), first_group(right));
    let is_less = left_digits < (divided(right_digits, right_unit) + 1).saturating_mul(left_unit);
    let place = left_place - right_place - i32::from(is_less);
    let scale = (SIGNIFICANT_DIGITS_MIN - place * 4).max(left.1.max(right.1).into()) as u16;
    let digits = match (widened(left, scale + right.1), right.0.unsigned_abs()) {
        (Some(dividend), divisor) => {
            signed((dividend.unsigned_abs() + divisor / 2).checked_div(divisor)?, left.0 ^ right.0)
        }
        (None, _) => long(left).divided_by(long(right))?.0.to_i128(),
    };
    Some((digits?, scale))
}

/// The place of the first group of four digits, counted from the point, and a fraction whose whole part is that group.
#[inline(always)]
fn first_group((digits, scale): Scaled) -> (i32, u128, u128) {
    let magnitude = digits.unsigned_abs();
    let Some(last_bit) = magnitude.checked_ilog2() else { return (0, 0, 1) };
    // 1233 / 4096 is the logarithm of 2. The estimate of the first digit's power is right or one too large.
    let estimate = ((last_bit + 1) * 1233) >> 12;
    let place = (estimate as i32 - i32::from(magnitude < POWERS[estimate as usize]) - i32::from(scale)) >> 2;
    let shift = i32::from(scale) + 4 * place;
    (place, magnitude * POWERS[(-shift).max(0) as usize], POWERS[shift.max(0) as usize])
}

/// Single words need no call of the runtime library.
#[inline(always)]
fn divided(dividend: u128, divisor: u128) -> u128 {
    if (dividend | divisor) >> 64 == 0 { u128::from(dividend as u64 / divisor as u64) } else { dividend / divisor }
}

#[inline(always)]
fn rounded((digits, scale): Scaled, places: u16, rounding: Rounding) -> Option<i128> {
    let Some(cut @ 1..) = scale.checked_sub(places) else { return widened((digits, scale), places) };
    let unit = POWERS[usize::from(cut)];
    let added = match (rounding, digits < 0) {
        (Rounding::HalfAway, _) => unit / 2,
        (Rounding::Up, false) | (Rounding::Down, true) => unit - 1,
        _ => 0,
    };
    signed((digits.unsigned_abs() + added) / unit, digits)
}

/// As `Long::to_f64`, with a quotient of 62 or 63 bits.
#[inline(always)]
fn float((digits, scale): Scaled) -> f64 {
    let (magnitude, fives) = (digits.unsigned_abs(), POWERS[usize::from(scale)] >> scale);
    let shift = (62 + magnitude.leading_zeros()).checked_sub(fives.leading_zeros()).filter(|_| fives >> 64 == 0);
    let Some(shift) = shift else { return long((digits, scale)).to_f64() };
    let whole = (magnitude << shift) / fives;
    let bits = whole as i64 | i64::from(whole * fives != magnitude << shift);
    (bits * digits.signum() as i64) as f64 * f64::from_bits(u64::from(1023 - shift - u32::from(scale)) << 52)
}

fn long((digits, scale): Scaled) -> Long {
    Long { digits: i256::from_i128(digits), scale }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use types::numeric::Numeric;

    fn numbers() -> impl Strategy<Value = Scaled> {
        let printed = prop_oneof!["-?[0-9]{1,8}", "-?[0-9]{1,38}", "-?[0159]{1,3}0{0,30}[01]?", "-?9{1,38}"];
        (printed.prop_map(|digits| digits.parse::<i128>().unwrap()), prop_oneof![0..5_u16, 0..=SCALE_MAX])
    }

    #[track_caller]
    fn assert_same(quick: Option<Scaled>, general: proto::Result<Numeric>) {
        if let Some(quick) = quick {
            assert_eq!(Numeric::from(quick).to_string(), general.unwrap().to_string());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(3000))]

        #[test]
        fn wide_digits_compute_as_numerics_do(left in numbers(), right in numbers(), places in 0..19_u16) {
            let (a, b) = (Numeric::from(left), Numeric::from(right));
            assert_same(sum(left, right), a.plus(&b));
            assert_same(product(left.0, right.0).zip(Some(left.1 + right.1)), a.times(&b));
            assert_same(quotient(left, right), a.divided_by(&b));
            assert_same(rounded(left, places, Rounding::HalfAway).zip(Some(places)), a.round(places.into()));
            assert_same(rounded(left, places, Rounding::Zero).zip(Some(places)), a.trunc(places.into()));
            assert_same(rounded(left, 0, Rounding::Up).zip(Some(0)), a.ceil());
            assert_same(rounded(left, 0, Rounding::Down).zip(Some(0)), a.floor());
            prop_assert_eq!(float(left).to_bits(), a.to_string().parse::<f64>().unwrap().to_bits());
        }
    }
}
