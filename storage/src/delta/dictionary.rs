//! The texts of one column of a chunk, each kept once. Blocks refer to them by their codes, and keep the dictionary alive.
//!
//! A dictionary only grows, so a code never changes its meaning. It may have entries of rows that were rolled back, removed or
//! sealed. New entries gather in a tail, which is frozen when a reader needs one of them.

use super::budget::{Budget, Charge};
use super::entries::{Entries, PIECE_BYTES};
use super::short_texts::ShortTexts;
use crate::delta::threshold;
use arrow::array::{Array, ArrayRef, StringArray, UInt32Array};
use arrow::buffer::{Buffer, OffsetBuffer};
use hashbrown::HashTable;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use xxhash_rust::xxh3::xxh3_64;

/// Up to this size a dictionary grows although nothing repeats, and up to the second although little does.
const TRIAL_BYTES: usize = threshold(512 << 10, 1 << 10);
const MODEST_BYTES: usize = TRIAL_BYTES * 16;
/// All entries must fit into one array.
const BYTES_MAX: usize = 1 << 30;
/// An entry's offset, its slot in a table that is two thirds full, and its place in the sorted order.
const ENTRY_OVERHEAD_BYTES: usize = 22;

pub(crate) struct Dictionary {
    /// It is locked before `frozen`.
    writer: Mutex<Writer>,
    /// A copy of the writer's entries, so that readers seldom wait for a write.
    frozen: Mutex<Entries>,
    len: AtomicU32,
    is_retired: AtomicBool,
}

struct Writer {
    frozen: Entries,
    tail: Vec<u8>,
    /// It begins with 0.
    tail_offsets: Vec<i32>,
    /// The hash and the code of each entry.
    codes: HashTable<(u32, u32)>,
    rows_count: usize,
    bytes: usize,
    charge: Charge,
}

impl Dictionary {
    pub(super) fn new(budget: &Arc<Budget>) -> Dictionary {
        let writer = Writer {
            frozen: Entries::default(),
            tail: Vec::new(),
            tail_offsets: vec![0],
            codes: HashTable::new(),
            rows_count: 0,
            bytes: 0,
            charge: Charge::new(budget),
        };
        let (frozen, len, is_retired) = Default::default();
        Dictionary { writer: Mutex::new(writer), frozen, len, is_retired }
    }

    pub fn len(&self) -> usize {
        self.len.load(Ordering::Relaxed) as usize
    }

    /// `None` if a text is new, and the dictionary has no room or too few repeats. Up to `expected` entries need not have
    /// repeated yet.
    pub(super) fn encode(&self, texts: &StringArray, expected: usize) -> Option<UInt32Array> {
        let mut writer = self.writer.lock();
        let codes = writer.encode(texts, expected);
        let bytes = writer.bytes;
        writer.charge.resize(bytes);
        self.len.store(writer.codes.len() as u32, Ordering::Relaxed);
        if writer.tail.len() >= PIECE_BYTES {
            writer.freeze();
            *self.frozen.lock() = writer.frozen.clone();
        }
        Some(UInt32Array::new(codes?.into(), texts.nulls().map(|nulls| nulls.iter().collect())))
    }

    /// At least the first `count` entries.
    pub(super) fn entries(&self, count: usize) -> Entries {
        let frozen = self.frozen.lock().clone();
        if frozen.len() >= count {
            return frozen;
        }
        let mut writer = self.writer.lock();
        writer.freeze();
        *self.frozen.lock() = writer.frozen.clone();
        writer.frozen.clone()
    }

    /// All entries as one array. It copies them if there are new ones since the last call.
    fn whole(&self) -> ArrayRef {
        if let Some(whole) = self.entries(self.len()).as_one() {
            return whole;
        }
        let mut writer = self.writer.lock();
        let whole = writer.frozen.unite();
        *self.frozen.lock() = writer.frozen.clone();
        whole
    }

    /// Later writes begin a new dictionary.
    pub(super) fn retire(&self) {
        self.is_retired.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Relaxed)
    }
}

impl Writer {
    fn encode(&mut self, texts: &StringArray, expected: usize) -> Option<Vec<u32>> {
        let budget = &self.charge.budget;
        let bytes_max = BYTES_MAX.min(self.bytes + budget.max.saturating_sub(budget.used()));
        let (mut codes, mut last, mut step) = (Vec::with_capacity(texts.len()), 0u32, 0u32);
        let mut short = ShortTexts::new(texts);
        for text in texts {
            let Some(text) = text.map(str::as_bytes) else {
                codes.push(0);
                continue;
            };
            let slot = short.slot(codes.len());
            if let Some(Some(code)) = slot {
                last = *code;
                codes.push(last);
                continue;
            }
            // Texts come in runs, or in the same order again and again. A right guess saves two cache misses.
            let guess = last.wrapping_add(step);
            let code = if step <= 1 && (guess as usize) < self.codes.len() && self.text(guess) == text {
                guess
            } else {
                let hash = xxh3_64(text) as u32;
                let found = self.codes.find(widened(hash), |(other, code)| *other == hash && self.text(*code) == text);
                match found.copied() {
                    Some((_, code)) => code,
                    None if self.bytes + text.len() < bytes_max && self.pays(codes.len(), expected) => {
                        self.add(text, hash)
                    }
                    None => return None,
                }
            };
            if let Some(slot) = slot {
                *slot = Some(code);
            }
            (step, last) = (code.wrapping_sub(last), code);
            codes.push(code);
        }
        self.rows_count += texts.len() - texts.null_count();
        Some(codes)
    }

    fn pays(&self, more_rows: usize, expected: usize) -> bool {
        let (entries, rows) = (self.codes.len(), self.rows_count + more_rows);
        entries < expected
            || self.bytes <= TRIAL_BYTES
            || (self.bytes <= MODEST_BYTES && entries <= rows - rows / 32)
            || entries <= rows / 2
    }

    fn text(&self, code: u32) -> &[u8] {
        match (code as usize).checked_sub(self.frozen.len()) {
            Some(at) => &self.tail[self.tail_offsets[at] as usize..self.tail_offsets[at + 1] as usize],
            None => self.frozen.text(code).as_bytes(),
        }
    }

    fn add(&mut self, text: &[u8], hash: u32) -> u32 {
        let code = self.codes.len() as u32;
        self.tail.extend_from_slice(text);
        self.tail_offsets.push(self.tail.len() as i32);
        self.codes.insert_unique(widened(hash), (hash, code), |(hash, _)| widened(*hash));
        self.bytes += text.len() + ENTRY_OVERHEAD_BYTES;
        code
    }

    fn freeze(&mut self) {
        if self.tail_offsets.len() > 1 {
            let offsets = OffsetBuffer::new(std::mem::replace(&mut self.tail_offsets, vec![0]).into());
            let bytes = Buffer::from_slice_ref(std::mem::take(&mut self.tail));
            self.frozen.push(StringArray::new(offsets, bytes, None));
        }
    }
}

/// The table reads both ends of a hash.
fn widened(hash: u32) -> u64 {
    (u64::from(hash) << 32) | u64::from(hash)
}

/// One array for each dictionary, so that all batches of a scan or a seal share it. It serves only blocks that are older.
#[derive(Default)]
pub struct SharedEntries(Mutex<Vec<(Arc<Dictionary>, ArrayRef)>>);

impl SharedEntries {
    pub(super) fn of(&self, dictionary: &Arc<Dictionary>) -> ArrayRef {
        let mut known = self.0.lock();
        if let Some((_, whole)) = known.iter().find(|(other, _)| Arc::ptr_eq(other, dictionary)) {
            return Arc::clone(whole);
        }
        let whole = dictionary.whole();
        known.push((Arc::clone(dictionary), Arc::clone(&whole)));
        whole
    }
}
