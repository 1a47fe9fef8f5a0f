//! Numbers for texts, by open addressing with linear probing. An entry of a dictionary is looked up when a row first has it.

use super::{CACHED_KEYS, PREFETCH_ROWS, slots_count, slots_min};
use crate::columns::dictionary::{is_each_once, is_same};
use arrow::array::{Array, ArrayRef, AsArray, StringArray, StringBuilder, UInt32Array};
use arrow::datatypes::UInt32Type;
use datafusion::common::Result;
use functions::error::raise;
use proto::{Error, SqlState};
use std::hint::{black_box, select_unpredictable};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// An entry of a dictionary that has no number yet.
const UNKNOWN: u32 = u32::MAX;
/// One that gets its number with the batch in work.
const MET: u32 = u32::MAX - 1;

pub(super) struct Texts {
    slots: Vec<Slot>,
    /// All texts by number. Unlike bytes, they need no second check of their encoding.
    texts: StringBuilder,
    null: Option<u32>,
    /// The dictionary met last, and the numbers of its entries; behind them that of a row without an entry.
    dictionary: Option<(ArrayRef, Vec<u32>)>,
}

#[derive(Clone, Copy, Default)]
struct Slot {
    hash: u32,
    /// One more than the number; 0 is empty.
    stored: u32,
}

impl Default for Texts {
    fn default() -> Texts {
        Texts { slots: Vec::new(), texts: StringBuilder::with_capacity(0, 0), null: None, dictionary: None }
    }
}

impl Texts {
    /// Of texts or codes.
    ///
    /// # Errors
    /// `54000` when the different texts are more than an array holds.
    pub fn numbers(&mut self, values: &ArrayRef) -> Result<Vec<u32>> {
        let plain = match values.as_dictionary_opt::<UInt32Type>() {
            Some(codes) if !is_each_once(codes) => return self.of_codes(codes.keys(), codes.values()),
            Some(codes) => codes.values().as_string::<i32>(),
            None => values.as_string::<i32>(),
        };
        self.of_rows(plain, plain.len(), |row| row)
    }

    pub fn len(&self) -> usize {
        self.texts.offsets_slice().len() - 1
    }

    pub fn size_bytes(&self) -> usize {
        let entries = self.dictionary.as_ref().map_or(0, |(_, numbers)| numbers.len());
        size_of_val(&self.slots[..])
            + self.texts.values_capacity()
            + (self.texts.offsets_capacity() + entries) * size_of::<u32>()
    }

    pub fn into_values(mut self) -> ArrayRef {
        Arc::new(self.texts.finish())
    }

    fn of_codes(&mut self, codes: &UInt32Array, entries: &ArrayRef) -> Result<Vec<u32>> {
        let last = self.dictionary.take().filter(|(last, _)| is_same(last, entries));
        let (_, mut numbers) = last.unwrap_or_else(|| (Arc::clone(entries), vec![UNKNOWN; entries.len() + 1]));
        let with_nulls = codes.nulls().filter(|nulls| nulls.null_count() > 0).map(|nulls| {
            let mut filled = vec![entries.len() as u32; codes.len()];
            nulls.valid_indices().for_each(|row| filled[row] = codes.value(row));
            filled
        });
        let codes = with_nulls.as_deref().unwrap_or(codes.values());
        let mut found = codes.iter().map(|code| numbers[*code as usize]).collect::<Vec<_>>();
        if found.iter().fold(false, |any, number| any | (*number == UNKNOWN)) {
            // Without a branch, which nothing could predict.
            let (mut unknown, mut count) = (vec![0; codes.len()], 0);
            for code in codes {
                let number = &mut numbers[*code as usize];
                unknown[count] = *code;
                count += usize::from(*number == UNKNOWN);
                *number = (*number).min(MET);
            }
            let new = self.of_rows(entries.as_string(), count, |at| unknown[at] as usize)?;
            unknown.iter().zip(new).for_each(|(code, number)| numbers[*code as usize] = number);
            found.iter_mut().zip(codes).for_each(|(found, code)| *found = numbers[*code as usize]);
        }
        self.dictionary = Some((Arc::clone(entries), numbers));
        Ok(found)
    }

    /// The numbers of `count` texts, of which `row` says where they are. A row behind the last is NULL.
    fn of_rows(&mut self, texts: &StringArray, count: usize, row: impl Fn(usize) -> usize) -> Result<Vec<u32>> {
        let nulls = texts.nulls();
        let text = |row: usize| {
            let is_there = row < texts.len() && nulls.is_none_or(|nulls| nulls.is_valid(row));
            is_there.then(|| texts.value(row))
        };
        let (mut numbers, mut block) = (Vec::with_capacity(count), Vec::with_capacity(count.min(PREFETCH_ROWS)));
        for start in (0..count).step_by(PREFETCH_ROWS) {
            block.clear();
            let texts = (start..count.min(start + PREFETCH_ROWS)).map(|at| text(row(at)));
            block.extend(texts.map(|text| (text, text.map_or(0, |text| (xxh3_64(text.as_bytes()) >> 32) as u32))));
            self.make_room(block.len());
            self.prefetch(&block);
            for (text, hash) in &block {
                numbers.push(match text {
                    Some(text) => self.number(text, *hash)?,
                    None => self.null(),
                });
            }
        }
        Ok(numbers)
    }

    /// Loads the slots, and then the offsets and both ends of the texts that will be compared.
    fn prefetch(&self, block: &[(Option<&str>, u32)]) {
        if self.len() <= CACHED_KEYS {
            return;
        }
        let mut stored = [0; PREFETCH_ROWS];
        for (stored, (_, hash)) in stored.iter_mut().zip(block) {
            let at = home(*hash, self.slots.len());
            let matching = |slot: Slot| select_unpredictable(slot.hash == *hash, slot.stored, 0);
            *stored = matching(self.slots[at]).max(matching(self.slots[at ^ 1])) as usize;
        }
        let (stored, offsets) = (&stored[..block.len()], self.texts.offsets_slice());
        black_box(stored.iter().fold(0, |any, stored| any | offsets[*stored]));
        let byte = |text: usize| self.texts.values_slice().get(offsets[text] as usize).copied().unwrap_or(0);
        black_box(stored.iter().fold(0, |any, stored| any | byte(stored.saturating_sub(1)) | byte(*stored)));
    }

    fn text(&self, number: usize) -> &[u8] {
        let offsets = self.texts.offsets_slice();
        &self.texts.values_slice()[offsets[number] as usize..offsets[number + 1] as usize]
    }

    fn number(&mut self, text: &str, hash: u32) -> Result<u32> {
        let mut at = home(hash, self.slots.len());
        while let slot @ Slot { stored: 1.., .. } = self.slots[at] {
            if slot.hash == hash && self.text(slot.stored as usize - 1) == text.as_bytes() {
                return Ok(slot.stored - 1);
            }
            at = (at + 1) & (self.slots.len() - 1);
        }
        i32::try_from(self.texts.values_slice().len() + text.len()).map_err(|_| {
            raise(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "the texts that rows are grouped by have more than 2 GiB",
            ))
        })?;
        self.texts.append_value(text);
        self.slots[at] = Slot { hash, stored: self.len() as u32 };
        Ok(self.len() as u32 - 1)
    }

    fn null(&mut self) -> u32 {
        let next = self.len() as u32;
        *self.null.get_or_insert_with(|| {
            self.texts.append_null();
            next
        })
    }

    fn make_room(&mut self, more: usize) {
        let wanted = self.len() + more;
        if self.slots.len() >= slots_min(wanted) {
            return;
        }
        // The used slots move to the front without a branch, which nothing could predict.
        let mut used = 0;
        for at in 0..self.slots.len() {
            let slot = self.slots[at];
            self.slots[used] = slot;
            used += usize::from(slot.stored != 0);
        }
        let mut slots = vec![Slot::default(); slots_count(wanted)];
        for slot in &self.slots[..used] {
            let mut at = home(slot.hash, slots.len());
            while slots[at].stored != 0 {
                at = (at + 1) & (slots.len() - 1);
            }
            slots[at] = *slot;
        }
        self.slots = slots;
    }
}

/// By the upper bits, so that slots keep their order when the table grows.
fn home(hash: u32, slots_count: usize) -> usize {
    ((u64::from(hash) * slots_count as u64) >> 32) as usize
}
