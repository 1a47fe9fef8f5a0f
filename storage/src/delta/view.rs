//! A block as a reader sees it: without what its snapshot does not show.

use super::block::DeltaBlock;
use super::column::Positions;
use crate::redo::RowSet;
use proto::CommitSeq;
use roaring::RoaringBitmap;
use std::sync::Arc;

#[derive(Clone)]
pub struct DeltaView {
    pub block: DeltaBlock,
    /// By position in the block.
    pub(super) hidden: Arc<RoaringBitmap>,
    /// The rows that are still to be read.
    pub(super) positions: Positions,
    /// The filter has been applied to them, and none of them is hidden.
    pub(super) is_selected: bool,
}

impl DeltaView {
    /// `None` when the snapshot shows no row of it.
    pub fn at(block: &DeltaBlock, snapshot: CommitSeq) -> Option<DeltaView> {
        let positions = Positions::Range(0..block.len());
        Some(DeltaView { hidden: block.hidden(snapshot)?, block: block.clone(), positions, is_selected: false })
    }

    pub(super) fn len(&self) -> usize {
        self.positions.len()
    }

    pub(super) fn is_whole(&self) -> bool {
        self.len() == self.block.rows.len()
    }

    /// Only these rows are to be read. False if it has none of them.
    pub fn keep(&mut self, set: &RowSet) -> bool {
        self.positions = Positions::of(self.block.positions_of(set).iter().collect());
        !self.positions.is_empty()
    }

    /// Hides these rows too.
    pub(super) fn hide(&mut self, set: &RowSet) {
        if self.is_whole() {
            let positions = self.block.positions_of(set);
            if !positions.is_empty() {
                *Arc::make_mut(&mut self.hidden) |= positions;
            }
            return;
        }
        let shown = self.positions.iter().filter(|position| {
            let (part, row) = self.block.address(*position);
            !set.get(&part).is_some_and(|rows| rows.contains(row))
        });
        self.positions = Positions::of(shown.collect());
    }
}
