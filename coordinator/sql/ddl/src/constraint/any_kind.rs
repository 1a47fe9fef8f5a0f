//! Adds, validates and renames a constraint of any kind.

use super::{checks, exclusion, foreign_keys, keys};
use crate::errors::not_allowed;
use crate::names::checked_name;
use crate::{Context, validation};
use catalog::{CatalogChange, errors};
use cluster::locks::Mode;
use definitions::{CheckDef, Constraint, ForeignKeyDef, IndexDef, KeyDef, KeyKind, TableDef};
use proto::{Error, Result};
use syntax::ast::{self, ConstrType};

pub async fn add_constraint(
    session: &mut dyn Context,
    table: &TableDef,
    constraint: &ast::Constraint,
    not_valid: bool,
) -> Result<()> {
    if let ConstrType::NotNull(column) = &constraint.kind {
        let column = crate::lookup::column_of(table, &column.folded())?;
        return super::not_null::set(session, table, column, constraint.name.as_ref()).await;
    }
    if let Some(wanted) = checks::of_constraint(constraint) {
        let mut check = checks::add(session, &mut table.clone(), wanted).await?;
        // PromQL relies on the series keys of all rows.
        if !not_valid || check.series_key().is_some() {
            validation::check(session, table, &check).await?;
        } else {
            check.is_unvalidated = true;
        }
        return session.change(CatalogChange::AddCheck { table: table.id, check }).await;
    }
    if let Some(wanted) = foreign_keys::of_constraint(constraint) {
        let mut key = foreign_keys::resolved(session, table, wanted).await?;
        key.is_unvalidated = not_valid;
        if !not_valid {
            foreign_keys::check_rows(session, table, &key).await?;
        }
        return session.change(CatalogChange::AddForeignKey { table: table.id, key }).await;
    }
    if let ConstrType::Exclusion(written) = &constraint.kind {
        if not_valid {
            return Err(not_allowed("EXCLUDE constraints cannot be marked NOT VALID")
                .hint("Remove the conflicting rows, and add the constraint without NOT VALID."));
        }
        return exclusion::add(session, table.id, constraint, written).await;
    }
    if let ConstrType::Key { is_primary: true, .. } | ConstrType::KeyUsingIndex { is_primary: true, .. } =
        constraint.kind
        && table.primary_columns().is_some()
    {
        return Err(errors::several_primary_keys(&table.name));
    }
    if let ConstrType::KeyUsingIndex { is_primary, index } = &constraint.kind {
        let kind = if *is_primary { KeyKind::Primary } else { KeyKind::Unique };
        let key = keys::take_index(session, table, constraint, &index.folded(), kind).await?;
        return match constraint.attributes.may_be_deferred() {
            true => exclusion::add_key(session, table, key, constraint).await,
            false => session.change(CatalogChange::AddKey { table: table.id, key }).await,
        };
    }
    let wanted = keys::of_constraint(constraint)?.ok_or_else(|| Error::internal("a column's constraint on a table"))?;
    let catalog = session.catalog().await;
    let key = keys::resolved(session, &catalog, table, wanted)?;
    if keys::is_deferrable(constraint) {
        return exclusion::add_key(session, table, key, constraint).await;
    }
    keys::add(session, table, key).await
}

/// The keys that [`keys::among`] leaves out.
pub async fn add_deferrable_keys(
    session: &mut dyn Context,
    table: proto::TableId,
    all: &[ast::Constraint],
) -> Result<()> {
    for constraint in all {
        if keys::is_deferrable(constraint) {
            let table = crate::lookup::current(session, table).await?;
            Box::pin(add_constraint(session, &table, constraint, false)).await?;
        }
    }
    Ok(())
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
        Constraint::Exclusion(index) => exclusion::validate(session, table, index).await,
    }
}

/// Checks the rows that are older than a constraint with `NOT VALID`. Writers go on, because they keep it already.
pub async fn validate_beside_writers(
    session: &mut dyn Context,
    table: &TableDef,
    constraint: Constraint<'_>,
) -> Result<()> {
    if constraint.is_validated() {
        return Ok(());
    }
    // This lock waits for no writer. It fails a snapshot that lacks rows from before the constraint.
    session.exclude_writers(table, Mode::ShareUpdateExclusive).await?;
    match constraint {
        Constraint::Check(check) => validation::check_visible(session, table, check).await,
        Constraint::ForeignKey(key) => foreign_keys::check_visible_rows(session, table, key).await,
        Constraint::Key(_) | Constraint::Exclusion(_) => Ok(()),
    }
}

/// Gives a constraint or index of the table another name. `None`: there is none with the old one.
///
/// # Errors
/// `42622` for a name that is too long.
pub fn renamed_part(table: &TableDef, old: &str, new: &str) -> Result<Option<[CatalogChange; 2]>> {
    let (id, name) = (table.id, checked_name(new.to_owned())?);
    let gone = old.to_owned();
    if let Some(key) = table.key(old) {
        let key = KeyDef { name, ..key.clone() };
        return Ok(Some([CatalogChange::DropKey { table: id, key: gone }, CatalogChange::AddKey { table: id, key }]));
    }
    if let Some(check) = table.checks.iter().find(|check| check.name == old) {
        let check = CheckDef { name, ..check.clone() };
        let drop = CatalogChange::DropCheck { table: id, check: gone };
        return Ok(Some([drop, CatalogChange::AddCheck { table: id, check }]));
    }
    if let Some(key) = table.foreign_keys.iter().find(|key| key.name == old) {
        let key = ForeignKeyDef { name, ..key.clone() };
        let drop = CatalogChange::DropForeignKey { table: id, key: gone };
        return Ok(Some([drop, CatalogChange::AddForeignKey { table: id, key }]));
    }
    if let Some(index) = table.indexes.iter().find(|index| index.name == old) {
        let index = IndexDef { name, ..index.clone() };
        let drop = CatalogChange::DropIndex { table: id, index: gone };
        return Ok(Some([drop, CatalogChange::AddIndex { table: id, index }]));
    }
    Ok(None)
}
