//! What the kernels of several types do with their columns.

use crate::raise;
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{Float32Type, Float64Type, Int64Type};
use datafusion::common::Result;
use std::sync::Arc;

#[inline]
pub fn text_at(array: &ArrayRef, row: usize) -> Option<&str> {
    let array = array.as_string::<i32>();
    array.is_valid(row).then(|| array.value(row))
}

#[inline]
pub(crate) fn bytes_at(array: &ArrayRef, row: usize) -> Option<&[u8]> {
    let array = array.as_binary::<i32>();
    array.is_valid(row).then(|| array.value(row))
}

#[inline]
pub(crate) fn number_at(array: &ArrayRef, row: usize) -> Option<i64> {
    let array = array.as_primitive::<Int64Type>();
    array.is_valid(row).then(|| array.value(row))
}

/// A NaN loses its sign, by which Arrow would put it below all numbers.
#[inline]
pub fn unsigned_nan(value: f64) -> f64 {
    if value.is_nan() { f64::NAN } else { value }
}

/// The same for a column of any type. The other bits stay, because Prometheus marks stale samples with them.
pub fn unsigned_nans(values: ArrayRef) -> ArrayRef {
    if let Some(floats) = values.as_primitive_opt::<Float64Type>()
        && floats.values().iter().fold(false, |any, v| any | v.is_nan())
    {
        return Arc::new(floats.unary::<_, Float64Type>(|v| if v.is_nan() { v.abs() } else { v }));
    }
    if let Some(floats) = values.as_primitive_opt::<Float32Type>()
        && floats.values().iter().fold(false, |any, v| any | v.is_nan())
    {
        return Arc::new(floats.unary::<_, Float32Type>(|v| if v.is_nan() { v.abs() } else { v }));
    }
    values
}

/// Keeps what was made of the last text. A unit, a zone or a template is mostly the same in all rows.
pub(crate) struct LastParsed<'a, T>(Option<(&'a str, T)>);

impl<'a, T> LastParsed<'a, T> {
    pub fn new() -> Self {
        LastParsed(None)
    }

    #[inline]
    pub fn get(&mut self, text: &'a str, parse: impl FnOnce(&'a str) -> proto::Result<T>) -> Result<&T> {
        if self.0.as_ref().is_none_or(|(last, _)| *last != text) {
            self.0 = Some((text, parse(text).map_err(raise)?));
        }
        Ok(&self.0.as_ref().expect("it was set above").1)
    }
}
