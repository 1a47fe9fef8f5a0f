//! Which chunk each row belongs to: one pass over time and slot, then one copy per chunk; no copy when all rows go into
//! one chunk.

use arrow::array::{Int64Array, RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use catalog::ChunkIndex;
use definitions::{ChunkDef, Hypertable, TableDef};
use proto::slots::NULL_SLOT;
use proto::{ChunkId, Error, Result, SLOTS_COUNT, Slot, SlotSet, TimeRange};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Chunks that are asked for at a time.
const MISSING_MAX: usize = 1024;

/// The rows of each chunk, in the batch's order. `chunk_at` finds or makes the chunk of a time and slot. The batch has
/// the table's schema and no NULL in the time column.
///
/// # Errors
/// Those of `chunk_at`; `FEATURE_NOT_SUPPORTED` for a dimension of a type that cannot be one.
pub fn route(
    table: &TableDef,
    batch: RecordBatch,
    chunk_at: &mut dyn FnMut(i64, Slot) -> Result<Arc<ChunkDef>>,
) -> Result<Vec<(Arc<ChunkDef>, RecordBatch)>> {
    if batch.num_rows() == 0 {
        return Ok(Vec::new());
    }
    let Some(hypertable) = &table.hypertable else {
        return Ok(vec![(chunk_at(0, NULL_SLOT)?, batch)]);
    };
    let (times, slots) = dimensions(table, hypertable, &batch)?;
    let first = chunk_at(times.value(0), slots.as_ref().map_or(NULL_SLOT, |slots| slots[0]))?;
    if slots.iter().flatten().all(|slot| first.slots.contains(*slot))
        && times.values().iter().all(|time| first.time.contains(*time))
    {
        return Ok(vec![(first, batch)]);
    }
    let mut first = Some(first);
    let chunk_at = &mut |time, slot| first.take().map_or_else(|| chunk_at(time, slot), Ok);
    let mut found = Found { slices: Vec::new(), chunks: Vec::new(), numbers: BTreeMap::new(), last: 0 };
    let mut number_of_row = Vec::with_capacity(times.len());
    for (row, time) in times.values().iter().enumerate() {
        let slot = slots.as_ref().map_or(NULL_SLOT, |slots| slots[row]);
        number_of_row.push(found.number(*time, slot, chunk_at)?);
    }
    split(batch, found.chunks, &number_of_row)
}

/// The time and slot of a row for each time slice and hash slice in which rows lack a chunk, or for the first few of them.
///
/// # Errors
/// As `route`.
pub(crate) fn missing_chunks(table: &TableDef, batch: &RecordBatch, chunks: &ChunkIndex) -> Result<Vec<(i64, Slot)>> {
    let Some(hypertable) = &table.hypertable else {
        let is_missing = batch.num_rows() > 0 && chunks.find(0, NULL_SLOT).is_none();
        return Ok(Vec::from_iter(is_missing.then_some((0, NULL_SLOT))));
    };
    let (times, slots) = dimensions(table, hypertable, batch)?;
    let hash_slices = hypertable.space.as_ref().map_or(1, |space| usize::from(space.hash_slices)).clamp(1, SLOTS_COUNT);
    let mut hash_slice_of = [0; SLOTS_COUNT];
    for hash_slice in 0..hash_slices {
        SlotSet::hash_slice(hash_slice, hash_slices).iter().for_each(|slot| hash_slice_of[slot as usize] = hash_slice);
    }
    let mut seen = BTreeSet::new();
    let points = times
        .values()
        .iter()
        .enumerate()
        .map(|(row, time)| (*time, slots.as_ref().map_or(NULL_SLOT, |slots| slots[row])));
    let missing = points.filter(|&(time, slot)| {
        chunks.find(time, slot).is_none() && seen.insert((hypertable.slicing.slice(time), hash_slice_of[slot as usize]))
    });
    Ok(missing.take(MISSING_MAX).collect())
}

/// The time of each row, and its slot if there is a space dimension.
fn dimensions(
    table: &TableDef,
    hypertable: &Hypertable,
    batch: &RecordBatch,
) -> Result<(Int64Array, Option<Vec<Slot>>)> {
    let column_of = |id| {
        let index = table.columns.iter().position(|column| column.id == id);
        batch.column(index.expect("a dimension is a column of its table"))
    };
    let times = definitions::continuous::times_of(column_of(hypertable.time_column))?;
    let slots = match &hypertable.space {
        Some(space) => {
            let ty = &table.column_by_id(space.column).expect("a dimension is a column of its table").ty;
            Some(definitions::placement::slots_of(&ty.folded(column_of(space.column)))?)
        }
        None => None,
    };
    Ok((times, slots))
}

/// The chunks met so far, numbered as they came.
struct Found {
    slices: Vec<FoundSlice>,
    chunks: Vec<Arc<ChunkDef>>,
    numbers: BTreeMap<ChunkId, u32>,
    /// Where the row before fell: mostly the next one falls there too.
    last: usize,
}

struct FoundSlice {
    time: TimeRange,
    number_by_slot: Box<[u32; SLOTS_COUNT]>,
}

const UNKNOWN: u32 = u32::MAX;

impl Found {
    fn number(
        &mut self,
        time: i64,
        slot: Slot,
        chunk_at: &mut dyn FnMut(i64, Slot) -> Result<Arc<ChunkDef>>,
    ) -> Result<u32> {
        if let Some(slice) = self.slice_at(time) {
            let number = slice.number_by_slot[slot as usize];
            if number != UNKNOWN {
                return Ok(number);
            }
        }
        let chunk = chunk_at(time, slot)?;
        assert!(chunk.time.contains(time) && chunk.slots.contains(slot), "chunk {} is not the row's", chunk.id);
        let next = self.chunks.len() as u32;
        let number = *self.numbers.entry(chunk.id).or_insert(next);
        if number == next {
            self.chunks.push(Arc::clone(&chunk));
        }
        if self.slice_at(time).is_none() {
            let empty = FoundSlice { time: chunk.time, number_by_slot: Box::new([UNKNOWN; SLOTS_COUNT]) };
            let position = self.slices.partition_point(|slice| slice.time.start() < chunk.time.start());
            self.slices.insert(position, empty);
            self.last = position;
        }
        let slice = &mut self.slices[self.last];
        chunk.slots.iter().for_each(|slot| slice.number_by_slot[slot as usize] = number);
        Ok(number)
    }

    /// Leaves its position in `last`.
    fn slice_at(&mut self, time: i64) -> Option<&FoundSlice> {
        let holds = |slice: &FoundSlice| slice.time.contains(time);
        if !self.slices.get(self.last).is_some_and(holds) {
            let after = self.slices.partition_point(|slice| slice.time.start() <= time);
            let position = after.checked_sub(1)?;
            if !holds(&self.slices[position]) {
                return None;
            }
            self.last = position;
        }
        self.slices.get(self.last)
    }
}

fn split(
    batch: RecordBatch,
    chunks: Vec<Arc<ChunkDef>>,
    number_of_row: &[u32],
) -> Result<Vec<(Arc<ChunkDef>, RecordBatch)>> {
    let mut rows_of_chunk = vec![Vec::new(); chunks.len()];
    for (row, number) in number_of_row.iter().enumerate() {
        rows_of_chunk[*number as usize].push(row as u32);
    }
    let rows_of = |(chunk, rows): (Arc<ChunkDef>, Vec<u32>)| {
        let is_run =
            rows.last().zip(rows.first()).is_some_and(|(last, first)| (last - first) as usize + 1 == rows.len());
        let part = match is_run {
            true => batch.slice(rows[0] as usize, rows.len()),
            false => {
                let taken = take_record_batch(&batch, &UInt32Array::from(rows));
                taken.map_err(|e| Error::internal(e.to_string()))?
            }
        };
        Ok((chunk, part))
    };
    chunks.into_iter().zip(rows_of_chunk).map(rows_of).collect()
}
