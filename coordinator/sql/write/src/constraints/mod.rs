//! Constraints that need queries, and are checked when a statement has written all its rows, or at the commit.

pub(crate) mod exclusions;
pub(crate) mod foreign_keys;
mod key_lookups;
mod referring_rows;
pub(crate) mod timing;

pub(crate) use key_lookups::equal;

use crate::context::{Reply, Session};
use crate::triggers;
use arrow::array::RecordBatch;
use definitions::{Constraint, TableDef};
use exclusions::Exclusion;
use proto::{Error, Result, boxed};

/// Looks for the keys that were written, and runs the triggers behind them, until nothing is left of either.
///
/// # Errors
/// `23503`; of the triggers.
#[boxed]
pub async fn run_deferred_checks(session: &mut Session, at_commit: bool) -> Result<()> {
    loop {
        if !session.state().pending_keys.lock().is_empty() {
            foreign_keys::check_pending(session, at_commit).await?;
        }
        if !triggers::run_fired(session, enforce_keys).await? {
            return Ok(());
        }
    }
}

fn enforce_keys(session: &mut Session) -> Reply<'_, ()> {
    foreign_keys::check_pending(session, false)
}

/// The part of a statement's end that may lose a race against another transaction, so that the statement runs again. Its writes begin
/// at the position `first`.
///
/// # Errors
/// As [`run_deferred_checks`] and [`check_staged`].
#[boxed]
pub async fn enforce_constraints(session: &mut Session, first: usize) -> Result<()> {
    enforce_keys(session).await?;
    check_staged(session, first).await?;
    let has_postponed_keys = session.state().fired.lock().has_postponed_keys();
    if has_postponed_keys {
        run_deferred_checks(session, false).await?;
        Box::pin(check_staged(session, first)).await?;
    }
    Ok(())
}

/// Checks the transaction's unchecked writes from the position `first` on. Earlier ones belong to a statement that is still running.
///
/// # Errors
/// `23P01`; those of waiting for a lock and of computing the constraint's expressions.
#[boxed]
pub async fn check_staged(session: &mut Session, first: usize) -> Result<()> {
    let transaction = session.transaction();
    let unchecked = transaction.lock().await.unchecked_rows(first);
    if unchecked.is_empty() {
        return Ok(());
    }
    let catalog = session.catalog().await;
    for (id, writes) in unchecked {
        let Some(table) = catalog.table_by_id(id) else { continue };
        let (batches, mut defers) = (current_rows(table, writes), false);
        for constraint in table.constraints().collect::<Vec<_>>() {
            match constraint {
                Constraint::Exclusion(_) if is_deferred(session, constraint) => defers = true,
                Constraint::Exclusion(index) => {
                    Box::pin(exclusions::check(session, &Exclusion::new(table, index)?, batches.as_deref())).await?;
                }
                Constraint::Key(_) | Constraint::Check(_) | Constraint::ForeignKey(_) => {}
            }
        }
        if defers {
            transaction.lock().await.defer(id, first);
        }
    }
    transaction.lock().await.set_checked(first);
    Ok(())
}

/// Checks the writes for which [`check_staged`] has left a constraint out, against the deferrable constraints that are due.
///
/// # Errors
/// As [`check_staged`], and `23505`.
#[boxed]
pub async fn check_deferred(session: &mut Session, at_commit: bool) -> Result<()> {
    let transaction = session.transaction();
    let deferred = transaction.lock().await.deferred_rows();
    if deferred.is_empty() {
        return Ok(());
    }
    let catalog = session.catalog().await;
    for (id, writes) in deferred {
        let Some(table) = catalog.table_by_id(id) else { continue };
        let batches = current_rows(table, writes);
        for index in &table.indexes {
            if index.deferral.is_some() && (at_commit || !is_deferred(session, Constraint::Exclusion(index))) {
                Box::pin(exclusions::check(session, &Exclusion::new(table, index)?, batches.as_deref())).await?;
            }
        }
    }
    if at_commit {
        transaction.lock().await.set_deferred_checked();
    }
    Ok(())
}

fn is_deferred(session: &mut Session, constraint: Constraint<'_>) -> bool {
    session.state().pending_keys.lock().timing.defers_any(constraint)
}

/// `None` if some rows were not kept, or ALTER TABLE has changed the columns since.
fn current_rows(table: &TableDef, writes: Vec<Option<RecordBatch>>) -> Option<Vec<RecordBatch>> {
    writes.into_iter().map(|rows| rows.filter(|rows| rows.schema() == table.schema())).collect()
}

/// As [`ddl::Context::validate`].
#[boxed]
pub async fn validate<'a>(session: &mut Session, table: &'a TableDef, constraint: Constraint<'a>) -> Result<()> {
    match constraint {
        Constraint::Exclusion(index) => exclusions::validate(session, table, index).await,
        Constraint::Key(_) | Constraint::Check(_) | Constraint::ForeignKey(_) => {
            Err(Error::internal("DDL validates it"))
        }
    }
}
