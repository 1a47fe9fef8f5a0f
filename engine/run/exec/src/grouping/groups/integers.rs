//! Numbers for keys of up to 64 bits. While the keys lie near each other, as those of devices and users do, a key is found by
//! its place in an array; else by open addressing with linear probing.

use super::{CACHED_KEYS, PREFETCH_ROWS, slots_count, slots_min, validity};
use arrow::array::{Array, ArrayData, ArrayRef, AsArray, BooleanArray, make_array};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::float_semantics::normalize_floats;
use kernels::Kernels;
use std::hint::black_box;
use std::sync::Arc;

/// An array may have so many cells for each row that was looked up, within these bounds: it has to be cleared and cached.
const CELLS_PER_ROW: usize = 32;
const CELLS_MIN: usize = 1 << 10;
const CELLS_MAX: usize = 4 << 20;
/// Flipping it makes unsigned keys of signed ones, in the same order.
const SIGN: u64 = 1 << 63;

/// The values of one column.
#[derive(Default)]
pub(super) struct Integers {
    table: Table,
    /// The least and the greatest key so far.
    range: Option<(u64, u64)>,
}

impl Integers {
    pub fn takes(ty: &DataType) -> bool {
        *ty == DataType::Boolean || matches!(ty.primitive_width(), Some(1 | 2 | 4 | 8))
    }

    pub fn numbers(&mut self, values: &ArrayRef) -> Vec<u32> {
        let (words, nulls) = (words_of(values), values.nulls().filter(|nulls| nulls.null_count() > 0));
        let bounds = match nulls {
            None => Kernels::best().bounds_i64(&words),
            Some(nulls) => nulls.valid_indices().map(|row| (words[row], words[row])).reduce(hull),
        };
        let key = |word: i64| word as u64 ^ SIGN;
        self.range = bounds.map(|(min, max)| (key(min), key(max))).into_iter().chain(self.range).reduce(hull);
        let keys = words.into_iter().map(key).collect::<Vec<_>>();
        let (least, greatest) = self.range.unwrap_or((0, 0));
        let covers = |layout: &Layout| layout.least <= least && greatest - layout.least < layout.cells as u64;
        let layout = self.table.layout().filter(covers).or_else(|| {
            // With room on both sides, so that keys which come in their order do not move the others often.
            let span = usize::try_from(greatest - least).ok().filter(|span| *span < CELLS_MAX)?;
            let cells = (span + span / 2 + 1).next_power_of_two().min(CELLS_MAX);
            Some(Layout { least: least.saturating_sub((cells - span - 1) as u64 / 2), low_bits: 0, cells })
        });
        self.table.numbers(&keys, nulls, layout)
    }

    pub fn len(&self) -> usize {
        self.table.keys.len()
    }

    pub fn size_bytes(&self) -> usize {
        self.table.size_bytes()
    }

    pub fn into_values(self, ty: &DataType) -> Result<ArrayRef> {
        let Table { keys, null, .. } = self.table;
        let (values, nulls) = (keys.iter().map(|key| key ^ SIGN), validity(keys.len(), null));
        let values = match ty.primitive_width() {
            None => {
                return Ok(Arc::new(BooleanArray::new(
                    values.map(|value| value != 0).collect::<BooleanBuffer>(),
                    nulls,
                )));
            }
            Some(1) => Buffer::from_vec(values.map(|value| value as u8).collect()),
            Some(2) => Buffer::from_vec(values.map(|value| value as u16).collect()),
            Some(4) => Buffer::from_vec(values.map(|value| value as u32).collect()),
            Some(_) => Buffer::from_vec(values.collect()),
        };
        Ok(make_array(ArrayData::builder(ty.clone()).len(keys.len()).nulls(nulls).add_buffer(values).build()?))
    }
}

fn hull<T: Ord>(a: (T, T), b: (T, T)) -> (T, T) {
    (a.0.min(b.0), a.1.max(b.1))
}

/// Equal values have equal words: -0 is 0.
fn words_of(values: &ArrayRef) -> Vec<i64> {
    let Some(width) = values.data_type().primitive_width() else {
        return values.as_boolean().values().iter().map(i64::from).collect();
    };
    let data = normalize_floats(values).to_data();
    let rows = data.len();
    match width {
        1 => data.buffer::<i8>(0)[..rows].iter().copied().map(i64::from).collect(),
        2 => data.buffer::<i16>(0)[..rows].iter().copied().map(i64::from).collect(),
        4 => data.buffer::<i32>(0)[..rows].iter().copied().map(i64::from).collect(),
        _ => data.buffer::<i64>(0)[..rows].to_vec(),
    }
}

/// Where a key lies in an array.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Layout {
    pub least: u64,
    /// Bits that the lower half of a pair needs. A single key is all in the lower half.
    pub low_bits: u32,
    pub cells: usize,
}

impl Layout {
    fn place(&self, key: u64) -> usize {
        let key = key - self.least;
        ((key >> 32) << self.low_bits | key & u64::from(u32::MAX)) as usize
    }
}

#[derive(Default)]
pub(super) struct Table {
    /// By number; anything for NULL.
    pub keys: Vec<u64>,
    null: Option<u32>,
    index: Index,
    rows_count: usize,
}

/// Cells and slots hold one more than the number; 0 is empty.
enum Index {
    Array(Layout, Vec<u32>),
    Hash(Vec<Slot>),
}

/// It has no padding, because a large table's time goes into clearing and loading its memory.
#[derive(Clone, Copy, Default)]
#[repr(C, packed(4))]
struct Slot {
    key: u64,
    stored: u32,
}

impl Default for Index {
    fn default() -> Index {
        Index::Hash(Vec::new())
    }
}

impl Table {
    fn layout(&self) -> Option<Layout> {
        match self.index {
            Index::Array(layout, _) => Some(layout),
            Index::Hash(_) => None,
        }
    }

    /// The next lookup makes a new one, so until then the caller may append to `keys`.
    pub fn drop_index(&mut self) {
        self.index = Index::default();
    }

    pub fn size_bytes(&self) -> usize {
        let index = match &self.index {
            Index::Array(_, cells) => size_of_val(&cells[..]),
            Index::Hash(slots) => size_of_val(&slots[..]),
        };
        index + self.keys.capacity() * size_of::<u64>()
    }

    /// `layout` has a place for all keys, these and earlier ones.
    pub fn numbers(&mut self, keys: &[u64], nulls: Option<&NullBuffer>, layout: Option<Layout>) -> Vec<u32> {
        self.rows_count = self.rows_count.saturating_add(keys.len());
        let cells_max = self.rows_count.saturating_mul(CELLS_PER_ROW).clamp(CELLS_MIN, CELLS_MAX);
        match layout.filter(|layout| layout.cells <= cells_max) {
            Some(layout) if self.layout() != Some(layout) => self.index = self.array(layout),
            None if self.layout().is_some() => self.drop_index(),
            _ => {}
        }
        let mut numbers = vec![0; keys.len()];
        let mut behind = 0;
        // NULL gets its number in its turn.
        let mut look_up = |table: &mut Table, start: usize, end: usize| {
            if behind < start {
                numbers[behind..start].fill(table.null());
            }
            table.look_up(&keys[start..end], &mut numbers[start..end]);
            behind = end;
        };
        match nulls {
            None => look_up(self, 0, keys.len()),
            Some(nulls) => {
                nulls.valid_slices().for_each(|(start, end)| look_up(self, start, end));
                look_up(self, keys.len(), keys.len());
            }
        }
        numbers
    }

    fn null(&mut self) -> u32 {
        *self.null.get_or_insert_with(|| {
            self.keys.push(SIGN);
            self.keys.len() as u32 - 1
        })
    }

    fn look_up(&mut self, keys: &[u64], numbers: &mut [u32]) {
        if let Index::Array(layout, cells) = &mut self.index {
            let (layout, cells) = (*layout, &mut cells[..]);
            for (key, number) in keys.iter().zip(numbers) {
                let cell = &mut cells[layout.place(*key)];
                if *cell == 0 {
                    self.keys.push(*key);
                    *cell = self.keys.len() as u32;
                }
                *number = *cell - 1;
            }
            return;
        }
        // Each key's hash waits in the place of its number.
        Kernels::best().hashes(keys, numbers);
        for (keys, numbers) in keys.chunks(PREFETCH_ROWS).zip(numbers.chunks_mut(PREFETCH_ROWS)) {
            let wanted = self.keys.len() + keys.len();
            if !matches!(&self.index, Index::Hash(slots) if slots.len() >= slots_min(wanted)) {
                self.index = self.hash(slots_count(wanted));
            }
            let Index::Hash(slots) = &mut self.index else { unreachable!("it was made above") };
            if wanted > CACHED_KEYS {
                black_box(numbers.iter().fold(0, |any, hash| any | slots[home(*hash, slots.len())].stored));
            }
            for (key, number) in keys.iter().zip(numbers) {
                let slot = slot_of(slots, *key, *number);
                if slot.stored == 0 {
                    self.keys.push(*key);
                    *slot = Slot { key: *key, stored: self.keys.len() as u32 };
                }
                *number = slot.stored - 1;
            }
        }
    }

    /// Each key with one more than its number.
    fn entries(&self) -> impl Iterator<Item = (u64, u32)> {
        self.keys.iter().copied().zip(1..).filter(|(_, stored)| Some(stored - 1) != self.null)
    }

    fn array(&self, layout: Layout) -> Index {
        let mut cells = vec![0; layout.cells];
        self.entries().for_each(|(key, stored)| cells[layout.place(key)] = stored);
        Index::Array(layout, cells)
    }

    fn hash(&self, slots_count: usize) -> Index {
        let mut slots = vec![Slot::default(); slots_count];
        let mut insert = |entry: Slot| *slot_of(&mut slots, entry.key, kernels::hash(entry.key)) = entry;
        match &self.index {
            // In the order of the old slots, which is that of the new ones.
            Index::Hash(old) if !old.is_empty() => {
                old.iter().copied().filter(|slot| slot.stored != 0).for_each(&mut insert)
            }
            _ => self.entries().for_each(|(key, stored)| insert(Slot { key, stored })),
        }
        Index::Hash(slots)
    }
}

/// The first slot in which a key may lie, by the upper bits of its hash.
fn home(hash: u32, slots_count: usize) -> usize {
    ((u64::from(hash) * slots_count as u64) >> 32) as usize
}

/// The key's slot, or the empty one that is to be.
fn slot_of(slots: &mut [Slot], key: u64, hash: u32) -> &mut Slot {
    let mut at = home(hash, slots.len());
    while slots[at].stored != 0 && slots[at].key != key {
        at = (at + 1) & (slots.len() - 1);
    }
    &mut slots[at]
}
