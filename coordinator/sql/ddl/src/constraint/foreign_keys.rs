//! FOREIGN KEY constraints: what a statement asks for, and what becomes of them when the other table goes.

use crate::errors::{constraint_exists, no_privilege, not_allowed, undefined_column, undefined_object, wrong_object};
use crate::names::{checked_name, free_name};
use crate::{Context, validation};
use binder::{Violation, are_comparable};
use catalog::{CatalogChange, CatalogState, Privilege, Relation, Securable};
use cluster::locks::Mode;
use definitions::{ColumnDef, ForeignKeyDef, ReferenceAction, TableDef};
use proto::{ColumnId, Error, Result, SqlState, TableId};
use service::Notice;
use syntax::ast::{ConstrType, Constraint, ForeignKey, Ident, KeyAction, KeyMatch};

/// A foreign key as a statement asks for it.
pub type Wanted<'a> = (&'a Constraint, &'a ForeignKey);

pub fn among(constraints: &[Constraint]) -> Vec<Wanted<'_>> {
    constraints.iter().filter_map(of_constraint).collect()
}

/// `None`: another kind of constraint.
pub fn of_constraint(constraint: &Constraint) -> Option<Wanted<'_>> {
    if let ConstrType::Foreign(key) = &constraint.kind { Some((constraint, key)) } else { None }
}

/// # Errors
/// `42830` when the other table has no such key.
pub async fn resolved(
    session: &mut dyn Context,
    table: &TableDef,
    (constraint, wanted): Wanted<'_>,
) -> Result<ForeignKeyDef> {
    match wanted.match_kind {
        Some(KeyMatch::Partial) => {
            return Err(Error::unsupported("MATCH PARTIAL").hint("Use MATCH SIMPLE, which is the default."));
        }
        // Of one column it says nothing.
        Some(KeyMatch::Full) if wanted.columns.len() > 1 => {
            return Err(Error::unsupported("MATCH FULL of several columns")
                .hint("Leave it out, and add a CHECK that all or none of the columns are NULL."));
        }
        _ => {}
    }
    let name = wanted.table.schema_and_name();
    let catalog = session.catalog().await;
    let referenced = match session.find(&catalog, &name) {
        // The table itself, which nobody has added yet.
        None if name.1 == table.name && name.0.as_ref().is_none_or(|schema| *schema == table.schema) => table,
        Some(Relation::Table(referenced)) if referenced.id == table.id => table,
        Some(Relation::Table(referenced)) => referenced,
        Some(_) => {
            return Err(wrong_object(format!("referenced relation \"{}\" is not a table", name.1)));
        }
        None => return Err(session.caller().no_relation(&catalog, &name)),
    };
    let named = wanted
        .referred_columns
        .iter()
        .filter_map(|name| Some(referenced.column(&name.folded())?.id))
        .collect::<Vec<_>>();
    let used = referenced.primary_key().filter(|_| named.is_empty()).map_or(&named, |key| &key.columns);
    if referenced.id != table.id
        && !catalog.may_with_columns(session.current_user(), referenced.id, Privilege::References, used)
    {
        return Err(no_privilege(format!("permission denied for table {}", referenced.name)));
    }
    if referenced.id != table.id {
        // Its writers do not know of this foreign key, and would remove keys unchecked.
        session.lock(&[(referenced.id, Mode::ShareRowExclusive)]).await?;
    }
    let invalid = |text: String| Error::new(SqlState::INVALID_FOREIGN_KEY, text);
    let missing =
        |name: &str| undefined_column(format!("column \"{name}\" referenced in foreign key constraint does not exist"));
    let ids = |of: &TableDef, names: &[String]| {
        let id = |name: &String| of.column(name).map(|column| column.id).ok_or_else(|| missing(name));
        names.iter().map(id).collect::<Result<Vec<ColumnId>>>()
    };
    let names = wanted.columns.iter().map(Ident::folded).collect::<Vec<_>>();
    let columns = ids(table, &names)?;
    let set_names = wanted.set_on_delete.iter().map(Ident::folded).collect::<Vec<_>>();
    let set_on_delete = ids(table, &set_names)?;
    if let Some(name) = set_names.iter().find(|name| !names.contains(name)) {
        let text = format!("column \"{name}\" referenced in ON DELETE SET action must be part of foreign key");
        return Err(Error::new(SqlState::INVALID_COLUMN_REFERENCE, text));
    }
    let others = wanted.referred_columns.iter().map(Ident::folded).collect::<Vec<_>>();
    let deferrable = |kind: &str| {
        crate::errors::wrong_state(format!(
            "cannot use a deferrable {kind} for referenced table \"{}\"",
            referenced.name
        ))
    };
    let referred = match (others.is_empty(), referenced.primary_key()) {
        (true, None) if referenced.primary_columns().is_some() => return Err(deferrable("primary key")),
        (true, None) => {
            return Err(undefined_object(format!(
                "there is no primary key for referenced table \"{}\"",
                referenced.name
            )));
        }
        (true, Some(key)) => key.columns.clone(),
        (false, _) => ids(referenced, &others)?,
    };
    if referred.len() != columns.len() {
        return Err(invalid("number of referencing and referenced columns for foreign key disagree".to_owned()));
    }
    let is_key = |key: &[ColumnId]| key.len() == referred.len() && key.iter().all(|column| referred.contains(column));
    if !referenced.valid_keys().any(|key| is_key(&key.columns)) {
        let mut keys = referenced.constraints().filter(|own| own.is_deferred().is_some());
        if keys.any(|own| own.key_columns().is_some_and(|key| is_key(&key))) {
            return Err(deferrable("unique constraint"));
        }
        let text =
            format!("there is no unique constraint matching given keys for referenced table \"{}\"", referenced.name);
        return Err(invalid(text));
    }
    let pairs =
        columns.iter().zip(&referred).map(|(own, other)| (table.column_by_id(*own), referenced.column_by_id(*other)));
    let pairs = pairs.filter_map(|(own, other)| Some((own?.clone(), other?.clone()))).collect::<Vec<_>>();
    if let Some((_, other)) = pairs.iter().find(|(_, other)| other.ty.has_key_text()) {
        return Err(Error::unsupported(format!("a foreign key over type {}", other.ty))
            .hint("Refer to a key of numbers or texts."));
    }
    let taken = |name: &str| {
        table.foreign_keys.iter().any(|key| key.name == name)
            || table.key(name).is_some()
            || table.checks.iter().any(|check| check.name == name)
    };
    let name = match constraint.name.as_ref().map(Ident::folded) {
        Some(name) if taken(&name) => {
            return Err(constraint_exists(&name, &table.name));
        }
        Some(name) => checked_name(name)?,
        None => free_name(&table.name, &names, "fkey", taken),
    };
    let key = ForeignKeyDef {
        oid: session.new_oid(),
        name,
        columns,
        references: referenced.id,
        referenced: referred,
        on_delete: action(wanted.on_delete),
        set_on_delete,
        on_update: action(wanted.on_update),
        deferrable: constraint.attributes.deferrable,
        deferred: constraint.attributes.initially_deferred,
        is_unvalidated: false,
    };
    for (own, other) in pairs.iter().filter(|(own, other)| own.ty != other.ty) {
        check_types(&key.name, own, other)?;
    }
    Ok(key)
}

/// # Errors
/// `42804` when values of these columns cannot be equal.
fn check_types(key: &str, own: &ColumnDef, other: &ColumnDef) -> Result<()> {
    if are_comparable(&own.ty, &other.ty) {
        return Ok(());
    }
    let text = format!("foreign key constraint \"{key}\" cannot be implemented");
    let types = format!("{} and {}", own.ty, other.ty);
    let detail = format!("Key columns \"{}\" and \"{}\" are of incompatible types: {types}.", own.name, other.name);
    Err(Error::new(SqlState::DATATYPE_MISMATCH, text).detail(detail))
}

fn action(wanted: Option<KeyAction>) -> ReferenceAction {
    match wanted {
        None | Some(KeyAction::NoAction) => ReferenceAction::NoAction,
        Some(KeyAction::Restrict) => ReferenceAction::Restrict,
        Some(KeyAction::Cascade) => ReferenceAction::Cascade,
        Some(KeyAction::SetNull) => ReferenceAction::SetNull,
        Some(KeyAction::SetDefault) => ReferenceAction::SetDefault,
    }
}

/// # Errors
/// `23503` for a row that is there and refers to nothing.
pub async fn check_rows(session: &mut dyn Context, table: &TableDef, key: &ForeignKeyDef) -> Result<()> {
    session.exclude_writers(table, Mode::ShareRowExclusive).await?;
    check_visible_rows(session, table, key).await
}

/// As [`check_rows`], where the caller sees to it that writers keep the key or wait.
pub async fn check_visible_rows(session: &mut dyn Context, table: &TableDef, key: &ForeignKeyDef) -> Result<()> {
    let catalog = session.catalog().await;
    if !catalog.has_chunks(table.id) {
        return Ok(());
    }
    let referenced = catalog.table_by_id(key.references).ok_or_else(|| Error::internal("the other table was there"))?;
    // Whoever removes keys is a writer of the referring table. This lock only fails a snapshot that shows keys which are gone.
    session.exclude_writers(referenced, Mode::AccessShare).await?;
    let (columns, references) = (key.columns.clone(), key.references);
    let violation = Violation::Dangling { columns, references, referenced: key.referenced.clone() };
    let Some(values) = validation::find_visible(session, table, violation).await? else { return Ok(()) };
    let own = key.columns.iter().filter_map(|id| table.column_by_id(*id));
    let own = own.map(|column| column.name.as_str()).collect::<Vec<_>>();
    let text = format!("insert or update on table \"{}\" violates foreign key constraint \"{}\"", table.name, key.name);
    let shown = format!("({})=({})", own.join(", "), values.join(", "));
    let detail = format!("Key {shown} is not present in table \"{}\".", referenced.name);
    Err(Error::new(SqlState::FOREIGN_KEY_VIOLATION, text).detail(detail))
}

/// Those of other tables that refer to this one.
pub fn referring(catalog: &CatalogState, table: TableId) -> Vec<(TableId, String, String)> {
    let others = catalog.table_by_id(table).into_iter().flat_map(|table| table.referenced_by.iter().copied());
    let others = others.filter(|other| *other != table).filter_map(|other| catalog.table_by_id(other));
    let keys = others.flat_map(|other| other.foreign_keys.iter().map(move |key| (other, key)));
    let keys = keys.filter(|(_, key)| key.references == table);
    keys.map(|(other, key)| (other.id, other.name.clone(), key.name.clone())).collect()
}

/// As [`referring`], and for a partition those that refer to its root. The copies that partitions have are left out.
pub fn referring_to_rows(catalog: &CatalogState, table: TableId) -> Vec<(TableId, String, String)> {
    let keys = catalog.keys_referring_to(table).filter(|(other, _)| other.id != table);
    keys.map(|(other, key)| (other.id, other.name.clone(), key.name.clone())).collect()
}

/// With CASCADE, the constraints of others that refer to the table. Without it the catalog refuses the drop.
pub async fn drop_referring(session: &mut dyn Context, table: TableId, among: &[TableId], cascade: bool) -> Result<()> {
    let catalog = session.catalog().await;
    for (other, name, key) in referring(&catalog, table) {
        if !among.contains(&other) {
            if !cascade {
                continue;
            }
            session.notice(Notice::notice(format!("drop cascades to constraint {key} on table {name}")));
        }
        session.change(CatalogChange::DropForeignKey { table: other, key }).await?;
    }
    Ok(())
}

/// Before a table loses rows without a DELETE: if foreign keys refer to it, keeps its writers and those of the referring tables out.
///
/// # Errors
/// Of locks; `40001` if the snapshot is too old to show which tables refer to it.
pub async fn lock_referring(session: &mut dyn Context, table: TableId) -> Result<()> {
    let catalog = session.catalog().await;
    let Some(root) = catalog.table_by_id(catalog.root_of(table)).cloned() else { return Ok(()) };
    // Either mode keeps new foreign keys away.
    let mode = if root.referenced_by.is_empty() { Mode::RowExclusive } else { Mode::ShareRowExclusive };
    session.lock_tables(&[&*root], mode).await?;
    let mut locked = Vec::new();
    loop {
        // A partition that is detached during a wait becomes one more such table.
        let catalog = session.catalog().await;
        let mut tables = catalog.keys_referring_to(table).map(|(other, _)| other).collect::<Vec<_>>();
        tables.retain(|other| !locked.contains(&other.id));
        if tables.is_empty() {
            break;
        }
        for next in tables {
            session.exclude_writers(next, Mode::ShareRowExclusive).await?;
            locked.push(next.id);
        }
    }
    let transaction = session.transaction();
    let redefined = transaction.lock().await.redefined(root.id);
    if redefined.is_some_and(|(known, newest)| newest.referenced_by != known.referenced_by) {
        return Err(gateway::redefined(&root.name));
    }
    Ok(())
}

/// The tables that TRUNCATE empties too.
///
/// # Errors
/// `0A000` when another table refers to one of these, unless `cascade` is given; then `42501` when the role may not
/// truncate that table.
pub async fn truncated_with(session: &mut dyn Context, tables: &mut Vec<TableId>, cascade: bool) -> Result<()> {
    let mut next = 0;
    while let Some(table) = tables.get(next).copied() {
        next += 1;
        lock_referring(session, table).await?;
        let catalog = session.catalog().await;
        for (other, name, _) in referring_to_rows(&catalog, table) {
            if tables.contains(&other) {
                continue;
            }
            if !cascade {
                let this = catalog.table_by_id(table).map_or(String::new(), |table| table.name.clone());
                let text = "cannot truncate a table referenced in a foreign key constraint";
                let detail = format!("Table \"{name}\" references \"{this}\".");
                let hint = format!("Truncate table \"{name}\" at the same time, or use TRUNCATE ... CASCADE.");
                return Err(not_allowed(text).detail(detail).hint(hint));
            }
            session.notice(Notice::notice(format!("truncate cascades to table \"{name}\"")));
            if !catalog.may(session.current_user(), other, Privilege::Truncate) {
                return Err(catalog.denied(Securable::Relation(other)));
            }
            tables.push(other);
        }
    }
    Ok(())
}

/// Before a unique key goes, which is `described` so: drops the foreign keys for which no other key would do.
///
/// # Errors
/// `2BP01` when there are some, unless `cascade` is given.
pub async fn dropping_key(
    session: &mut dyn Context,
    table: &TableDef,
    key: &definitions::KeyDef,
    described: &str,
    cascade: bool,
) -> Result<()> {
    let same =
        |columns: &[ColumnId]| columns.len() == key.columns.len() && columns.iter().all(|id| key.columns.contains(id));
    let is_only = table.keys.iter().filter(|other| same(&other.columns)).count() == 1;
    let catalog = session.catalog().await;
    for change in dropping(&catalog, table, |columns| is_only && same(columns), described, cascade)? {
        session.change(change).await?;
    }
    Ok(())
}

/// The constraints of others that refer to a column which goes.
///
/// # Errors
/// `2BP01` when there are some, unless `cascade` is given.
pub async fn dropping_column(
    session: &mut dyn Context,
    table: &TableDef,
    column: &definitions::ColumnDef,
    cascade: bool,
) -> Result<Vec<CatalogChange>> {
    let (catalog, what) = (session.catalog().await, format!("column {} of table {}", column.name, table.name));
    dropping(&catalog, table, |columns| columns.contains(&column.id), &what, cascade)
}

/// `needs` says by its referenced columns whether a foreign key depends on `what`.
fn dropping(
    catalog: &CatalogState,
    table: &TableDef,
    needs: impl Fn(&[ColumnId]) -> bool,
    what: &str,
    cascade: bool,
) -> Result<Vec<CatalogChange>> {
    let others = table.referenced_by.iter().filter_map(|id| catalog.table_by_id(*id));
    let keys = others.flat_map(|other| other.foreign_keys.iter().map(move |key| (other, key)));
    let keys = keys.filter(|(_, key)| key.references == table.id && needs(&key.referenced));
    let keys = keys.map(|(other, key)| (other.id, other.name.clone(), key.name.clone())).collect::<Vec<_>>();
    if let Some((_, other, key)) = keys.first().filter(|_| !cascade) {
        let text = format!("cannot drop {what} because other objects depend on it");
        let detail = format!("constraint {key} on table {other} depends on {what}");
        let error = Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, text).detail(detail);
        return Err(error.hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    Ok(keys.into_iter().map(|(table, _, key)| CatalogChange::DropForeignKey { table, key }).collect())
}

/// After a column got another type: whether keys from it, and to it, still hold. No row is read if it `keeps_equality`.
///
/// # Errors
/// `42804` when values cannot be equal any more, `23503` when they are not.
pub async fn check_column(
    session: &mut dyn Context,
    table: &TableDef,
    column: ColumnId,
    keeps_equality: bool,
) -> Result<()> {
    let catalog = session.catalog().await;
    let others = table.referenced_by.iter().filter_map(|id| catalog.table_by_id(*id));
    let others = others.filter(|other| other.id != table.id).map(|other| &**other);
    for referring in others.chain([table]) {
        for key in &referring.foreign_keys {
            let Some(referenced) = catalog.table_by_id(key.references) else { continue };
            let mut pairs = key.columns.iter().zip(&key.referenced);
            let touched = pairs.find(|(own, other)| {
                (referring.id == table.id && **own == column) || (referenced.id == table.id && **other == column)
            });
            let Some((own, other)) = touched else { continue };
            if let (Some(own), Some(other)) = (referring.column_by_id(*own), referenced.column_by_id(*other)) {
                check_types(&key.name, own, other)?;
            }
            if !key.is_unvalidated && !keeps_equality {
                check_rows(session, referring, key).await?;
            }
        }
    }
    Ok(())
}
