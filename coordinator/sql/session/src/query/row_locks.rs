//! Locks rows on their nodes, by the addresses that a query has read.

use crate::state::TransactionState;
use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::{filter_record_batch, is_not_null};
use definitions::TableDef;
use gateway::Savepoint;
use gateway::ingest::{Addresses, Met};
use planner::target::ADDRESS;
use proto::{Error, Result, SqlState, WriteKind};
use std::sync::Arc;
use std::time::Duration;

/// # Errors
/// `55P03` if it must not wait, or after `lock_timeout`; `40001` for a row that has changed since it was read; `40P01`.
pub async fn lock_rows(
    txn: &mut TransactionState,
    table: &TableDef,
    rows: &Addresses,
    kind: WriteKind,
    at_once: bool,
) -> Result<()> {
    let limit = txn.lock_timeout();
    let transaction = txn.handle();
    let mut transaction = transaction.lock().await;
    transaction.set_lock_timeout(if at_once { Some(Duration::ZERO) } else { limit });
    let locked = match transaction.claim(table, &rows.chosen(&Met::default().first(rows))?, kind).await {
        Ok(()) => transaction.flush().await,
        refused => refused,
    };
    transaction.set_lock_timeout(limit);
    locked.map_err(|error| match error.code {
        SqlState::LOCK_NOT_AVAILABLE if at_once => row_is_held(table),
        _ => error,
    })
}

pub fn row_is_held(table: &TableDef) -> Error {
    Error::new(SqlState::LOCK_NOT_AVAILABLE, format!("could not obtain lock on row in relation \"{}\"", table.name))
}

/// Those in the first columns, without the rows that an outer join has made up.
pub fn found_addresses(columns: &[ArrayRef]) -> Result<Addresses> {
    let failed = |error: arrow::error::ArrowError| Error::internal(error.to_string());
    let named = columns[..ADDRESS.len()].iter().map(|column| ("", Arc::clone(column)));
    let addresses = RecordBatch::try_from_iter(named).map_err(failed)?;
    let is_found = is_not_null(addresses.column(0)).map_err(failed)?;
    Addresses::of(&filter_record_batch(&addresses, &is_found).map_err(failed)?)
}

/// Whether an attempt of SKIP LOCKED has its rows. If another transaction holds one, the attempt is rolled back: a node that has
/// refused the first block of a transaction does not know it, and could not commit it.
///
/// # Errors
/// Any other of the attempt.
pub async fn unless_held(txn: &mut TransactionState, before: Savepoint, attempt: Result<()>) -> Result<bool> {
    match attempt {
        Err(error) if error.code == SqlState::LOCK_NOT_AVAILABLE => {
            txn.handle().lock().await.rollback_to(before).await.map(|()| false)
        }
        attempt => attempt.map(|()| true),
    }
}
