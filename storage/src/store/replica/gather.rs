//! Versions of rows in memory, on their way into one segment.

use crate::delta::bounds;
use crate::error::Result;
use crate::manifest::deletes;
use arrow::array::{Int64Array, RecordBatch};
use proto::{ChunkLayout, ColumnId, CommitSeq, ReplicaId};
use roaring::RoaringBitmap;
use segment::address::PartDeletes;
use segment::{SegmentRecord, SegmentRows, Seqs, Shape, comparable};
use std::path::Path;
use vfs::Vfs;

pub(super) struct Gathered {
    pub(super) shape: Shape,
    pub(super) bytes: usize,
    rows: SegmentRows,
    /// The position of the time column.
    time: Option<usize>,
    deletes: PartDeletes,
    count: u32,
}

impl Gathered {
    pub(super) fn new(shape: Shape, time: Option<ColumnId>) -> Gathered {
        let rows = SegmentRows { batches: Vec::new(), ids: shape.iter().map(|(id, _)| *id).collect(), time: None };
        let time = shape.iter().position(|(id, ty)| Some(*id) == time && comparable(ty));
        Gathered { shape, bytes: 0, rows, time, deletes: PartDeletes::default(), count: 0 }
    }

    /// Each row comes with the commit that added it, and the one that removed it or 0.
    pub(super) fn add(&mut self, batch: RecordBatch, added: Int64Array, removed: &[i64]) -> Result<()> {
        for (seq, position) in removed.iter().zip(self.count..).filter(|(seq, _)| **seq != 0) {
            self.deletes.add(CommitSeq(*seq as u64), &RoaringBitmap::from([position]));
        }
        self.count += batch.num_rows() as u32;
        self.bytes += proto::footprint::bytes_of(&batch) + size_of_val(removed);
        self.rows.include_times(self.time.map(|at| bounds(batch.column(at))).transpose()?.flatten());
        self.rows.batches.push((Seqs::Each(added), batch));
        Ok(())
    }

    /// As `segment::write`. Also returns the segment's removed rows.
    pub(super) fn write(
        self,
        vfs: &dyn Vfs,
        dir: &Path,
        id: ReplicaId,
        number: u64,
        layout: &ChunkLayout,
    ) -> Result<(SegmentRecord, PartDeletes)> {
        let (record, order) = segment::write(vfs, dir, id, number, layout, self.rows)?;
        let order = order.as_ref().map(|order| &order.values()[..]);
        Ok((record, deletes::carried([(self.count as usize, Some(&self.deletes))].into_iter(), order)))
    }
}
