//! Row locks that a plan takes as it runs: those in a WITH, a sub-query, a view or a statement that writes. The binder makes calls
//! of the session out of them. This module gives the plan the relations with addresses, and answers the calls.
//!
//! A row that has changed since the plan read it fails the call with `40001`, and the statement runs again (`dml::rerun`).

use super::Session;
use super::locking::{found_addresses, lock_rows, unless_held};
use super::relations::StatementRelations;
use arrow::array::{AsArray, BooleanArray};
use catalog::{Privilege, Securable};
use cluster::txn::locks::Mode;
use definitions::TableDef;
use definitions::policy::PolicyCommand;
use pgcatalog::SystemCatalog;
use planner::{Relation, Relations, Restricted};
use proto::{Error, Result, SqlState, TableId, WriteKind};
use semantics::host::{Answer, HostCall};
use std::sync::Arc;
use tree::{LockWait, Reader, RelationName};

/// The relations that a statement has named as [`RelationName::Locked`].
#[derive(Default)]
pub(super) struct LockedRelations {
    tables: Vec<Arc<TableDef>>,
    /// Tables and views, each with the role that must be allowed to update it.
    updated: Vec<(TableId, String)>,
}

impl StatementRelations {
    /// What `Locked(name)` means. `None` for a relation whose rows cannot be locked.
    pub(super) fn lockable(&self, name: &RelationName) -> Option<Relation> {
        let role = match name.reader() {
            Reader::System => None,
            Reader::OwnerOf(view) if let Some(owner) = self.catalog.relation_by_id(view)?.definer() => {
                Some(owner.to_owned())
            }
            Reader::OwnerOf(_) | Reader::Session => Some(self.host.system.current_user()),
        };
        let (id, relation) = match self.relation(name)? {
            Relation::Table { def, chunks } if def.query.is_none() => {
                self.locked.lock().tables.push(Arc::clone(&def));
                (def.id, Relation::Target { def, chunks, only: Arc::default() })
            }
            view @ Relation::View { id, .. } => (id, view),
            Relation::Restricted(part) if part.table.as_ref().is_none_or(|table| table.query.is_none()) => {
                let mut locked =
                    Restricted { source: RelationName::Locked(Box::new(part.source.clone())), ..(*part).clone() };
                if let (Some(table), Some(role), true) = (&part.table, &role, part.hides_rows) {
                    locked.conditions = self.visible(table, role, &[PolicyCommand::Update, PolicyCommand::Select]);
                }
                let id = part.table.as_ref().map(|table| table.id).or_else(|| Some(self.find(name)?.id()))?;
                (id, Relation::Restricted(Arc::new(locked)))
            }
            _ => return None,
        };
        self.locked.lock().updated.extend(role.map(|role| (id, role)));
        Some(relation)
    }

    /// # Errors
    /// `42501` for the first relation whose rows are locked by a role that may not update it.
    pub(super) fn check_lockable(&self) -> Result<()> {
        let locked = self.locked.lock();
        match locked.updated.iter().find(|(id, role)| !self.catalog.may_with_columns(role, *id, Privilege::Update, &[]))
        {
            Some((id, _)) => Err(self.catalog.denied(Securable::Relation(*id))),
            None => Ok(()),
        }
    }
}

/// Locks the tables whose rows a plan is about to lock.
///
/// # Errors
/// `25006`; of the locks; `40001` if one of the tables was redefined meanwhile. A query that `runs_again` by itself also gets that
/// if a lock's previous holder may have committed since its snapshot.
pub(super) async fn lock_tables(session: &mut Session, relations: &StatementRelations, runs_again: bool) -> Result<()> {
    let tables = relations.locked.lock().tables.clone();
    for table in tables {
        session.check_writable("SELECT FOR UPDATE")?;
        let transaction = session.transaction();
        let planned = Arc::clone(transaction.lock().await.catalog());
        let needs_newest = runs_again && !session.has_locked(&table, Mode::RowShare).await;
        session.lock_table(&table, Mode::RowShare, true).await?;
        session.follow_definition(&table).await?;
        let transaction = transaction.lock().await;
        let is_outdated = needs_newest && transaction.snapshot().seq() < transaction.newest()?.0.seq();
        if is_outdated || !Arc::ptr_eq(&planned, transaction.catalog()) {
            return Err(cluster::txn::redefined(&table.name));
        }
    }
    Ok(())
}

/// Locks the rows of a call, which are all of one table. With SKIP LOCKED there is one row.
///
/// # Errors
/// As [`lock_rows`].
pub(super) async fn answer(
    session: &mut Session,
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
            let before = session.transaction().lock().await.savepoint().await?;
            let attempt = lock_rows(session, &table, &rows, kind, true).await;
            is_shown = unless_held(session, before, attempt).await?;
        } else {
            lock_rows(session, &table, &rows, kind, wait == LockWait::Fail).await?;
        }
    }
    let shown = BooleanArray::from(vec![is_shown; call.rows_count]);
    Ok(Answer { columns: vec![Arc::new(shown)], counts: vec![1; call.rows_count] })
}

/// The locked table that has this replica.
fn table_of(relations: &StatementRelations, replica: i64) -> Result<Arc<TableDef>> {
    let tables = relations.locked.lock().tables.clone();
    let has_replica = |table: &&Arc<TableDef>| {
        let mut replicas = relations.catalog.chunks_in(table.id).flat_map(|chunk| &chunk.replicas);
        tables.iter().all(|other| other.id == table.id) || replicas.any(|own| i64::from(own.id.0) == replica)
    };
    let moved = || Error::new(SqlState::SERIALIZATION_FAILURE, "a row to be locked was moved to another replica");
    tables.iter().find(has_replica).cloned().ok_or_else(moved)
}
