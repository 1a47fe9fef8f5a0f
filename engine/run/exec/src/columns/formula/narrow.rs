//! Digits of one scale in 64 bits. A column knows a bound of its values, so its loops need no checks for overflow.

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, Decimal128Array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Decimal128Type, Float64Type, Int16Type, Int32Type, Int64Type};
use datafusion::logical_expr::Operator;
use functions::numbers::digits::of_numerics;
use functions::numbers::float_digits::significant_digits;
use kernels::{Kernels, UNREAD};
use numeric_bytes::{POWERS, read_view};
use std::cmp::Ordering;
use std::sync::Arc;
use types::numeric::{Rounding, Word};

const SCALE_MAX: u16 = 18;

pub(crate) struct Narrow {
    pub values: Vec<i64>,
    /// At most 38.
    pub scale: u16,
    pub nulls: Option<NullBuffer>,
    /// All values lie in `-2^bits..2^bits`, also those of NULLs.
    pub bits: u32,
}

impl Narrow {
    pub fn new(values: Vec<i64>, scale: u16, nulls: Option<NullBuffer>) -> Narrow {
        Narrow { bits: Kernels::best().magnitude_i64(&values), values, scale, nulls }
    }

    pub fn repeated(Word { digits, scale }: Word, rows_count: usize, nulls: Option<NullBuffer>) -> Narrow {
        Narrow { values: vec![digits; rows_count], scale, nulls, bits: Kernels::SCALAR.magnitude_i64(&[digits]) }
    }

    pub fn of(column: &ArrayRef, nulls: Option<NullBuffer>) -> Option<Narrow> {
        let (values, scale) = match *column.data_type() {
            DataType::Int16 => {
                (column.as_primitive::<Int16Type>().values().iter().map(|it| i64::from(*it)).collect(), 0)
            }
            DataType::Int32 => {
                (column.as_primitive::<Int32Type>().values().iter().map(|it| i64::from(*it)).collect(), 0)
            }
            DataType::Int64 => (column.as_primitive::<Int64Type>().values().to_vec(), 0),
            DataType::Decimal128(_, scale @ 0..=38) => {
                (words(column.as_primitive::<Decimal128Type>().values())?, scale as u16)
            }
            DataType::BinaryView => of_one_scale(column.as_binary_view(), nulls.as_ref())?,
            _ => return None,
        };
        Some(Narrow::new(values, scale, nulls))
    }

    pub fn of_floats(column: &ArrayRef, scale: u16, wanted: Option<&NullBuffer>) -> Option<Narrow> {
        let (floats, significant) = (cast(column, &DataType::Float64).ok()?, significant_digits(column.data_type()));
        let mut values = vec![0; column.len()];
        for (value, float) in values.iter_mut().zip(floats.as_primitive::<Float64Type>().values()) {
            *value = match Word::rounded_float(*float, significant, scale) {
                Some(digits) => digits,
                None => Word::from_float(*float, significant)?.rounded(scale, Rounding::HalfAway)?.try_into().ok()?,
            };
        }
        Some(Narrow::new(values, scale, NullBuffer::union(column.nulls(), wanted)))
    }

    /// The least that `bits` could be.
    pub fn magnitude(&self) -> u32 {
        Kernels::best().magnitude_i64(&self.values)
    }

    pub fn has_precision(&self, precision: u8) -> bool {
        let bound = POWERS.get(usize::from(precision)).filter(|bound| **bound <= 1 << self.bits);
        bound.is_none_or(|bound| self.values.iter().all(|value| value.unsigned_abs() < *bound))
    }

    /// Whether `+`, `-` or `*` gives a narrow column.
    pub fn has_room(&self, op: Operator, other: &Narrow) -> bool {
        let (bits, scale) = self.result(op, other);
        bits < i64::BITS && scale <= SCALE_MAX
    }

    /// It must have room.
    pub fn combined(mut self, op: Operator, mut other: Narrow) -> Narrow {
        let (bits, scale) = self.result(op, &other);
        if op != Operator::Multiply {
            self.widen(scale);
            other.widen(scale);
        }
        let pairs = self.values.iter_mut().zip(&other.values);
        match op {
            Operator::Plus => pairs.for_each(|(left, right)| *left += right),
            Operator::Minus => pairs.for_each(|(left, right)| *left -= right),
            _ => pairs.for_each(|(left, right)| *left *= right),
        }
        Narrow { values: self.values, scale, nulls: NullBuffer::union(self.nulls.as_ref(), other.nulls.as_ref()), bits }
    }

    /// To at most 18 places.
    pub fn rounded(mut self, places: u16, rounding: Rounding) -> Option<Narrow> {
        if places >= self.scale {
            (self.bits_at(places) < i64::BITS).then(|| self.widen(places))?;
            return Some(self);
        }
        for value in &mut self.values {
            *value = Word { digits: *value, scale: self.scale }.rounded(places, rounding)? as i64;
        }
        Some(Narrow::new(self.values, places, self.nulls))
    }

    /// The rows that have this order to zero.
    pub fn with_sign(&self, order: Ordering) -> BooleanBuffer {
        let (min, max) = match order {
            Ordering::Less => (i64::MIN, -1),
            Ordering::Equal => (0, 0),
            Ordering::Greater => (1, i64::MAX),
        };
        BooleanBuffer::new(Kernels::best().between_i64(&self.values, min, max).into(), 0, self.values.len())
    }

    /// `None` unless both operands of the division are exact floats, so that it rounds once.
    pub fn floats(&self) -> Option<Vec<f64>> {
        let unit = *POWERS.get(usize::from(self.scale)).filter(|_| self.bits <= f64::MANTISSA_DIGITS)? as f64;
        Some(self.values.iter().map(|value| *value as f64 / unit).collect())
    }

    /// `None` unless that is its scale.
    pub fn decimals(&self, precision: u8, scale: i8) -> Option<ArrayRef> {
        let values = (self.scale as i8 == scale).then(|| self.values.iter().copied().map(i128::from).collect())?;
        Some(Arc::new(
            Decimal128Array::new(values, self.nulls.clone()).with_data_type(DataType::Decimal128(precision, scale)),
        ))
    }

    /// The bits and the scale.
    fn result(&self, op: Operator, other: &Narrow) -> (u32, u16) {
        let scale = self.scale.max(other.scale);
        match op {
            Operator::Multiply => (self.bits + other.bits + 1, self.scale + other.scale),
            _ => (self.bits_at(scale).max(other.bits_at(scale)) + 1, scale),
        }
    }

    /// Three digits take less than ten bits.
    fn bits_at(&self, scale: u16) -> u32 {
        self.bits + (10 * u32::from(scale - self.scale)).div_ceil(3)
    }

    fn widen(&mut self, scale: u16) {
        if scale > self.scale {
            let unit = POWERS[usize::from(scale - self.scale)] as i64;
            self.values.iter_mut().for_each(|value| *value *= unit);
            (self.bits, self.scale) = (self.bits_at(scale), scale);
        }
    }
}

/// `None` unless all fit. It has no branch, so that both loops are vectorized.
pub(super) fn words(values: &[i128]) -> Option<Vec<i64>> {
    let lost = values.iter().fold(0, |bits, it| bits | ((it >> 64) as i64 ^ (*it as i64 >> 63)));
    (lost == 0).then(|| values.iter().map(|it| *it as i64).collect())
}

fn of_one_scale(numerics: &BinaryViewArray, nulls: Option<&NullBuffer>) -> Option<(Vec<i64>, u16)> {
    let first = nulls.map_or(Some(0), |nulls| nulls.valid_indices().next())?;
    let (_, scale) = read_view(*numerics.views().get(first)?)?;
    let mut values = of_numerics(numerics, scale..=scale);
    for (row, value) in values.iter_mut().enumerate().filter(|(_, value)| **value == UNREAD) {
        *value = match read_view(numerics.views()[row]) {
            Some((digits, own)) if own == scale => digits,
            _ => nulls?.is_null(row).then_some(0)?,
        };
    }
    Some((values, scale))
}
