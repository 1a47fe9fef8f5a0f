//! What the manifest says about the series of a segment, so that compaction can plan without reading it.

use super::encode::Column;
use super::slices::{LONG_KEY_BYTES, series_of};
use super::sort::sorted_rows;
use super::{KeyRange, OpenSegment, READ_ROWS, SegmentRecord, SegmentScan, comparable};
use crate::address::{Part, PartView};
use crate::error::{Result, StorageError};
use crate::projection::{Projection, ScanColumn};
use arrow::array::{ArrayRef, AsArray, UInt32Array};
use arrow::compute::{cast, max, min, take};
use arrow::datatypes::{DataType, Int64Type, UInt32Type};
use arrow::row::{RowConverter, SortField};
use proto::{CommitSeq, ReplicaId};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// With so many, an estimate is off by about a quarter.
pub const SKETCH_BUCKETS: usize = 32;

/// A segment's place in a window: rows whose keys ascend from each of its segments to the next. These have no slices of time, unless
/// the chunk is finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WindowPlace {
    /// The number that the window's first segment was given.
    pub number: u64,
    /// The keys ascend with it.
    pub position: u32,
}

impl WindowPlace {
    /// The place after another one. Without one, the segment with this number begins a window.
    pub fn after(before: Option<WindowPlace>, number: u64) -> WindowPlace {
        before.map_or(WindowPlace { number, position: 0 }, |before| WindowPlace {
            position: before.position + 1,
            ..before
        })
    }
}

/// It guides compaction, and no answer depends on it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeriesProfile {
    /// The rows of the series that a typical row belongs to: the median, weighted by rows.
    pub length: u32,
    /// The same within a slice of time, so this is how many lie together.
    pub run_length: u32,
    pub slices_count: u32,
    /// A count sketch (Charikar, Chen and Farach-Colton): each series adds its rows to one bucket, or subtracts them. So the sketches
    /// of segments with the same series point in one direction, and others are at right angles. No series counts for more than `length`.
    pub sketch: [i32; SKETCH_BUCKETS],
    /// Release 0.5.0 ignores this field and the next, and may drop them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub census: Option<Census>,
    /// The rows that a reader of one moment of all series meets. Only the segments of a finished window have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moment_rows: Option<u32>,
}

/// The series of a segment, each counted once however many rows it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Census {
    pub count: u32,
    pub median_length: u32,
    /// The mean length of the texts in a key.
    pub key_bytes: u32,
}

impl Census {
    /// Whether one key takes more room than all else in many rows.
    pub fn has_long_keys(self) -> bool {
        self.key_bytes as usize >= LONG_KEY_BYTES
    }
}

impl SeriesProfile {
    /// Of one slice, with the rows in this order. `keys` are the columns that tell series apart.
    pub(super) fn of(keys: &[Column<'_>], order: Option<&UInt32Array>) -> Result<SeriesProfile> {
        let series = series_of(order, &values_of(keys))?.ranges();
        let (lengths, mut text_bytes) = (sorted_lengths(&series), 0);
        let length = typical_length(&lengths);
        let firsts = series.iter().map(|rows| order.map_or(rows.start as u32, |order| order.value(rows.start)));
        let (firsts, mut hashes) = (UInt32Array::from_iter_values(firsts), vec![0u64; series.len()]);
        for key in keys {
            let values = take(&key.values, &firsts, None)?;
            if let Some(entries) = &key.entries {
                for (hash, code) in hashes.iter_mut().zip(values.as_primitive::<UInt32Type>()) {
                    let text = code.map_or("", |code| entries[code as usize]);
                    *hash = xxh3_64_with_seed(text.as_bytes(), *hash);
                    text_bytes += text.len();
                }
            } else {
                let converter = RowConverter::new(vec![SortField::new(values.data_type().clone())])?;
                let rows = converter.convert_columns(&[values])?;
                for (hash, row) in hashes.iter_mut().zip(rows.iter()) {
                    *hash = xxh3_64_with_seed(row.as_ref(), *hash);
                }
            }
        }
        let mut sketch = [0i32; SKETCH_BUCKETS];
        for (hash, rows) in hashes.into_iter().zip(&series) {
            let (bucket, count) = (&mut sketch[hash as usize % SKETCH_BUCKETS], rows.len().min(length as usize) as i32);
            *bucket = if hash >> 63 == 0 { bucket.saturating_add(count) } else { bucket.saturating_sub(count) };
        }
        let census = Some(Census {
            count: series.len() as u32,
            median_length: lengths.get(lengths.len() / 2).map_or(1, |length| *length as u32),
            key_bytes: (text_bytes / series.len().max(1)) as u32,
        });
        Ok(SeriesProfile { length, run_length: length, slices_count: 1, sketch, census, moment_rows: None })
    }

    /// The same rows, cut into so many slices and then in this order.
    pub(super) fn sliced(self, keys: &[ArrayRef], order: Option<&UInt32Array>, count: usize) -> Result<SeriesProfile> {
        let run_length = match count > 1 {
            true => typical_length(&sorted_lengths(&series_of(order, keys)?.ranges())),
            false => self.length,
        };
        Ok(SeriesProfile { run_length, slices_count: count as u32, ..self })
    }
}

impl OpenSegment {
    /// Its record, with the profile and the range of keys that earlier releases did not list. The segment must be sorted by series and
    /// then by time. It reads the columns of the series.
    ///
    /// # Errors
    /// As a scan.
    pub fn profiled(self: &Arc<Self>, chunk: ReplicaId) -> Result<SegmentRecord> {
        let (_, ids) = self.record.sort.split_last().expect("it is sorted by time");
        let columns =
            ids.iter().map(|id| Some(ScanColumn { id: *id, field: self.field(*id)?, missing: None }.encoded()));
        let columns = columns.collect::<Option<Vec<_>>>();
        let columns = columns.ok_or_else(|| StorageError::damaged(self.path(), 0, "a sort column is missing"))?;
        let view = PartView::whole(chunk, Part::segment(self.record.number));
        let scan = SegmentScan::new(Arc::clone(self), view, Projection::new(columns), &[], CommitSeq::MAX, READ_ROWS)?;
        let batches = scan.uncached().collect::<Result<Vec<_>>>()?;
        let parts = |at: usize| batches.iter().map(|batch| batch.column(at)).collect::<Vec<_>>();
        let keys = (0..ids.len()).map(|at| Column::of(&parts(at), true)).collect::<Result<Vec<_>>>()?;
        let values = values_of(&keys);
        let profile = SeriesProfile::of(&keys, sorted_rows(&values)?.as_ref())?;
        let series = Some(Box::new(match self.record.series.as_deref() {
            Some(listed) => SeriesProfile { census: profile.census, ..listed.clone() },
            None => profile.sliced(&values, None, self.slices().len())?,
        }));
        Ok(SegmentRecord { series, keys: key_range(&keys[0]), ..self.record.clone() })
    }
}

/// `None` unless the key has integers or short texts.
pub(super) fn key_range(key: &Column<'_>) -> Option<KeyRange> {
    if let Some(entries) = &key.entries {
        return KeyRange::of_texts(entries.first()?, entries.last()?);
    }
    let ty = key.values.data_type();
    (comparable(ty) && ty.is_primitive() && !ty.is_floating()).then_some(())?;
    let integers = cast(&key.values, &DataType::Int64).ok()?;
    let integers = integers.as_primitive::<Int64Type>();
    Some(KeyRange::Int(min(integers)?, max(integers)?))
}

pub(super) fn values_of(columns: &[Column<'_>]) -> Vec<ArrayRef> {
    columns.iter().map(|column| Arc::clone(&column.values)).collect()
}

fn sorted_lengths(series: &[Range<usize>]) -> Vec<usize> {
    let mut lengths = series.iter().map(|rows| rows.len()).collect::<Vec<_>>();
    lengths.sort_unstable();
    lengths
}

/// The lengths ascend.
fn typical_length(lengths: &[usize]) -> u32 {
    let (all, mut passed) = (lengths.iter().sum::<usize>(), 0);
    let median = lengths.iter().copied().find(|length| {
        passed += *length;
        2 * passed >= all
    });
    median.unwrap_or(1) as u32
}
