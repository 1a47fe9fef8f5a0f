//! The rows and the snapshot that the parts of a WITH share, if some of them write.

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

impl WithParts {
    /// While the parts are only planned, they have no snapshot.
    pub fn running(snapshot: Option<(Arc<Snapshot>, CommitSeq)>) -> WithParts {
        WithParts { rows: Vec::new(), is_running: true, snapshot }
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
        match self.snapshot.as_ref().filter(|_| self.rerun_together()) {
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
