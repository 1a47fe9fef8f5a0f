//! The removed rows of a chunk's segments, in memory and in their `file`. The rows stay where they are, and sets of their
//! positions hide them.
//!
//! An address is a part and a row. A part is a segment or a batch (one write of one transaction); a row is its position
//! in the part, from 0. Sealing and merging move rows into other parts, so an address is good only as long as its part
//! exists; whoever removes rows by address finds out when it does not (`StorageError::OldAddress`).
//!
//! Invariants
//! - No row is removed by two transactions: the second is refused while the first is open or committed.
//! - A removal hides the row from snapshots at or above its commit, and from its own transaction at once.

mod file;

pub use file::{DeletesRecord, file_name, load, write};

use proto::CommitSeq;
use segment::SegmentRecord;
use segment::address::{Part, PartDeletes};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Committed removals of a chunk's segments. Shared with readers.
pub type ChunkDeletes = BTreeMap<Part, Arc<PartDeletes>>;

/// The commit that has removed the last row of the segment, which only older snapshots need from then on.
pub fn emptied_by(deletes: &ChunkDeletes, segment: &SegmentRecord) -> Option<CommitSeq> {
    let removed = deletes.get(&Part::segment(segment.number))?;
    removed.last_commit(CommitSeq::MAX).filter(|_| removed.all().len() == segment.rows)
}

/// Leaves out what was removed by some commits.
pub fn without(deletes: &ChunkDeletes, seqs: &BTreeSet<CommitSeq>) -> ChunkDeletes {
    let mut kept = ChunkDeletes::new();
    for (part, removed) in deletes {
        if !seqs.first().is_some_and(|first| removed.within(*first..).any(|(seq, _)| seqs.contains(&seq))) {
            kept.insert(*part, Arc::clone(removed));
            continue;
        }
        let mut left = PartDeletes::default();
        removed.by_seq().filter(|(seq, _)| !seqs.contains(seq)).for_each(|(seq, rows)| left.add(seq, &rows));
        if !left.all().is_empty() {
            kept.insert(*part, Arc::new(left));
        }
    }
    kept
}

/// Rows that are removed, of all parts.
pub fn count(deletes: &ChunkDeletes) -> u64 {
    deletes.values().map(|part| part.all().len()).sum()
}

/// Whether every removed row is one of a segment; in words if not.
pub fn check(deletes: &ChunkDeletes, segments: &[SegmentRecord]) -> Result<(), String> {
    deletes.iter().try_for_each(|(part, removed)| {
        let segment = segments.iter().find(|segment| Part::segment(segment.number) == *part);
        let segment = segment.ok_or_else(|| format!("rows of segment {} are removed, which is not listed", part.0))?;
        match removed.all().max().is_some_and(|row| u64::from(row) >= segment.rows) {
            true => Err(format!("a row behind the last of segment {} is removed", part.0)),
            false => Ok(()),
        }
    })
}

/// What sealing makes of the removals of the parts it moves: `order` lists the old positions, counted through all
/// parts, in their new order; without it they keep their order.
pub fn carried<'a>(
    parts: impl Iterator<Item = (usize, Option<&'a PartDeletes>)>,
    order: Option<&[u32]>,
) -> PartDeletes {
    let mut moved = PartDeletes::default();
    let mut base = 0;
    let mut removed = Vec::new();
    for (rows, deletes) in parts {
        for (seq, positions) in deletes.into_iter().flat_map(|deletes| deletes.by_seq()) {
            removed.extend(positions.iter().map(|position| (base + position, seq)));
        }
        base += rows as u32;
    }
    if removed.is_empty() {
        return moved;
    }
    let mut new_position = vec![0u32; if order.is_some() { base as usize } else { 0 }];
    order.into_iter().flatten().zip(0..).for_each(|(old, new)| new_position[*old as usize] = new);
    let place = |old: u32| if order.is_some() { new_position[old as usize] } else { old };
    removed.sort_unstable_by_key(|(old, seq)| (*seq, place(*old)));
    for same in removed.chunk_by(|a, b| a.1 == b.1) {
        moved.add(same[0].1, &same.iter().map(|(old, _)| place(*old)).collect());
    }
    moved.shrink_to_fit();
    moved
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_misses_what_was_removed_up_to_it() {
        let mut deletes = PartDeletes::default();
        deletes.add(CommitSeq(5), &[1, 2].into());
        deletes.add(CommitSeq(3), &[7].into());
        let hidden = |seq| deletes.hidden(CommitSeq(seq)).iter().collect::<Vec<_>>();
        assert_eq!(
            [hidden(2), hidden(3), hidden(4), hidden(5), hidden(9)],
            [vec![], vec![7], vec![7], vec![1, 2, 7], vec![1, 2, 7]]
        );
    }

    #[test]
    fn packed_removals_answer_as_a_list_of_rows() {
        let (mut deletes, mut removers) = (PartDeletes::default(), Vec::<CommitSeq>::new());
        for number in 0..2000_u64 {
            // Some commits come late or twice, some are large, and a new leader leaves a wide gap.
            let late = if number % 17 == 0 { number * number % 1000 } else { 0 };
            let seq = CommitSeq(((number / 1500) << 60) + 1000 + 3 * number - late);
            let count = if number % 700 == 9 { 300 } else { 1 + number as u32 % 5 };
            deletes.add(seq, &(0..count).map(|row| removers.len() as u32 + row).collect());
            removers.resize(removers.len() + count as usize, seq);
        }
        assert!(deletes.packs().count() > 3);
        let rows = |is_wanted: &dyn Fn(CommitSeq) -> bool| -> roaring::RoaringBitmap {
            (0..removers.len() as u32).filter(|row| is_wanted(removers[*row as usize])).collect()
        };
        for at in (0..removers.len() - 40).step_by(53) {
            let seq = CommitSeq(removers[at].0 - at as u64 % 2);
            let (hidden, last) = (rows(&|by| by <= seq), removers.iter().copied().filter(|by| *by <= seq).max());
            assert_eq!((&*deletes.hidden(seq), deletes.last_commit(seq)), (&hidden, last));
            assert_eq!(deletes.running_counts().filter(|(by, _)| *by <= seq).max(), last.zip(Some(hidden.len())));
            let window = seq..CommitSeq(seq.0 + 9);
            let commits = removers.iter().copied().filter(|by| window.contains(by)).collect::<BTreeSet<_>>();
            let expected = commits.into_iter().map(|seq| (seq, rows(&|by| by == seq)));
            assert!(deletes.within(window).map(|(seq, rows)| (seq, rows.into_owned())).eq(expected));
            assert_eq!(
                deletes.all_removed_by(&(at as u32..at as u32 + 40)),
                removers[at..at + 40].iter().copied().max()
            );
        }
    }

    #[test]
    fn a_removed_row_takes_less_than_three_bytes_whatever_its_commit() {
        for each in [1, 4, 100, 1000] {
            let mut deletes = PartDeletes::default();
            for first in (0..100_000_u32).step_by(each) {
                let rows = (first..first + each as u32).map(|row| row * 7919 % 100_000);
                deletes.add(CommitSeq(2 * u64::from(first)), &rows.collect());
            }
            deletes.shrink_to_fit();
            assert!((200_000..300_000).contains(&deletes.bytes()), "{each}: {}", deletes.bytes());
        }
    }

    #[test]
    fn removals_follow_their_rows() {
        let mut first = PartDeletes::default();
        first.add(CommitSeq(5), &[0].into());
        let mut second = PartDeletes::default();
        second.add(CommitSeq(6), &[1].into());
        let parts = || [(2, Some(&first)), (1, None), (2, Some(&second))].into_iter();
        // Old positions 0 and 4 are removed.
        let kept = carried(parts(), None);
        assert_eq!(kept.by_seq().map(|(seq, rows)| (seq.0, rows.min().unwrap())).collect::<Vec<_>>(), [(5, 0), (6, 4)]);
        let sorted = carried(parts(), Some(&[4, 3, 2, 1, 0]));
        assert_eq!(
            sorted.by_seq().map(|(seq, rows)| (seq.0, rows.min().unwrap())).collect::<Vec<_>>(),
            [(5, 4), (6, 0)]
        );
    }

    #[test]
    fn positions_close_the_gaps_that_rows_leave() {
        let mut deletes = PartDeletes::default();
        deletes.add(CommitSeq(3), &[0, 4].into());
        deletes.add(CommitSeq(9), &[1, 5, 8].into());
        let left = deletes.leaving_out(&[0, 4].into());
        assert_eq!(
            left.by_seq().map(|(seq, rows)| (seq.0, rows.iter().collect())).collect::<Vec<_>>(),
            [(9, vec![0, 3, 6])]
        );
    }
}
