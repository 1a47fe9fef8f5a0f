//! ALTER TABLE, but for its columns (`alter_column`): constraints, names and owners.

use super::alter_column::{add_column, change_column, drop_columns, rename_column};
use super::column_type::{TypeChange, change_types};
use super::columns::{checked_name, unserved};
use super::relation::renamed_part;
use super::table::{column_of, owned};
use super::{checks, foreign_keys, keys, skip_or, validation};
use crate::Context;
use catalog::{CatalogChange, Relation, errors};
use definitions::{Constraint, KeyKind, TableDef};
use proto::{Error, Result, SqlState};
use sqlparser::ast::{
    AlterColumnOperation, AlterTable, AlterTableOperation, DataType, DropBehavior, Expr, Ident, Owner,
    RenameTableNameKind, TableConstraint,
};
use syntax::parse::{fold, object_name};

pub async fn alter(session: &mut dyn Context, alter: &AlterTable) -> Result<&'static str> {
    session.check_writable("ALTER TABLE")?;
    let name = object_name(&alter.name);
    let ordered = in_passes(&alter.operations);
    for step in ordered.chunk_by(|a, b| type_change(a).is_some() && type_change(b).is_some()) {
        if alter_other(session, &name, step[0]).await? {
            continue;
        }
        // Looked up each time: the operation before may have changed it.
        let Some(table) = owned(session, &name, alter.if_exists).await? else { return Ok("ALTER TABLE") };
        check_stored(&table, step[0])?;
        if let [operation] = step {
            alter_one(session, &table, operation).await?;
            continue;
        }
        let mut changes = Vec::new();
        for (column, ty, using) in step.iter().filter_map(|operation| type_change(operation)).collect::<Vec<_>>() {
            changes.push(TypeChange::new(session, &table, column_of(&table, &fold(column))?, ty, using).await?);
        }
        change_types(session, &table, changes).await?;
    }
    Ok("ALTER TABLE")
}

/// The column, its new type and the USING of an `ALTER COLUMN … TYPE`.
fn type_change(operation: &AlterTableOperation) -> Option<(&Ident, &DataType, Option<&Expr>)> {
    match operation {
        AlterTableOperation::AlterColumn {
            column_name,
            op: AlterColumnOperation::SetDataType { data_type, using, .. },
        } => Some((column_name, data_type, using.as_ref())),
        _ => None,
    }
}

/// Brings all changes of types together, as PostgreSQL does: after the drops between them, and before the other actions.
fn in_passes(operations: &[AlterTableOperation]) -> Vec<&AlterTableOperation> {
    use AlterColumnOperation::{DropDefault, DropNotNull};
    let mut ordered = operations.iter().collect::<Vec<_>>();
    let first = operations.iter().position(|operation| type_change(operation).is_some());
    let last = operations.iter().rposition(|operation| type_change(operation).is_some());
    if let (Some(first), Some(last)) = (first, last) {
        ordered[first..=last].sort_by_key(|operation| match operation {
            AlterTableOperation::AlterColumn { op: DropDefault | DropNotNull, .. }
            | AlterTableOperation::DropConstraint { .. } => 0,
            _ if type_change(operation).is_some() => 1,
            _ => 2,
        });
    }
    ordered
}

/// The columns of a materialized view are those of its query.
fn check_stored(table: &TableDef, operation: &AlterTableOperation) -> Result<()> {
    use AlterTableOperation as Operation;
    let is_outside = matches!(operation, Operation::RenameTable { .. } | Operation::OwnerTo { .. });
    if table.query.is_none() || is_outside || matches!(operation, Operation::RenameColumn { .. }) {
        return Ok(());
    }
    let text = format!("this ALTER action cannot be performed on relation \"{}\"", table.name);
    let detail = "This operation is not supported for materialized views.";
    Err(Error::new(SqlState::WRONG_OBJECT_TYPE, text).detail(detail))
}

/// ALTER TABLE gives views and sequences another owner or name, too, and renames the columns of views. `false`: it is something else.
async fn alter_other(
    session: &mut dyn Context,
    name: &(Option<String>, String),
    operation: &AlterTableOperation,
) -> Result<bool> {
    let catalog = session.catalog().await;
    let found = session.find(&catalog, name).filter(|found| !matches!(found, Relation::Table(_)));
    if let (Some(Relation::View(view)), AlterTableOperation::RenameColumn { old_column_name, new_column_name }) =
        (found, operation)
    {
        session.check_owner_of("view", &view.name, &view.owner).await?;
        // ADD COLUMN of a continuous aggregate also replaces the view, and must not be undone.
        let now = match catalog.aggregates().contains_key(&view.id) {
            true => crate::Partials::lock(session, &[view.id]).await?,
            false => session.catalog().await,
        };
        let Some(Relation::View(view)) = now.relation_by_id(view.id) else { return Ok(false) };
        let mut view = catalog::ViewDef::clone(view);
        super::view::rename_column(&mut view, &fold(old_column_name), &fold(new_column_name))?;
        session.change(CatalogChange::ReplaceView(view)).await?;
        return Ok(true);
    }
    let Some((found, change)) = found.and_then(|found| Some((found, of_any_relation(session, &found, operation)?)))
    else {
        return Ok(false);
    };
    session.check_owner_of(found.kind(), found.name(), found.owner()).await?;
    session.change_relation(change?).await?;
    Ok(true)
}

/// `CURRENT_USER` and its like are who asks.
pub fn owner_name(session: &dyn Context, owner: &Owner) -> String {
    match owner {
        Owner::Ident(ident) => fold(ident),
        _ => session.current_user().to_owned(),
    }
}

/// What can be done to a relation of any kind.
fn of_any_relation(
    session: &dyn Context,
    found: &Relation<'_>,
    operation: &AlterTableOperation,
) -> Option<Result<CatalogChange>> {
    let relation = found.id();
    match operation {
        AlterTableOperation::RenameTable { table_name } => {
            let (RenameTableNameKind::To(name) | RenameTableNameKind::As(name)) = table_name;
            let name = checked_name(object_name(name).1);
            Some(name.map(|name| CatalogChange::RenameRelation { relation, name }))
        }
        AlterTableOperation::OwnerTo { new_owner } => {
            Some(Ok(CatalogChange::SetOwner { relation, owner: owner_name(session, new_owner) }))
        }
        _ => None,
    }
}

async fn alter_one(session: &mut dyn Context, table: &TableDef, operation: &AlterTableOperation) -> Result<()> {
    let catalog = session.catalog().await;
    let relation = catalog.relation_by_id(table.id).ok_or_else(|| Error::internal("the table was found"))?;
    if let Some(change) = of_any_relation(session, &relation, operation) {
        return session.change_relation(change?).await;
    }
    if let Some((name, firing)) = super::trigger::switched(operation) {
        return super::trigger::switch(session, table, name, firing).await;
    }
    if let Some(change) = super::policy::switch(table, operation) {
        return session.change(change).await;
    }
    match operation {
        AlterTableOperation::AddColumn { column_def, if_not_exists, .. } => {
            add_column(session, table, column_def, *if_not_exists).await
        }
        AlterTableOperation::DropColumn { column_names, if_exists, drop_behavior, .. } => {
            let cascade = *drop_behavior == Some(DropBehavior::Cascade);
            drop_columns(session, table, column_names, *if_exists, cascade).await
        }
        AlterTableOperation::RenameColumn { old_column_name, new_column_name } => {
            rename_column(session, table, &fold(old_column_name), fold(new_column_name)).await
        }
        AlterTableOperation::AlterColumn { column_name, op } => {
            change_column(session, table, &fold(column_name), op).await
        }
        AlterTableOperation::AddConstraint { constraint, not_valid } => {
            add_constraint(session, table, constraint, *not_valid).await
        }
        AlterTableOperation::ValidateConstraint { name } => match table.constraint(&fold(name)) {
            Some(constraint) if !constraint.has_index() => validate_constraint(session, table, constraint).await,
            _ => Err(no_constraint(table, &fold(name))),
        },
        AlterTableOperation::RenameConstraint { old_name, new_name } => {
            let (old, new) = (fold(old_name), fold(new_name));
            let is_index = table.indexes.iter().any(|index| index.name == old && index.constraint().is_none());
            let changes = renamed_part(table, &old, &new)?.filter(|_| !is_index);
            let missing = || {
                let text = format!("constraint \"{old}\" for table \"{}\" does not exist", table.name);
                Error::new(SqlState::UNDEFINED_OBJECT, text)
            };
            for change in changes.ok_or_else(missing)? {
                session.change(change).await?;
            }
            Ok(())
        }
        AlterTableOperation::DropConstraint { if_exists, name, drop_behavior } => {
            let (name, cascade) = (fold(name), *drop_behavior == Some(DropBehavior::Cascade));
            match table.constraint(&name) {
                Some(constraint) => drop_constraint(session, table, constraint, cascade).await,
                None => skip_or(session, *if_exists, no_constraint(table, &name)),
            }
        }
        other => Err(unserved(&format!("ALTER TABLE … {other}"))
            .hint("Create a new table with the definition that you need, and copy the rows.")),
    }
}

/// Checks the rows that the table has.
pub async fn validate_constraint(
    session: &mut dyn Context,
    table: &TableDef,
    constraint: Constraint<'_>,
) -> Result<()> {
    match constraint {
        Constraint::Key(key) => keys::check_rows(session, table, key).await,
        Constraint::Check(check) => validation::check(session, table, check).await,
        Constraint::ForeignKey(key) => foreign_keys::check_rows(session, table, key).await,
        Constraint::Exclusion(index) => super::exclusion::validate(session, table, index).await,
    }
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
            if foreign_keys::needs_key(&catalog, table, key) {
                let text = format!("cannot drop {described} because other objects depend on it");
                return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, text));
            }
            let object = catalog::Object::PrimaryKey(table.id);
            match key.kind {
                KeyKind::Primary if cascade => super::dependents::drop_dependents(session, object).await?,
                KeyKind::Primary => catalog.check_unused(object, &described, Vec::new())?,
                KeyKind::Unique | KeyKind::Index => {}
            }
            CatalogChange::DropKey { table: table.id, key: name }
        }
    };
    session.change(change).await
}

fn no_constraint(table: &TableDef, name: &str) -> Error {
    let text = format!("constraint \"{name}\" of relation \"{}\" does not exist", table.name);
    Error::new(SqlState::UNDEFINED_OBJECT, text)
}

pub async fn add_constraint(
    session: &mut dyn Context,
    table: &TableDef,
    constraint: &TableConstraint,
    not_valid: bool,
) -> Result<()> {
    if let Some(wanted) = checks::of_constraint(constraint) {
        let check = checks::add(session, &mut table.clone(), wanted).await?;
        // PromQL relies on the series keys of all rows.
        if !not_valid || check.series_key().is_some() {
            validation::check(session, table, &check).await?;
        }
        return session.change(CatalogChange::AddCheck { table: table.id, check }).await;
    }
    if let Some(wanted) = foreign_keys::of_constraint(constraint) {
        let key = foreign_keys::resolved(session, table, wanted).await?;
        if !not_valid {
            foreign_keys::check_rows(session, table, &key).await?;
        }
        return session.change(CatalogChange::AddForeignKey { table: table.id, key }).await;
    }
    if let TableConstraint::Exclude(written) = constraint {
        if not_valid {
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "EXCLUDE constraints cannot be marked NOT VALID")
                .hint("Remove the conflicting rows, and add the constraint without NOT VALID."));
        }
        return super::exclusion::add(session, table.id, written).await;
    }
    let wanted = keys::of_constraint(constraint)?;
    if wanted.kind == KeyKind::Primary && table.primary_key().is_some() {
        return Err(errors::several_primary_keys(&table.name));
    }
    let catalog = session.catalog().await;
    let key = keys::resolved(session, &catalog, table, wanted)?;
    keys::check_rows(session, table, &key).await?;
    session.change(CatalogChange::AddKey { table: table.id, key }).await
}
