//! What a transaction notes of each sub-transaction, so that a rollback to a savepoint can undo it.

use arrow::array::RecordBatch;
use definitions::ChunkDef;
use proto::{ChunkId, SubTxn, TableId};
use std::sync::Arc;

/// What a sub-transaction noted first.
pub(crate) enum Noted {
    /// With its holders till then, if it had any.
    Touched(ChunkId, Option<Arc<ChunkDef>>),
    Keys(TableId),
    Private(ChunkId),
    Shared(TableId, ChunkId),
}

/// Notes of a transaction, in their order, each with its sub-transaction. A chunk is noted again only when its replicas
/// change, so that they are about as many as chunks and tables.
#[derive(Default)]
pub(crate) struct Journal(Vec<(SubTxn, Noted)>);

impl Journal {
    pub(crate) fn push(&mut self, sub: SubTxn, noted: Noted) {
        self.0.push((sub, noted));
    }

    /// Those of this sub-transaction and of later ones.
    pub(crate) fn since(&self, sub: SubTxn) -> &[(SubTxn, Noted)] {
        &self.0[self.0.partition_point(|(before, _)| *before < sub)..]
    }

    pub(super) fn take_since(&mut self, sub: SubTxn) -> Vec<(SubTxn, Noted)> {
        let at = self.0.partition_point(|(before, _)| *before < sub);
        self.0.split_off(at)
    }
}

pub(crate) struct UncheckedWrite {
    pub sub: SubTxn,
    pub(super) table: TableId,
    pub(super) rows: Option<RecordBatch>,
    /// Of this write and those before it.
    pub(super) total_bytes: usize,
}
