//! Nodes in memory that fail on demand, a clock that stands still, and rows to write.

#![allow(clippy::unwrap_used, reason = "all of this is test code")]

mod network;

pub use network::{Death, FakeNode, Network};

use arrow::array::{ArrayRef, Float64Array, Int32Array, RecordBatch, TimestampMicrosecondArray};
use definitions::TableDef;
use proto::ManualClock;
use std::sync::Arc;

pub const WEEK_US: i64 = 7 * 24 * 3600 * 1_000_000;
/// 2019-01-01 00:00 UTC.
pub const NEW_YEAR_US: i64 = 1_546_300_800_000_000;

pub fn fixed_clock() -> ManualClock {
    ManualClock::at(NEW_YEAR_US)
}

/// One row per device at each time.
pub fn rows(table: &TableDef, times: impl Iterator<Item = i64>, devices: &[i32]) -> RecordBatch {
    let pairs = times.flat_map(|time| devices.iter().map(move |device| (time, *device)));
    readings(table, &pairs.collect::<Vec<_>>())
}

/// One row per time and device.
pub fn readings(table: &TableDef, pairs: &[(i64, i32)]) -> RecordBatch {
    let times = TimestampMicrosecondArray::from(pairs.iter().map(|pair| pair.0).collect::<Vec<_>>());
    let columns: Vec<ArrayRef> = vec![
        Arc::new(times.with_timezone("UTC")),
        Arc::new(Int32Array::from(pairs.iter().map(|pair| pair.1).collect::<Vec<_>>())),
        Arc::new(Float64Array::from(vec![20.5; pairs.len()])),
    ];
    RecordBatch::try_new(table.schema(), columns).unwrap()
}

/// A device of each hash slice: together they reach both nodes.
pub const DEVICES: [i32; 8] = [1, 2, 3, 4, 5, 6, 7, 8];

/// The devices of one node only.
pub fn devices_of(hash_slice: usize) -> Vec<i32> {
    let set = proto::SlotSet::hash_slice(hash_slice, 2);
    DEVICES.into_iter().filter(|device| set.contains(proto::slots::slot_of_i64((*device).into()))).collect()
}
