//! An index in memory of the keys of sealed row groups that writes search again and again, as when an agent sends an hour anew.
//!
//! Each such write has a few rows of very many series, so statistics skip nothing. A key is split into its time and the rest, which
//! is called its series here. A row group's index finds the series by a seeded 128-bit hash, and then the time by bisection. Series
//! with equal hashes count as equal.
//!
//! An index is built once searches without it have cost about as much as building it. None is evicted while it is in use, so a
//! backlog that exceeds the memory is searched without one rather than indexed over and over.

use super::key_search::Matches;
use crate::delta::{integers, is_integer};
use crate::error::Result;
use crate::store::Core;
use crate::store::state::StagedWrite;
use arrow::array::{Array, ArrayRef, AsArray, Int64Array, StringArray, UInt32Array};
use arrow::datatypes::{DataType, Field, UInt32Type};
use hashbrown::HashTable;
use proto::{ColumnId, ColumnPredicate, CommitSeq, PredicateKind, ReplicaId, Scalar};
use segment::address::{Part, PartView};
use segment::projection::{Projection, ScanColumn};
use segment::{OpenSegment, PAGE_ROWS, READ_ROWS, SegmentScan, Selection, selected};
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_128_with_seed;

/// Smaller writes are narrowed well by the directory of series.
const WRITE_ROWS_MIN: usize = 64;
const IDLE_MAX: Duration = Duration::from_secs(10);

/// Different in each process, so that collisions are hard to prepare.
static SEED: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(0));

/// A key's columns and their types, with the time first.
type KeyShape = Vec<(ColumnId, DataType)>;

/// By the segment's number, the first row of the group, and the key.
#[derive(Default)]
pub(in crate::store) struct SealedKeys(HashMap<(u64, u32, KeyShape), Slot>);

#[derive(Default)]
struct Slot {
    index: Option<Arc<GroupIndex>>,
    /// The share of the cost of the index that searches without it have spent.
    spent: f64,
    used_at: Duration,
}

impl SealedKeys {
    pub(in crate::store) fn forget_idle(&mut self, now: Duration) {
        self.0.retain(|_, slot| now < slot.used_at + IDLE_MAX);
    }

    fn slot(&mut self, segment: &OpenSegment, group: &Range<u32>, keys: &SplitKeys, now: Duration) -> &mut Slot {
        let slot = self.0.entry((segment.record.number, group.start, keys.shape.clone())).or_default();
        slot.used_at = now;
        slot
    }

    fn bytes(&self) -> usize {
        self.0.values().filter_map(|slot| Some(slot.index.as_ref()?.bytes())).sum()
    }
}

/// The keys of a write.
pub(in crate::store) struct SplitKeys {
    chunk: ReplicaId,
    shape: KeyShape,
    times: ColumnPredicate,
    /// The number, series and time of each row without a NULL.
    rows: Vec<(u32, u128, i64)>,
}

impl SplitKeys {
    /// `None` unless the write is large enough, and its key has the time and otherwise only texts and integers.
    pub(in crate::store) fn of(write: &StagedWrite, key: &[ColumnId]) -> Option<SplitKeys> {
        let time = write.layout.time.filter(|time| key.contains(time) && write.rows.len() >= WRITE_ROWS_MIN)?;
        let ids = [time].into_iter().chain(key.iter().copied().filter(|id| *id != time));
        let columns = ids.clone().map(|id| Some(write.rows.column(id)?.plain())).collect::<Option<Vec<_>>>()?;
        let shape = ids.zip(columns.iter().map(|column| column.data_type().clone())).collect::<KeyShape>();
        shape.iter().all(|(id, ty)| is_integer(ty) || (*ty == DataType::Utf8 && *id != time)).then_some(())?;
        let ((min, max), mut rows) = (write.rows.time?, Vec::with_capacity(write.rows.len()));
        split(&columns, |row, series, time| rows.push((row, series, time)));
        let kind = PredicateKind::Range { min: Some(Scalar::Int(min)), max: Some(Scalar::Int(max)) };
        Some(SplitKeys { chunk: write.chunk, shape, times: ColumnPredicate { column: time, kind }, rows })
    }
}

impl Core {
    /// The segment's rows with these keys, removed ones included. `None`: the caller must read the rows that `select` gives.
    pub(in crate::store) fn search_indexed(
        &self,
        segment: &Arc<OpenSegment>,
        keys: &SplitKeys,
        select: impl FnOnce() -> Result<Selection>,
    ) -> Result<Option<Matches>> {
        let (now, mut indexes, mut missing) = (self.clock.elapsed(), Vec::new(), Vec::new());
        for group in groups_of(segment, &selected(segment, std::slice::from_ref(&keys.times), &Arc::default())?) {
            match self.sealed_keys.lock().slot(segment, &group, keys, now).index.clone() {
                Some(index) => indexes.push(index),
                None => missing.push(group),
            }
        }
        let narrowed = if missing.is_empty() { Vec::new() } else { select()?.rows };
        let mut is_complete = true;
        for group in missing {
            // Each range costs a part of a page, however short it is.
            let read = narrowed.iter().map(|rows| (rows.start.max(group.start)..rows.end.min(group.end)).len());
            let cost = read.filter(|count| *count > 0).map(|count| count + PAGE_ROWS / 8).sum::<usize>();
            if cost == 0 {
                continue;
            }
            let mut cache = self.sealed_keys.lock();
            cache.forget_idle(now);
            let has_room = cache.bytes() < self.options.sealed_keys_bytes_max;
            let slot = cache.slot(segment, &group, keys, now);
            slot.spent += cost as f64 / group.len() as f64;
            let is_due = has_room && slot.spent >= 1.0;
            drop(cache);
            is_complete &= is_due;
            if is_due {
                let index = Arc::new(GroupIndex::read(segment, group.clone(), keys)?);
                self.sealed_keys.lock().slot(segment, &group, keys, now).index = Some(Arc::clone(&index));
                indexes.push(index);
            }
        }
        Ok(is_complete.then(|| indexes.iter().flat_map(|index| index.matches(keys)).collect()))
    }
}

/// The row groups that have any of the selected rows.
fn groups_of(segment: &OpenSegment, selection: &Selection) -> Vec<Range<u32>> {
    let starts = segment.group_starts();
    let ends = starts.iter().skip(1).copied().chain([segment.record.rows as u32]);
    let groups = starts.iter().zip(ends).map(|(start, end)| *start..end);
    groups.filter(|group| selection.rows.iter().any(|rows| rows.start < group.end && group.start < rows.end)).collect()
}

#[derive(Default)]
struct GroupIndex {
    /// Positions in `series`.
    numbers: HashTable<u32>,
    series: Vec<u128>,
    /// Where each series begins in `times`, and where the last one ends.
    starts: Vec<u32>,
    /// Ascending within each series.
    times: Vec<i64>,
    /// The position of each time in the group. Empty if that is its position in `times`.
    positions: Vec<u32>,
    first_row: u32,
}

impl GroupIndex {
    fn read(segment: &Arc<OpenSegment>, group: Range<u32>, keys: &SplitKeys) -> Result<GroupIndex> {
        let columns = keys.shape.iter().map(|(id, ty)| {
            let is_text = *ty == DataType::Utf8 && segment.field(*id).is_some_and(|field| field.data_type() == ty);
            let coded = DataType::Dictionary(Box::new(DataType::UInt32), Box::new(DataType::Utf8));
            ScanColumn { id: *id, field: Field::new("", if is_text { coded } else { ty.clone() }, true), missing: None }
        });
        let (projection, all) = (Projection::new(columns.collect()), Selection::at(group.clone()));
        let view = PartView::whole(keys.chunk, Part::segment(segment.record.number));
        let mut index = GroupIndex { first_row: group.start, ..GroupIndex::default() };
        let (mut rows, mut first) = (Vec::<(u32, i64, u32)>::with_capacity(group.len()), 0);
        for batch in
            SegmentScan::of(Arc::clone(segment), view, projection, &[], all, CommitSeq::MAX, READ_ROWS, Arc::default())?
        {
            let batch = batch?;
            split(batch.columns(), |row, series, time| rows.push((index.add(series), time, first + row)));
            first += batch.num_rows() as u32;
        }
        if rows.len() < group.len() || !rows.is_sorted() {
            rows.sort_unstable();
            index.positions = rows.iter().map(|row| row.2).collect();
        }
        let starts = (0..rows.len()).filter(|at| *at == 0 || rows[at - 1].0 != rows[*at].0);
        index.starts = starts.chain([rows.len()]).map(|at| at as u32).collect();
        index.times = rows.iter().map(|row| row.1).collect();
        Ok(index)
    }

    fn number(&self, series: u128) -> Option<u32> {
        self.numbers.find(series as u64, |number| self.series[*number as usize] == series).copied()
    }

    fn add(&mut self, series: u128) -> u32 {
        let next = self.series.len() as u32;
        if self.series.last() == Some(&series) {
            return next - 1;
        }
        self.number(series).unwrap_or_else(|| {
            self.series.push(series);
            self.numbers.insert_unique(series as u64, next, |number| self.series[*number as usize] as u64);
            next
        })
    }

    fn matches(&self, keys: &SplitKeys) -> Matches {
        let mut matches = Vec::new();
        for &(row, series, time) in &keys.rows {
            let Some(number) = self.number(series) else { continue };
            let (start, end) = (self.starts[number as usize] as usize, self.starts[number as usize + 1] as usize);
            let first = start + self.times[start..end].partition_point(|other| *other < time);
            // Removed rows may have the same key.
            for at in (first..end).take_while(|at| self.times[*at] == time) {
                matches.push((row, self.first_row + self.positions.get(at).copied().unwrap_or(at as u32)));
            }
        }
        matches
    }

    fn bytes(&self) -> usize {
        let arrays = size_of_val(&self.times[..]) + size_of_val(&self.positions[..]) + size_of_val(&self.starts[..]);
        arrays + self.series.capacity() * size_of::<u128>() + self.numbers.allocation_size()
    }
}

enum KeyColumn<'a> {
    Integers(Int64Array),
    /// With their codes, if they are dictionary-encoded.
    Texts(&'a StringArray, Option<&'a UInt32Array>),
}

impl KeyColumn<'_> {
    fn of(array: &ArrayRef) -> KeyColumn<'_> {
        match (array.as_dictionary_opt::<UInt32Type>(), array.as_string_opt::<i32>()) {
            (Some(coded), _) => KeyColumn::Texts(coded.values().as_string::<i32>(), Some(coded.keys())),
            (_, Some(texts)) => KeyColumn::Texts(texts, None),
            _ => KeyColumn::Integers(integers(array).expect("the key has only texts and integers")),
        }
    }

    /// `false` if that cannot be told cheaply.
    fn is_same(&self, a: usize, b: usize) -> bool {
        match self {
            KeyColumn::Integers(values) => values.value(a) == values.value(b),
            KeyColumn::Texts(_, codes) => codes.is_some_and(|codes| codes.value(a) == codes.value(b)),
        }
    }

    fn append(&self, row: usize, bytes: &mut Vec<u8>) {
        match self {
            KeyColumn::Integers(values) => bytes.extend(values.value(row).to_le_bytes()),
            KeyColumn::Texts(texts, codes) => {
                let text = texts.value(codes.map_or(row, |codes| codes.value(row) as usize));
                bytes.extend((text.len() as u32).to_le_bytes());
                bytes.extend_from_slice(text.as_bytes());
            }
        }
    }
}

/// Visits the number, series and time of each row without a NULL. The first column is the time.
fn split(columns: &[ArrayRef], mut visit: impl FnMut(u32, u128, i64)) {
    let times = integers(&columns[0]).expect("a time is an integer");
    let others = columns[1..].iter().map(KeyColumn::of).collect::<Vec<_>>();
    let nulls = columns.iter().filter_map(|column| column.logical_nulls()).collect::<Vec<_>>();
    let (seed, mut bytes, mut series, mut hashed_row) = (*SEED, Vec::new(), 0, None::<usize>);
    for row in (0..times.len()).filter(|row| nulls.iter().all(|nulls| nulls.is_valid(*row))) {
        if !hashed_row.is_some_and(|before| others.iter().all(|column| column.is_same(before, row))) {
            bytes.clear();
            others.iter().for_each(|column| column.append(row, &mut bytes));
            (series, hashed_row) = (xxh3_128_with_seed(&bytes, seed), Some(row));
        }
        visit(row as u32, series, times.value(row));
    }
}
