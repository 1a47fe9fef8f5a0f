//! VACUUM, ANALYZE, CLUSTER and REINDEX check their tables and their caller. Only `VACUUM FULL` and REINDEX
//! (`constraint::key_rebuild`) have work to do.

use crate::Context;
use crate::caller::Name;
use crate::errors::no_privilege;
use crate::lookup::{check_exist, table_with};
use catalog::CatalogState;
use catalog::temporary::is_temporary;
use cluster::admin::Deletions;
use proto::{Error, Result, SqlState, TableId, boxed};
use service::Notice;
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::{MaintenanceStmt, ObjectType, QualifiedName};

/// Returns the tables to lock. Those of other roles are left out, so that nobody else can hold up their owners.
///
/// # Errors
/// `42P01` for a table that does not exist, and `42501` for CLUSTER and REINDEX of another role's object.
#[boxed]
pub async fn tables(session: &mut dyn Context, statement: &MaintenanceStmt) -> Result<Vec<TableId>> {
    let names = statement.objects.iter().map(QualifiedName::schema_and_name).collect::<Vec<_>>();
    if statement.kind == ObjectType::Table {
        check_exist(session, &names).await?;
    }
    let catalog = session.catalog().await;
    if let ("CLUSTER" | "REINDEX", [name]) = (statement.tag, &names[..]) {
        check_owner(session, &catalog, statement.kind, name)?;
    }
    let all = catalog.tables().filter(|table| table.database == session.database() && !is_temporary(&table.schema));
    let named: Vec<_> = match (statement.kind, &names[..]) {
        (_, []) if ["CHECKPOINT", "CLUSTER"].contains(&statement.tag) => Vec::new(),
        (ObjectType::Database, _) | (_, []) => all.collect(),
        (ObjectType::Schema, [name]) => all.filter(|table| table.schema == name.1).collect(),
        (ObjectType::Index, [name]) => table_with(session, &catalog, name).into_iter().collect(),
        _ => {
            let ids = names.iter().filter_map(|name| Some(session.find(&catalog, name)?.id()));
            let stored = |id: TableId| match catalog.aggregates().get(&id) {
                Some(aggregate) => Some(catalog.partials_of(aggregate)),
                None => catalog.table_by_id(id),
            };
            ids.filter_map(stored).collect()
        }
    };
    let (own, others): (Vec<_>, Vec<_>) =
        named.into_iter().partition(|table| catalog.acts_as(session.current_user(), &table.owner));
    for table in others.into_iter().filter(|_| statement.is_full) {
        let text = format!("permission denied to vacuum \"{}\", skipping it", catalog.shown_name(table));
        session.notice(Notice::warning(SqlState::WARNING, text));
    }
    Ok(own.into_iter().map(|table| table.id).collect())
}

/// Takes the deleted rows and dropped columns of the tables and their partitions out of all files, and warns of those that stay.
///
/// # Errors
/// `25001` in a transaction that has made changes; those of `Cluster::purge`.
#[boxed]
pub async fn vacuum_full(session: &mut dyn Context, tables: &[TableId]) -> Result<()> {
    let transaction = session.transaction();
    // Several statements in one message share a transaction too, and its own deletions could not be purged.
    if transaction.lock().await.has_changes() {
        let message = "VACUUM cannot run inside a transaction block";
        return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, message).hint("Commit first."));
    }
    let (cluster, catalog) = (Arc::clone(session.cluster()), session.catalog().await);
    let tables = tables.iter().flat_map(|id| catalog.tree(*id)).map(|table| table.id).collect::<BTreeSet<_>>();
    let (tables, mut left) = (Vec::from_iter(tables), Vec::<Deletions>::new());
    if tables.is_empty() {
        return Ok(());
    }
    // The second pass erases the columns that the first has found.
    for _ in 0..2 {
        session.look_anew().await?;
        let until = transaction.lock().await.snapshot().seq();
        left = cluster.purge(tables.clone(), until).await?;
        if left.iter().all(|deletions| deletions.columns_count == 0) {
            break;
        }
    }
    for Deletions { table, holders, .. } in left {
        let Some(table) = catalog.table_by_id(table) else { continue };
        let text = format!("some deleted data of \"{}\" is still stored", catalog.shown_name(table));
        let detail = match holders.is_empty() {
            true => "It is in use by a transaction that is ending, or a disk has no room to rewrite it.".to_owned(),
            false => format!("It is held by {}.", Vec::from_iter(holders).join(" and by ")),
        };
        let hint = "A later purge removes it. seriatim_information.deleted_rows shows what is left.";
        session.notice(Notice::warning(SqlState::WARNING, text).detail(detail).hint(hint));
    }
    Ok(())
}

fn check_owner(session: &dyn Context, catalog: &CatalogState, kind: ObjectType, name: &Name) -> Result<()> {
    let (user, database) = (session.current_user(), session.database());
    let is_allowed = match kind {
        ObjectType::Table => session.find(catalog, name).is_none_or(|found| catalog.acts_as(user, found.owner())),
        ObjectType::Index => table_with(session, catalog, name).is_none_or(|table| catalog.acts_as(user, &table.owner)),
        ObjectType::Schema => catalog.owns_schema(user, database, &name.1),
        _ => catalog.acts_as(user, &catalog.database(database)?.owner),
    };
    let kind = kind.to_string().to_lowercase();
    match is_allowed {
        true => Ok(()),
        false => Err(no_privilege(format!("must be owner of {kind} {}", name.1))),
    }
}
