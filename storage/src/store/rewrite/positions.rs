//! Where the rows of a rewrite are in one new segment.
//!
//! Rows mostly move in runs, so the differences between their new positions compress to a few bytes for each run.

use crate::manifest::deletes::ChunkDeletes;
use proto::CommitSeq;
use roaring::RoaringBitmap;
use segment::address::{Part, PartDeletes};
use std::collections::BTreeMap;
use std::ops::Range;

/// So many positions are decompressed to find one.
const STRETCH_ROWS_MAX: u32 = 16 << 10;
/// Stands for a row that was left out, or went into another segment.
const ELSEWHERE: u32 = u32::MAX;

#[derive(Default)]
pub(in crate::store) struct Positions(BTreeMap<Part, Vec<Stretch>>);

struct Stretch {
    former: Range<u32>,
    /// With zstd: for each of these rows, its new position less that of the row before, as a little-endian u32.
    packed: Box<[u8]>,
}

impl Positions {
    /// Takes the former address and the new position of each row.
    pub(super) fn new(rows: impl Iterator<Item = ((Part, u32), u32)>) -> Positions {
        let (mut rows, mut all, mut positions) = (rows.peekable(), Positions::default(), Vec::new());
        while let Some(((part, start), position)) = rows.next() {
            positions.clear();
            positions.push(position);
            while let Some(((_, row), position)) = rows.next_if(|((other, row), _)| {
                *other == part && *row >= start + positions.len() as u32 && *row - start < STRETCH_ROWS_MAX
            }) {
                positions.resize((row - start) as usize, ELSEWHERE);
                positions.push(position);
            }
            all.0.entry(part).or_default().push(Stretch::new(start, &positions));
        }
        all
    }

    pub(in crate::store) fn has(&self, part: Part) -> bool {
        self.0.contains_key(&part)
    }

    /// The former and the new position of those of the part's rows that are in this segment, ordered by the former.
    pub(in crate::store) fn find(&self, part: Part, rows: &RoaringBitmap) -> Vec<(u32, u32)> {
        let mut found = Vec::new();
        for stretch in self.0.get(&part).into_iter().flatten() {
            let mut inside = rows.range(stretch.former.clone()).peekable();
            if inside.peek().is_some() {
                let positions = stretch.positions();
                let moved = inside.map(|row| (row, positions[(row - stretch.former.start) as usize]));
                found.extend(moved.filter(|(_, position)| *position != ELSEWHERE));
            }
        }
        found.sort_unstable();
        found
    }

    /// Adds the removals up to `until` of the rows that are in this segment to those of the segment.
    pub(in crate::store) fn carry(&self, deletes: &ChunkDeletes, until: CommitSeq, carried: &mut PartDeletes) {
        let mut removed = Vec::new();
        for (part, deletes) in self.0.keys().filter_map(|part| Some((*part, deletes.get(part)?))) {
            let moved = self.find(part, deletes.all());
            let former = moved.iter().map(|(row, _)| *row).collect::<RoaringBitmap>();
            for (seq, rows) in deletes.within(..=until).take_while(|_| !moved.is_empty()) {
                let position = |row: u32| moved[moved.partition_point(|(before, _)| *before < row)].1;
                removed.extend((rows.as_ref() & &former).into_iter().map(|row| (seq, position(row))));
            }
        }
        removed.sort_unstable();
        for same in removed.chunk_by(|a, b| a.0 == b.0) {
            carried.add(same[0].0, &same.iter().map(|(_, position)| *position).collect());
        }
        carried.shrink_to_fit();
    }

    pub(in crate::store) fn bytes(&self) -> usize {
        self.0.values().flatten().map(|stretch| 2 * size_of::<Stretch>() + stretch.packed.len()).sum()
    }
}

impl Stretch {
    fn new(start: u32, positions: &[u32]) -> Stretch {
        let before = std::iter::once(&0).chain(positions);
        let steps = positions.iter().zip(before).map(|(position, before)| position.wrapping_sub(*before).to_le_bytes());
        let packed =
            zstd::bulk::compress(steps.collect::<Vec<_>>().as_flattened(), 1).expect("any bytes can be packed");
        Stretch { former: start..start + positions.len() as u32, packed: packed.as_slice().into() }
    }

    fn positions(&self) -> Vec<u32> {
        let bytes = zstd::bulk::decompress(&self.packed, self.former.len() * size_of::<u32>());
        let (bytes, mut position) = (bytes.expect("it was packed here"), 0u32);
        let positions = bytes.as_chunks::<4>().0.iter().map(|step| {
            position = position.wrapping_add(u32::from_le_bytes(*step));
            position
        });
        positions.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dice::Dice;

    #[test]
    fn positions_answer_as_a_list_of_rows() {
        let (dice, mut rows) = (Dice::new(3), Vec::new());
        for (part, former) in [(1, 50_000..90_000_u32), (2, 0..10), (1, 5..40_000)] {
            rows.extend(former.filter(|_| !dice.one_in(3)).map(|row| (Part(part), row)));
        }
        let new = |at: usize| (at * 7919 % 100_003) as u32;
        let positions = Positions::new(rows.iter().enumerate().map(|(at, row)| (*row, new(at))));
        let wanted = (0..100_000_u32).filter(|_| dice.one_in(5)).collect::<RoaringBitmap>();
        for part in [1, 2, 3].map(Part) {
            let all = rows.iter().enumerate().filter(|(_, (other, row))| *other == part && wanted.contains(*row));
            let mut expected = all.map(|(at, (_, row))| (*row, new(at))).collect::<Vec<_>>();
            expected.sort_unstable();
            assert_eq!(positions.find(part, &wanted), expected);
        }
    }

    #[test]
    fn rows_that_move_in_runs_take_little_memory() {
        let positions = Positions::new((0..200_000_u32).map(|row| ((Part(1), row), row / 20 * 320 + row % 20)));
        assert!(positions.bytes() < 10_000, "{}", positions.bytes());
    }
}
