//! Adds, sets and drops the tables and the schemas of a publication.

use super::{change, has_schemas, membership};
use crate::Context;
use crate::errors::{
    duplicate_object, invalid_value, no_privilege, no_schema, syntax_error, undefined_object, wrong_state,
};
use catalog::{CatalogChange, CatalogState, Publication, PublicationChange, Relation, temporary};
use definitions::TableDef;
use proto::{Error, Result, SqlState, TableId};
use std::collections::BTreeMap;
use syntax::ast::AlterPublicationAction::{self, Add, Drop, Set};
use syntax::ast::{Ident, PublicationObjSpec, PublicationTable};

/// The objects of a statement, each only once.
#[derive(Default)]
struct Named<'a> {
    tables: BTreeMap<TableId, (&'a TableDef, &'a PublicationTable)>,
    /// By oid.
    schemas: BTreeMap<u32, String>,
}

pub async fn alter(
    session: &mut dyn Context,
    mut publication: Publication,
    action: AlterPublicationAction,
    objects: &[PublicationObjSpec],
) -> Result<()> {
    if action != Drop && has_schemas(objects) && !session.is_superuser().await {
        return Err(no_privilege("must be superuser to add or set schemas"));
    }
    if publication.all_tables {
        return Err(wrong_state(format!("publication \"{}\" is defined as FOR ALL TABLES", publication.name)));
    }
    let (catalog, oid) = (session.catalog().await, publication.oid);
    let Named { tables, schemas } = find(session, &catalog, objects)?;
    if action == Add && !schemas.is_empty() && catalog.members(oid).any(|(_, own)| !own.columns.is_empty()) {
        let error = invalid_value(format!("cannot add schema to publication \"{}\"", publication.name));
        return Err(error.detail(membership::LISTS_OR_SCHEMAS));
    }
    alter_schemas(session, &mut publication, action, schemas)?;

    let (mut changes, mut kept) = (vec![PublicationChange::Put(publication.clone())], Vec::new());
    if action == Set {
        let leaving = catalog.members(oid).filter(|(table, _)| !tables.contains_key(&table.id));
        changes.extend(leaving.map(|(table, _)| PublicationChange::DropTable(table.id, oid)));
    }
    for (table, written) in tables.into_values() {
        if action == Drop {
            changes.push(removal(table, written, oid)?);
            continue;
        }
        let new = membership::read(session, &publication, table, written).await?;
        match table.membership(oid).filter(|_| action == Set) {
            Some(old) if old.columns == new.columns && old.filter == new.filter => kept.push(table.id),
            old => {
                changes.extend(old.map(|_| PublicationChange::DropTable(table.id, oid)));
                changes.push(PublicationChange::AddTable(table.id, new));
            }
        }
    }
    for one in changes {
        change(session, one).await?;
    }
    // A table that stays must still be a member, just as one that leaves.
    for table in kept {
        Box::pin(session.claim(&CatalogChange::Publication(PublicationChange::DropTable(table, oid)))).await?;
    }
    Ok(())
}

fn alter_schemas(
    session: &dyn Context,
    publication: &mut Publication,
    action: AlterPublicationAction,
    named: BTreeMap<u32, String>,
) -> Result<()> {
    let Publication { name, schemas, .. } = publication;
    schemas.retain(|oid, _| action != Set || named.contains_key(oid));
    for (oid, schema) in named {
        match (action, schemas.remove(&oid)) {
            (Add, Some(_)) => {
                return Err(duplicate_object(format!(
                    "schema \"{schema}\" is already member of publication \"{name}\""
                )));
            }
            (Drop, None) => {
                return Err(undefined_object(format!(
                    "tables from schema \"{schema}\" are not part of the publication"
                )));
            }
            (Drop, Some(_)) => {}
            (Add | Set, own) => _ = schemas.insert(oid, own.unwrap_or_else(|| session.new_oid())),
        }
    }
    Ok(())
}

fn removal(table: &TableDef, written: &PublicationTable, publication: u32) -> Result<PublicationChange> {
    if !written.columns.is_empty() {
        Err(syntax_error("column list must not be specified in ALTER PUBLICATION ... DROP"))
    } else if table.membership(publication).is_none() {
        Err(undefined_object(format!("relation \"{}\" is not part of the publication", table.name)))
    } else if written.filter.is_some() {
        Err(syntax_error("cannot use a WHERE clause when removing a table from a publication"))
    } else {
        Ok(PublicationChange::DropTable(table.id, publication))
    }
}

fn find<'a>(session: &dyn Context, catalog: &'a CatalogState, objects: &'a [PublicationObjSpec]) -> Result<Named<'a>> {
    let mut named = Named::default();
    for object in objects {
        match object {
            PublicationObjSpec::Schema(name) => named.schemas.extend([find_schema(session, catalog, name.as_ref())?]),
            PublicationObjSpec::Table(written) => {
                let table = find_table(session, catalog, written)?;
                let twice = match named.tables.insert(table.id, (table, written)) {
                    Some((_, other)) if other.filter.is_some() || written.filter.is_some() => "WHERE clauses",
                    Some((_, other)) if !other.columns.is_empty() || !written.columns.is_empty() => "column lists",
                    _ => continue,
                };
                return Err(duplicate_object(format!("conflicting or redundant {twice} for table \"{}\"", table.name)));
            }
        }
    }
    Ok(named)
}

fn find_table<'a>(
    session: &dyn Context,
    catalog: &'a CatalogState,
    written: &PublicationTable,
) -> Result<&'a TableDef> {
    let name = written.name.schema_and_name();
    let kind = match session.find(catalog, &name) {
        Some(Relation::Table(table)) if catalog.is_publishable(table) => {
            catalog.check_usage(session.current_user(), &table.database, &table.schema)?;
            return Ok(table.as_ref());
        }
        Some(Relation::Table(table)) if temporary::is_temporary(&table.schema) => "temporary table",
        Some(Relation::Table(table)) if table.query.is_none() => "system table",
        Some(other) if catalog.aggregates().contains_key(&other.id()) => "continuous aggregate",
        Some(other) => other.kind(),
        None if session.caller().find_chunk(catalog, &name).is_some() => "chunk",
        None if pgcatalog::relation_exists(name.0.as_deref(), &name.1) => "system table",
        None => return Err(session.caller().no_relation(catalog, &name)),
    };
    let error = invalid_value(format!("cannot add relation \"{}\" to publication", name.1));
    Err(error.detail(format!("This operation is not supported for {kind}s.")))
}

/// Its oid and its name. `None` means the current schema.
fn find_schema(session: &dyn Context, catalog: &CatalogState, name: Option<&Ident>) -> Result<(u32, String)> {
    let schemas = &catalog.database(session.database())?.schemas;
    let mut path = session.caller().usable_path(catalog).into_iter().filter(|own| !temporary::is_temporary(own));
    let Some(name) = name.map(Ident::folded).or_else(|| path.find(|own| schemas.contains_key(own))) else {
        return Err(Error::new(SqlState::INVALID_SCHEMA_NAME, "no schema has been selected for CURRENT_SCHEMA"));
    };
    if pgcatalog::is_system_schema(&name) || temporary::is_temporary(&name) {
        return Err(invalid_value(format!("cannot add schema \"{name}\" to publication")));
    }
    Ok((schemas.get(&name).ok_or_else(|| no_schema(&name))?.oid, name))
}
