//! Row locks that a plan takes as it runs: those in a WITH, a sub-query, a view or a statement that writes. The binder makes calls
//! of the session out of them. This module answers them.
//!
//! A row that has changed since the plan read it fails the call with `40001`, and the statement runs again (`state::Start`).

use super::row_locks::{found_addresses, lock_rows, unless_held};
use crate::scope::relations::StatementRelations;
use crate::state::TransactionState;
use arrow::array::{AsArray, BooleanArray};
use cluster::locks::Mode;
use definitions::TableDef;
use proto::{Error, ReplicaId, Result, SqlState, WriteKind};
use semantics::host::{Answer, HostCall};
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

/// Locks the rows of a call, which are all of one table. With SKIP LOCKED there is one row.
///
/// # Errors
/// As [`lock_rows`].
pub async fn answer(
    txn: &mut TransactionState,
    relations: &StatementRelations,
    call: &HostCall,
    wait: LockWait,
) -> Result<Answer> {
    let columns = call.arguments.iter().map(|(values, _)| Arc::clone(values)).collect::<Vec<_>>();
    let rows = found_addresses(&columns)?;
    let mut is_shown = true;
    if rows.len() > 0 {
        let is_shared = columns.last().is_some_and(|is_shared| is_shared.as_boolean().value(0));
        let kind = if is_shared { WriteKind::Share } else { WriteKind::Lock };
        let table = table_of(relations, rows.get(0).0)?;
        if wait == LockWait::Skip {
            let before = txn.handle().lock().await.savepoint().await?;
            let attempt = lock_rows(txn, &table, &rows, kind, true).await;
            is_shown = unless_held(txn, before, attempt).await?;
        } else {
            lock_rows(txn, &table, &rows, kind, wait == LockWait::Fail).await?;
        }
    }
    let shown = BooleanArray::from(vec![is_shown; call.rows_count]);
    Ok(Answer { columns: vec![Arc::new(shown)], counts: vec![1; call.rows_count] })
}

/// The locked table that has this replica.
fn table_of(relations: &StatementRelations, replica: i64) -> Result<Arc<TableDef>> {
    let tables = relations.locked.lock().tables.clone();
    let chunk = u32::try_from(replica).ok().and_then(|id| relations.catalog.chunk_of_replica(ReplicaId(id)));
    let has_replica = |table: &&Arc<TableDef>| {
        tables.iter().all(|other| other.id == table.id)
            || chunk.is_some_and(|chunk| relations.catalog.is_within(chunk.table, table.id))
    };
    let moved = || Error::new(SqlState::SERIALIZATION_FAILURE, "a row to be locked was moved to another replica");
    tables.iter().find(has_replica).cloned().ok_or_else(moved)
}
