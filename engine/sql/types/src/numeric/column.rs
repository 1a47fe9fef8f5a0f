//! Columns of exact numbers, in each of the Arrow forms that hold them, and the one form that holds every `numeric`.

use super::{Decimal, Integer, Long, Numeric, Scaled, Word, out_of_range};
use crate::PgType;
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryViewArray, Decimal128Array, Decimal256Array, Int64Array, NullBufferBuilder,
};
use arrow::buffer::NullBuffer;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Int64Type, i256};
use numeric_bytes::{LONG_POWERS, ViewMaker, read_long, read_view};
use proto::{Error, Result};
use std::sync::Arc;

/// What holds numerics whose scale the type does not tell: the bytes of `Numeric::write_key`.
pub const FREE: DataType = DataType::BinaryView;

/// As [`Scaled`], in 256 bits. The digits are not `i256::MIN`.
pub type LongScaled = Scaled<i256>;

/// The decimal type, and the digits in it, that hold a value with its scale; `None` for more than 38 digits.
pub fn as_decimal(value: &Numeric) -> Option<(i128, u8, i8)> {
    let Numeric::Finite(decimal) = value else { return None };
    let digits = decimal.digits.to_i128()?;
    let precision = decimal.digits.digits_count().max(decimal.scale);
    (precision <= 38).then_some((digits, precision as u8, decimal.scale as i8))
}

/// A column of integers or numerics, read as numerics.
pub enum Numbers {
    Integers(Int64Array),
    Decimals(Decimal128Array, i8),
    /// Sums of decimals.
    Wide(Decimal256Array, i8),
    Free(BinaryViewArray),
    /// NULL in each row.
    Nulls,
}

impl Numbers {
    /// # Errors
    /// Internal for an array of another kind.
    pub fn new(array: &ArrayRef) -> Result<Numbers> {
        Ok(match array.data_type() {
            DataType::Null => Numbers::Nulls,
            DataType::Int64 => Numbers::Integers(array.as_primitive::<Int64Type>().clone()),
            ty if ty.is_integer() => {
                let wide = cast(array, &DataType::Int64).map_err(|error| Error::internal(error.to_string()))?;
                Numbers::Integers(wide.as_primitive::<Int64Type>().clone())
            }
            DataType::Decimal128(_, scale) => Numbers::Decimals(array.as_primitive::<Decimal128Type>().clone(), *scale),
            DataType::Decimal256(_, scale) => Numbers::Wide(array.as_primitive::<Decimal256Type>().clone(), *scale),
            DataType::BinaryView => Numbers::Free(array.as_binary_view().clone()),
            other => return Err(Error::internal(format!("a column of {other} holds no exact numbers"))),
        })
    }

    /// `None` for a value that does not fit into a word. The answer for a NULL is arbitrary.
    #[inline(always)]
    pub fn word(&self, row: usize) -> Option<Word> {
        let (digits, scale) = match self {
            Numbers::Free(values) => read_view(values.views()[row])?,
            Numbers::Decimals(values, scale @ 0..=38) => (i64::try_from(values.values()[row]).ok()?, *scale as u16),
            Numbers::Integers(values) => (values.values()[row], 0),
            _ => return None,
        };
        Some(Word { digits, scale })
    }

    /// `None` for a value that does not fit into 256 bits, or cannot be negated there. The answer for a NULL is arbitrary.
    #[inline]
    pub fn long(&self, row: usize) -> Option<Long> {
        let (digits, scale) = match self {
            Numbers::Free(values) => match read_view(values.views()[row]) {
                Some((digits, scale)) => (i256::from(digits), scale),
                None => read_long(values.value(row))?,
            },
            Numbers::Decimals(values, scale) => (i256::from_i128(values.value(row)), u16::try_from(*scale).ok()?),
            Numbers::Wide(values, scale) => (values.value(row), u16::try_from(*scale).ok()?),
            Numbers::Integers(values) => (i256::from(values.value(row)), 0),
            Numbers::Nulls => return None,
        };
        (usize::from(scale) < LONG_POWERS.len() && digits != i256::MIN).then_some(Long { digits, scale })
    }

    /// A result for each row: from `quick` if it has one, and otherwise from `general`. That of a NULL is arbitrary.
    ///
    /// # Errors
    /// Those of `general`, and internal for an array that holds no exact numbers.
    #[inline]
    pub fn map<T: Clone + Default>(
        array: &ArrayRef,
        quick: impl Fn(Word) -> Option<T>,
        general: impl Fn(Numeric) -> Result<T>,
    ) -> Result<Vec<T>> {
        let (numbers, mut results) = (Numbers::new(array)?, vec![T::default(); array.len()]);
        for (row, result) in results.iter_mut().enumerate() {
            if let Some(word) = numbers.word(row)
                && let Some(value) = quick(word)
            {
                *result = value;
            } else if let Some(number) = numbers.get(row)? {
                *result = general(number)?;
            }
        }
        Ok(results)
    }

    /// `None` for NULL.
    ///
    /// # Errors
    /// Internal for bytes that hold no numeric.
    pub fn get(&self, row: usize) -> Result<Option<Numeric>> {
        Ok(match self {
            Numbers::Integers(values) => values.is_valid(row).then(|| Numeric::from_integer(values.value(row))),
            Numbers::Decimals(values, scale) => values.is_valid(row).then(|| Numeric::new(values.value(row), *scale)),
            Numbers::Wide(values, scale) => values.is_valid(row).then(|| Numeric::from_i256(values.value(row), *scale)),
            Numbers::Free(values) if values.is_valid(row) => Some(match read_view(values.views()[row]) {
                Some((digits, scale)) => Numeric::from((i128::from(digits), scale)),
                None => Numeric::from_key(values.value(row))?,
            }),
            Numbers::Free(_) | Numbers::Nulls => None,
        })
    }
}

/// Makes a column of numerics of any scale.
pub struct NumericBuilder {
    maker: ViewMaker,
    views: Vec<u128>,
    nulls: NullBufferBuilder,
}

impl NumericBuilder {
    pub fn with_capacity(capacity: usize) -> NumericBuilder {
        let (views, nulls) = (Vec::with_capacity(capacity), NullBufferBuilder::new(capacity));
        NumericBuilder { maker: ViewMaker::default(), views, nulls }
    }

    pub fn append(&mut self, value: &Numeric) {
        self.views.push(match value {
            Numeric::Finite(Decimal { digits: Integer::Small(digits), scale }) => {
                self.maker.of_digits(*digits, *scale as u16)
            }
            _ => self.maker.of_written(|out| value.write_key(out)),
        });
        self.nulls.append_non_null();
    }

    /// A value as such a column holds it.
    pub fn append_key(&mut self, key: &[u8]) {
        self.views.push(self.maker.of_bytes(key));
        self.nulls.append_non_null();
    }

    pub fn append_null(&mut self) {
        self.views.push(0);
        self.nulls.append_null();
    }

    pub fn len(&self) -> usize {
        self.views.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn append_option(&mut self, value: Option<&Numeric>) {
        match value {
            Some(value) => self.append(value),
            None => self.append_null(),
        }
    }

    pub fn finish(&mut self) -> ArrayRef {
        Arc::new(std::mem::take(&mut self.maker).finish(std::mem::take(&mut self.views), self.nulls.finish()))
    }
}

/// A column of numerics. Each row that is not NULL comes from `quick` if that has a result, and otherwise from `general`.
///
/// # Errors
/// Those of `general`.
#[inline]
pub fn computed(
    rows_count: usize,
    nulls: Option<NullBuffer>,
    quick: impl Fn(usize) -> Option<Scaled>,
    general: impl Fn(usize) -> Result<Numeric>,
) -> Result<ArrayRef> {
    computed_long(rows_count, nulls, quick, |_| None, general)
}

/// As [`computed`], but `long` is asked before `general`.
///
/// # Errors
/// Those of `general`.
#[inline]
pub fn computed_long(
    rows_count: usize,
    nulls: Option<NullBuffer>,
    quick: impl Fn(usize) -> Option<Scaled>,
    long: impl Fn(usize) -> Option<LongScaled>,
    general: impl Fn(usize) -> Result<Numeric>,
) -> Result<ArrayRef> {
    let (mut maker, mut views) = (ViewMaker::default(), vec![0; rows_count]);
    for (row, view) in views.iter_mut().enumerate() {
        if let Some((digits, scale)) = quick(row) {
            *view = maker.of_digits(digits, scale);
        } else if nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)) {
            if let Some((digits, scale)) = long(row) {
                *view = maker.of_long(digits, scale);
            } else {
                let value = general(row)?;
                *view = maker.of_written(|out| value.write_key(out));
            }
        }
    }
    Ok(Arc::new(maker.finish(views, nulls)))
}

/// Brings free numerics to the limits of a type that no Arrow decimal has room for.
///
/// # Errors
/// 22003 for a value that is too large.
pub fn limited(column: &ArrayRef, ty: &PgType) -> Result<ArrayRef> {
    let numbers = Numbers::new(column)?;
    let mut limited = NumericBuilder::with_capacity(column.len());
    for row in 0..column.len() {
        let value = numbers.get(row)?.map(|value| value.within(ty)).transpose()?;
        limited.append_option(value.as_ref());
    }
    Ok(limited.finish())
}

/// Brings numbers to a column of any scale.
///
/// # Errors
/// Internal for an array that holds no exact numbers.
pub fn to_free(array: &ArrayRef) -> Result<ArrayRef> {
    let numbers = Numbers::new(array)?;
    let general = |row| Ok(numbers.get(row)?.unwrap_or(Numeric::ZERO));
    computed(array.len(), array.logical_nulls(), |row| numbers.word(row).map(Word::scaled), general)
}

/// The nearest float for each of some exact numbers. That of a NULL is arbitrary.
///
/// # Errors
/// 22003 for a value that is too large, or too small to be told from zero.
pub fn to_doubles(array: &ArrayRef) -> Result<Vec<f64>> {
    let (numbers, mut floats) = (Numbers::new(array)?, vec![0.0; array.len()]);
    for (row, float) in floats.iter_mut().enumerate() {
        let long = || numbers.long(row).and_then(Long::nearest_float);
        if let Some(nearest) = numbers.word(row).and_then(Word::to_f64).or_else(long) {
            *float = nearest;
        } else if let Some(number) = numbers.get(row)? {
            *float = number.to_f64()?;
        }
    }
    Ok(floats)
}

/// Brings numbers to a column of `numeric(p,s)`.
///
/// # Errors
/// 22003 for a value without room there, 0A000 for NaN.
pub fn to_decimals(array: &ArrayRef, ty: &DataType) -> Result<ArrayRef> {
    let DataType::Decimal128(precision, scale) = ty else {
        return Err(Error::internal(format!("{ty} is no decimal type")));
    };
    let (precision, scale) = (*precision, *scale);
    let general = |number: Numeric| match number {
        Numeric::NaN => Err(Error::unsupported(format!("NaN in a column of type numeric({precision},{scale})"))
            .hint("Use numeric without a precision, or store NULL instead.")),
        number => number.limited(precision.into(), scale.into())?.to_scaled(scale).ok_or_else(out_of_range),
    };
    let digits = Numbers::map(array, |word| word.limited(precision, scale), general)?;
    Ok(Arc::new(Decimal128Array::new(digits.into(), array.logical_nulls()).with_data_type(ty.clone())))
}
