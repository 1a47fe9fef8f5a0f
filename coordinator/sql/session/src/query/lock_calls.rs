//! Row locks that a plan takes as it runs: those in a WITH, a sub-query, a view or a statement that writes. The binder makes calls
//! of the session out of them. This module hands their rows to `row_locks`.
//!
//! A row that has changed since the plan read it fails the call with `40001`, and the statement runs again (`state::Start`).

use super::row_locks::{Lock, RowLocker, internal};
use crate::scope::relations::StatementRelations;
use crate::state::TransactionState;
use arrow::array::{AsArray, BooleanArray, RecordBatch};
use cluster::locks::Mode;
use planner::target::ADDRESS;
use proto::{Result, WriteKind};
use semantics::host::{Answer, HostCall};
use std::collections::HashSet;
use std::sync::Arc;
use tree::LockWait;

/// Locks the tables whose rows a plan is about to lock.
///
/// # Errors
/// `25006`; of the locks; `40001` if one of the tables was redefined meanwhile. A query that `runs_again` by itself also gets that
/// if a lock's previous holder may have committed since its snapshot.
pub async fn lock_tables(txn: &mut TransactionState, relations: &StatementRelations, runs_again: bool) -> Result<()> {
    let tables = relations.locked.lock().tables.clone();
    for table in tables {
        txn.check_writable("SELECT FOR UPDATE")?;
        let transaction = txn.handle();
        let planned = Arc::clone(transaction.lock().await.catalog());
        let needs_newest = runs_again && !txn.has_locked(&table, Mode::RowShare).await;
        txn.lock_table(&table, Mode::RowShare, true).await?;
        txn.follow_definition(&table).await?;
        let mut transaction = transaction.lock().await;
        let is_outdated = needs_newest && transaction.snapshot().seq() < transaction.newest().await?.0.seq();
        if is_outdated || !Arc::ptr_eq(&planned, transaction.catalog()) {
            return Err(gateway::redefined(&table.name));
        }
    }
    Ok(())
}

/// Locks the rows of a call, and tells for each whether it is to be shown.
///
/// # Errors
/// As [`RowLocker::lock`].
pub async fn answer(
    txn: &mut TransactionState,
    relations: &StatementRelations,
    call: &HostCall,
    wait: LockWait,
) -> Result<Answer> {
    let columns = call.arguments.iter().map(|(values, _)| ("", Arc::clone(values))).collect::<Vec<_>>();
    let rows = RecordBatch::try_from_iter(columns).map_err(internal)?;
    let kind = if rows.column(ADDRESS.len()).as_boolean().value(0) { WriteKind::Share } else { WriteKind::Lock };
    let (locks, tables) = ([Lock { position: 0, kind, wait }], relations.locked.lock().tables.clone());
    let mut locker = RowLocker::new(&locks, &tables, HashSet::new());
    let (chosen, _) = locker.choose(txn, &rows, call.rows_count, None).await?;
    let mut shown = vec![false; call.rows_count];
    for row in locker.lock(txn, &rows, chosen).await? {
        shown[row as usize] = true;
    }
    Ok(Answer { columns: vec![Arc::new(BooleanArray::from(shown))], counts: vec![1; call.rows_count] })
}
