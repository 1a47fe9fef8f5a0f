//! The statements that only lock tables: LOCK TABLE, and those of maintenance.

use crate::state::{Nesting, TransactionState};
use catalog::{CatalogState, Privilege, Relation};
use cluster::locks::{Mode, Object, Wanted};
use definitions::TableDef;
use pgcatalog::dump;
use proto::{Error, Result, SqlState, TableId};
use service::Outcome;
use std::sync::Arc;
use syntax::ast::{LockMode, LockStmt};

/// LOCK TABLE, against those who write or lock: who reads is never kept waiting.
///
/// # Errors
/// `25P01` outside of a block or routine, `42P01` for a relation that does not exist, `42501`, `55P03`, `40P01`.
pub async fn run(txn: &mut TransactionState, nesting: &Nesting, lock: &LockStmt) -> Result<Outcome> {
    if nesting.procedures_depth == 0 {
        txn.check_outlasts("LOCK TABLE")?;
    }
    let mode = match lock.mode {
        LockMode::AccessShare => Mode::AccessShare,
        LockMode::RowShare => Mode::RowShare,
        LockMode::RowExclusive => Mode::RowExclusive,
        LockMode::ShareUpdateExclusive => Mode::ShareUpdateExclusive,
        LockMode::Share => Mode::Share,
        LockMode::ShareRowExclusive => Mode::ShareRowExclusive,
        LockMode::Exclusive => Mode::Exclusive,
        LockMode::AccessExclusive => Mode::AccessExclusive,
    };
    for target in &lock.relations {
        let (name, mut locked) = (target.schema_and_name(), None);
        // After a wait, the name may stand for another table, or for none.
        loop {
            let (seen, newest) = (txn.catalog().await, txn.handle().lock().await.newest_catalog()?);
            // A lock on a table that only an old snapshot shows would keep nobody out of its successor.
            let table = lockable(txn, &seen, &name, mode)?;
            let table = lockable(txn, &newest, &name, mode).unwrap_or(table);
            if locked.replace(table.id) == Some(table.id) {
                break;
            }
            txn.lock_table(&table, mode, !lock.nowait).await?;
            txn.refresh().await?;
        }
    }
    Ok(Outcome::Done { tag: "LOCK TABLE".to_owned() })
}

/// Maintenance rewrites nothing, so all its statements take the lock of VACUUM, which lets writers go on. Outside of a block they
/// hold one lock at a time, and so cause no deadlock.
///
/// # Errors
/// `55P03` after `lock_timeout`, `40P01` for a deadlock.
pub async fn for_maintenance(txn: &mut TransactionState, tables: &[TableId], skip_locked: bool) -> Result<()> {
    let (locks, mode) = (Arc::clone(txn.cluster.locks()), Mode::ShareUpdateExclusive);
    let (term, owner, is_in_block) = (txn.term().await, txn.lock_owner(), txn.caller().is_in_block);
    for table in tables {
        let wanted = Wanted { owner, object: Object::Table(txn.cluster.catalog().root_of(*table)), mode, term };
        let is_taken = match skip_locked {
            _ if locks.holds(&wanted) => false,
            true => locks.try_acquire(&wanted)?,
            false => locks.acquire(wanted.clone(), txn.lock_timeout()).await.map(|()| true)?,
        };
        if is_taken && !is_in_block {
            locks.release(owner, &wanted.object, mode, term);
        }
    }
    Ok(())
}

fn lockable(
    txn: &TransactionState,
    catalog: &CatalogState,
    name: &(Option<String>, String),
    mode: Mode,
) -> Result<Arc<TableDef>> {
    let dumped = name.0.as_ref().and_then(|schema| dump::aggregate_of(catalog, &txn.database, schema, &name.1));
    if let Some(aggregate) = dumped.filter(|_| mode == Mode::AccessShare) {
        dump::check_readable(catalog, txn.current_user(), aggregate)?;
        return Ok(Arc::clone(catalog.partials_of(aggregate)));
    }
    let table = match txn.find(catalog, name) {
        Some(Relation::Table(table)) => table.clone(),
        Some(found) => {
            return Err(Error::unsupported(format!("LOCK TABLE of {} \"{}\"", found.kind(), name.1))
                .hint("Lock the underlying tables, or use an advisory lock."));
        }
        None => return Err(txn.caller().no_relation(catalog, name)),
    };
    let enough = match mode {
        Mode::AccessShare => &[Privilege::Select, Privilege::Update, Privilege::Delete][..],
        Mode::RowShare | Mode::RowExclusive => &[Privilege::Insert, Privilege::Update, Privilege::Delete],
        _ => &[Privilege::Update, Privilege::Delete],
    };
    if !enough.iter().any(|privilege| catalog.may(txn.current_user(), table.id, *privilege)) {
        let text = format!("permission denied for table {}", table.name);
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text));
    }
    Ok(table)
}
