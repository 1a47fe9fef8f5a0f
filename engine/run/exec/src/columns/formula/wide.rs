//! Digits in 128 bits, with a scale for each row. A quotient has about 20 digits, and a scale that depends on its value.
//!
//! `Fixed` computes each row. If one does not fit, the result is `None` for the whole column.

use super::narrow::{Narrow, words};
use arrow::array::{Array, ArrayRef};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::i256;
use datafusion::logical_expr::Operator;
use numeric_bytes::ViewMaker;
use std::cmp::Ordering;
use std::sync::Arc;
use types::numeric::{Fixed, Long, Numbers, Rounding, Scaled};

const SCALE_MAX: u16 = 38;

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
            let Long { digits, scale } = numbers.long(row)?;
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
        rows.set_indices().for_each(|row| (self.values[row], self.scales[row]) = other.at(row).scaled());
        self.nulls = Some(NullBuffer::new(&self.valid() | rows)).filter(|nulls| nulls.null_count() > 0);
    }

    pub fn combined(mut self, op: Operator, other: &Wide) -> Option<Wide> {
        self.nulls = NullBuffer::union(self.nulls.as_ref(), other.nulls.as_ref());
        match op {
            Operator::Plus => self.mapped(|row, own| own.plus(other.at(row))),
            Operator::Minus => self.mapped(|row, own| own.minus(other.at(row))),
            Operator::Multiply => self.mapped(|row, own| own.times(other.at(row))),
            _ => self.mapped(|row, own| own.divided_by(other.at(row)).or_else(|| long_quotient(own, other.at(row)))),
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
        let Wide { values, nulls, .. } = self.mapped(|_, own| Some((own.rounded(places, rounding)?, places)))?;
        Some(Narrow::new(words(&values)?, places, nulls))
    }

    pub fn floats(&self) -> Vec<f64> {
        (0..self.values.len())
            .map(|row| self.at(row).nearest_float().unwrap_or_else(|| long_float(self.at(row))))
            .collect()
    }

    pub fn numerics(self) -> ArrayRef {
        let (mut maker, mut views) = (ViewMaker::default(), vec![0; self.values.len()]);
        for row in self.valid().set_indices() {
            views[row] = maker.of_digits(self.values[row], self.scales[row]);
        }
        Arc::new(maker.finish(views, self.nulls))
    }

    #[inline(always)]
    fn at(&self, row: usize) -> Fixed<i128> {
        Fixed { digits: self.values[row], scale: self.scales[row] }
    }

    /// Replaces each row that is not NULL. The others become zero.
    #[inline(always)]
    fn mapped(mut self, change: impl Fn(usize, Fixed<i128>) -> Option<Scaled>) -> Option<Wide> {
        let valid = self.valid();
        for row in valid.set_indices() {
            (self.values[row], self.scales[row]) = change(row, self.at(row)).filter(|new| new.0 != i128::MIN)?;
        }
        (!&valid).set_indices().for_each(|row| self.values[row] = 0);
        Wide::new(self.values, self.scales, self.nulls)
    }
}

/// A quotient may fit although its dividend, at the quotient's scale, does not.
#[inline(never)]
fn long_quotient(left: Fixed<i128>, right: Fixed<i128>) -> Option<Scaled> {
    let (digits, scale) = long(left).divided_by(long(right))?;
    Some((digits.to_i128()?, scale))
}

#[inline(never)]
fn long_float(value: Fixed<i128>) -> f64 {
    long(value).nearest_float().expect("256 bits have room for the division at any scale")
}

fn long(value: Fixed<i128>) -> Long {
    Long { digits: i256::from_i128(value.digits), scale: value.scale }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use types::numeric::Numeric;

    fn numbers() -> impl Strategy<Value = Scaled> {
        ("-?[0-9]{1,38}".prop_map(|digits| digits.parse::<i128>().unwrap()), 0..=SCALE_MAX)
    }

    proptest! {
        #[test]
        fn rows_that_need_256_bits_compute_as_numerics_do(left in numbers(), right in numbers()) {
            let wide = |(digits, scale): Scaled| Wide::new(vec![digits], vec![scale], None).unwrap();
            let (a, b) = (Numeric::from(left), Numeric::from(right));
            prop_assert_eq!(wide(left).floats()[0].to_bits(), a.to_string().parse::<f64>().unwrap().to_bits());
            if let Some(quotient) = wide(left).combined(Operator::Divide, &wide(right)) {
                prop_assert_eq!(Numeric::from(quotient.at(0).scaled()).to_string(), a.divided_by(&b).unwrap().to_string());
            }
        }
    }
}
