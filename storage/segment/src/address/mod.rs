//! Where a row lies: in a segment, or in a batch that the log holds.

mod ctids;
mod deletes;
mod pack;
mod place;

pub use ctids::{CtidMap, Ctids, Named};
pub use deletes::{PartDeletes, SET_OVERHEAD_BYTES};
pub use pack::Pack;
pub use place::Place;

use arrow::array::{ArrayRef, BooleanArray, BooleanBufferBuilder, Int64Array};
use proto::{ColumnId, ReplicaId};
use roaring::RoaringBitmap;
use std::ops::Range;
use std::sync::Arc;
use wal::Lsn;

/// A segment's number; or, negative, a batch: the log position of its stage record plus its index in the record, which
/// is shorter than the record. The same after recovery. Never given twice, but for a batch that was lost in a power cut
/// before its transaction voted; that transaction has ended, and nobody else knew the batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Part(pub i64);

impl Part {
    pub fn segment(number: u64) -> Part {
        Part(i64::try_from(number).expect("segments are counted from 1"))
    }

    pub fn batch(record: Lsn, index: usize) -> Part {
        Part(-i64::try_from(record.0 + index as u64).expect("a log has fewer than 2^63 bytes"))
    }

    /// A batch that is not in the log. It gets another part before its transaction votes.
    pub fn unlogged(number: u64) -> Part {
        Part::batch(Lsn((1 << 62) + number), 0)
    }

    pub fn is_unlogged(self) -> bool {
        self <= Part::unlogged(0)
    }

    pub fn is_segment(self) -> bool {
        self.0 > 0
    }

    /// Whether it is a batch that was staged before this position of the log.
    pub fn is_before(self, lsn: Lsn) -> bool {
        !self.is_segment() && self.0.unsigned_abs() < lsn.0
    }
}

/// One segment as a reader sees it: where it is, and which of its rows it must not show.
#[derive(Clone)]
pub struct PartView {
    pub chunk: ReplicaId,
    pub part: Part,
    pub hidden: Option<Arc<RoaringBitmap>>,
}

impl PartView {
    /// Shows every row.
    pub fn whole(chunk: ReplicaId, part: Part) -> PartView {
        PartView { chunk, part, hidden: None }
    }

    /// Which of the rows at these positions to show; `None` when all.
    pub fn shown(&self, positions: &[Range<u32>]) -> Option<BooleanArray> {
        let hidden = self.hidden.as_ref()?;
        if positions.iter().all(|range| hidden.range_cardinality(range.clone()) == 0) {
            return None;
        }
        let mut shown = BooleanBufferBuilder::new(0);
        for range in positions {
            let start = shown.len();
            shown.append_n(range.len(), true);
            for row in hidden.range(range.clone()) {
                shown.set_bit(start + (row - range.start) as usize, false);
            }
        }
        Some(BooleanArray::new(shown.finish(), None))
    }

    /// One of the columns that make an address.
    pub fn address(&self, id: ColumnId, positions: &Int64Array, ctids: &Ctids) -> Option<ArrayRef> {
        let same = |value: i64| -> ArrayRef { Arc::new(Int64Array::from(vec![value; positions.len()])) };
        match id {
            ColumnId::CHUNK => Some(same(i64::from(self.chunk.0))),
            ColumnId::PART => Some(same(self.part.0)),
            ColumnId::ROW => Some(Arc::new(positions.clone())),
            ColumnId::CTID => Some(ctids.column(positions.values().iter().map(|row| (self.part, *row as u32)))),
            _ => None,
        }
    }
}

/// Whether the column is part of an address, and so in no table.
pub fn is_address(id: ColumnId) -> bool {
    id >= ColumnId::CHUNK || id == ColumnId::CTID
}

pub fn positions_array(positions: &[Range<u32>]) -> Int64Array {
    positions.iter().flat_map(|range| range.clone().map(i64::from)).collect::<Vec<_>>().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shown_rows_are_those_not_hidden() {
        let view = PartView { chunk: ReplicaId(1), part: Part(1), hidden: Some(Arc::new([3, 10, 11].into())) };
        assert!(view.shown(&[0..3, 4..10]).is_none());
        let shown = view.shown(&[2..4, 9..13]).unwrap();
        assert_eq!(shown.iter().flatten().collect::<Vec<_>>(), [true, false, true, false, false, true]);
    }
}
