//! VACUUM, ANALYZE, CLUSTER and REINDEX check their tables and their caller. Only REINDEX may have work to do (`constraint::key_rebuild`).

use crate::Context;
use crate::caller::Name;
use crate::errors::no_privilege;
use crate::lookup::{check_exist, table_with};
use catalog::CatalogState;
use catalog::temporary::is_temporary;
use proto::{Result, TableId};
use syntax::ast::{MaintenanceStmt, ObjectType, QualifiedName};

/// Returns the tables to lock. Those of other roles are left out, so that nobody else can hold up their owners.
///
/// # Errors
/// `42P01` for a table that does not exist, and `42501` for CLUSTER and REINDEX of another role's object.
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
        _ => names.iter().filter_map(|name| catalog.table_by_id(session.find(&catalog, name)?.id())).collect(),
    };
    let own = named.into_iter().filter(|table| catalog.acts_as(session.current_user(), &table.owner));
    Ok(own.map(|table| table.id).collect())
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
