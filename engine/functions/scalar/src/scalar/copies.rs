//! The copies that an operator makes when it repeats a value in many rows. They belong to no pool, because they mostly end with
//! their batch. So the process's memory is measured before large ones are made.

use super::slices::value_bytes;
use crate::raise;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, UInt32Array};
use arrow::compute::{interleave, take};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use proto::budget::Limit;
use proto::{Error, SqlState};
use std::ops::Range;
use std::sync::Arc;

/// Memory is measured once for so many bytes of copies.
pub const STEP_BYTES: usize = 8 << 20;
/// A full batch of such rows takes one step.
pub const NARROW_BYTES_MAX: usize = 1 << 10;

/// The copies for one batch or one stream.
#[derive(Debug, Default)]
pub struct Copies {
    bytes: usize,
    measured_bytes: usize,
    resident_bytes_min: Option<usize>,
}

impl Copies {
    /// Announces copies of `bytes` in all, for so many rows.
    ///
    /// # Errors
    /// `53200` if the process has no room for them.
    pub fn add(&mut self, rows_count: usize, bytes: usize) -> Result<()> {
        if bytes <= rows_count.saturating_mul(NARROW_BYTES_MAX).min(STEP_BYTES) {
            return Ok(());
        }
        let earlier_bytes = self.bytes;
        self.bytes = earlier_bytes.saturating_add(bytes);
        let Some(limit) = Limit::get().filter(|_| self.bytes - self.measured_bytes > STEP_BYTES) else { return Ok(()) };
        let resident_bytes = (limit.resident_bytes)();
        let least_bytes = self.resident_bytes_min.unwrap_or(usize::MAX).min(resident_bytes);
        (self.measured_bytes, self.resident_bytes_min) = (self.bytes, Some(least_bytes));
        // An operator that gathers rows copies them once more, with the earlier ones that it has kept.
        let needed_bytes = bytes.saturating_mul(2).saturating_add(earlier_bytes.min(resident_bytes - least_bytes));
        let freed_bytes = limit.recall_loans(needed_bytes);
        if resident_bytes.saturating_sub(freed_bytes).saturating_add(needed_bytes) <= limit.bytes {
            return Ok(());
        }
        Err(raise(
            Error::new(SqlState::OUT_OF_MEMORY, "out of memory to repeat a value in many rows")
                .detail(format!("The copies need {} MiB more.", needed_bytes >> 20))
                .hint("Select only the part of a long value that you need before it is repeated, or raise --memory."),
        ))
    }

    /// Arrow's `take`, for rows that may occur many times.
    ///
    /// # Errors
    /// As [`Copies::add`].
    pub fn take(&mut self, values: &dyn Array, rows: &UInt32Array) -> Result<ArrayRef> {
        let is_short = || values.len() <= rows.len() && longest_bytes(values).saturating_mul(rows.len()) <= STEP_BYTES;
        if may_be_long(values.data_type()) && !is_short() {
            let places = rows.iter().flatten().map(|row| row as usize);
            let bytes: usize = match values.as_string_opt::<i32>() {
                Some(texts) => places.map(|row| texts.value_length(row) as usize).sum(),
                None => places.map(|row| range_bytes(values, row..row + 1)).sum(),
            };
            self.add(rows.len(), bytes.saturating_sub(range_bytes(values, 0..values.len())))?;
        }
        Ok(take(values, rows, None)?)
    }

    /// Arrow's `interleave`, for rows that may occur many times.
    ///
    /// # Errors
    /// As [`Copies::add`].
    pub fn interleave(&mut self, arrays: &[&dyn Array], places: &[(usize, usize)]) -> Result<ArrayRef> {
        if arrays.first().is_some_and(|first| may_be_long(first.data_type())) {
            let bytes: usize = places.iter().map(|&(array, row)| range_bytes(arrays[array], row..row + 1)).sum();
            let given_bytes: usize = arrays.iter().map(|array| range_bytes(*array, 0..array.len())).sum();
            self.add(places.len(), bytes.saturating_sub(given_bytes))?;
        }
        Ok(interleave(arrays, places)?)
    }

    /// A column for each expression, also if its value is a constant.
    ///
    /// # Errors
    /// Those of the expressions, or as [`Copies::add`].
    pub fn columns(&mut self, exprs: &[Arc<dyn PhysicalExpr>], batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
        let (rows_count, mut columns) = (batch.num_rows(), Vec::with_capacity(exprs.len()));
        for expr in exprs {
            let value = expr.evaluate(batch)?;
            if let ColumnarValue::Scalar(constant) = &value {
                self.add(rows_count, value_bytes(constant).saturating_mul(rows_count.saturating_sub(1)))?;
            }
            columns.push(value.into_array_of_size(rows_count)?);
        }
        Ok(columns)
    }
}

/// Whether a copy of a value can have any size. Views and codes are repeated without the values that they refer to.
pub fn may_be_long(ty: &DataType) -> bool {
    matches!(ty, DataType::Utf8 | DataType::LargeUtf8 | DataType::Binary | DataType::List(_) | DataType::Struct(_))
}

/// The size of the longest value. It is zero unless the type [`may_be_long`].
pub fn longest_bytes(array: &dyn Array) -> usize {
    let longest = match array.as_string_opt::<i32>() {
        Some(texts) => texts.offsets().lengths().max(),
        None if may_be_long(array.data_type()) => (0..array.len()).map(|row| range_bytes(array, row..row + 1)).max(),
        None => None,
    };
    longest.unwrap_or(0)
}

fn range_bytes(array: &dyn Array, rows: Range<usize>) -> usize {
    let between = |offsets: &[i32]| offsets[rows.start] as usize..offsets[rows.end] as usize;
    match array.data_type() {
        DataType::Utf8 => between(array.as_string::<i32>().value_offsets()).len(),
        DataType::Binary => between(array.as_binary::<i32>().value_offsets()).len(),
        DataType::LargeUtf8 => {
            let offsets = array.as_string::<i64>().value_offsets();
            (offsets[rows.end] - offsets[rows.start]) as usize
        }
        DataType::List(item) => {
            let lists = array.as_list::<i32>();
            let elements = between(lists.value_offsets());
            let offsets_bytes = if may_be_long(item.data_type()) { elements.len() * size_of::<i32>() } else { 0 };
            offsets_bytes + range_bytes(lists.values().as_ref(), elements)
        }
        DataType::Struct(_) => {
            array.as_struct().columns().iter().map(|it| range_bytes(it.as_ref(), rows.clone())).sum()
        }
        DataType::Boolean => rows.len().div_ceil(8),
        ty => rows.len() * ty.primitive_width().unwrap_or(size_of::<u128>()),
    }
}
