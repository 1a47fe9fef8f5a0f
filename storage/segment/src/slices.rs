//! Slices of time. Rows that are sorted by series and then by time put each page's few series at all times of the chunk:
//! who asks for one hour of everybody reads every page. Where series are short, a segment is therefore cut by time first,
//! and each slice is sorted, in row groups of its own.
//!
//! Slices are as many as each has pages: a reader of one series then looks at a page in each slice, and a reader of a short
//! time at all pages of one.

use super::sort::counting_sort;
use super::{OpenSegment, PAGE_ROWS, ROW_GROUP_ROWS};
use crate::error::Result;
use arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use arrow::compute::{Partitions, cast, partition, take};
use arrow::datatypes::{DataType, Int64Type};
use std::ops::Range;

/// Series of fewer rows are not worth an entry each in the directory of series.
pub(super) const SERIES_ROWS_MIN: usize = 16;
/// So many rows of a series should lie together. Series of this length are not cut, and compaction gathers shorter ones.
pub const WINDOW_LENGTH: usize = 256;
/// More slices would make segments of many rows slow for readers of one series.
const SLICES_MAX: usize = 32;
/// Each slice repeats the keys of its series. Keys of this length cost more than all else in a row.
const LONG_KEY_BYTES: usize = 64;
/// Times that are looked at to find slices of equal size.
const SAMPLED_ROWS: usize = 4096;

/// Rows in their order, and where each slice of them ends.
pub(super) struct Sliced {
    /// `None`: the order they had.
    pub order: Option<UInt32Array>,
    pub ends: Vec<usize>,
}

impl OpenSegment {
    /// The rows of each slice. A slice that ends with a full row group is taken for one with the next.
    pub fn slices(&self) -> Vec<Range<u32>> {
        let mut slices = Vec::<Range<u32>>::new();
        for (start, group) in self.group_starts.iter().zip(self.parquet().row_groups()) {
            let end = start + group.num_rows() as u32;
            match slices.last_mut().filter(|last| last.len().is_multiple_of(ROW_GROUP_ROWS)) {
                Some(last) => last.end = end,
                None => slices.push(*start..end),
            }
        }
        slices
    }
}

/// Cuts rows that are sorted in this order by `keys` and then by `time`. The texts of a key have about `key_bytes`.
pub(super) fn slice(
    order: Option<UInt32Array>,
    keys: &[ArrayRef],
    time: &ArrayRef,
    key_bytes: usize,
) -> Result<Sliced> {
    let rows = time.len();
    let count = match keys.is_empty() || rows < 4 * PAGE_ROWS {
        true => 1,
        false => slice_count(rows, series_of(order.as_ref(), keys)?.len(), key_bytes),
    };
    if count < 2 {
        return Ok(Sliced { order, ends: vec![rows] });
    }
    let times = cast(time, &DataType::Int64)?;
    let times = times.as_primitive::<Int64Type>();
    let time_of = |row: usize| if times.is_null(row) { i64::MAX } else { times.value(row) };
    let starts = slice_starts(count, rows, time_of);
    let slices =
        (0..rows).map(time_of).map(|time| starts.partition_point(|start| *start <= time) as u8).collect::<Vec<_>>();
    let mut placed = order.map_or_else(|| (0..rows as u32).collect(), |order| order.values().to_vec());
    let ends = counting_sort(&mut placed, starts.len() + 1, |row| slices[*row as usize].into());
    let ends = ends.into_iter().map(|end| end as usize).collect();
    Ok(Sliced { order: Some(placed.into()), ends })
}

fn slice_count(rows: usize, series: usize, key_bytes: usize) -> usize {
    let series_rows = rows / series;
    if series_rows >= WINDOW_LENGTH || (key_bytes >= LONG_KEY_BYTES && (2..SERIES_ROWS_MIN).contains(&series_rows)) {
        return 1;
    }
    // The directory of series is kept where there was to be one.
    let with_directory = if series_rows < SERIES_ROWS_MIN { usize::MAX } else { series_rows / SERIES_ROWS_MIN };
    (rows / PAGE_ROWS).isqrt().min(SLICES_MAX).min(with_directory)
}

/// The runs of equal keys, once the rows are in this order.
pub(super) fn series_of(order: Option<&UInt32Array>, keys: &[ArrayRef]) -> Result<Partitions> {
    let sorted = |key: &ArrayRef| order.map_or(Ok(ArrayRef::clone(key)), |order| take(key, order, None));
    let keys = keys.iter().map(sorted).collect::<Result<Vec<_>, _>>()?;
    Ok(partition(&keys)?)
}

/// The first time of each slice but the first: about as many rows lie in each.
fn slice_starts(count: usize, rows: usize, time_of: impl Fn(usize) -> i64) -> Vec<i64> {
    let mut sample = (0..rows).step_by((rows / SAMPLED_ROWS).max(1)).map(time_of).collect::<Vec<_>>();
    sample.sort_unstable();
    let mut starts = (1..count).map(|slice| sample[slice * sample.len() / count]).collect::<Vec<_>>();
    starts.dedup();
    starts.retain(|start| *start > sample[0]);
    starts
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{Int64Array, TimestampMicrosecondArray};
    use std::sync::Arc;

    /// Series and times of rows that were sorted and cut.
    fn cut(rows: &[(i64, i64)]) -> (Vec<(i64, i64)>, Vec<usize>) {
        let series: ArrayRef = Arc::new(rows.iter().map(|(series, _)| Some(*series)).collect::<Int64Array>());
        let time: ArrayRef = Arc::new(rows.iter().map(|(_, time)| Some(*time)).collect::<TimestampMicrosecondArray>());
        let order = super::super::sort::sorted_rows(&[Arc::clone(&series), Arc::clone(&time)]).unwrap();
        let sliced = slice(order, &[series], &time, 0).unwrap();
        let order = sliced.order.map_or((0..rows.len()).collect(), |order| {
            order.values().iter().map(|row| *row as usize).collect::<Vec<_>>()
        });
        (order.into_iter().map(|row| rows[row]).collect(), sliced.ends)
    }

    #[test]
    fn slices_follow_each_other_in_time_and_are_sorted_by_series() {
        // 100,000 series, of which each has a row in one of three hours or several.
        let rows = (0..300_000).map(|row| (row * 7919 % 100_003, row * 31 % 86_400)).collect::<Vec<(i64, i64)>>();
        let (placed, ends) = cut(&rows);
        assert_eq!(ends.len(), 6, "as many slices as each has pages");
        let starts = std::iter::once(0).chain(ends.iter().copied());
        let slices = starts.zip(&ends).map(|(start, end)| &placed[start..*end]).collect::<Vec<_>>();
        assert!(slices.iter().all(|slice| slice.is_sorted() && (40_000..60_000).contains(&slice.len())));
        let times = slices.iter().map(|slice| {
            let times = slice.iter().map(|(_, time)| *time);
            (times.clone().min().unwrap(), times.max().unwrap())
        });
        assert!(times.collect::<Vec<_>>().windows(2).all(|pair| pair[0].1 < pair[1].0));
        let (mut placed, mut rows) = (placed, rows);
        placed.sort_unstable();
        rows.sort_unstable();
        assert_eq!(placed, rows);
    }

    #[test]
    fn long_series_and_few_rows_stay_in_one_slice() {
        let long = (0..100_000).map(|row| (row % 50, row)).collect::<Vec<_>>();
        assert_eq!(cut(&long).1, [100_000]);
        let few = (0..20_000).map(|row| (row % 5_000, row)).collect::<Vec<_>>();
        assert_eq!(cut(&few).1, [20_000]);
        let at_once = (0..100_000).map(|row| (row, 5)).collect::<Vec<_>>();
        assert_eq!(cut(&at_once).1, [100_000]);
        assert_eq!([8, 120].map(|key_bytes| slice_count(300_000, 60_000, key_bytes)), [6, 1]);
    }
}
