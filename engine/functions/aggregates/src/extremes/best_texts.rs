//! The least or greatest text of each group, all in one buffer.

use arrow::array::{ArrayRef, BinaryBuilder, StringArray};
use datafusion::common::{Result, resources_err};
use std::cmp::Ordering;
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct BestTexts {
    slots: Vec<Slot>,
    bytes: Vec<u8>,
}

#[derive(Clone, Copy, Default)]
struct Slot {
    /// The first eight bytes, which decide most comparisons.
    head: u64,
    start: usize,
    length: u32,
    /// Zero while the group has no text. It at least doubles when a text does not fit, so half of the buffer at most is abandoned.
    room: u32,
}

impl BestTexts {
    /// `rows` are pairs of a row and its group. A text is kept unless it compares with the best one as `loses`.
    pub fn update(
        &mut self,
        texts: &StringArray,
        rows: impl Iterator<Item = (usize, usize)>,
        groups_count: usize,
        loses: Ordering,
    ) {
        self.slots.resize(groups_count, Slot::default());
        for (row, group) in rows {
            let (text, slot) = (texts.value(row).as_bytes(), &mut self.slots[group]);
            let (head, length) = (head_of(text), text.len() as u32);
            let order = head.cmp(&slot.head).then_with(|| text.cmp(slot.text(&self.bytes)));
            if order != loses.reverse() && slot.room > 0 {
                continue;
            }
            if slot.room < length.max(1) {
                (slot.start, slot.room) = (self.bytes.len(), length.max(slot.room * 2).max(1));
                self.bytes.resize(slot.start + slot.room as usize, 0);
            }
            (slot.head, slot.length) = (head, length);
            self.bytes[slot.start..][..text.len()].copy_from_slice(text);
        }
    }

    pub fn finish(self) -> Result<ArrayRef> {
        let bytes = self.slots.iter().map(|slot| slot.length as usize).sum::<usize>();
        if i32::try_from(bytes).is_err() {
            return resources_err!("the results of min or max exceed 2 GiB");
        }
        let mut results = BinaryBuilder::with_capacity(self.slots.len(), bytes);
        results.extend(self.slots.iter().map(|slot| (slot.room > 0).then(|| slot.text(&self.bytes))));
        Ok(Arc::new(StringArray::try_from_binary(results.finish())?))
    }

    pub fn size(&self) -> usize {
        self.slots.capacity() * size_of::<Slot>() + self.bytes.capacity()
    }
}

impl Slot {
    fn text<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        &bytes[self.start..][..self.length as usize]
    }
}

fn head_of(text: &[u8]) -> u64 {
    match text.first_chunk() {
        Some(head) => u64::from_be_bytes(*head),
        None => text.iter().rev().fold(0, |head, byte| head >> 8 | u64::from(*byte) << 56),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::AsArray;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn each_group_has_its_least_or_greatest_text(
            rows in prop::collection::vec((0..6_usize, "(a{6})?[abé]{0,5}"), 0..60),
            is_max: bool,
        ) {
            let (mut best, loses) = (BestTexts::default(), if is_max { Ordering::Less } else { Ordering::Greater });
            for batch in <[_; 2]>::from(rows.split_at(rows.len() / 2)) {
                let texts = StringArray::from_iter_values(batch.iter().map(|row| &row.1));
                best.update(&texts, batch.iter().map(|row| row.0).enumerate(), 7, loses);
            }
            let expected = (0..7).map(|group| {
                let texts = rows.iter().filter(|row| row.0 == group).map(|row| row.1.as_str());
                if is_max { texts.max() } else { texts.min() }
            });
            let found = best.finish().unwrap();
            prop_assert_eq!(Vec::from_iter(found.as_string::<i32>()), Vec::from_iter(expected));
        }
    }

    #[test]
    fn ever_longer_texts_take_room_in_proportion_to_the_last() {
        let texts = StringArray::from_iter_values((0..1_000).map(|length| "a".repeat(length)));
        let mut best = BestTexts::default();
        best.update(&texts, (0..1_000).map(|row| (row, 0)), 1, Ordering::Less);
        assert!(best.size() < 10_000, "{} bytes", best.size());
    }
}
