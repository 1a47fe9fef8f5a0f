//! Numbers for decimals and numerics, by open addressing with linear probing. The key is the 128 bits of the decimal or of the view.

use super::{CACHED_KEYS, PREFETCH_ROWS, slots_count, slots_min, theirs, validity};
use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, Decimal128Array, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::{DataType, Decimal128Type};
use datafusion::common::Result;
use datafusion::logical_expr::EmitTo;
use datafusion::physical_plan::aggregates::group_values::GroupValues;
use foldhash::quality::FixedState;
use std::hash::BuildHasher;
use std::hint::black_box;
use std::sync::Arc;

/// A view holds a value up to this length itself.
const INLINE_BYTES_MAX: u32 = 12;
/// The length in the key of a longer value. Its number in `long` follows.
const LONG: u32 = u32::MAX;

pub(super) struct Numerics {
    /// By number; zero for NULL.
    keys: Vec<u128>,
    /// One more than the number; 0 is empty.
    slots: Vec<u32>,
    null: Option<u32>,
    long: Box<dyn GroupValues>,
}

fn hash(key: u128) -> usize {
    FixedState::default().hash_one(key) as usize
}

impl Numerics {
    pub fn new() -> Result<Numerics> {
        Ok(Numerics { keys: Vec::new(), slots: Vec::new(), null: None, long: theirs(&[DataType::BinaryView])? })
    }

    pub fn numbers(&mut self, values: &ArrayRef) -> Result<Vec<u32>> {
        let Some(numerics) = values.as_binary_view_opt() else {
            return Ok(self.of_keys(values.as_primitive::<Decimal128Type>().values().inner().typed_data(), values));
        };
        if numerics.data_buffers().is_empty() {
            return Ok(self.of_keys(numerics.views(), values));
        }
        let (mut keys, mut found) = (numerics.views().to_vec(), Vec::new());
        let rows: Vec<u32> =
            (0..keys.len() as u32).filter(|row| keys[*row as usize] as u32 > INLINE_BYTES_MAX).collect();
        let rows = UInt32Array::from(rows);
        self.long.intern(&[take(values, &rows, None)?], &mut found)?;
        for (row, number) in rows.values().iter().zip(found) {
            keys[*row as usize] = ((number as u128) << 32) | u128::from(LONG);
        }
        Ok(self.of_keys(&keys, values))
    }

    pub fn len(&self) -> usize {
        self.keys.len()
    }

    pub fn size_bytes(&self) -> usize {
        self.keys.capacity() * size_of::<u128>() + size_of_val(&self.slots[..]) + self.long.size()
    }

    pub fn into_values(mut self, ty: &DataType) -> Result<ArrayRef> {
        let nulls = validity(self.len(), self.null);
        if *ty != DataType::BinaryView {
            let digits = self.keys.into_iter().map(|key| key as i128).collect();
            return Ok(Arc::new(Decimal128Array::new(digits, nulls).with_data_type(ty.clone())));
        }
        let long = self.long.emit(EmitTo::All)?.swap_remove(0);
        let long = long.as_binary_view();
        for key in self.keys.iter_mut().filter(|key| **key as u32 == LONG) {
            *key = long.views()[(*key >> 32) as usize];
        }
        Ok(Arc::new(BinaryViewArray::try_new(self.keys.into(), long.data_buffers().to_vec(), nulls)?))
    }

    fn of_keys(&mut self, keys: &[u128], values: &ArrayRef) -> Vec<u32> {
        let (mut numbers, nulls) = (Vec::with_capacity(keys.len()), values.nulls());
        let mut places = [0; PREFETCH_ROWS];
        for keys in keys.chunks(PREFETCH_ROWS) {
            self.reserve(keys.len());
            places.iter_mut().zip(keys).for_each(|(place, key)| *place = hash(*key) & (self.slots.len() - 1));
            if self.len() > CACHED_KEYS {
                let known = places.iter().map(|place| self.keys[self.slots[*place].saturating_sub(1) as usize] as u64);
                black_box(known.fold(0, |all, key| all ^ key));
            }
            for (key, place) in keys.iter().zip(&places) {
                let is_null = nulls.is_some_and(|nulls| nulls.is_null(numbers.len()));
                numbers.push(if is_null { self.number_of_null() } else { self.number(*key, *place) });
            }
        }
        numbers
    }

    #[inline(always)]
    fn number(&mut self, key: u128, mut place: usize) -> u32 {
        while let Some(number) = self.slots[place].checked_sub(1) {
            if self.keys[number as usize] == key {
                return number;
            }
            place = (place + 1) & (self.slots.len() - 1);
        }
        self.keys.push(key);
        self.slots[place] = self.keys.len() as u32;
        self.slots[place] - 1
    }

    fn number_of_null(&mut self) -> u32 {
        *self.null.get_or_insert_with(|| {
            self.keys.push(0);
            self.keys.len() as u32 - 1
        })
    }

    /// A slot is small, and each collision reads a key, so there are twice as many slots as in the other tables.
    fn reserve(&mut self, more: usize) {
        if self.slots.len() >= 2 * slots_min(self.len() + more) {
            return;
        }
        let mut slots = vec![0; 2 * slots_count(self.len() + more)];
        for (number, key) in (0_u32..).zip(&self.keys).filter(|(number, _)| Some(*number) != self.null) {
            let mut place = hash(*key) & (slots.len() - 1);
            while slots[place] != 0 {
                place = (place + 1) & (slots.len() - 1);
            }
            slots[place] = number + 1;
        }
        self.slots = slots;
    }
}
