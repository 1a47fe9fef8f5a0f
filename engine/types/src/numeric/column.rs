//! Columns of exact numbers, in each of the Arrow forms that hold them, and the one form that holds every `numeric`.

use super::{Numeric, out_of_range};
use crate::PgType;
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryViewArray, BinaryViewBuilder, Decimal128Array, Decimal128Builder, Decimal256Array,
    Int64Array,
};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Int64Type};
use proto::{Error, Result};
use std::sync::Arc;

/// What holds numerics whose scale the type does not tell: the bytes of `Numeric::write_key`.
pub const FREE: DataType = DataType::BinaryView;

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

    /// `None` for NULL.
    ///
    /// # Errors
    /// Internal for bytes that hold no numeric.
    pub fn get(&self, row: usize) -> Result<Option<Numeric>> {
        Ok(match self {
            Numbers::Integers(values) => values.is_valid(row).then(|| Numeric::from_integer(values.value(row))),
            Numbers::Decimals(values, scale) => values.is_valid(row).then(|| Numeric::new(values.value(row), *scale)),
            Numbers::Wide(values, scale) => values.is_valid(row).then(|| Numeric::from_i256(values.value(row), *scale)),
            Numbers::Free(values) if values.is_valid(row) => Some(Numeric::from_key(values.value(row))?),
            Numbers::Free(_) | Numbers::Nulls => None,
        })
    }
}

/// Makes a column of numerics of any scale.
pub struct NumericBuilder {
    values: BinaryViewBuilder,
    /// The bytes of one value.
    key: Vec<u8>,
}

impl NumericBuilder {
    pub fn with_capacity(capacity: usize) -> NumericBuilder {
        NumericBuilder { values: BinaryViewBuilder::with_capacity(capacity), key: Vec::new() }
    }

    pub fn append(&mut self, value: &Numeric) {
        self.key.clear();
        value.write_key(&mut self.key);
        self.values.append_value(&self.key);
    }

    /// A value as such a column holds it.
    pub fn append_key(&mut self, key: &[u8]) {
        self.values.append_value(key);
    }

    pub fn append_null(&mut self) {
        self.values.append_null();
    }

    pub fn len(&self) -> usize {
        arrow::array::ArrayBuilder::len(&self.values)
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
        Arc::new(self.values.finish())
    }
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
    let mut free = NumericBuilder::with_capacity(array.len());
    for row in 0..array.len() {
        free.append_option(numbers.get(row)?.as_ref());
    }
    Ok(free.finish())
}

/// Brings numbers to a column of `numeric(p,s)`.
///
/// # Errors
/// 22003 for a value without room there, 0A000 for NaN.
pub fn to_decimals(array: &ArrayRef, ty: &DataType) -> Result<ArrayRef> {
    let DataType::Decimal128(precision, scale) = ty else {
        return Err(Error::internal(format!("{ty} is no decimal type")));
    };
    let numbers = Numbers::new(array)?;
    let mut decimals = Decimal128Builder::with_capacity(array.len()).with_data_type(ty.clone());
    for row in 0..array.len() {
        let Some(number) = numbers.get(row)? else {
            decimals.append_null();
            continue;
        };
        let limited = match number {
            Numeric::NaN => {
                return Err(Error::unsupported(format!("NaN in a column of type numeric({precision},{scale})"))
                    .hint("Use numeric without a precision, or store NULL instead."));
            }
            number => number.limited((*precision).into(), (*scale).into())?,
        };
        decimals.append_value(limited.to_scaled(*scale).ok_or_else(out_of_range)?);
    }
    Ok(Arc::new(decimals.finish()))
}
