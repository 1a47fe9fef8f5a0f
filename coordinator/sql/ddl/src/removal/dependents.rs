//! Drops what depends on an object that is about to be dropped. The catalog knows what that is.

use super::drop;
use crate::Context;
use crate::constraint::foreign_keys;
use crate::lookup::{current, with_partitions};
use catalog::{CatalogChange, FunctionDef, Object, Tag};
use definitions::{ColumnDef, TableDef};
use proto::Result;
use service::Notice;
use std::collections::BTreeSet;

/// CASCADE of a column, a sequence, a type or a function.
pub async fn drop_dependents(session: &mut dyn Context, object: Object) -> Result<()> {
    if let Object::Routine(oid) = object {
        release_body(session, oid).await?;
    }
    // Each one takes its own readers with it.
    while let Some(view) = session.catalog().await.dependent_views(object).first().map(|view| view.id()) {
        Box::pin(drop::drop_view(session, view)).await?;
    }
    drop_parts(session, object).await
}

/// Takes the stored body from a routine that is about to be dropped, so that it depends on nothing while its dependents go.
/// Routines, views and tables may use each other in a circle.
pub async fn release_body(session: &mut dyn Context, oid: u32) -> Result<()> {
    let catalog = session.catalog().await;
    let Some(def) = catalog.function(oid).filter(|def| def.stored.is_some()) else { return Ok(()) };
    session.change(CatalogChange::AlterFunction(FunctionDef { stored: None, ..FunctionDef::clone(def) })).await
}

/// The defaults, generated columns, checks, indexes, triggers, policies, functions and domains that use the object.
pub async fn drop_parts(session: &mut dyn Context, object: Object) -> Result<()> {
    loop {
        // A generated column takes further parts with it.
        let catalog = session.catalog().await;
        let declared = if let Object::Type(oid) = object { catalog.declared_with(oid) } else { Vec::new() };
        let Some(part) = catalog.dependent_parts(object).into_iter().chain(declared).next() else { return Ok(()) };
        if !part.is_automatic {
            session.notice(Notice::notice(format!("drop cascades to {}", part.described)));
        }
        if let CatalogChange::DropDomain(oid) | CatalogChange::DropEnum(oid) = part.removal {
            Box::pin(drop_dependents(session, Object::Type(oid))).await?;
        }
        if let CatalogChange::DropFunction(oid) = part.removal {
            Box::pin(drop_dependents(session, Object::Routine(oid))).await?;
        }
        if let CatalogChange::DropColumn { table, column } = part.removal
            && let Some(table) = catalog.table_by_id(table)
            && let Some(column) = table.column_by_id(column)
        {
            Box::pin(drop_column(session, table, column, true)).await?;
        } else {
            session.change(part.removal).await?;
        }
    }
}

/// The checks and indexes of the column go with it.
///
/// # Errors
/// `2BP01` when anything else depends on it, unless `cascade` is given.
pub async fn drop_column(session: &mut dyn Context, table: &TableDef, column: &ColumnDef, cascade: bool) -> Result<()> {
    session.catalog().await.check_column_in_tree(table.id, column.id, "drop")?;
    // Releasing a column searches the whole catalog. A partition that nothing else uses needs no such search.
    let used = BTreeSet::from_iter(session.catalog().await.entangled_partitions(table.id));
    for member in with_partitions(session, table.id).await {
        let member = current(session, member.id).await?;
        let parts = Object::Column(member.id, column.id).dependents_in(&member);
        if member.id == table.id || used.contains(&member.id) || parts.iter().any(|part| !part.is_automatic) {
            release_column(session, &member, column, cascade).await?;
            continue;
        }
        for part in parts {
            session.change(part.removal).await?;
        }
    }
    session.change(CatalogChange::DropColumn { table: table.id, column: column.id }).await
}

async fn release_column(session: &mut dyn Context, table: &TableDef, column: &ColumnDef, cascade: bool) -> Result<()> {
    let object = Object::Column(table.id, column.id);
    if !cascade {
        let what = format!("column {} of table {}", column.name, table.name);
        session.catalog().await.check_unused(object, &what, Vec::new())?;
    }
    for change in foreign_keys::dropping_column(session, table, column, cascade).await? {
        session.change(change).await?;
    }
    drop_dependents(session, object).await
}

/// CASCADE of the database's types and domains with this tag. The newest go first, since they may be made of the others.
pub async fn drop_types(session: &mut dyn Context, tag: Tag<'_>) -> Result<()> {
    let (catalog, database) = (session.catalog().await, session.database().to_owned());
    // The schema of a multirange type takes the range type with it, but its owner does not.
    let types = catalog.types_with(tag).filter(|own| !own.ty.is_multirange || matches!(tag, Tag::Schema(..)));
    let mut oids =
        types.filter(|own| own.database == database).map(|own| own.ty.defining_oid()).collect::<BTreeSet<_>>();
    oids.extend(catalog.domains_with(tag).filter(|own| own.database == database).map(|own| own.oid));
    for oid in oids.into_iter().rev() {
        drop_dependents(session, Object::Type(oid)).await?;
        let is_domain = catalog.domain(oid).is_some();
        // A domain may have gone with a type that its default uses.
        if !is_domain || session.catalog().await.domain(oid).is_some() {
            session
                .change(if is_domain { CatalogChange::DropDomain(oid) } else { CatalogChange::DropEnum(oid) })
                .await?;
        }
    }
    Ok(())
}
