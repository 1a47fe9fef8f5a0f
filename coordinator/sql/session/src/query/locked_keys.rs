//! The keys of rows that an outermost `SELECT … FOR UPDATE` locks, where foreign keys refer to them. Locking them keeps new
//! referring rows out, and waits for those that are not committed yet.
//!
//! Rows are locked on their nodes and keys on the leader. A statement lets go of its rows while it waits for a key, because the
//! key's holder may be about to update one of them.

use crate::state::TransactionState;
use binder::BoundQuery;
use catalog::CatalogState;
use cluster::locks::Wanted;
use proto::{Error, Result, TableId};
use resources::Spool;
use std::collections::BTreeSet;
use write::Target;

/// Each key's table, and its positions among the columns of the query.
#[derive(Default)]
pub struct LockedKeys(Vec<(TableId, Vec<usize>)>);

impl LockedKeys {
    /// Has the query also give the referenced keys of the target. It does not have the columns of a table below a view.
    pub fn add(&mut self, catalog: &CatalogState, target: &Target, bound: &mut BoundQuery) {
        let keys = catalog.keys_referring_to(target.table.id).filter(|_| target.reader() == tree::Reader::Session);
        for (table, columns) in keys.map(|(_, key)| (key.references, &key.referenced)).collect::<BTreeSet<_>>() {
            let first = bound.query.columns.len();
            bound.add_outputs(write::columns(&target.table, &target.columns, columns));
            self.0.push((table, (first..bound.query.columns.len()).collect()));
        }
    }

    /// Locks the keys of these rows if they are free. Otherwise it returns a lock to wait for.
    ///
    /// # Errors
    /// Of the spool, and of the leader.
    pub async fn try_lock(&self, txn: &mut TransactionState, rows: &Spool) -> Result<Option<Wanted>> {
        for (table, positions) in &self.0 {
            let mut portions = rows.portions();
            while let Some(portion) = portions.next().await? {
                let keys = portion.project(positions).map_err(|error| Error::internal(error.to_string()))?;
                if let Some(busy) = txn.handle().lock().await.try_lock_keys(*table, &keys).await? {
                    return Ok(Some(busy));
                }
            }
        }
        Ok(None)
    }
}
