//! Whether a plan to write is still good, and a new one when its table has changed.

use super::{Write, WritePlan, prepare};
use crate::sql::session::parse::{Command, Parsed};
use crate::sql::session::relations::find;
use crate::sql::session::{Session, query};
use catalog::{CatalogState, Relation};
use cluster::txn::locks::Mode;
use engine::TableDef;
use proto::{Error, Result, SqlState};
use sqlparser::ast::Statement;
use std::sync::Arc;

/// Each time somebody else has changed the table, or put another in its place.
const RENEWALS_MAX: usize = 100;

/// Locks the statement's table. `renewed`, or else `prepared`, is then a plan for the table as it is.
///
/// # Errors
/// Of the lock, and of planning.
pub(super) async fn renew(
    session: &mut Session,
    statement: &Statement,
    prepared: &WritePlan,
    renewed: &mut Option<WritePlan>,
) -> Result<()> {
    for _ in 0..RENEWALS_MAX {
        let table = renewed.as_ref().unwrap_or(prepared).table();
        session.lock_for_rows(table, Mode::RowExclusive).await?;
        if is_unchanged(&*session.catalog().await, table) {
            return Ok(());
        }
        let write =
            Write::of(statement)?.ok_or_else(|| Error::internal("a plan to write of a statement that does not"))?;
        let declared = prepared.params().into_iter().map(Some).collect::<Vec<_>>();
        let plan = Box::pin(prepare(session, &write, &declared)).await?;
        if plan.columns() != prepared.columns() {
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "cached plan must not change result type"));
        }
        *renewed = Some(plan);
    }
    Err(cluster::txn::redefined(&prepared.table().name))
}

/// Whether the statement's names mean to this session what they meant when its plan was made.
pub(in crate::sql::session) async fn is_current(
    session: &mut Session,
    catalog: &Arc<CatalogState>,
    statement: &Parsed,
    plan: &WritePlan,
) -> bool {
    let Command::Sql(statement) = &statement.command else { return false };
    let Ok(Some(name)) = Write::of(statement).map(|write| write.and_then(|write| write.table_name())) else {
        return false;
    };
    let path = session.search_path();
    let found = find(catalog, &session.database, &path, name.0.as_deref(), &name.1);
    if !matches!(found, Some(Relation::Table(table)) if table.id == plan.table().id) {
        return false;
    }
    let mut current = is_unchanged(catalog, plan.table());
    for query in plan.queries() {
        current = current && query::is_current(session, catalog, query).await;
    }
    current
}

/// Whether a plan for the table as it was is good for it as it is.
pub(in crate::sql::session) fn is_unchanged(catalog: &CatalogState, before: &TableDef) -> bool {
    let is_same = |now: &TableDef| {
        let same = (&now.columns, &now.keys, &now.hypertable) == (&before.columns, &before.keys, &before.hypertable);
        same && now.next_column == before.next_column && now.has_rules_of(before)
    };
    catalog.table_by_id(before.id).is_some_and(|now| std::ptr::eq(&**now, before) || is_same(now))
}
