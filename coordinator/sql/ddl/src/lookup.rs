//! Finds the tables, columns, indexes and roles that a statement names.

use crate::Context;
use crate::caller::Name;
use crate::errors::{no_column, not_changeable, unchangeable_chunk, undefined_object, wrong_object};
use catalog::{CatalogState, Relation, Tag, errors};
use cluster::locks::Mode;
use definitions::{ColumnDef, TableDef};
use proto::{Error, Result, TableId};
use service::Notice;
use std::sync::Arc;
use syntax::ast::Ident;

/// `IF EXISTS` turns the error into a notice.
pub fn skip_or(session: &mut dyn Context, if_exists: bool, missing: Error) -> Result<()> {
    match if_exists {
        true => {
            session.notice(Notice::notice(format!("{}, skipping", missing.message)));
            Ok(())
        }
        false => Err(missing),
    }
}

impl dyn Context {
    /// As [`skip_or`], for a name whose schema may be missing too.
    pub(crate) fn skip_missing(
        &mut self,
        catalog: &CatalogState,
        name: &Name,
        if_exists: bool,
        missing: Error,
    ) -> Result<()> {
        let missing = self.caller().not_found(catalog, name, missing);
        skip_or(self, if_exists, missing)
    }
}

/// # Errors
/// `42P01` for a relation that does not exist.
pub async fn check_exist(session: &mut dyn Context, names: &[Name]) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    let catalog = session.catalog().await;
    // Chunks, and the tables of partials, are in TimescaleDB's schemas.
    let is_system = |(schema, name): &Name| {
        schema.as_ref().is_some_and(|schema| schema.starts_with("_timescaledb_"))
            || pgcatalog::relation_exists(schema.as_deref(), name)
    };
    match names.iter().find(|name| {
        !is_system(name)
            && session.find(&catalog, name).is_none()
            && session.caller().find_chunk(&catalog, name).is_none()
    }) {
        Some(missing) => Err(session.caller().no_relation(&catalog, missing)),
        None => Ok(()),
    }
}

/// The table, which the session's role owns. `None` when it is missing and may be.
pub async fn owned(session: &mut dyn Context, name: &Name, if_exists: bool) -> Result<Option<Arc<TableDef>>> {
    let catalog = session.catalog().await;
    match session.find(&catalog, name) {
        Some(Relation::Table(table)) => {
            let table = table.clone();
            session.check_owner(&table).await?;
            Ok(Some(table))
        }
        Some(_) => Err(wrong_object(format!("\"{}\" is not a table", name.1))),
        None if let Some((table, _)) = session.caller().find_chunk(&catalog, name) => Err(unchangeable_chunk(table)),
        None => session.skip_missing(&catalog, name, if_exists, not_changeable(name)).map(|()| None),
    }
}

pub fn column_of<'a>(table: &'a TableDef, name: &str) -> Result<&'a ColumnDef> {
    table.column(name).ok_or_else(|| no_column(table, name))
}

/// Keeps the writers of the table's tree out, and returns the table as it is then.
pub async fn locked(session: &mut dyn Context, table: &TableDef) -> Result<Arc<TableDef>> {
    session.exclude_writers(table, Mode::ShareRowExclusive).await?;
    current(session, table.id).await
}

pub async fn current(session: &mut dyn Context, table: TableId) -> Result<Arc<TableDef>> {
    session.catalog().await.table_by_id(table).cloned().ok_or_else(|| errors::changed_meanwhile("the table"))
}

/// The table and all partitions below it.
pub async fn with_partitions(session: &mut dyn Context, table: TableId) -> Vec<Arc<TableDef>> {
    session.catalog().await.tree(table).into_iter().cloned().collect()
}

/// The table that has an index of this name.
pub fn table_with<'a>(session: &dyn Context, catalog: &'a CatalogState, name: &Name) -> Option<&'a Arc<TableDef>> {
    let schemas = match &name.0 {
        Some(schema) => vec![schema.clone()],
        None => session.search_path(),
    };
    let is_implied = |table: &TableDef| table.default_indexes().iter().any(|(own, _)| *own == name.1);
    let has = |table: &TableDef| {
        table.key(&name.1).is_some() || table.indexes.iter().any(|index| index.name == name.1) || is_implied(table)
    };
    schemas
        .iter()
        .find_map(|schema| catalog.tables_with(Tag::Part(session.database(), schema, &name.1)).find(|table| has(table)))
}

pub async fn check_has_index(session: &mut dyn Context, table: &TableDef, index: String) -> Result<()> {
    let (catalog, name) = (session.catalog().await, (Some(table.schema.clone()), index));
    if table_with(session, &catalog, &name).is_some_and(|found| found.id == table.id) {
        return Ok(());
    }
    Err(undefined_object(format!("index \"{}\" for table \"{}\" does not exist", name.1, table.name)))
}

/// `CURRENT_USER` and its like are who asks.
pub fn role_name(session: &dyn Context, role: &Ident) -> String {
    match role.value.as_str() {
        "current_user" | "current_role" if !role.is_quoted => session.current_user().to_owned(),
        "session_user" if !role.is_quoted => session.session_user().to_owned(),
        _ => role.folded(),
    }
}

/// # Errors
/// `42704` for an unknown role, `42501` for one that the current role is no member of.
pub async fn checked_owner(session: &mut dyn Context, owner: &Ident) -> Result<String> {
    let owner = role_name(session, owner);
    session.check_member_of(&owner).await?;
    Ok(owner)
}

/// As [`checked_owner`], for a routine or a type in a schema, whose owner is now `former`.
///
/// # Errors
/// Also `42501` if the new owner could not create it there, unless a superuser asks.
pub async fn checked_owner_in(session: &mut dyn Context, owner: &Ident, former: &str, schema: &str) -> Result<String> {
    let owner = checked_owner(session, owner).await?;
    if owner != former && !session.is_superuser().await {
        let catalog = session.catalog().await;
        catalog.check_may_create(&owner, session.database(), schema)?;
    }
    Ok(owner)
}
