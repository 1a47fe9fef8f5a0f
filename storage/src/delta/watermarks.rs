//! Unique keys that contain the time: a row that is newer than all earlier rows of its series cannot have the key of one.
//!
//! A series is here the other columns of the key, and its watermark is the newest time that any write has brought, committed
//! or not. Series are known by a hash. Two that share one also share a watermark, which only makes more rows count as late.
//!
//! The watermarks say nothing about rows that they have not seen, such as imported ones. Blocks and segments therefore carry a
//! [`Stamp`] if all their rows were seen, and all others are searched as usual.

use super::budget::{Budget, Charge};
use super::column::integers;
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::DataType;
use hashbrown::HashTable;
use parking_lot::Mutex;
use proto::ColumnId;
use std::collections::HashMap;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// So few series are kept even if none of them repeats.
const SERIES_MIN: usize = 4096;

pub(super) struct Watermarks {
    generation: Arc<Generation>,
    /// The hash and the watermark of each series.
    series: HashTable<(u64, i64)>,
    writes_count: u64,
    rows_count: usize,
    charge: Charge,
}

/// The identity of one `Watermarks`. Its lock is held only briefly, so it may be taken under the store's.
pub(super) struct Generation {
    key: Vec<ColumnId>,
    time: ColumnId,
    types: Vec<DataType>,
    /// `Stamp::last_late` of segments, by their numbers.
    segments: Mutex<HashMap<u64, u64>>,
}

/// The proof that watermarks have seen some rows.
#[derive(Clone)]
pub struct Stamp {
    generation: Arc<Generation>,
    /// The number of the last write among them that had late rows, or 0.
    last_late: u64,
}

/// What the watermarks found out about one write.
#[derive(Clone)]
pub struct Arrival {
    generation: Arc<Generation>,
    number: u64,
    /// The time range of the rows that were not above their watermarks.
    pub late: Option<(i64, i64)>,
}

impl Watermarks {
    pub(super) fn new(key: &[ColumnId], time: ColumnId, columns: &[&ArrayRef], budget: &Arc<Budget>) -> Watermarks {
        let types = columns.iter().map(|column| column.data_type().clone()).collect();
        let generation = Arc::new(Generation { key: key.to_vec(), time, types, segments: Mutex::default() });
        Watermarks { generation, series: HashTable::new(), writes_count: 0, rows_count: 0, charge: Charge::new(budget) }
    }

    pub(super) fn is_for(&self, key: &[ColumnId], time: ColumnId, columns: &[&ArrayRef]) -> bool {
        let own = &self.generation;
        own.key == key && own.time == time && own.types.iter().eq(columns.iter().map(|column| column.data_type()))
    }

    /// Raises the watermarks to the rows of a write. `columns` are those of the key. `None` if the times are not integers.
    pub(super) fn raise(&mut self, columns: &[&ArrayRef]) -> Option<Arrival> {
        let time_at = self.generation.key.iter().position(|id| *id == self.generation.time)?;
        let times = integers(columns[time_at])?;
        // A row with a NULL has no key, so its hash and its time do not matter.
        let mut hashes = vec![0u64; times.len()];
        for (_, column) in columns.iter().enumerate().filter(|(at, _)| *at != time_at) {
            mix(&mut hashes, column);
        }
        let (mut low, mut high) = (i64::MAX, i64::MIN);
        for (hash, time) in hashes.into_iter().zip(times.values().iter().copied()) {
            match self.series.find_mut(hash, |(other, _)| *other == hash) {
                Some((_, watermark)) if *watermark < time => *watermark = time,
                Some(_) => (low, high) = (low.min(time), high.max(time)),
                None => _ = self.series.insert_unique(hash, (hash, time), |(hash, _)| *hash),
            }
        }
        self.writes_count += 1;
        self.rows_count += times.len();
        self.charge.resize(self.series.allocation_size());
        let late = (low <= high).then_some((low, high));
        Some(Arrival { generation: Arc::clone(&self.generation), number: self.writes_count, late })
    }

    /// Whether nearly each row was a series of its own.
    pub(super) fn is_useless(&self) -> bool {
        self.series.len() > SERIES_MIN.max(self.rows_count - self.rows_count / 16)
    }

    pub(super) fn stamp_of(&self, segment: u64) -> Option<Stamp> {
        self.generation.stamp_of(segment)
    }
}

/// Types whose equal values may differ in their bits are left out.
fn mix(hashes: &mut [u64], column: &ArrayRef) {
    if let Some(texts) = column.as_string_opt::<i32>() {
        for (row, hash) in hashes.iter_mut().enumerate() {
            *hash = xxh3_64_with_seed(texts.value(row).as_bytes(), *hash);
        }
    } else if let Some(values) = integers(column) {
        for (hash, value) in hashes.iter_mut().zip(values.values()) {
            *hash = xxh3_64_with_seed(&value.to_le_bytes(), *hash);
        }
    }
}

impl Generation {
    fn stamp_of(self: &Arc<Self>, segment: u64) -> Option<Stamp> {
        let last_late = self.segments.lock().get(&segment).copied()?;
        Some(Stamp { generation: Arc::clone(self), last_late })
    }
}

impl Stamp {
    /// The stamp of all these rows together.
    pub fn common(mut all: impl Iterator<Item = Option<Stamp>>) -> Option<Stamp> {
        let first = all.next()??;
        all.try_fold(first, |common, other| {
            let other = other.filter(|other| Arc::ptr_eq(&other.generation, &common.generation))?;
            Some(Stamp { last_late: common.last_late.max(other.last_late), ..common })
        })
    }

    /// Notes that a segment has only rows with this stamp.
    pub fn put_on(&self, segment: u64) {
        self.generation.segments.lock().insert(segment, self.last_late);
    }
}

impl Arrival {
    pub fn key(&self) -> &[ColumnId] {
        &self.generation.key
    }

    pub(super) fn stamp(&self) -> Stamp {
        Stamp { generation: Arc::clone(&self.generation), last_late: self.late.map_or(0, |_| self.number) }
    }

    /// Whether only the write's late rows can have the key of a stamped row. A later write may have overtaken this one, and its
    /// late rows can have any key.
    pub fn covers(&self, stamp: Option<&Stamp>) -> bool {
        stamp.is_some_and(|stamp| Arc::ptr_eq(&stamp.generation, &self.generation) && stamp.last_late < self.number)
    }

    pub fn covers_segment(&self, segment: u64) -> bool {
        self.covers(self.generation.stamp_of(segment).as_ref())
    }
}
