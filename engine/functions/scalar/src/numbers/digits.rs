//! Whole columns of exact numbers as digits in machine words.

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, Decimal128Array, StructArray, UInt16Array};
use arrow::buffer::{Buffer, MutableBuffer, NullBuffer, ScalarBuffer};
use arrow::datatypes::{Decimal128Type, Field, UInt16Type};
use kernels::Kernels;
use numeric_bytes::{POWERS, read_view};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// As [`Kernels::numeric_digits`]. The answer for a NULL is arbitrary.
pub fn of_numerics(values: &BinaryViewArray, scales: RangeInclusive<u16>) -> Vec<i64> {
    Kernels::best().numeric_digits(values.views().inner().typed_data(), scales)
}

/// `None` unless all digits, at the largest scale of the first rows, are exact as floats. The division then rounds once.
pub(crate) fn to_doubles(values: &BinaryViewArray) -> Option<Vec<f64>> {
    let scale = values.views().iter().take(32).filter_map(|view| Some(read_view(*view)?.1)).max()?;
    let (power, digits) = (*POWERS.get(usize::from(scale))? as f64, of_numerics(values, 0..=scale));
    let is_exact =
        digits.iter().enumerate().all(|(row, digits)| digits.unsigned_abs() <= 1 << 53 || values.is_null(row));
    is_exact.then(|| digits.into_iter().map(|digits| digits as f64 / power).collect())
}

/// The same values without zeros at the end of their fractions.
pub(super) fn trimmed(values: &BinaryViewArray) -> BinaryViewArray {
    let mut views = MutableBuffer::from(values.views().to_vec());
    if !Kernels::best().trim_numerics(views.typed_data_mut()) {
        return numeric_bytes::trimmed(values);
    }
    BinaryViewArray::new(ScalarBuffer::from(views), Vec::<Buffer>::new(), values.nulls().cloned())
}

/// Numerics by their digits and scales. Only `sum` and `avg` take this form, which saves writing bytes and reading them again.
pub fn with_scales(digits: Vec<i128>, scales: Vec<u16>, nulls: Option<NullBuffer>) -> ArrayRef {
    let parts: Vec<ArrayRef> = vec![Arc::new(Decimal128Array::from(digits)), Arc::new(UInt16Array::from(scales))];
    let fields =
        parts.iter().zip(["digits", "scale"]).map(|(it, name)| Field::new(name, it.data_type().clone(), false));
    Arc::new(StructArray::new(fields.collect(), parts, nulls))
}

/// The inverse of [`with_scales`]; `None` for any other form.
pub fn and_scales(values: &ArrayRef) -> Option<(&[i128], &[u16])> {
    let [digits, scales] = values.as_struct_opt()?.columns() else { return None };
    Some((&digits.as_primitive::<Decimal128Type>().values()[..], &scales.as_primitive::<UInt16Type>().values()[..]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kernels::UNREAD;
    use types::numeric::{Numeric, NumericBuilder};

    /// The twins are the functions that read and trim the bytes of any numeric.
    #[test]
    fn kernels_read_and_trim_views_as_their_bytes_say() {
        let mut values = vec![Numeric::NaN, Numeric::Infinity, Numeric::NegativeInfinity];
        for digits in [0_i128, 1, -5, 99, -101, 24_873, -1_234_567_891, 9_999_999_999_999_999] {
            for zeros in [0, 1, 2, 5, 14, 20] {
                values.extend(
                    [0_u16, 1, 2, 3, 16, 70, 258].map(|scale| Numeric::from((digits * 10_i128.pow(zeros), scale))),
                );
            }
        }
        for value in values {
            let mut column = NumericBuilder::with_capacity(19);
            (0..19).for_each(|_| column.append(&value));
            let column = column.finish().as_binary_view().clone();
            let (views, short) = (column.views().inner().typed_data::<u64>(), numeric_bytes::trimmed(&column));
            assert_eq!(trimmed(&column), short, "{value}");
            for (name, kernels) in Kernels::available().into_iter().chain([("scalar", Kernels::SCALAR)]) {
                let mut copy = views.to_vec();
                assert!(
                    !kernels.trim_numerics(&mut copy) || copy == short.views().inner().typed_data::<u64>(),
                    "{name}: {value}"
                );
                for (min, max) in [(0, 0), (0, 2), (2, 2), (1, 3), (0, 16)] {
                    let read = numeric_bytes::read(column.value(0)).filter(|(_, scale)| (min..=max).contains(scale));
                    let digits = read.and_then(|(digits, scale)| digits.checked_mul(10_i128.pow((max - scale).into())));
                    let digits = digits.filter(|digits| digits.abs() < 10_i128.pow(16 - u32::from(max % 2)));
                    let expected = [digits.map_or(UNREAD, |digits| digits as i64); 19];
                    assert_eq!(kernels.numeric_digits(views, min..=max), expected, "{name}: {value} at {max}");
                }
            }
        }
    }
}
