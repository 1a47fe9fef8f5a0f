//! The order of rows whose keys are bytes that compare as the rows do (Arrow's row format). Rows are sorted by the first eight bytes as a
//! number, those that are equal there by the next eight, and so on. Equal rows keep their order.

use arrow::row::Rows;
use std::ops::Range;

/// So few rows are compared by all that is left of their keys.
const FEW_ROWS: usize = 8;
const WORD_BYTES: usize = size_of::<u64>();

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
        let common = |length: usize, entry: &Entry| {
            let (a, b) = (&key(&tied[0])[equal..], &key(entry)[equal..]);
            Some(a[..length].iter().zip(b).take_while(|(a, b)| a == b).count()).filter(|length| *length > 0)
        };
        let equal = equal + tied.iter().try_fold(key(&tied[0]).len() - equal, common).unwrap_or(0);
        // No key begins with another whole one: if one ends here, all do.
        if key(&tied[0]).len() == equal {
            continue;
        }
        tied.iter_mut().for_each(|entry| entry.word = word(&key(entry)[equal..]));
        tied.sort_unstable();
        let mut start = first;
        for same in tied.chunk_by(|a, b| a.word == b.word) {
            if same.len() > 1 && key(&same[0]).len() > equal + WORD_BYTES {
                ties.push((start..start + same.len(), equal + WORD_BYTES));
            }
            start += same.len();
        }
    }
    entries
}

fn word(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(bytes.first_chunk().copied().unwrap_or_else(|| {
        let mut padded = [0; WORD_BYTES];
        padded[..bytes.len()].copy_from_slice(bytes);
        padded
    }))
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
