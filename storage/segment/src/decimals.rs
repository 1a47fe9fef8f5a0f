//! Columns of `numeric` (`numeric_bytes`) as Parquet's decimals, and back.

use crate::error::Result;
use arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, BinaryViewArray, Decimal64Array, Decimal128Array, ListArray,
    PrimitiveArray,
};
use arrow::datatypes::{DataType, Decimal64Type, Decimal128Type, TimeUnit, TimestampMicrosecondType};
use std::sync::Arc;

/// Digits that an INT64 has room for.
const NARROW_DIGITS: u8 = 18;
const DIGITS_MAX: u8 = 38;
/// The formats up to 3 stored a `numeric` without limits so. The zeros at the end are not those of its values.
const FORMER_NUMERIC: DataType = DataType::Decimal128(DIGITS_MAX, 16);

/// As decimals, with the word for how they are kept; `None` when decimals would lose something.
pub fn of_numerics(values: &BinaryViewArray) -> Option<(ArrayRef, String)> {
    if let Some((decimals, scale)) = of_one_scale(values) {
        return Some((Arc::new(decimals), format!("numeric/{scale}")));
    }
    let numbers = values.iter().map(|value| value.map_or(Some(None), |bytes| numeric_bytes::read(bytes).map(Some)));
    let numbers = numbers.collect::<Option<Vec<_>>>()?;
    let places = || numbers.iter().flatten().map(|(_, scale)| *scale);
    let scale = u8::try_from(places().max().unwrap_or(0)).ok().filter(|scale| *scale <= DIGITS_MAX)?;
    let is_trimmed = |(digits, scale): &(i128, u16)| *scale == 0 || digits % 10 != 0;
    let word = match places().all(|places| places == u16::from(scale)) {
        true => "numeric",
        false if numbers.iter().flatten().all(is_trimmed) => "trimmed",
        false => return None,
    };
    let scaled = |(digits, places): (i128, u16)| {
        let digits = digits.checked_mul(10_i128.checked_pow(u32::from(scale) - u32::from(places))?)?;
        (digits.unsigned_abs() < 10_u128.pow(DIGITS_MAX.into())).then_some(digits)
    };
    let scaled = numbers.into_iter().map(|number| number.map_or(Some(None), |number| scaled(number).map(Some)));
    let scaled = scaled.collect::<Option<Vec<_>>>()?;
    let narrow = 10_u128.pow(NARROW_DIGITS.into());
    let is_narrow = scale <= NARROW_DIGITS && scaled.iter().flatten().all(|digits| digits.unsigned_abs() < narrow);
    let array: ArrayRef = match is_narrow {
        true => {
            let digits =
                scaled.into_iter().map(|digits| digits.map(|digits| digits as i64)).collect::<Decimal64Array>();
            Arc::new(digits.with_precision_and_scale(NARROW_DIGITS, scale as i8).ok()?)
        }
        false => {
            let digits = scaled.into_iter().collect::<Decimal128Array>();
            Arc::new(digits.with_precision_and_scale(DIGITS_MAX, scale as i8).ok()?)
        }
    };
    Some((array, format!("{word}/{scale}")))
}

/// The usual case: all values have the same scale and fit into a word.
fn of_one_scale(values: &BinaryViewArray) -> Option<(Decimal64Array, u16)> {
    let (mut all, mut common) = (vec![0; values.len()], None);
    for (row, view) in values.views().iter().enumerate().filter(|(row, _)| values.is_valid(*row)) {
        let (digits, scale) = numeric_bytes::read_view(*view)?;
        if *common.get_or_insert(scale) != scale || digits.unsigned_abs() >= 10_u64.pow(NARROW_DIGITS.into()) {
            return None;
        }
        all[row] = digits;
    }
    let decimals = Decimal64Array::new(all.into(), values.nulls().cloned());
    Some((decimals.with_precision_and_scale(NARROW_DIGITS, common? as i8).ok()?, common?))
}

/// The inverse of [`of_numerics`]. With `trimmed`, zeros at the end belong to the column and not to its values.
pub fn to_numerics(decimals: &ArrayRef, trimmed: bool) -> ArrayRef {
    let (values, scale) = match decimals.data_type() {
        DataType::Decimal64(_, scale) => (numerics(decimals.as_primitive::<Decimal64Type>(), *scale, trimmed), *scale),
        DataType::Decimal128(_, scale) => {
            (numerics(decimals.as_primitive::<Decimal128Type>(), *scale, trimmed), *scale)
        }
        other => unreachable!("a numeric column is kept in decimals or bytes, not in {other}"),
    };
    debug_assert!(scale >= 0, "a scale of places, not of zeros");
    values
}

fn numerics<T: ArrowPrimitiveType<Native: Into<i128>>>(
    values: &PrimitiveArray<T>,
    scale: i8,
    trimmed: bool,
) -> ArrayRef {
    let (mut maker, scale) = (numeric_bytes::ViewMaker::default(), scale.max(0) as u16);
    let views = values.values().iter().map(|digits| maker.of_digits((*digits).into(), scale)).collect();
    let numerics = maker.finish(views, values.nulls().cloned());
    Arc::new(if trimmed { numeric_bytes::trimmed(&numerics) } else { numerics })
}

/// Stored values in the type that their column has got since they were written.
pub fn cast(array: &ArrayRef, wanted: &DataType) -> Result<ArrayRef> {
    Ok(match (array.data_type(), wanted) {
        (stored @ DataType::Decimal128(..), DataType::BinaryView) => to_numerics(array, *stored == FORMER_NUMERIC),
        // Arrow's cast would go through dates, which do not reach to the infinities.
        (DataType::Timestamp(TimeUnit::Microsecond, _), DataType::Timestamp(TimeUnit::Microsecond, zone)) => {
            Arc::new(array.as_primitive::<TimestampMicrosecondType>().clone().with_timezone_opt(zone.clone()))
        }
        (DataType::List(from), DataType::List(to)) if from.data_type() != to.data_type() => {
            let list = array.as_list::<i32>();
            let values = cast(list.values(), to.data_type())?;
            Arc::new(ListArray::try_new(Arc::clone(to), list.offsets().clone(), values, list.nulls().cloned())?)
        }
        _ => arrow::compute::cast(array, wanted)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each by its digits and places.
    fn column(values: &[Option<(i128, u16)>]) -> BinaryViewArray {
        let bytes = |(digits, scale)| {
            let mut bytes = Vec::new();
            numeric_bytes::write(digits, scale, &mut bytes);
            bytes
        };
        values.iter().map(|value| value.map(bytes)).collect()
    }

    fn kept(values: &BinaryViewArray) -> Option<String> {
        let (decimals, word) = of_numerics(values)?;
        let back = to_numerics(&decimals, word.starts_with("trimmed"));
        assert_eq!(back.as_binary_view(), values, "{word}");
        Some(format!("{word} {}", decimals.data_type()))
    }

    #[test]
    fn numerics_with_places_in_common_or_without_zeros_are_decimals() {
        let kept = |values: &[Option<(i128, u16)>]| kept(&column(values));
        assert_eq!(kept(&[Some((150, 2)), None, Some((-200, 2))]).unwrap(), "numeric/2 Decimal64(18, 2)");
        assert_eq!(kept(&[Some((15, 1)), Some((2, 0)), Some((0, 0))]).unwrap(), "trimmed/1 Decimal64(18, 1)");
        assert_eq!(kept(&[Some((10_i128.pow(20), 0))]).unwrap(), "numeric/0 Decimal128(38, 0)");
        assert_eq!(kept(&[None]).unwrap(), "numeric/0 Decimal64(18, 0)");
        assert_eq!(kept(&[Some((150, 2)), Some((2, 0))]), None);
        assert_eq!(kept(&[Some((10_i128.pow(30), 0)), Some((1, 20))]), None);
    }

    #[test]
    fn what_no_decimal_equals_stays_bytes() {
        let nan: BinaryViewArray = [Some([numeric_bytes::NAN, 0, 0])].into_iter().collect();
        assert_eq!(kept(&nan), None);
    }

    #[test]
    fn decimals_keep_their_places_in_a_column_that_has_lost_its_limits() {
        let old: ArrayRef = Arc::new(Decimal128Array::from(vec![150]).with_precision_and_scale(8, 2).unwrap());
        assert_eq!(cast(&old, &DataType::BinaryView).unwrap().as_binary_view(), &column(&[Some((150, 2))]));
    }

    #[test]
    fn infinite_timestamps_survive_a_change_of_their_kind() {
        let local = PrimitiveArray::<TimestampMicrosecondType>::from(vec![Some(i64::MIN), None, Some(i64::MAX)]);
        let zoned: ArrayRef = Arc::new(local.clone().with_timezone("UTC"));
        let local: ArrayRef = Arc::new(local);
        assert_eq!(&cast(&local, zoned.data_type()).unwrap(), &zoned);
        assert_eq!(&cast(&zoned, local.data_type()).unwrap(), &local);
    }

    #[test]
    fn columns_of_older_formats_become_numerics() {
        let old = Decimal128Array::from(vec![Some(15_000_000_000_000_000), None]).with_precision_and_scale(38, 16);
        let old: ArrayRef = Arc::new(old.unwrap());
        let numerics = column(&[Some((15, 1)), None]);
        assert_eq!(cast(&old, &DataType::BinaryView).unwrap().as_binary_view(), &numerics);
    }
}
