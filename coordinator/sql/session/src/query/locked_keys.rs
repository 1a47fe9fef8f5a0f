//! The keys of rows that an outermost `SELECT … FOR UPDATE` locks, where foreign keys refer to them. Locking them keeps new
//! referring rows out, and waits for those that are not committed yet.
//!
//! Rows are locked on their nodes and keys on the leader. A statement lets go of its rows while it waits for a key, because the
//! key's holder may be about to update one of them.

use super::row_locks::{internal, row_is_held};
use crate::state::TransactionState;
use binder::BoundQuery;
use catalog::CatalogState;
use cluster::locks::Wanted;
use definitions::TableDef;
use proto::{Result, TableId};
use resources::Spool;
use std::collections::BTreeSet;
use std::sync::Arc;
use tree::LockWait;
use write::Target;

#[derive(Default)]
pub struct LockedKeys(Vec<LockedKey>);

struct LockedKey {
    /// The table that the foreign key names, and the one that the query names.
    referenced: TableId,
    table: Arc<TableDef>,
    /// Among the columns of the query.
    positions: Vec<usize>,
    wait: LockWait,
}

impl LockedKeys {
    /// Has the query also give the referenced keys of the target.
    pub fn add(&mut self, catalog: &CatalogState, target: &Target, wait: LockWait, bound: &mut BoundQuery) {
        let keys = catalog.keys_referring_to(target.table.id).map(|(_, key)| (key.references, &key.referenced));
        for (referenced, columns) in keys.collect::<BTreeSet<_>>() {
            let first = bound.query.columns.len();
            bound.add_outputs(write::columns(&target.table, &target.columns, columns));
            let positions = (first..bound.query.columns.len()).collect();
            self.0.push(LockedKey { referenced, table: Arc::clone(&target.table), positions, wait });
        }
    }

    /// Locks the keys of these rows if they are free. Otherwise it returns a lock to wait for. SKIP LOCKED goes without the keys.
    ///
    /// # Errors
    /// `55P03` for NOWAIT; of the spool, and of the leader.
    pub async fn try_lock(&self, txn: &mut TransactionState, rows: &Spool) -> Result<Option<Wanted>> {
        for key in &self.0 {
            let mut portions = rows.portions();
            while let Some(portion) = portions.next().await? {
                let keys = portion.project(&key.positions).map_err(internal)?;
                let busy = txn.handle().lock().await.try_lock_keys(key.referenced, &keys).await?;
                match (busy, key.wait) {
                    (None, _) => {}
                    (Some(_), LockWait::Skip) => break,
                    (Some(_), LockWait::Fail) => return Err(row_is_held(&key.table)),
                    (busy, LockWait::Wait) => return Ok(busy),
                }
            }
        }
        Ok(None)
    }
}
