//! The order of rows whose keys are bytes that compare as the rows do (Arrow's row format). Rows are sorted by the first eight bytes
//! that vary, as a number; those that are equal there by the next eight, and so on. Equal rows keep their order.

use arrow::row::Rows;
use std::ops::Range;

/// So few rows are compared by all that is left of their keys.
const FEW_ROWS: usize = 8;
const WORD_BYTES: usize = size_of::<u64>();
/// The bytes of a word are picked from so many.
const WINDOW_BYTES: usize = 4 * WORD_BYTES;

/// A row, and the part of its key that is looked at.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    word: u64,
    pub batch: u32,
    pub row: u32,
}

impl Entry {
    pub fn key<'a>(&self, keys: &'a [Rows]) -> &'a [u8] {
        keys[self.batch as usize].row(self.row as usize).data()
    }
}

fn entries(keys: &[Rows]) -> Vec<Entry> {
    let mut entries = Vec::with_capacity(keys.iter().map(Rows::num_rows).sum());
    for (batch, rows) in (0..).zip(keys) {
        entries.extend((0..rows.num_rows() as u32).map(|row| Entry { word: 0, batch, row }));
    }
    entries
}

/// The first `count` rows, which must exist. Only the last of them is in its place.
pub fn first_rows(keys: &[Rows], count: usize) -> Vec<Entry> {
    let mut entries = entries(keys);
    entries.iter_mut().for_each(|entry| entry.word = word(entry.key(keys)));
    entries.select_nth_unstable_by(count - 1, |a, b| {
        a.word.cmp(&b.word).then_with(|| (a.key(keys), a).cmp(&(b.key(keys), b)))
    });
    entries.truncate(count);
    entries
}

/// The rows of all batches, with each of the `parts` sorted by itself.
pub fn in_order(keys: &[Rows], parts: impl Iterator<Item = Range<usize>>) -> Vec<Entry> {
    let (key, mut entries) = (|entry: &Entry| entry.key(keys), entries(keys));
    // Rows in the order in which they came, and how many bytes of their keys are equal.
    let mut ties = Vec::from_iter(parts.map(|rows| (rows, 0)));
    while let Some((range, equal)) = ties.pop() {
        let (first, tied) = (range.start, &mut entries[range]);
        if tied.len() <= FEW_ROWS {
            tied.sort_by_key(|entry| &key(entry)[equal..]);
            continue;
        }
        let places = varying(tied.iter().map(|entry| &key(entry)[equal..]));
        if places[0] < WINDOW_BYTES {
            for entry in &mut *tied {
                let bytes = &key(entry)[equal..];
                entry.word = places.iter().fold(0, |word, at| word << 8 | u64::from(*bytes.get(*at).unwrap_or(&0)));
            }
            tied.sort_unstable_by_key(|entry| {
                u128::from(entry.word) << 64 | u128::from(entry.batch) << 32 | u128::from(entry.row)
            });
        }
        let next = equal + places[WORD_BYTES - 1].min(WINDOW_BYTES - 1) + 1;
        let mut start = first;
        for same in tied.chunk_by(|a, b| a.word == b.word) {
            // No key begins with another whole one: if one has ended, all have.
            if same.len() > 1 && key(&same[0]).len() > next {
                ties.push((start..start + same.len(), next));
            }
            start += same.len();
        }
    }
    entries
}

/// The first places within the window at which the keys differ. If there are too few, the others lie beyond any key.
fn varying<'a>(mut keys: impl Iterator<Item = &'a [u8]>) -> [usize; WORD_BYTES] {
    let window = |key: &[u8]| [0, 1, 2, 3].map(|at| word(key.get(at * WORD_BYTES..).unwrap_or_default()));
    let (first, mut differing) = (window(keys.next().unwrap_or_default()), [0; 4]);
    for other in keys.map(window) {
        differing = std::array::from_fn(|at| differing[at] | (first[at] ^ other[at]));
    }
    let mut places = (0..WINDOW_BYTES).filter(|at| differing[at / WORD_BYTES].to_be_bytes()[at % WORD_BYTES] != 0);
    std::array::from_fn(|_| places.next().unwrap_or(usize::MAX))
}

#[inline]
fn word(bytes: &[u8]) -> u64 {
    match bytes.first_chunk() {
        Some(whole) => u64::from_be_bytes(*whole),
        None => bytes.iter().rev().fold(0, |word, byte| word >> 8 | u64::from(*byte) << 56),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{ArrayRef, Int32Array, StringArray};
    use arrow::compute::SortOptions;
    use arrow::datatypes::DataType;
    use arrow::row::{RowConverter, SortField};
    use proptest::prelude::*;
    use std::cmp::Reverse;
    use std::sync::Arc;

    proptest! {
        /// Texts ascending with NULL first, then numbers descending with NULL last: as Rust orders these.
        #[test]
        fn rows_are_in_the_order_of_a_stable_sort(
            batches in prop::collection::vec(prop::collection::vec(
                (prop::option::of("(a long common beginning|b)?[ab\\x00]{0,3}"), prop::option::of(-3..3i32)), 0..200), 0..5),
        ) {
            let descending = SortOptions { descending: true, nulls_first: false };
            let fields = vec![SortField::new(DataType::Utf8), SortField::new_with_options(DataType::Int32, descending)];
            let converter = RowConverter::new(fields).unwrap();
            let keys = batches.iter().map(|rows| {
                let texts: ArrayRef = Arc::new(rows.iter().map(|row| row.0.clone()).collect::<StringArray>());
                let numbers: ArrayRef = Arc::new(rows.iter().map(|row| row.1).collect::<Int32Array>());
                converter.convert_columns(&[texts, numbers]).unwrap()
            });
            let keys = keys.collect::<Vec<_>>();
            let found = in_order(&keys, std::iter::once(0..batches.concat().len()));
            let places = batches.iter().enumerate().flat_map(|(batch, rows)| (0..rows.len()).map(move |row| (batch, row)));
            let mut wanted = places.collect::<Vec<_>>();
            wanted.sort_by_key(|(batch, row)| (&batches[*batch][*row].0, Reverse(batches[*batch][*row].1)));
            for (at, place) in wanted.iter().enumerate().step_by(97) {
                let last = first_rows(&keys, at + 1)[at];
                prop_assert_eq!((last.batch as usize, last.row as usize), *place);
            }
            let found = found.iter().map(|entry| (entry.batch as usize, entry.row as usize));
            prop_assert_eq!(found.collect::<Vec<_>>(), wanted);
        }
    }
}
