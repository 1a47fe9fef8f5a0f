//! The answers of a condition for the entries of a dictionary. An entry is tested once, when the first row refers to it.

use arrow::array::{Array, ArrayRef, UInt32Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::take;
use std::sync::Arc;

const NO: u8 = 0;
const YES: u8 = 1;
const UNKNOWN: u8 = 2;

pub struct Verdicts {
    entries: ArrayRef,
    /// One for each entry. `None` once a test has given no answer.
    known: Option<Vec<u8>>,
}

impl Verdicts {
    pub fn new(entries: &ArrayRef) -> Verdicts {
        Verdicts { entries: Arc::clone(entries), known: Some(vec![UNKNOWN; entries.len()]) }
    }

    /// Which of the rows meet the condition. NULLs do not, nor do rows outside of `wanted`. `test` gets the entries that are new.
    /// If it answers `None`, so do this call and all later ones.
    pub fn of_rows(
        &mut self,
        codes: &UInt32Array,
        wanted: Option<&BooleanBuffer>,
        test: impl FnOnce(&ArrayRef) -> Option<BooleanBuffer>,
    ) -> Option<BooleanBuffer> {
        let mut known = self.known.take()?;
        let wanted = match (wanted, codes.nulls()) {
            (Some(wanted), Some(nulls)) => Some(wanted & nulls.inner()),
            (wanted, nulls) => wanted.or(nulls.map(|nulls| nulls.inner())).cloned(),
        };
        let (codes, mut new) = (&codes.values()[..], Vec::new());
        let mut note = |code: u32| {
            if known[code as usize] == UNKNOWN {
                known[code as usize] = NO;
                new.push(code);
            }
        };
        match &wanted {
            Some(wanted) => wanted.set_indices().for_each(|row| note(codes[row])),
            None => codes.iter().for_each(|code| note(*code)),
        }
        if let Some(first) = new.first() {
            // Entries are mostly numbered in the order of their first rows.
            let entries = match new.iter().zip(*first..).all(|(code, next)| *code == next) {
                true => self.entries.slice(*first as usize, new.len()),
                false => take(&self.entries, &UInt32Array::from(new.clone()), None).ok()?,
            };
            test(&entries)?.set_indices().for_each(|at| known[new[at] as usize] = YES);
        }
        // The code under a NULL may be no entry.
        let found = BooleanBuffer::collect_bool(codes.len(), |row| known.get(codes[row] as usize) == Some(&YES));
        self.known = Some(known);
        Some(match wanted {
            Some(wanted) => &found & &wanted,
            None => found,
        })
    }
}
