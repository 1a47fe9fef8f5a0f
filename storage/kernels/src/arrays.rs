//! The filter kernels for Arrow's arrays.

use crate::Kernels;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, make_array};
use arrow::buffer::{Buffer, NullBuffer};
use arrow::error::ArrowError;

/// Where fewer than one row in so many is kept, or fewer are left out, Arrow's loops over rows and runs are as quick.
const SPARSE: usize = 16;

/// Whether [`filter`] is quicker than Arrow's for these rows.
pub fn is_dense(kept: &BooleanArray) -> bool {
    let count = kept.true_count();
    kept.null_count() == 0 && count.min(kept.len() - count) * SPARSE > kept.len()
}

/// As Arrow's `filter`.
///
/// # Errors
/// When `kept` is longer than `values`.
pub fn filter(values: &dyn Array, kept: &BooleanArray) -> Result<ArrayRef, ArrowError> {
    let (rows, width) = (values.len(), values.data_type().primitive_width());
    if !matches!(width, Some(4 | 8)) || kept.len() != rows || !is_dense(kept) {
        return arrow::compute::filter(values, kept);
    }
    let (data, mask) = (values.to_data(), kept.values().bit_chunks().iter_padded().collect::<Vec<_>>());
    let buffer = match width {
        Some(4) => Buffer::from_vec(Kernels::best().filter_u32(&data.buffer(0)[..rows], &mask)),
        // A pair of 32-bit numbers may lie at an address that one of 64 bits may not.
        _ if !data.buffers()[0].as_ptr().cast::<u64>().is_aligned() => return arrow::compute::filter(values, kept),
        _ => Buffer::from_vec(Kernels::best().filter_u64(&data.buffer(0)[..rows], &mask)),
    };
    let valid = data.nulls().map(|nulls| arrow::compute::filter(&BooleanArray::new(nulls.inner().clone(), None), kept));
    let nulls = valid.transpose()?.map(|valid| NullBuffer::new(valid.as_boolean().values().clone()));
    data.into_builder().offset(0).len(kept.true_count()).nulls(nulls).buffers(vec![buffer]).build().map(make_array)
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{Date32Array, Float64Array};

    #[test]
    fn slices_with_nulls_are_filtered_as_arrow_does() {
        let cells = || (0..500i32).map(|row| (row < 200 || row % 7 > 0).then_some(row));
        let (dates, floats) =
            (cells().collect::<Date32Array>(), cells().map(|cell| cell.map(f64::from)).collect::<Float64Array>());
        let kept = (0..500).map(|row| Some(row * row % 11 < 4)).collect::<BooleanArray>();
        for (start, rows) in [(0, 128), (3, 0), (5, 63), (77, 401)] {
            for values in [&dates as &dyn Array, &floats] {
                let (values, kept) = (values.slice(start, rows), kept.slice(start + 2, rows));
                assert_eq!(&filter(&values, &kept).unwrap(), &arrow::compute::filter(&values, &kept).unwrap());
            }
        }
    }
}
