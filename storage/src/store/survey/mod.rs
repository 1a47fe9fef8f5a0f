//! Questions about committed rows that need no snapshot: a `sample` for the planner, and the `changes` of series for a refresh.
//! Both read chosen positions of segments and delta blocks.

mod changes;
mod sample;

use super::Core;
use super::state::Chunk;
use crate::delta::DeltaBlock;
use crate::error::Result;
use crate::manifest::deletes::emptied_by;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::datatypes::{DataType, Field, Float64Type, Int64Type};
use proto::statistics::ScalarKind;
use proto::{ColumnId, CommitSeq, ReplicaId, Scalar, ScanTally};
use roaring::RoaringBitmap;
use segment::address::{Part, PartDeletes, PartView};
use segment::projection::{Projection, ScanColumn};
use segment::{READ_ROWS, Segment, SegmentScan, Selection};
use std::sync::Arc;

/// Committed rows that are numbered from 0, removed ones included.
enum Stored {
    Segment(Arc<Segment>, Option<Arc<PartDeletes>>),
    Block(DeltaBlock),
}

impl Stored {
    /// At least the parts with a row that was there after this commit.
    fn all_of(chunk: &Chunk, after: CommitSeq) -> impl Iterator<Item = Stored> {
        let segments = chunk
            .segments
            .iter()
            .filter(move |it| emptied_by(&chunk.deletes, &it.record).is_none_or(|seq| seq > after));
        let segments = segments.map(move |segment| {
            Stored::Segment(Arc::clone(segment), chunk.deletes.get(&Part::segment(segment.record.number)).cloned())
        });
        let blocks = chunk.delta.blocks().iter().chain(chunk.retired.removed_after(after));
        segments.chain(blocks.cloned().map(Stored::Block))
    }

    fn rows_count(&self) -> u32 {
        match self {
            Stored::Segment(segment, _) => segment.record.rows as u32,
            Stored::Block(block) => block.len(),
        }
    }

    fn time(&self) -> Option<(i64, i64)> {
        match self {
            Stored::Segment(segment, _) => segment.record.time,
            Stored::Block(block) => block.rows.time,
        }
    }

    fn deletes(&self) -> Option<&PartDeletes> {
        match self {
            Stored::Segment(_, deletes) => deletes.as_deref(),
            Stored::Block(block) => Some(block.deletes()),
        }
    }

    /// Passes the rows at `positions` to `visit`, in their order. Returns `false` if a compaction has replaced the segment.
    fn read(
        &self,
        (core, chunk): (&Core, ReplicaId),
        positions: &RoaringBitmap,
        projection: &Projection,
        mut visit: impl FnMut(&RecordBatch),
    ) -> Result<bool> {
        match self {
            _ if positions.is_empty() => {}
            Stored::Segment(segment, _) => {
                let tally = Arc::<ScanTally>::default();
                let Some(open) = core.open_segment(chunk, segment, &tally)? else { return Ok(false) };
                let view = PartView::whole(chunk, Part::segment(segment.record.number));
                let rows = Selection::at(positions.iter());
                for batch in
                    SegmentScan::of(open, view, projection.clone(), &[], rows, CommitSeq::MAX, READ_ROWS, tally)?
                {
                    visit(&batch?);
                }
            }
            Stored::Block(block) => {
                let positions = positions.iter().collect::<Vec<_>>();
                let values = |wanted: usize| block.rows.values_at(projection.columns[wanted].id, &positions);
                visit(&projection.batch(positions.len(), values)?);
            }
        }
        Ok(true)
    }
}

/// Rows that are older than a column have NULL in it, whatever its default is.
fn projection_of(columns: &[(ColumnId, ScalarKind)]) -> Projection {
    let column = |(id, kind): &(ColumnId, ScalarKind)| {
        let ty = match kind {
            ScalarKind::Int => DataType::Int64,
            ScalarKind::Float => DataType::Float64,
            ScalarKind::Text => DataType::Utf8,
        };
        ScanColumn { id: *id, field: Field::new(id.to_string(), ty, true), missing: None }
    };
    Projection::new(columns.iter().map(column).collect())
}

/// A value of a column that `projection_of` has asked for.
fn scalar_at(column: &ArrayRef, row: usize) -> Option<Scalar> {
    column.is_valid(row).then(|| match column.data_type() {
        DataType::Int64 => Scalar::Int(column.as_primitive::<Int64Type>().value(row)),
        DataType::Float64 => Scalar::Float(column.as_primitive::<Float64Type>().value(row)),
        _ => Scalar::Text(column.as_string::<i32>().value(row).to_owned()),
    })
}

/// The range that covers all of these. `None` if one is unknown, or if there are none.
fn hull(times: impl Iterator<Item = Option<(i64, i64)>>) -> Option<(i64, i64)> {
    times.reduce(|a, b| a.zip(b).map(|(a, b)| (a.0.min(b.0), a.1.max(b.1))))?
}
