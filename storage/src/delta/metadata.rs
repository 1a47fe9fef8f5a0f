//! The statistics of blocks, for an aggregation that can use them in place of the rows.

use super::column::{Bounds, Column, is_integer};
use super::view::DeltaView;
use crate::delta::threshold;
use arrow::array::{ArrayRef, Float64Array, Int64Array, new_null_array};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use proto::{ColumnMetadata, MetadataSink, PartsMetadata, ReplicaId};
use segment::projection::{Projection, ScanColumn};
use wal::error::Result;

/// Fewer rows are read sooner than described.
const ROWS_MIN: usize = threshold(256, 1);

/// Removes the views that the sink takes, and returns how many visible rows they have.
pub(super) fn offer(
    views: &mut Vec<DeltaView>,
    chunk: ReplicaId,
    projection: &Projection,
    sink: &dyn MetadataSink,
) -> Result<usize> {
    let whole = views.iter().filter(|view| view.is_whole()).collect::<Vec<_>>();
    if whole.iter().map(|view| view.len()).sum::<usize>() < ROWS_MIN {
        return Ok(0);
    }
    let parts = PartsMetadata {
        chunk,
        rows: whole.iter().map(|view| view.len() as u64).collect(),
        hidden: whole.iter().map(|view| view.hidden.len()).collect(),
        columns: projection.columns.iter().map(|wanted| described(&whole, wanted)).collect::<Result<_>>()?,
    };
    let mut answers = sink.offer(&parts).into_iter();
    let taken = views.extract_if(.., |view| view.is_whole() && answers.next() == Some(true));
    Ok(taken.map(|view| view.len() - view.hidden.len() as usize).sum())
}

fn described(views: &[&DeltaView], wanted: &ScanColumn) -> Result<ColumnMetadata> {
    let ty = wanted.value_type();
    let rows = views.iter().map(|view| &view.block.rows);
    let columns = rows.map(|rows| rows.column(wanted.id).filter(|_| rows.data_type(wanted.id) == Some(ty)));
    let bounds = columns.clone().map(|column| column.map_or(Bounds::Unknown, Column::bounds)).collect::<Vec<_>>();
    let nulls = columns.map(|column| column.map(|column| column.nulls_count() as u64)).collect();
    Ok(ColumnMetadata { nulls, mins: ends(&bounds, 0, ty)?, maxes: ends(&bounds, 1, ty)? })
}

/// The lower (0) or the upper (1) bounds.
fn ends(all: &[Bounds], end: usize, ty: &DataType) -> Result<ArrayRef> {
    let integer = |bounds: &Bounds| if let Bounds::Int(low, high) = *bounds { Some([low, high][end]) } else { None };
    let float = |bounds: &Bounds| if let Bounds::Float(low, high) = *bounds { Some([low, high][end]) } else { None };
    Ok(match ty {
        _ if is_integer(ty) => cast(&all.iter().map(integer).collect::<Int64Array>(), ty)?,
        DataType::Float32 | DataType::Float64 => cast(&all.iter().map(float).collect::<Float64Array>(), ty)?,
        _ => new_null_array(ty, all.len()),
    })
}
