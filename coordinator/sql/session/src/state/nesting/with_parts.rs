//! The snapshot that all queries of a writing statement share, and the rows that the parts of a WITH pass to each other.

use super::{Nesting, Reading};
use crate::state::transaction::TransactionState;
use cluster::Snapshot;
use gateway::Transaction;
use planner::Relation;
use proto::failpoint::Bug;
use proto::{CommitSeq, Error, Result, SqlState};
use resources::Spool;
use std::sync::Arc;
use tree::{Column, RelationName};
use write::{LocalRelations, schema_of};

/// What the parts of a running statement know of each other.
#[derive(Default)]
pub struct WithParts {
    rows: LocalRelations,
    /// Until all are done nobody looks for foreign keys.
    is_running: bool,
    /// What all parts read, although a trigger or a function renews the transaction's snapshot. With it, the catalog's `rewritten`.
    snapshot: Option<(Arc<Snapshot>, CommitSeq)>,
}

/// What the statements around a pinned one read.
pub struct Unpinned(WithParts, Reading);

impl Nesting {
    /// Until [`Nesting::unpin`], queries see the data as it is now, whatever the statement, its triggers and other transactions
    /// write. Volatile functions still see the latest rows.
    ///
    /// # Errors
    /// As [`Nesting::snapshot`].
    pub async fn pin(&mut self, txn: &mut TransactionState, has_parts: bool) -> Result<Unpinned> {
        let (snapshot, own) = self.snapshot(txn).await?;
        let snapshot = Some((snapshot, txn.catalog().await.rewritten()));
        let parts = WithParts { rows: Vec::new(), is_running: has_parts, snapshot };
        Ok(Unpinned(
            std::mem::replace(&mut self.parts, parts),
            std::mem::replace(&mut self.reading, Reading::AsOf(own)),
        ))
    }

    pub fn unpin(&mut self, Unpinned(parts, reading): Unpinned) {
        (self.parts, self.reading) = (parts, reading);
    }
}

impl WithParts {
    /// While the parts are only planned, they have no snapshot.
    pub fn planning() -> WithParts {
        WithParts { is_running: true, ..WithParts::default() }
    }

    /// For a query that locks rows, and for a stable function that writes. They run again on a newer snapshot if they lose a race.
    /// Within a WITH, all parts do.
    pub fn allow_newer_snapshot(&mut self) {
        if !self.is_running {
            self.snapshot = None;
        }
    }

    /// The statement itself has changed what an aggregate stores, which has moved the catalog's `rewritten` from `before` to `after`.
    pub fn overlook_rewrite(&mut self, before: proto::CommitSeq, after: proto::CommitSeq) {
        if let Some((_, rewritten)) = self.snapshot.as_mut().filter(|(_, rewritten)| before <= *rewritten) {
            *rewritten = after.max(*rewritten);
        }
    }

    pub fn done_count(&self) -> usize {
        self.rows.len()
    }

    pub fn is_running(&self) -> bool {
        self.is_running
    }

    pub fn rerun_together(&self) -> bool {
        self.is_running && !Bug::WithPartsRerunAlone.is_on()
    }

    /// The snapshot that a query is to read.
    ///
    /// # Errors
    /// `40001` if the transaction's catalog has chunks whose rows the snapshot of the parts would miss.
    pub fn snapshot(&self, transaction: &Transaction) -> Result<Arc<Snapshot>> {
        match self.snapshot.as_ref().filter(|_| !self.is_running || self.rerun_together()) {
            None => Ok(Arc::clone(transaction.snapshot())),
            Some((snapshot, rewritten)) if transaction.catalog().rewritten() <= *rewritten => Ok(Arc::clone(snapshot)),
            Some(_) => Err(Error::new(SqlState::SERIALIZATION_FAILURE, "a table was rewritten during the statement")),
        }
    }

    /// Relations of a query, with the rows of the parts before it.
    pub fn beside(&self, own: &LocalRelations) -> LocalRelations {
        own.iter().chain(&self.rows).cloned().collect()
    }

    /// Those of the next part.
    pub fn add(&mut self, columns: &[Column], rows: Spool) {
        let relation = Relation::Spooled { schema: schema_of(columns), rows: Arc::new(rows) };
        self.rows.push((RelationName::Rows(self.rows.len() as u32), relation));
    }
}
