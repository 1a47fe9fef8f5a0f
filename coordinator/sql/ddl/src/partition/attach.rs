//! `CREATE TABLE … PARTITION OF`, `ATTACH PARTITION` and `DETACH PARTITION`.

use super::bounds::{bound, divide, scheme_of};
use super::change;
use super::piece::Piece;
use super::spread::{inherit, spread};
use crate::caller::Name;
use crate::column::column_domain::copied_checks;
use crate::column::declaration::own_default;
use crate::constraint::any_kind::{add_constraint, renamed_part};
use crate::constraint::{checks, foreign_keys, keys};
use crate::errors::{no_relation, undefined_column, wrong_object, wrong_state};
use crate::lookup::{current, locked, owned};
use crate::{Context, validation};
use binder::BoundQuery;
use catalog::{CatalogChange, CatalogState, PartitionChange, inherited_column, temporary};
use definitions::partition::Bound;
use definitions::{ColumnDef, ColumnSource, TableDef};
use futures::TryStreamExt;
use proto::{Error, Result, SqlState, TableId};
use std::sync::Arc;
use syntax::ast::{ConstrType, Constraint, CreateStmt, DetachMode, Location, PartitionBoundSpec, QualifiedName};
use tree::{Builder, Column, FromItem, RelationName};

/// `table` is the new partition, still without columns.
pub async fn create(
    session: &mut dyn Context,
    mut table: TableDef,
    create: &CreateStmt,
    (parent, written): &(QualifiedName, PartitionBoundSpec),
) -> Result<()> {
    let parent = owned_table(session, &parent.schema_and_name()).await?;
    check_persistence(&parent, &table, "create")?;
    let catalog = session.catalog().await;
    for column in &parent.columns {
        catalog.check_type_usage(session.current_user(), &column.ty, column.domain.get())?;
    }
    let bound = bound(session, &parent, &table.name, written).await?;
    (table.columns, table.next_column) = (parent.columns.iter().map(inherited_column).collect(), parent.next_column);
    if let Some(key) = &create.partition_by {
        divide(session, &mut table, key).await?;
    }
    let columns = create.columns();
    for (at, (name, constraints)) in columns.iter().enumerate() {
        let name = name.folded();
        if columns[..at].iter().any(|(earlier, _)| earlier.folded() == name) {
            return Err(Error::new(SqlState::DUPLICATE_COLUMN, format!("column \"{name}\" specified more than once")));
        }
        set_options(session, &mut table, &name, constraints).await?;
    }
    // Checks come before the inherited ones, with which they are merged if they are the same.
    for constraint in &create.constraints {
        if let Some(wanted) = checks::of_constraint(constraint) {
            checks::add(session, &mut table, wanted).await?;
        }
    }

    let id = table.id;
    session.change(CatalogChange::CreateTable(table)).await?;
    join(session, &parent, id, bound, written.location).await?;
    for (_, constraints) in columns {
        add_keys(session, id, constraints).await?;
    }
    for constraint in &create.constraints {
        if checks::of_constraint(constraint).is_none() {
            let table = current(session, id).await?;
            add_constraint(session, &table, constraint, false).await?;
        }
    }
    Ok(())
}

async fn set_options(
    session: &mut dyn Context,
    table: &mut TableDef,
    name: &str,
    constraints: &[Constraint],
) -> Result<()> {
    let Some(at) = table.columns.iter().position(|column| column.name == name) else {
        return Err(undefined_column(format!("column \"{name}\" does not exist")));
    };
    for constraint in constraints {
        match &constraint.kind {
            ConstrType::NotNull(_) => table.columns[at].nullable = false,
            ConstrType::Default(value) if table.columns[at].source == ColumnSource::Given => {
                let default = own_default(session, table, &table.columns[at], value).await?;
                table.columns[at].default = default;
            }
            ConstrType::Null | ConstrType::Check(_) | ConstrType::Key { .. } | ConstrType::Foreign(_) => {}
            _ => {
                return Err(Error::unsupported("changing how a column is generated in a partition")
                    .hint("Declare it for the column of the partitioned table."));
            }
        }
    }
    for wanted in constraints.iter().filter_map(checks::of_constraint) {
        checks::add(session, table, wanted).await?;
    }
    Ok(())
}

async fn add_keys(session: &mut dyn Context, table: TableId, written: &[Constraint]) -> Result<()> {
    for wanted in keys::among(written)? {
        let (def, catalog) = (current(session, table).await?, session.catalog().await);
        let key = keys::resolved(session, &catalog, &def, wanted)?.with_folding(&def);
        session.change(CatalogChange::AddKey { table, key }).await?;
    }
    crate::constraint::any_kind::add_deferrable_keys(session, table, written).await?;
    for wanted in foreign_keys::among(written) {
        let def = current(session, table).await?;
        let key = foreign_keys::resolved(session, &def, wanted).await?;
        session.change(CatalogChange::AddForeignKey { table, key }).await?;
    }
    Ok(())
}

pub(super) async fn attach(
    session: &mut dyn Context,
    parent: &TableDef,
    name: &Name,
    written: &PartitionBoundSpec,
) -> Result<()> {
    let bound = bound(session, parent, &name.1, written).await?;
    let parent = locked(session, parent).await?;
    let table = owned_table(session, name).await?;
    let catalog = session.catalog().await;
    check_attachable(&catalog, &parent, &table)?;
    check_columns(&parent, &table)?;
    if !is_numbered_like(&catalog, &parent, &table) {
        let renumber = CatalogChange::Partition(table.id, PartitionChange::Renumber { like: parent.id });
        match catalog.has_chunks(table.id) {
            true => session.rewrite_table(&table, &[], vec![renumber]).await?,
            false => session.change(renumber).await?,
        }
    }
    name_domain_checks(session, &parent, table.id).await?;
    check_expressions(&parent, &*current(session, table.id).await?)?;
    join(session, &parent, table.id, bound, written.location).await
}

/// The checks that both tables have from a domain are named after each table. A partition's must have its parent's names.
async fn name_domain_checks(session: &mut dyn Context, parent: &TableDef, id: TableId) -> Result<()> {
    let (table, catalog) = (current(session, id).await?, session.catalog().await);
    for column in &table.columns {
        let Some(theirs) = parent.column_by_id(column.id) else { continue };
        for (own, original) in
            copied_checks(&catalog, &table, column).into_iter().zip(copied_checks(&catalog, parent, theirs))
        {
            if table.checks.iter().all(|check| check.name != original.name)
                && let Some([removal, addition]) = renamed_part(&table, &own.name, &original.name)?
            {
                session.change(removal).await?;
                session.change(addition).await?;
            }
        }
    }
    Ok(())
}

/// It is locked.
async fn owned_table(session: &mut dyn Context, name: &Name) -> Result<Arc<TableDef>> {
    let table = owned(session, name, false).await?.ok_or_else(|| no_relation(name))?;
    locked(session, &table).await
}

fn check_persistence(parent: &TableDef, table: &TableDef, verb: &str) -> Result<()> {
    let [own, theirs] =
        [table, parent].map(|it| if temporary::is_temporary(&it.schema) { "temporary" } else { "permanent" });
    let text = format!("cannot {verb} a {own} relation as partition of {theirs} relation \"{}\"", parent.name);
    if own == theirs { Ok(()) } else { Err(wrong_object(text)) }
}

fn check_attachable(catalog: &CatalogState, parent: &TableDef, table: &TableDef) -> Result<()> {
    let wrong = |what: &str| Err(wrong_object(format!("\"{}\" is {what}", table.name)));
    match table {
        _ if table.query.is_some() => wrong("not a table"),
        _ if table.partition.of.is_some() => wrong("already a partition"),
        _ if catalog.root_of(parent.id) == table.id => {
            Err(Error::new(SqlState::DUPLICATE_TABLE, "circular inheritance not allowed"))
        }
        _ if table.triggers.iter().any(|trigger| !trigger.each_statement && trigger.has_transition_tables()) => {
            Err(Error::unsupported("a row trigger with transition tables on a partition")
                .hint("Use a statement trigger on the partitioned table, or OLD and NEW in the row trigger."))
        }
        _ if table.hypertable.is_some() => Err(Error::unsupported("a hypertable as a partition")
            .hint("Use a plain table as the partition, or one hypertable instead of the partitioned table.")),
        _ if !table.referenced_by.is_empty() => {
            Err(Error::unsupported("attaching a table that a foreign key refers to")
                .hint("Drop the foreign key, and refer to the partitioned table instead."))
        }
        _ => check_persistence(parent, table, "attach"),
    }
}

fn check_columns(parent: &TableDef, table: &TableDef) -> Result<()> {
    let child = &table.name;
    if let Some(ColumnDef { name, .. }) = table.columns.iter().find(|own| parent.column(&own.name).is_none()) {
        return mismatch(format!(
            "table \"{child}\" contains column \"{name}\" not found in parent \"{}\"",
            parent.name
        ));
    }
    parent.columns.iter().try_for_each(|ColumnDef { name, ty, nullable, domain, collation, .. }| {
        match table.column(name) {
            None => mismatch(format!("child table is missing column \"{name}\"")),
            Some(own) if own.ty != *ty || own.domain.get() != domain.get() => {
                mismatch(format!("child table \"{child}\" has different type for column \"{name}\""))
            }
            // A parent that sorts by bytes takes any collation, since an earlier release may have ignored its COLLATE.
            Some(own) if own.collation != *collation && collation.is_some_and(|it| it.is_linguistic()) => {
                let text = format!("child table \"{child}\" has different collation for column \"{name}\"");
                Err(Error::new(SqlState::COLLATION_MISMATCH, text))
            }
            Some(own) if own.nullable && !nullable => {
                mismatch(format!("column \"{name}\" in child table must be marked NOT NULL"))
            }
            Some(_) => Ok(()),
        }
    })
}

/// The columns of both tables have the same ids.
fn check_expressions(parent: &TableDef, table: &TableDef) -> Result<()> {
    for column in &parent.columns {
        if table
            .column_by_id(column.id)
            .is_some_and(|own| inherited_column(own).source != inherited_column(column).source)
        {
            return mismatch(format!("column \"{}\" in child table must be generated as in the parent", column.name));
        }
    }
    parent.checks.iter().try_for_each(|check| match table.checks.iter().find(|own| own.name == check.name) {
        None => mismatch(format!("child table is missing constraint \"{}\"", check.name)),
        Some(own) if own.condition == check.condition => Ok(()),
        Some(_) => mismatch(format!(
            "child table \"{}\" has different definition for check constraint \"{}\"",
            table.name, check.name
        )),
    })
}

fn mismatch(text: String) -> Result<()> {
    Err(Error::new(SqlState::DATATYPE_MISMATCH, text))
}

/// Whether the table's chunks can be read as the parent's, and no id of theirs means something else there.
fn is_numbered_like(catalog: &CatalogState, parent: &TableDef, table: &TableDef) -> bool {
    let is_same =
        |own: &ColumnDef| parent.column(&own.name).is_some_and(|it| it.id == own.id && it.missing == own.missing);
    let mut keys = catalog.tree(table.id).into_iter().flat_map(|below| below.computed_keys());
    table.columns.iter().all(is_same)
        && keys.all(|(_, own)| {
            own.stored.iter().all(|(id, _)| *id >= parent.next_column)
                || parent.computed_keys().any(|(_, key)| key == own)
        })
}

/// Makes the table a partition, and checks its rows and those of the default partition.
async fn join(
    session: &mut dyn Context,
    parent: &TableDef,
    id: TableId,
    bound: Bound,
    location: Location,
) -> Result<()> {
    let attached = change(session, id, PartitionChange::Attach { parent: parent.id, bound }).await;
    // The catalog has compared the bound with those of the other partitions.
    attached.map_err(
        |error| if error.code == SqlState::INVALID_OBJECT_DEFINITION { location.mark(error) } else { error },
    )?;
    check_bounds(session, id, "partition constraint of relation").await?;
    if let Some(default) = scheme_of(parent)?.default_partition() {
        check_bounds(session, default.table, "updated partition constraint for default partition").await?;
    }
    let table = current(session, id).await?;
    let has_rows = session.catalog().await.has_chunks(id);
    for piece in Piece::all_of(parent) {
        let piece = if has_rows { piece } else { piece.validated() };
        match inherit(session, id, &piece).await? {
            Piece::ForeignKey(key) => foreign_keys::check_rows(session, &table, &key).await?,
            // The table's own was NOT VALID.
            Piece::Check(check) if has_rows && !table.checks.contains(&check) => {
                validation::check(session, &table, &check).await?
            }
            _ => {}
        }
    }
    spread(session, &table).await
}

/// Reads the keys of a partition's rows, and routes them as if they were new.
async fn check_bounds(session: &mut dyn Context, id: TableId, constraint: &str) -> Result<()> {
    let (table, catalog) = (current(session, id).await?, session.catalog().await);
    if !catalog.has_chunks(id) {
        return Ok(());
    }
    let mut keyed = TableDef::clone(&table);
    keyed
        .columns
        .retain(|column| catalog.ancestors(id).flat_map(|it| &it.partition.scheme).any(|it| it.reads(column.id)));
    let mut builder = Builder::default();
    let row = table.columns.iter().map(|column| builder.column(&column.name, column.ty.clone())).collect::<Vec<_>>();
    let values = row.iter().filter(|column| keyed.column(&column.name).is_some()).map(Column::read).collect();
    let query = builder.select(values, Some(FromItem::relation(&table.name, RelationName::unchecked(id), row)), None);
    let mut rows = session.rows(Arc::new(BoundQuery::of(query))).await?;
    while let Some(batch) = rows.try_next().await? {
        if !session.cluster().router(&catalog, &keyed)?.admits(&batch)? {
            let text = format!("{constraint} \"{}\" is violated by some row", table.name);
            return Err(Error::new(SqlState::CHECK_VIOLATION, text).of_table(&table.schema, &table.name, None));
        }
    }
    Ok(())
}

/// Readers never wait for it, so CONCURRENTLY needs no second step.
pub(super) async fn detach(session: &mut dyn Context, parent: &TableDef, name: &Name, mode: DetachMode) -> Result<()> {
    let has_default = scheme_of(parent)?.default_partition().is_some();
    if mode == DetachMode::Concurrently && session.caller().is_in_block {
        let text = "ALTER TABLE ... DETACH CONCURRENTLY cannot run inside a transaction block";
        return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, text));
    }
    if mode == DetachMode::Concurrently && has_default {
        return Err(wrong_state("cannot detach partitions concurrently when a default partition exists"));
    }
    locked(session, parent).await?;
    let catalog = session.catalog().await;
    let id = session.find(&catalog, name).ok_or_else(|| session.caller().no_relation(&catalog, name))?.id();
    let Some(table) = catalog.table_by_id(id).filter(|table| table.partition.parent() == Some(parent.id)) else {
        let text = format!("relation \"{}\" is not a partition of relation \"{}\"", name.1, parent.name);
        return Err(Error::new(SqlState::UNDEFINED_TABLE, text));
    };
    if mode == DetachMode::Finalize {
        return Err(wrong_state("there is no pending concurrent detach"));
    }
    change(session, id, PartitionChange::Detach).await?;
    for trigger in &table.triggers {
        if table.partition.inherited.contains_key(&trigger.oid) {
            session.change(CatalogChange::DropTrigger { table: id, trigger: trigger.name.clone() }).await?;
        }
    }
    spread(session, table).await?;
    check_references(session, catalog.root_of(id), &table.name).await
}

/// After the tree has lost the rows of a partition, no row may refer to them.
async fn check_references(session: &mut dyn Context, root: TableId, partition: &str) -> Result<()> {
    foreign_keys::lock_referring(session, root).await?;
    let catalog = session.catalog().await;
    let keys = catalog.keys_referring_to(root).collect::<Vec<_>>();
    for (other, key) in keys {
        let text = format!("removing partition \"{partition}\" violates foreign key constraint \"{}\"", key.name);
        let checked = foreign_keys::check_rows(session, other, key).await;
        checked.map_err(|error| {
            if error.code == SqlState::FOREIGN_KEY_VIOLATION { Error::new(error.code, text) } else { error }
        })?;
    }
    Ok(())
}
