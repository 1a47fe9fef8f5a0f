//! A small cache in front of a dictionary, for one write. A text of up to 15 bytes is compared as one number, so a column of a few
//! short values is encoded without a branch that depends on them.

use arrow::array::{Array, StringArray};

const SLOTS_MAX: usize = 1024;
/// No text has this length in its last byte.
const EMPTY: u128 = u128::MAX;

pub(super) struct ShortTexts<'a> {
    offsets: &'a [i32],
    bytes: &'a [u8],
    slots: Vec<(u128, Option<u32>)>,
}

impl<'a> ShortTexts<'a> {
    pub(super) fn new(texts: &'a StringArray) -> ShortTexts<'a> {
        let slots = vec![(EMPTY, None); (texts.len() / 4).min(SLOTS_MAX)];
        ShortTexts { offsets: texts.value_offsets(), bytes: texts.value_data(), slots }
    }

    /// Where the code of the row's text is kept, or is to be put. `None` if it cannot be cached.
    #[inline]
    pub(super) fn slot(&mut self, row: usize) -> Option<&mut Option<u32>> {
        let start = self.offsets[row] as usize;
        let length = self.offsets[row + 1] as usize - start;
        let word = u128::from_le_bytes(*self.bytes[start..].first_chunk().filter(|_| length < 16)?);
        let key = (word & ((1 << (8 * length)) - 1)) | ((length as u128) << 120);
        let hash = (key as u64 ^ (key >> 64) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        let at = (hash * self.slots.len() as u64) >> 32;
        let slot = self.slots.get_mut(at as usize)?;
        if slot.0 != key {
            *slot = (key, None);
        }
        Some(&mut slot.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_gets_no_code_but_its_own() {
        let text = |code: u32| "a".repeat(code as usize / 3) + ["", "\0", "b"][code as usize % 3];
        let texts = StringArray::from_iter_values((0..600).map(|row| text(row % 60))).slice(60, 540);
        let (mut cache, mut hits) = (ShortTexts::new(&texts), 0);
        for row in 0..540 {
            if let Some(code) = cache.slot(row).and_then(|slot| slot.replace(row as u32 % 60)) {
                assert_eq!(text(code), texts.value(row));
                hits += 1;
            }
        }
        assert!(hits > 100, "{hits}");
    }
}
