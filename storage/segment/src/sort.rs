//! The order of a segment's rows: by the layout's columns ascending, NULLs last, text by its bytes.

use crate::error::Result;
use arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use arrow::buffer::ScalarBuffer;
use arrow::compute::{SortColumn, SortOptions, cast, lexsort_to_indices};
use arrow::datatypes::{DataType, Int64Type, UInt32Type};

const ORDER: SortOptions = SortOptions { descending: false, nulls_first: false };

/// The row numbers in sorted order; `None` when the rows are sorted as they are. Equal rows keep their order where the
/// columns have keys (see `keys`). Texts are sorted quickest as the codes that `dictionary::united` gives them.
pub(super) fn sorted_rows(columns: &[ArrayRef]) -> Result<Option<UInt32Array>> {
    let Some(first) = columns.first() else { return Ok(None) };
    let rows = u32::try_from(first.len()).expect("a segment has fewer than 2^32 rows");
    let Some(keys) = columns.iter().map(keys).collect::<Result<Option<Vec<_>>>>()? else {
        return Ok(Some(lexsort_to_indices(&sort_columns(columns), None)?));
    };
    let mut order = (0..rows).collect::<Vec<_>>();
    sort(&mut order, &keys);
    Ok((!order.is_sorted()).then(|| order.into()))
}

/// The number of the first row that is smaller than the one before it.
pub fn check_order(columns: &[ArrayRef]) -> Result<Option<usize>> {
    let Some(first) = columns.first() else { return Ok(None) };
    let compare = arrow::compute::LexicographicalComparator::try_new(&sort_columns(columns))?;
    Ok((1..first.len()).find(|row| compare.compare(row - 1, *row).is_gt()))
}

fn sort_columns(columns: &[ArrayRef]) -> Vec<SortColumn> {
    columns.iter().map(|values| SortColumn { values: values.clone(), options: Some(ORDER) }).collect()
}

/// A stable sort by the first key, and of equal rows by the others. Rows mostly arrive in order of time, so after they are dealt out
/// to their series nothing is left to do.
fn sort(rows: &mut [u32], keys: &[Keys]) {
    let Some((first, others)) = keys.split_first().filter(|_| rows.len() > 1) else { return };
    let key = |row: &u32| match first {
        Keys::Codes(codes) => u64::from(codes[*row as usize]),
        Keys::Integers(integers) => integers[*row as usize] as u64 ^ (1 << 63),
    };
    if !rows.is_sorted_by_key(key) {
        let (min, max) = rows.iter().map(key).fold((u64::MAX, 0), |(min, max), key| (min.min(key), max.max(key)));
        if max - min < 4 * rows.len() as u64 {
            counting_sort(rows, (max - min) as usize + 1, |row| (key(row) - min) as usize);
        } else {
            let mut keyed = rows.iter().map(|row| (key(row), *row)).collect::<Vec<_>>();
            keyed.sort_by_key(|(key, _)| *key);
            rows.iter_mut().zip(keyed).for_each(|(row, (_, sorted))| *row = sorted);
        }
    }
    if !others.is_empty() {
        rows.chunk_by_mut(|a, b| key(a) == key(b)).for_each(|equal| sort(equal, others));
    }
}

/// A stable sort by buckets, of which there are `count`. Returns where each ends.
pub(super) fn counting_sort(rows: &mut [u32], count: usize, bucket: impl Fn(&u32) -> usize) -> Vec<u32> {
    let (unsorted, mut next) = (rows.to_vec(), vec![0u32; count]);
    unsorted.iter().for_each(|row| next[bucket(row)] += 1);
    next.iter_mut().fold(0, |before, next| before + std::mem::replace(next, before));
    for row in unsorted {
        let place = &mut next[bucket(&row)];
        rows[*place as usize] = row;
        *place += 1;
    }
    next
}

/// Numbers that are ordered as the values of a column are. They share its memory where they can.
enum Keys {
    Codes(ScalarBuffer<u32>),
    Integers(ScalarBuffer<i64>),
}

/// `None` where there are no such numbers.
fn keys(column: &ArrayRef) -> Result<Option<Keys>> {
    match column.data_type() {
        DataType::Int8 | DataType::Int16 | DataType::Int32 | DataType::Int64 => integer_keys(column),
        DataType::Timestamp(..) | DataType::Date32 | DataType::Time64(_) => integer_keys(column),
        DataType::UInt32 if column.null_count() == 0 => {
            Ok(Some(Keys::Codes(column.as_primitive::<UInt32Type>().values().clone())))
        }
        DataType::UInt32 => integer_keys(column),
        _ => Ok(None),
    }
}

fn integer_keys(column: &ArrayRef) -> Result<Option<Keys>> {
    let integers = cast(column, &DataType::Int64)?;
    let integers = integers.as_primitive::<Int64Type>();
    if integers.null_count() == 0 {
        return Ok(Some(Keys::Integers(integers.values().clone())));
    }
    // i64::MAX has the key that NULL takes.
    match integers.iter().flatten().any(|value| value == i64::MAX) {
        true => Ok(None),
        false => Ok(Some(Keys::Integers(integers.iter().map(|value| value.unwrap_or(i64::MAX)).collect()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encode::Column;
    use arrow::array::{Int64Array, StringArray};
    use arrow::compute::take;
    use dice::Dice;
    use std::sync::Arc;

    #[test]
    fn keyed_sorting_agrees_with_comparing_the_columns() {
        let dice = Dice::new(7);
        for round in 0..200 {
            let rows = dice.below(60);
            let texts = (0..rows).map(|_| Some(dice.below(7)).filter(|n| *n > 0).map(|n| format!("h{}", n * 7 % 10)));
            let texts: ArrayRef = Arc::new(texts.collect::<StringArray>());
            let extremes = [i64::MIN, -1, 0, 1, 5, i64::MAX - round % 2];
            let times = (0..rows).map(|_| Some(dice.below(7)).filter(|n| *n < 6).map(|n| extremes[n as usize]));
            let times: ArrayRef = Arc::new(times.collect::<Int64Array>());
            for columns in [vec![texts.clone()], vec![texts.clone(), times.clone()], vec![times, texts]] {
                let key = |column: &ArrayRef| Column::of(&[column], true).unwrap().values;
                let sorted = match sorted_rows(&columns.iter().map(key).collect::<Vec<_>>()).unwrap() {
                    Some(order) => columns.iter().map(|c| take(c, &order, None).unwrap()).collect(),
                    None => columns,
                };
                assert_eq!(check_order(&sorted).unwrap(), None, "round {round}");
            }
        }
    }
}
