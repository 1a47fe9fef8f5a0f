//! What a transaction's changes assume of the catalog that it saw. That is checked whenever the changes meet a newer catalog:
//! after DDL has got its locks, at each new snapshot, and at the commit.

use super::state::Transaction;
use catalog::{CatalogChange, CatalogState};
use proto::Result;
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
        newer.check_assumptions(&self.base.assumptions(self.view.claims(changes)))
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
