//! A block as a reader sees it: without what its snapshot does not show, and without rows that cannot match.

use super::block::DeltaBlock;
use super::lookup::KeyLookup;
use crate::deletes::RowSet;
use crate::error::Result;
use arrow::array::{ArrayRef, AsArray, BooleanArray, Int64Array, RecordBatch};
use arrow::buffer::BooleanBuffer;
use arrow::compute::FilterBuilder;
use arrow::datatypes::Int64Type;
use proto::{ColumnPredicate, CommitSeq, ReplicaId};
use roaring::RoaringBitmap;
use segment::matches;
use segment::projection::Projection;
use std::ops::Range;
use std::sync::Arc;

#[derive(Clone)]
pub(crate) struct DeltaView {
    pub(crate) block: DeltaBlock,
    /// By position in the block.
    hidden: Arc<RoaringBitmap>,
    /// Positions that are still to be read.
    pub(crate) rows: Range<u32>,
}

impl DeltaView {
    /// `None` when the snapshot shows no row of it.
    pub(crate) fn at(block: &DeltaBlock, snapshot: CommitSeq) -> Option<DeltaView> {
        Some(DeltaView { hidden: block.hidden(snapshot)?, block: block.clone(), rows: 0..block.len() })
    }

    /// Hides these rows too. `false`: no row is left.
    pub(crate) fn hide(&mut self, set: &RowSet) -> bool {
        if self.rows.len() == 1 {
            let (part, row) = self.block.address(self.rows.start);
            return !set.get(&part).is_some_and(|rows| rows.contains(row));
        }
        let positions = self.block.positions_of(set);
        if !positions.is_empty() {
            *Arc::make_mut(&mut self.hidden) |= positions;
        }
        self.hidden.len() < u64::from(self.block.len())
    }

    /// Only the rows with a key; `None`: as it was.
    ///
    /// # Errors
    /// When the rows cannot be put in order by their keys.
    pub(crate) fn with_key(&self, key: &mut KeyLookup) -> Result<Option<Vec<DeltaView>>> {
        let positions = key.positions(&self.block.rows)?;
        let shown = |position: &u32| !self.hidden.contains(*position);
        let one = |position: u32| DeltaView { rows: position..position + 1, ..self.clone() };
        Ok(positions.map(|positions| positions.into_iter().filter(shown).map(one).collect()))
    }

    /// Rows at these positions, as wide as the reader wants them.
    pub(crate) fn read(
        &self,
        chunk: ReplicaId,
        range: Range<u32>,
        projection: &Projection,
        predicates: &[ColumnPredicate],
    ) -> Result<RecordBatch> {
        let rows = &self.block.rows;
        let stored = |id| rows.ids.iter().position(|other| *other == id);
        let slice = |at: usize| rows.batch.column(at).slice(range.start as usize, range.len());
        let mut shown = None::<BooleanBuffer>;
        let mut also =
            |more: BooleanBuffer| shown = Some(shown.as_ref().map_or_else(|| more.clone(), |all| all & &more));
        if self.hidden.range_cardinality(range.clone()) > 0 {
            also(BooleanBuffer::collect_bool(range.len(), |at| !self.hidden.contains(range.start + at as u32)));
        }
        for predicate in predicates {
            let found = stored(predicate.column).and_then(|at| matches(&predicate.kind, &slice(at)));
            found.into_iter().for_each(|found| also(found.values().clone()));
        }
        let shown = shown.map(|shown| BooleanArray::new(shown, None)).filter(|shown| shown.true_count() < shown.len());
        let count = shown.as_ref().map_or(range.len(), |shown| shown.true_count());
        let filter = shown.map(|shown| FilterBuilder::new(&shown).optimize().build());
        let kept = |array: ArrayRef| filter.as_ref().map_or(Ok(Arc::clone(&array)), |filter| filter.filter(&array));
        let positions = match projection.addresses() {
            true => kept(Arc::new(range.clone().map(i64::from).collect::<Int64Array>()))?,
            false => Arc::new(Int64Array::from(Vec::<i64>::new())),
        };
        let columns = projection.columns.iter().map(|column| match stored(column.id) {
            Some(at) => kept(slice(at)).map(Some),
            None => Ok(self.block.address_column(chunk, column.id, positions.as_primitive::<Int64Type>())),
        });
        let columns = columns.collect::<Result<Vec<_>, _>>()?;
        projection.batch(count, |wanted| columns[wanted].clone())
    }
}
