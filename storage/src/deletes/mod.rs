//! Rows that were removed: they stay where they are, and sets of their positions hide them.
//!
//! An address is a part and a row. A part is a segment or a batch (one write of one transaction); a row is its position
//! in the part, from 0. Sealing and merging move rows into other parts, so an address is good only as long as its part
//! exists; whoever removes rows by address finds out when it does not (`StorageError::Conflict`).
//!
//! Invariants
//! - No row is removed by two transactions: the second is refused while the first is open or committed.
//! - A removal hides the row from snapshots at or above its commit, and from its own transaction at once.

mod file;

pub use file::DeletesRecord;
pub(crate) use file::{file_name, load, write};
pub(crate) use segment::address::{Part, PartDeletes, PartView, ctids, is_address};

use crate::error::{Result, StorageError};
use arrow::array::{Array, AsArray, Int64Array, RecordBatch};
use arrow::datatypes::{DataType, Field, Int64Type, Schema};
use bytes::Bytes;
use proto::data_node::FIELD_ID;
use proto::{ColumnId, CommitSeq};
use roaring::RoaringBitmap;
use segment::SegmentRecord;
use segment::address::SET_OVERHEAD_BYTES;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use wal::Lsn;

/// A set is searched for runs of consecutive rows when it has gained so many rows at once.
const RUN_ROWS_MIN: u64 = if cfg!(test) { 3 } else { 256 };

/// The addresses of one or more writes. Many rows of a part take a bit each at most, and consecutive ones next to nothing.
#[derive(Debug, Clone)]
pub(crate) struct Removal {
    /// Ordered by part.
    pub(crate) parts: Vec<(Part, RoaringBitmap)>,
    pub(crate) bytes: usize,
}

/// Rows by their addresses.
pub(crate) type RowSet = BTreeMap<Part, RoaringBitmap>;

/// A committed removal that no deletes file holds yet.
#[derive(Clone)]
pub(crate) struct DeltaRemoval {
    pub(crate) removal: Arc<Removal>,
    pub(crate) seq: CommitSeq,
    /// The log is needed from here on as long as the removal is not sealed.
    pub(crate) first_lsn: Lsn,
    pub(crate) commit_lsn: Lsn,
}

/// Committed removals of a chunk's segments. Shared with readers.
pub(crate) type ChunkDeletes = BTreeMap<Part, Arc<PartDeletes>>;

impl Removal {
    /// # Errors
    /// `BadWrite` for bytes that are no batch of addresses.
    pub(crate) fn decode(body: &Bytes) -> Result<Removal> {
        let batch = proto::ipc::decode_body(body.clone()).map_err(|error| StorageError::BadWrite(error.message))?;
        let (parts, rows) = (address_column(&batch, ColumnId::PART)?, address_column(&batch, ColumnId::ROW)?);
        let mut pairs = Vec::with_capacity(batch.num_rows());
        for (part, row) in parts.values().iter().zip(rows.values()) {
            let row = u32::try_from(*row).map_err(|_| StorageError::BadWrite(format!("{row} is no row of a part")))?;
            pairs.push((Part(*part), row));
        }
        Ok(Removal::of_addresses(pairs))
    }

    pub(crate) fn of_addresses(mut pairs: Vec<(Part, u32)>) -> Removal {
        pairs.sort_unstable();
        pairs.dedup();
        let sets = pairs.chunk_by(|a, b| a.0 == b.0).map(|same| {
            let rows = RoaringBitmap::from_sorted_iter(same.iter().map(|(_, row)| *row));
            (same[0].0, rows.expect("they are sorted and differ"))
        });
        Removal::of_set(sets.collect())
    }

    pub(crate) fn of_set(set: RowSet) -> Removal {
        Removal { bytes: set.values().map(set_bytes).sum(), parts: set.into_iter().collect() }
    }

    pub(crate) fn absorb(&mut self, other: &Removal) {
        for (part, rows) in &other.parts {
            let at = self.parts.partition_point(|(before, _)| before < part);
            match self.parts.get(at).filter(|(same, _)| same == part) {
                Some((_, known)) => self.bytes -= set_bytes(known),
                None => self.parts.insert(at, (*part, RoaringBitmap::new())),
            }
            unite(&mut self.parts[at].1, rows);
            self.bytes += set_bytes(&self.parts[at].1);
        }
    }

    /// The body that `decode` reads.
    pub(crate) fn encode(addresses: &[(Part, u32)]) -> Result<Bytes> {
        let field = |id: ColumnId| Field::new("", DataType::Int64, false).with_metadata([(FIELD_ID, id.to_string())]);
        let schema = Arc::new(Schema::new(vec![field(ColumnId::PART), field(ColumnId::ROW)]));
        let parts = Int64Array::from_iter_values(addresses.iter().map(|(part, _)| part.0));
        let rows = Int64Array::from_iter_values(addresses.iter().map(|(_, row)| i64::from(*row)));
        let batch = RecordBatch::try_new(schema, vec![Arc::new(parts), Arc::new(rows)])?;
        proto::ipc::encode_body(&batch).map_err(|error| StorageError::BadWrite(error.message))
    }

    pub(crate) fn contains(&self, part: Part, row: u32) -> bool {
        self.of(part).is_some_and(|rows| rows.contains(row))
    }

    pub(crate) fn of(&self, part: Part) -> Option<&RoaringBitmap> {
        let at = self.parts.binary_search_by_key(&part, |(part, _)| *part).ok()?;
        Some(&self.parts[at].1)
    }
}

fn set_bytes(rows: &RoaringBitmap) -> usize {
    rows.serialized_size() + SET_OVERHEAD_BYTES
}

/// Adds rows to a set, and keeps it compact.
pub(crate) fn unite(set: &mut RoaringBitmap, rows: &RoaringBitmap) {
    *set |= rows;
    if rows.len() >= RUN_ROWS_MIN {
        set.optimize();
    }
}

fn address_column(batch: &RecordBatch, id: ColumnId) -> Result<Int64Array> {
    let bad = |what: &str| StorageError::BadWrite(format!("a removal {what}"));
    let wanted = id.to_string();
    let schema = batch.schema();
    let at = schema.fields().iter().position(|field| field.metadata().get(FIELD_ID) == Some(&wanted));
    let column = batch.column(at.ok_or_else(|| bad(&format!("lacks the column {id}")))?);
    if *column.data_type() != DataType::Int64 || column.null_count() > 0 {
        return Err(bad("has an address that is no bigint"));
    }
    Ok(column.as_primitive::<Int64Type>().clone())
}

/// The commit that has removed the last row of the segment, which only older snapshots need from then on.
pub(crate) fn emptied_by(deletes: &ChunkDeletes, segment: &SegmentRecord) -> Option<CommitSeq> {
    let removed = deletes.get(&Part::segment(segment.number))?;
    removed.last_commit(CommitSeq::MAX).filter(|_| removed.all().len() == segment.rows)
}

/// Leaves out what was removed by some commits.
pub(crate) fn without(deletes: &ChunkDeletes, seqs: &BTreeSet<CommitSeq>) -> ChunkDeletes {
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
pub(crate) fn count(deletes: &ChunkDeletes) -> u64 {
    deletes.values().map(|part| part.all().len()).sum()
}

/// Whether every removed row is one of a segment; in words if not.
pub(crate) fn check(deletes: &ChunkDeletes, segments: &[SegmentRecord]) -> Result<(), String> {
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
pub(crate) fn carried<'a>(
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
