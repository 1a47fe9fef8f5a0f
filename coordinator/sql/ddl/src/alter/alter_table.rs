//! ALTER TABLE, but for its columns (`alter_column`): constraints, names and owners.

use super::alter_column::{add_column, change_column, drop_column, rename_column};
use super::table_options;
use super::type_change::{TypeChange, change_types};
use crate::caller::Name;
use crate::column::collation::Declared;
use crate::constraint::any_kind::{add_constraint, renamed_part, validate_beside_writers};
use crate::constraint::{foreign_keys, not_null};
use crate::errors::{undefined_object, wrong_object};
use crate::lookup::{check_exist, check_has_index, column_of, owned, role_name, skip_or};
use crate::names::new_name;
use crate::removal::dependents;
use crate::routine::trigger;
use crate::view::plain_view;
use crate::{Context, partition, publication, tablespace};
use catalog::{CatalogChange, Relation};
use continuous::Partials;
use definitions::{Constraint, ForeignKeyDef, KeyKind, TableDef};
use proto::{Error, Result, TableId};
use syntax::ast::{AlterTableCmd, AlterTableStmt, ColumnChange, ConstraintAttributes, Expr, Ident, ObjectChange};

pub async fn alter(session: &mut dyn Context, alter: &AlterTableStmt) -> Result<&'static str> {
    session.check_writable("ALTER TABLE")?;
    crate::access::policy::check_switches(session, alter).await?;
    let name = alter.name.schema_and_name();
    let ordered = in_passes(&alter.commands);
    for step in ordered.chunk_by(|a, b| type_change(a).is_some() && type_change(b).is_some()) {
        if alter_other(session, &name, step[0]).await? {
            continue;
        }
        // Looked up each time: the command before may have changed it.
        let Some(table) = owned(session, &name, alter.if_exists).await? else { return Ok("ALTER TABLE") };
        check_stored(&table, step[0])?;
        if !matches!(step[0], AlterTableCmd::Object(_) | AlterTableCmd::RenameColumn { .. }) {
            session.check_no_deferred_triggers("ALTER TABLE", table.id).await?;
        }
        if let [command] = step {
            alter_one(session, &table, command).await?;
            continue;
        }
        let mut changes = Vec::new();
        for (column, ty, using) in step.iter().filter_map(|command| type_change(command)).collect::<Vec<_>>() {
            changes.push(TypeChange::new(session, &table, column_of(&table, &column.folded())?, ty, using).await?);
        }
        change_types(session, &table, changes).await?;
    }
    Ok("ALTER TABLE")
}

/// The column, its new type and the USING of an `ALTER COLUMN … TYPE`.
fn type_change(command: &AlterTableCmd) -> Option<(&Ident, Declared<'_>, Option<&Expr>)> {
    match command {
        AlterTableCmd::AlterColumn { name, change: ColumnChange::SetType { type_name, collation, using } } => {
            Some((name, (type_name, collation.as_ref()), using.as_ref()))
        }
        _ => None,
    }
}

/// Brings all changes of types together, as PostgreSQL does: after the drops between them, and before the other actions.
fn in_passes(commands: &[AlterTableCmd]) -> Vec<&AlterTableCmd> {
    use ColumnChange::{DropDefault, DropNotNull};
    let mut ordered = commands.iter().collect::<Vec<_>>();
    let first = commands.iter().position(|command| type_change(command).is_some());
    let last = commands.iter().rposition(|command| type_change(command).is_some());
    if let (Some(first), Some(last)) = (first, last) {
        ordered[first..=last].sort_by_key(|command| match command {
            AlterTableCmd::AlterColumn { change: DropDefault | DropNotNull, .. }
            | AlterTableCmd::DropConstraint { .. } => 0,
            _ if type_change(command).is_some() => 1,
            _ => 2,
        });
    }
    ordered
}

/// Whether it only sets options of columns that have no meaning here, as `SET STATISTICS` does.
pub fn changes_nothing(alter: &AlterTableStmt) -> bool {
    alter.commands.iter().all(|it| matches!(it, AlterTableCmd::AlterColumn { change: ColumnChange::Storage, .. }))
}

pub fn is_of_storage(command: &AlterTableCmd) -> bool {
    use AlterTableCmd::{AlterColumn, RelOptions, SetTablespace, Storage};
    matches!(
        command,
        RelOptions { .. } | SetTablespace(_) | Storage { .. } | AlterColumn { change: ColumnChange::Storage, .. }
    )
}

/// The columns of a materialized view are those of its query.
fn check_stored(table: &TableDef, command: &AlterTableCmd) -> Result<()> {
    use AlterTableCmd::{Object, RenameColumn, ReplicaIdentity};
    if table.query.is_none()
        || is_of_storage(command)
        || matches!(command, Object(_) | RenameColumn { .. } | ReplicaIdentity(_))
    {
        return Ok(());
    }
    let text = format!("this ALTER action cannot be performed on relation \"{}\"", table.name);
    let detail = "This operation is not supported for materialized views.";
    Err(wrong_object(text).detail(detail))
}

/// ALTER TABLE gives views and sequences another owner or name, too, and renames the columns of views. `false`: it is something else.
async fn alter_other(session: &mut dyn Context, name: &Name, command: &AlterTableCmd) -> Result<bool> {
    let catalog = session.catalog().await;
    let found = session.find(&catalog, name).filter(|found| !matches!(found, Relation::Table(_)));
    if let (Some(Relation::View(view)), AlterTableCmd::RenameColumn { old, new }) = (found, command) {
        session.check_owner_of("view", &view.name, &view.owner).await?;
        // ADD COLUMN of a continuous aggregate also replaces the view, and must not be undone.
        let now = match catalog.aggregates().contains_key(&view.id) {
            true => Partials::lock(session.host(), &[view.id]).await?,
            false => session.catalog().await,
        };
        let Some(Relation::View(view)) = now.relation_by_id(view.id) else { return Ok(false) };
        let mut view = catalog::ViewDef::clone(view);
        plain_view::rename_column(&mut view, &old.folded(), &new.folded())?;
        session.change(CatalogChange::ReplaceView(view)).await?;
        return Ok(true);
    }
    let (Some(found), AlterTableCmd::Object(change)) = (found, command) else {
        return Ok(false);
    };
    session.check_owner_of(found.kind(), found.name(), found.owner()).await?;
    change_object(session, found.id(), change).await?;
    Ok(true)
}

/// Gives a relation of any kind another name, schema or owner.
pub async fn change_object(session: &mut dyn Context, relation: TableId, wanted: &ObjectChange) -> Result<()> {
    let change = match wanted {
        ObjectChange::Rename(name) => {
            crate::constraint::index::store_defaults(session, relation).await?;
            let catalog = session.catalog().await;
            let schema = catalog.relation_by_id(relation).map_or("", |found| found.place().1);
            CatalogChange::RenameRelation { relation, name: new_name(name, schema)? }
        }
        ObjectChange::SetSchema(schema) => {
            let schema = schema.folded();
            crate::constraint::index::check_move(session, relation, &schema).await?;
            CatalogChange::SetSchema { relation, schema }
        }
        ObjectChange::SetOwner(owner) => CatalogChange::SetOwner { relation, owner: role_name(session, owner) },
    };
    session.change_relation(change).await
}

async fn alter_one(session: &mut dyn Context, table: &TableDef, command: &AlterTableCmd) -> Result<()> {
    let row_security = |is_enabled, is_forced| CatalogChange::SetRowSecurity { table: table.id, is_enabled, is_forced };
    match command {
        AlterTableCmd::Object(change) => change_object(session, table.id, change).await,
        AlterTableCmd::AddColumn { column, if_not_exists } => add_column(session, table, column, *if_not_exists).await,
        AlterTableCmd::DropColumn { name, if_exists, cascade } => {
            drop_column(session, table, &name.folded(), *if_exists, *cascade).await
        }
        AlterTableCmd::RenameColumn { old, new } => rename_column(session, table, &old.folded(), new.folded()).await,
        AlterTableCmd::AlterColumn { name, change } => change_column(session, table, &name.folded(), change).await,
        AlterTableCmd::AddConstraint(constraint) => {
            add_constraint(session, table, constraint, constraint.attributes.not_valid).await
        }
        AlterTableCmd::AlterConstraint { name, attributes } => {
            set_timing(session, table, &name.folded(), *attributes).await
        }
        AlterTableCmd::ValidateConstraint(name) if not_null::named(session, table, name).is_some() => Ok(()),
        AlterTableCmd::RenameConstraint { old, new } if let Some(column) = not_null::named(session, table, old) => {
            not_null::set(session, table, column, Some(new)).await
        }
        AlterTableCmd::DropConstraint { name, .. } if let Some(column) = not_null::named(session, table, name) => {
            change_column(session, table, &column.name, &ColumnChange::DropNotNull).await
        }
        AlterTableCmd::ValidateConstraint(name) => match table.constraint(&name.folded()) {
            Some(constraint) if !constraint.has_index() => {
                validate_beside_writers(session, table, constraint).await?;
                partition::mark_validated(session, table, constraint.oid()).await
            }
            _ => Err(no_constraint(table, &name.folded())),
        },
        AlterTableCmd::RenameConstraint { old, new } => {
            let (old, new) = (old.folded(), new.folded());
            let is_index = table.indexes.iter().any(|index| index.name == old && index.constraint().is_none());
            let changes = renamed_part(table, &old, &new)?.filter(|_| !is_index);
            let missing =
                || undefined_object(format!("constraint \"{old}\" for table \"{}\" does not exist", table.name));
            for change in changes.ok_or_else(missing)? {
                session.change(change).await?;
            }
            Ok(())
        }
        AlterTableCmd::DropConstraint { if_exists, name, cascade } => {
            let name = name.folded();
            match table.constraint(&name) {
                Some(constraint) => drop_constraint(session, table, constraint, *cascade).await,
                None => skip_or(session, *if_exists, no_constraint(table, &name)),
            }
        }
        AlterTableCmd::EnableTrig { name, firing } => trigger::switch(session, table, name, *firing).await,
        AlterTableCmd::EnableRowSecurity(on) => session.change(row_security(Some(*on), None)).await,
        AlterTableCmd::ForceRowSecurity(on) => session.change(row_security(None, Some(*on))).await,
        AlterTableCmd::ReplicaIdentity(wanted) => publication::set_identity(session, table, wanted).await,
        AlterTableCmd::RelOptions { options, resets } => table_options::set(session, table, options, *resets).await,
        AlterTableCmd::SetTablespace(name) => tablespace::check_exists(&name.folded()),
        AlterTableCmd::Storage { index: None } => Ok(()),
        AlterTableCmd::Storage { index: Some(index) } => check_has_index(session, table, index.folded()).await,
        AlterTableCmd::Inherit(parent) => {
            check_exist(session, &[parent.schema_and_name()]).await?;
            Err(Error::unsupported("INHERIT").hint("Use a hypertable or a partitioned table."))
        }
    }
}

async fn set_timing(
    session: &mut dyn Context,
    table: &TableDef,
    name: &str,
    wanted: ConstraintAttributes,
) -> Result<()> {
    let Some(key) = table.foreign_keys.iter().find(|key| key.name == name) else {
        return Err(undefined_object(format!("foreign key \"{name}\" of relation \"{}\" does not exist", table.name)));
    };
    // Its oid stays, so that its pending checks still run.
    let key =
        ForeignKeyDef { deferrable: wanted.may_be_deferred(), deferred: wanted.initially_deferred, ..key.clone() };
    session.change(CatalogChange::DropForeignKey { table: table.id, key: key.name.clone() }).await?;
    session.change(CatalogChange::AddForeignKey { table: table.id, key }).await?;
    // Even with ONLY, the timing is the same in all partitions.
    Box::pin(partition::spread(session, table)).await
}

async fn drop_constraint(
    session: &mut dyn Context,
    table: &TableDef,
    constraint: Constraint<'_>,
    cascade: bool,
) -> Result<()> {
    let name = constraint.name().to_owned();
    let change = match constraint {
        Constraint::Check(_) => CatalogChange::DropCheck { table: table.id, check: name },
        Constraint::ForeignKey(_) => CatalogChange::DropForeignKey { table: table.id, key: name },
        Constraint::Exclusion(_) => CatalogChange::DropIndex { table: table.id, index: name },
        Constraint::Key(key) => {
            let (catalog, described) = (session.catalog().await, format!("constraint {name} on table {}", table.name));
            foreign_keys::dropping_key(session, table, key, &described, cascade).await?;
            let object = catalog::Object::PrimaryKey(table.id);
            match key.kind {
                KeyKind::Primary if cascade => dependents::drop_dependents(session, object).await?,
                KeyKind::Primary => catalog.check_unused(object, &described, Vec::new())?,
                KeyKind::Unique | KeyKind::Index => {}
            }
            CatalogChange::DropKey { table: table.id, key: name }
        }
    };
    session.change(change).await
}

fn no_constraint(table: &TableDef, name: &str) -> Error {
    undefined_object(format!("constraint \"{name}\" of relation \"{}\" does not exist", table.name))
}
