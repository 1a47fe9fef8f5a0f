//! Reads the columns that name series, whether they are dictionary-encoded or not.

use arrow::array::{Array, ArrayRef, AsArray, StringArray};
use arrow::datatypes::UInt32Type;
use std::borrow::Cow;
use std::ops::Range;

/// A text column as codes. A plain column is its own dictionary, and a row that repeats the one before it gets the same code.
pub(crate) struct Texts<'a> {
    pub codes: Cow<'a, [u32]>,
    pub dictionary: &'a ArrayRef,
    pub entries: &'a StringArray,
}

impl<'a> Texts<'a> {
    const NULL: u32 = u32::MAX;
    /// So many are compared in a few vector instructions.
    const COMPARED_CODES: usize = 16;

    pub fn of(column: &'a ArrayRef) -> Texts<'a> {
        let coded = column.as_dictionary_opt::<UInt32Type>();
        let dictionary = coded.map_or(column, |coded| coded.values());
        let codes = match coded.map(|coded| coded.keys()) {
            Some(keys) if keys.null_count() == 0 => Cow::Borrowed(&keys.values()[..]),
            Some(keys) => keys.iter().map(|key| key.unwrap_or(Self::NULL)).collect(),
            None => (0..column.len() as u32).collect(),
        };
        let mut texts = Texts { codes, dictionary, entries: dictionary.as_string() };
        if texts.is_plain() {
            for row in 1..column.len() {
                if texts.text(row) == texts.text(row - 1) {
                    let code = texts.codes[row - 1];
                    texts.codes.to_mut()[row] = code;
                }
            }
        }
        texts
    }

    /// Whether it has an entry for each row, so that its codes are not worth remembering.
    pub fn is_plain(&self) -> bool {
        self.entries.len() == self.codes.len()
    }

    /// The runs of rows with one code, each with its text.
    pub fn runs(&self) -> impl Iterator<Item = (&'a str, Range<usize>)> {
        let mut end = 0;
        std::iter::from_fn(move || {
            let start = Some(end).filter(|start| *start < self.codes.len())?;
            end = self.run_end(start);
            Some((self.text(start), start..end))
        })
    }

    /// The first row after `start` that has another code.
    #[inline]
    pub fn run_end(&self, start: usize) -> usize {
        let code = self.codes[start];
        let blocks = self.codes[start..].as_chunks::<{ Texts::COMPARED_CODES }>().0.iter();
        let equal = blocks.take_while(|block| block.iter().fold(0, |bits, other| bits | (other ^ code)) == 0);
        let end = start + equal.count() * Self::COMPARED_CODES;
        end + self.codes[end..].iter().take_while(|other| **other == code).count()
    }

    /// NULL is an empty text.
    #[inline]
    pub fn text(&self, row: usize) -> &'a str {
        let code = self.codes[row];
        if code == Self::NULL || self.entries.is_null(code as usize) { "" } else { self.entries.value(code as usize) }
    }
}
