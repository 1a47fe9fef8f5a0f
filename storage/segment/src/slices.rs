//! Slices of time. Rows that are sorted by series and then by time put each page's few series at all times of the chunk:
//! who asks for one hour of everybody reads every page. Where series are short, a segment is therefore cut by time first,
//! and each slice is sorted, in row groups of its own.
//!
//! Slices are as many as each has pages: a reader of one series then looks at a page in each slice, and a reader of a short
//! time at all pages of one.
//!
//! A segment of a finished chunk has the whole time of its series. Its sparse series come first, in a slice of their own, so that each
//! is one run. Only the dense ones, which have most of the rows, are cut by time. Here a and c are dense:
//!
//! ```text
//! | bb d eee | aaaa cccc | aaaa cccc | aaaa cccc |
//!   all days     Monday     Tuesday    Wednesday
//! ```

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
pub(super) const LONG_KEY_BYTES: usize = 64;
/// The dense series of a finished chunk get at most so many slices, because a reader of one series looks at each.
const FINISHED_SLICES_MAX: usize = 16;
/// A reader of one moment may meet so many times the rows that it met before the chunk was finished.
const MOMENT_GROWTH_MAX: f64 = 1.05;
/// Times that are looked at to find slices of equal size.
const SAMPLED_ROWS: usize = 4096;

/// Rows in their order, and where each slice of them ends.
pub(super) struct Sliced {
    /// `None`: the order they had.
    pub order: Option<UInt32Array>,
    pub ends: Vec<usize>,
}

/// How the segments of a finished chunk are cut.
#[derive(Clone, Copy)]
pub struct Finish {
    /// The part of the rows that a reader of one moment of all series has met so far, and should meet from now on.
    pub(super) moment_share: f64,
    /// A series with fewer rows is sparse.
    pub(super) dense_rows_min: usize,
    pub(super) slice_rows_min: usize,
}

impl Finish {
    /// As `slice`. Also returns the rows that a reader of one moment of all series meets.
    pub(super) fn slice(
        self,
        order: Option<UInt32Array>,
        keys: &[ArrayRef],
        time: &ArrayRef,
    ) -> Result<(Sliced, usize)> {
        let (rows, series) = (time.len(), series_of(order.as_ref(), keys)?.ranges());
        let (mut is_sparse, mut sparse_rows) = (vec![false; rows], 0);
        for at in series.into_iter().filter(|series| series.len() < self.dense_rows_min).flatten() {
            is_sparse[order.as_ref().map_or(at, |order| order.value(at) as usize)] = true;
            sparse_rows += 1;
        }
        let count = self.slice_count(sparse_rows, rows - sparse_rows);
        if count < 2 {
            return Ok((Sliced { order, ends: vec![rows] }, rows));
        }
        let sliced = by_time(order, time, count, |row| is_sparse[row])?;
        let dense_slices = sliced.ends.len() - usize::from(sparse_rows > 0);
        Ok((sliced, sparse_rows + (rows - sparse_rows) / dense_slices))
    }

    /// The fewest slices of the dense rows that make up for the sparse ones, which every reader of all series meets. If no number
    /// does, it is the highest.
    fn slice_count(self, sparse_rows: usize, dense_rows: usize) -> usize {
        let most = (dense_rows / self.slice_rows_min).min(FINISHED_SLICES_MAX);
        let room = self.moment_share * (sparse_rows + dense_rows) as f64 - sparse_rows as f64;
        (1..most).find(|count| dense_rows as f64 <= *count as f64 * room * MOMENT_GROWTH_MAX).unwrap_or(most)
    }
}

impl OpenSegment {
    /// The rows of each slice. A slice that ends with a full row group is taken for one with the next.
    pub fn slices(&self) -> Vec<Range<u32>> {
        // The row groups of a window may be shorter (`Column::group_rows`).
        let full_rows = if self.record.window.is_some() { ROW_GROUP_ROWS / 4 } else { ROW_GROUP_ROWS };
        let mut slices = Vec::<Range<u32>>::new();
        for (start, group) in self.group_starts.iter().zip(self.parquet().row_groups()) {
            let end = start + group.num_rows() as u32;
            match slices.last_mut().filter(|last| last.len().is_multiple_of(full_rows)) {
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
    by_time(order, time, count, |_| false)
}

/// Cuts sorted rows into at most so many slices of time. Rows that stay apart come before those, in a slice of their own.
fn by_time(
    order: Option<UInt32Array>,
    time: &ArrayRef,
    count: usize,
    stays_apart: impl Fn(usize) -> bool,
) -> Result<Sliced> {
    let (rows, times) = (time.len(), cast(time, &DataType::Int64)?);
    let times = times.as_primitive::<Int64Type>();
    let time_of = |row: usize| if times.is_null(row) { i64::MAX } else { times.value(row) };
    let sample = (0..rows).step_by((rows / SAMPLED_ROWS).max(1)).filter(|row| !stays_apart(*row));
    let starts = slice_starts(count, sample.map(time_of).collect());
    let slice_of = |row: usize| match stays_apart(row) {
        true => 0,
        false => 1 + starts.partition_point(|start| *start <= time_of(row)) as u8,
    };
    let slices = (0..rows).map(slice_of).collect::<Vec<u8>>();
    let mut placed = order.map_or_else(|| (0..rows as u32).collect(), |order| order.values().to_vec());
    let ends = counting_sort(&mut placed, starts.len() + 2, |row| slices[*row as usize].into());
    let ends = ends.into_iter().filter(|end| *end > 0).map(|end| end as usize).collect();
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
fn slice_starts(count: usize, mut sample: Vec<i64>) -> Vec<i64> {
    sample.sort_unstable();
    let starts = (1..count).filter_map(|slice| sample.get(slice * sample.len() / count));
    let mut starts = starts.copied().collect::<Vec<_>>();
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

    #[test]
    fn dense_series_get_the_slices_that_make_up_for_the_sparse_ones() {
        let count = |moment_share, sparse_rows: usize| {
            let finish = Finish { moment_share, dense_rows_min: 256, slice_rows_min: 100 };
            finish.slice_count(sparse_rows, 10_000 - sparse_rows)
        };
        assert_eq!([0, 500, 1000, 2000].map(|sparse_rows| count(0.2, sparse_rows)), [5, 7, 9, FINISHED_SLICES_MAX]);
        assert_eq!(count(1.0, 500), 1);
        assert_eq!(count(0.3 + 0.7 / 12.0, 3000), 12, "a segment that is written again keeps its slices");
    }
}
