//! Constraints that need queries, and are checked when a statement has written all its rows, or at the commit.

pub(crate) mod exclusions;
pub(crate) mod foreign_keys;
mod key_lookups;
mod referring_rows;
pub(crate) mod timing;

pub(crate) use key_lookups::equal;

use crate::context::Session;
use crate::triggers;
use definitions::{Constraint, TableDef};
use exclusions::Exclusion;
use proto::{Error, Result};

/// Looks for the keys that were written, and runs the triggers behind them, until nothing is left of either.
///
/// # Errors
/// `23503`; of the triggers.
pub async fn run_deferred_checks(session: &mut Session, at_commit: bool) -> Result<()> {
    loop {
        foreign_keys::check_pending(session, at_commit).await?;
        if !triggers::run_fired(session).await? {
            return Ok(());
        }
    }
}

/// Checks the transaction's unchecked writes from the position `first` on. Earlier ones belong to a statement that is still running.
///
/// # Errors
/// `23P01`; those of waiting for a lock and of computing the constraint's expressions.
pub async fn check_staged(session: &mut Session, first: usize) -> Result<()> {
    let transaction = session.transaction();
    let unchecked = transaction.lock().await.unchecked_rows(first);
    if unchecked.is_empty() {
        return Ok(());
    }
    let catalog = session.catalog().await;
    for (id, writes) in unchecked {
        let Some(table) = catalog.table_by_id(id) else { continue };
        // ALTER TABLE may have changed the columns since it wrote the rows.
        let batches: Option<Vec<_>> =
            writes.into_iter().map(|rows| rows.filter(|rows| rows.schema() == table.schema())).collect();
        for constraint in table.constraints().collect::<Vec<_>>() {
            match constraint {
                Constraint::Exclusion(index) => {
                    Box::pin(exclusions::check(session, &Exclusion::new(table, index)?, batches.as_deref())).await?;
                }
                Constraint::Key(_) | Constraint::Check(_) | Constraint::ForeignKey(_) => {}
            }
        }
    }
    transaction.lock().await.set_checked(first);
    Ok(())
}

/// As [`ddl::Context::validate`].
pub async fn validate(session: &mut Session, table: &TableDef, constraint: Constraint<'_>) -> Result<()> {
    match constraint {
        Constraint::Exclusion(index) => exclusions::validate(session, table, index).await,
        Constraint::Key(_) | Constraint::Check(_) | Constraint::ForeignKey(_) => {
            Err(Error::internal("DDL validates it"))
        }
    }
}
