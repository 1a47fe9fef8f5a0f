//! What a load hands to its group. `transaction::loads` fills and commits it.

use super::queue::{Queues, Ticket};
use arrow::array::RecordBatch;
use definitions::TableDef;
use proto::budget::Buffered;
use proto::upsert::Overwrite;
use proto::{CommitSeq, Shortcuts};
use std::sync::Arc;

/// Loads share a group if they have the same database, role and shortcuts.
pub(crate) type LoadQueues = Queues<(String, String, Shortcuts), Vec<HeldRows>, CommitSeq>;

/// It lasts as long as its transaction.
pub(crate) struct Load {
    pub(crate) ticket: Ticket<Vec<HeldRows>, CommitSeq>,
    /// `None` once rows are staged as they come.
    pub(crate) held: Option<Vec<HeldRows>>,
    pub(crate) bytes: usize,
    pub(crate) bytes_max: usize,
    pub(crate) memory: Vec<Buffered>,
}

#[derive(Clone)]
pub(crate) struct HeldRows {
    pub(crate) table: Arc<TableDef>,
    pub(crate) rows: RecordBatch,
    pub(crate) overwrite: Option<Overwrite>,
}
