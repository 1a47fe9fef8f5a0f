//! What a transaction's changes assume of the catalog that it saw. That is checked whenever the changes meet a newer catalog:
//! after DDL has got its locks, at each new snapshot, and at the commit.

use super::state::Transaction;
use catalog::{CatalogChange, CatalogState};
use cluster::locks::{Mode, Object, Term, Wanted};
use proto::{Result, TableId};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Transaction {
    /// For a change that it is about to make, once it has the locks for it.
    ///
    /// # Errors
    /// `40001` if another transaction has changed what the change relies on.
    pub fn check_change(&self, change: &CatalogChange) -> Result<()> {
        self.view.check_column_types(change)?;
        self.check_assumptions(std::slice::from_ref(change), &self.cluster.catalog())
    }

    pub(crate) fn check_assumptions(&self, changes: &[CatalogChange], newer: &Arc<CatalogState>) -> Result<()> {
        if changes.is_empty() || Arc::ptr_eq(newer, &self.base) {
            return Ok(());
        }
        // Rows that a new foreign key has found must not go with their chunk.
        for table in losing_chunks(changes) {
            if let Some((known, now)) = self.base.table_by_id(table).zip(newer.table_by_id(table))
                && !now.referenced_by.is_subset(&known.referenced_by)
            {
                return Err(crate::redefined(&now.name));
            }
        }
        newer.check_assumptions(&self.base.assumptions(self.view.claims(changes)))
    }

    /// Before chunks are dropped without a session: takes the lock of `drop_chunks`, which waits for DDL on their tables.
    ///
    /// # Errors
    /// Those of the lock; `2BP01` if a foreign key refers to one of the tables by then.
    pub(crate) async fn lock_for_drops(&mut self, changes: &[CatalogChange]) -> Result<()> {
        for table in losing_chunks(changes) {
            let (object, term) = (Object::Table(table), Term::Transaction(self.id.number));
            let wanted = Wanted { owner: self.owner, object, mode: Mode::ShareUpdateExclusive, term };
            self.cluster.locks.acquire(wanted, None).await?;
            self.refresh()?;
            self.view.check_chunks_droppable(table)?;
        }
        Ok(())
    }

    /// Its changes as the leader gets them. The leader checks the assumptions once more, under the commit lock.
    pub(crate) fn changes_to_commit(&self) -> Vec<CatalogChange> {
        let mut changes = self.changes.clone();
        if !changes.is_empty() {
            let assumptions = self.base.assumptions(self.view.claims(&changes));
            if !assumptions.is_empty() {
                changes.insert(0, CatalogChange::Assume(assumptions));
            }
        }
        changes
    }
}

fn losing_chunks(changes: &[CatalogChange]) -> BTreeSet<TableId> {
    let of = |change: &CatalogChange| match change {
        CatalogChange::DropChunk { table, .. } => Some(*table),
        _ => None,
    };
    changes.iter().filter_map(of).collect()
}
