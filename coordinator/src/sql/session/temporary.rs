//! Temporary tables, views and sequences. They lie in a schema of the session's own, `pg_temp_<process number>`, which comes first in its
//! search path and goes with the session; what a coordinator left behind that was lost goes when one leads again.

use super::Session;
use catalog::{CatalogChange, CatalogState, Object, Relation, Right, Schema};
use cluster::txn::{Cluster, Transaction};
use proto::{Error, Result, SqlState, TableId};
use sqlparser::ast::OnCommit;
use std::collections::BTreeMap;
use std::sync::Arc;

const PREFIX: &str = "pg_temp_";
/// What a statement calls the session's own.
const OWN: &str = "pg_temp";
/// Owns the schemas; what lies in them belongs to who made it.
const OWNER: &str = "postgres";

/// What a session knows of its own.
#[derive(Default)]
pub(super) struct Temporary {
    /// The schema, once it has had one.
    schema: Option<String>,
    /// Tables that lose their rows, or go, at the end of each transaction.
    on_commit: Vec<(TableId, OnCommit)>,
}

pub(super) fn is_temporary(schema: &str) -> bool {
    schema.starts_with(PREFIX)
}

/// Whether a name is of a temporary relation by its schema.
pub(super) fn is_named(schema: Option<&str>) -> bool {
    schema.is_some_and(|schema| schema == OWN || is_temporary(schema))
}

/// The schema that `name` means in a session with this search path.
pub(super) fn named<'a>(name: &'a str, search_path: &'a [String]) -> &'a str {
    match name {
        OWN => search_path.iter().find(|schema| is_temporary(schema)).map_or(name, String::as_str),
        name => name,
    }
}

/// The session's own schema comes first, unless the path names it.
pub(super) fn with_own(mut path: Vec<String>, own: Option<&str>) -> Vec<String> {
    let Some(own) = own else { return path };
    match path.iter_mut().find(|schema| *schema == OWN) {
        Some(named) => own.clone_into(named),
        None => path.insert(0, own.to_owned()),
    }
    path
}

/// Where a function is looked for: a temporary one only where it is named so.
pub(super) fn functions_path<'a>(search_path: &'a [String], schema: Option<&'a str>) -> Vec<&'a str> {
    match schema {
        Some(schema) => vec![named(schema, search_path)],
        None => search_path.iter().map(String::as_str).filter(|schema| !is_temporary(schema)).collect(),
    }
}

impl Session {
    /// Where relations are looked for that are named without a schema.
    pub(crate) fn search_path(&self) -> Vec<String> {
        with_own(self.variables.search_path(self.current_user()), self.temporary_schema())
    }

    /// The same without the schemas that the current role may not use.
    pub(super) fn usable_path(&self, catalog: &CatalogState) -> Vec<String> {
        catalog.usable_path(self.current_user(), &self.database, self.search_path())
    }

    pub(super) fn temporary_schema(&self) -> Option<&str> {
        self.temporary.schema.as_deref()
    }
}

/// The session's schema, made if there is none yet.
pub(super) async fn schema(session: &mut Session) -> Result<String> {
    session.check_unrestricted("create temporary objects")?;
    let name = format!("{PREFIX}{}", session.presence.pid());
    let catalog = session.catalog().await;
    let database = session.database.clone();
    let mut exists = catalog.database(&database)?.schemas.contains_key(&name);
    if exists && session.temporary.schema.is_none() {
        // Of another session that had this number.
        drop_schema(&mut *session.transaction().lock().await, &database, &name)?;
        exists = false;
    }
    if !catalog.may_in_database(session.current_user(), &database, Right::Temporary) {
        let text = format!("permission denied to create temporary tables in database \"{database}\"");
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text));
    }
    if !exists {
        let schema = Schema {
            oid: session.new_oid(),
            owner: OWNER.to_owned(),
            relations: BTreeMap::new(),
            comment: None,
            rights: None,
        };
        session.change(CatalogChange::CreateSchema { database, name: name.clone(), schema }).await?;
    }
    session.temporary.schema = Some(name.clone());
    Ok(name)
}

pub(super) fn remember(session: &mut Session, table: TableId, on_commit: OnCommit) {
    session.temporary.on_commit.push((table, on_commit));
}

/// Before a commit: what `ON COMMIT` asked for.
pub(super) async fn run_on_commit(session: &mut Session) -> Result<()> {
    if session.temporary.on_commit.is_empty() {
        return Ok(());
    }
    let catalog = session.catalog().await;
    let listed = std::mem::take(&mut session.temporary.on_commit);
    for (table, on_commit) in listed {
        // It may be gone, or never have been.
        if catalog.table_by_id(table).is_none() {
            continue;
        }
        match on_commit {
            OnCommit::Drop => drop_one(&mut *session.transaction().lock().await, table)?,
            _ => {
                session.change(CatalogChange::Truncate(table)).await?;
                session.temporary.on_commit.push((table, on_commit));
            }
        }
    }
    Ok(())
}

/// All that the session has, in the open transaction.
pub(super) async fn discard(session: &mut Session) -> Result<()> {
    let Some(schema) = session.temporary.schema.clone() else { return Ok(()) };
    let database = session.database.clone();
    drop_schema(&mut *session.transaction().lock().await, &database, &schema)
}

/// When the session ends. What cannot go now goes when a coordinator leads again.
pub(super) async fn end(session: &mut Session) {
    let Some(schema) = session.temporary.schema.take() else { return };
    let mut transaction = session.server.cluster.begin();
    let dropped = match drop_schema(&mut transaction, &session.database, &schema) {
        Ok(()) => transaction.commit().await.map(drop),
        Err(error) => Err(error),
    };
    if let Err(error) = dropped {
        tracing::warn!(schema, %error, "temporary tables stay until a coordinator leads anew");
    }
}

/// Before the first session: what sessions left behind that ended with their coordinator.
///
/// # Errors
/// Of the commit.
pub(super) async fn sweep(cluster: &Arc<Cluster>) -> Result<()> {
    let catalog = cluster.catalog();
    let left = catalog.databases().flat_map(|database| {
        let schemas = database.schemas.keys().filter(|schema| is_temporary(schema));
        schemas.map(|schema| (database.name.clone(), schema.clone()))
    });
    let left = left.collect::<Vec<_>>();
    if left.is_empty() {
        return Ok(());
    }
    let mut transaction = cluster.begin();
    left.iter().try_for_each(|(database, schema)| drop_schema(&mut transaction, database, schema))?;
    transaction.commit().await.map(drop)
}

/// With all that is in it.
fn drop_schema(transaction: &mut Transaction, database: &str, schema: &str) -> Result<()> {
    let catalog = transaction.catalog().clone();
    let Some(found) = catalog.database(database)?.schemas.get(schema) else { return Ok(()) };
    found.relations.values().try_for_each(|relation| drop_one(transaction, *relation))?;
    for function in catalog.functions(database).filter(|own| own.schema == schema) {
        let callers = catalog.dependent_views(Object::Routine(function.oid));
        callers.iter().try_for_each(|view| drop_one(transaction, view.id()))?;
        transaction.change(CatalogChange::DropFunction(function.oid))?;
    }
    transaction.change(CatalogChange::DropSchema { database: database.to_owned(), name: schema.to_owned() })
}

/// A relation, and before it the views that read it.
fn drop_one(transaction: &mut Transaction, relation: TableId) -> Result<()> {
    let mut waiting = vec![relation];
    while let Some(id) = waiting.last().copied() {
        let catalog = transaction.catalog().clone();
        if let Some(reader) = reader(&catalog, id).filter(|reader| !waiting.contains(reader)) {
            waiting.push(reader);
            continue;
        }
        waiting.pop();
        match catalog.relation_by_id(id) {
            Some(Relation::Table(table)) => {
                for other in table.referenced_by.iter().filter_map(|other| catalog.table_by_id(*other)) {
                    for key in other.foreign_keys.iter().filter(|key| key.references == id) {
                        transaction.change(CatalogChange::DropForeignKey { table: other.id, key: key.name.clone() })?;
                    }
                }
                transaction.change(CatalogChange::DropTable(id))?;
            }
            Some(Relation::View(_)) => transaction.change(CatalogChange::DropView(id))?,
            Some(Relation::Sequence(_)) => transaction.change(CatalogChange::DropSequence(id))?,
            None => {}
        }
    }
    Ok(())
}

fn reader(catalog: &CatalogState, relation: TableId) -> Option<TableId> {
    catalog.dependent_views(Object::Relation(relation)).first().map(Relation::id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_schema_comes_first_unless_it_is_named() {
        let path = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        assert_eq!(with_own(path(&["public"]), None), ["public"]);
        assert_eq!(with_own(path(&["public"]), Some("pg_temp_3")), ["pg_temp_3", "public"]);
        assert_eq!(with_own(path(&["public", "pg_temp"]), Some("pg_temp_3")), ["public", "pg_temp_3"]);
        assert_eq!(named("pg_temp", &path(&["public", "pg_temp_3"])), "pg_temp_3");
        assert_eq!(named("pg_temp", &path(&["public"])), "pg_temp");
    }
}
