//! `EXCLUDE` constraints in CREATE TABLE and ALTER TABLE. Each is stored as an index with an operator for each item, and the session
//! enforces it. So is a deferrable unique key, with `=` for each column.

use super::computed_key::checked_type;
use super::index::items_of;
use super::keys;
use crate::Context;
use crate::definition::{bind, of_table};
use crate::errors::{constraint_exists, not_allowed, undefined_column, undefined_object, wrong_object};
use crate::lookup::current;
use crate::names::{checked_name, name_with};
use binder::Definition;
use catalog::CatalogChange;
use cluster::locks::Mode;
use definitions::{Constraint, Deferral, ExclusionOperator, IndexDef, IndexItem, KeyDef, KeyKind, TableDef};
use proto::{Error, Result, SqlState, TableId};
use syntax::ast::{self, Exclusion, ExprKind, Ident};
use tree::Stored;
use tree::signatures::resolve_operator;
use types::PgType;

/// Adds the constraint to a table that is in the catalog.
///
/// # Errors
/// As [`validate`]; for names that do not exist or are taken.
pub async fn add(
    session: &mut dyn Context,
    table: TableId,
    constraint: &ast::Constraint,
    written: &Exclusion,
) -> Result<()> {
    let method = written.method.as_ref().map_or_else(|| "btree".to_owned(), Ident::folded);
    check_clauses(written, &method)?;
    let deferral = deferral(constraint, None);
    let before = current(session, table).await?;
    for name in &written.include {
        let name = &crate::lookup::column_of(&before, &name.folded())?.name;
        session.notice(service::Notice::notice(format!("INCLUDE of column \"{name}\" has no effect, skipping")));
    }
    session.exclude_writers(&before, Mode::ShareRowExclusive).await?;
    let table = current(session, table).await?;
    if table.is_partitioned() {
        return Err(not_allowed("exclusion constraints are not supported on partitioned tables")
            .hint("Add the constraint to each partition."));
    }
    let (mut values, mut exclusion) = (Vec::new(), Vec::new());
    for (given, symbol) in &written.elements {
        if let ExprKind::ColumnRef(name) = &given.expr.kind
            && let [name] = &name.0[..]
            && !given.expr.is_parenthesized
            && table.column(&name.folded()).is_none()
        {
            return Err(undefined_column(format!("column \"{}\" named in key does not exist", name.folded())));
        }
        values.push((bind(session, of_table(&table), &given.expr, Definition::IndexExpression).await?, given));
        exclusion.push(operator(symbol)?);
    }
    let condition = match &written.predicate {
        Some(condition) => Some(bind(session, of_table(&table), condition, Definition::IndexPredicate).await?),
        None => None,
    };
    let (items, sorting) = items_of(&table, values)?;
    let name = match &constraint.name {
        Some(name) => checked_name(name.folded())?,
        None => name_with(&*session.catalog().await, &table, &items, "excl"),
    };
    if table.checks.iter().any(|check| check.name == name) || table.foreign_keys.iter().any(|key| key.name == name) {
        return Err(constraint_exists(&name, &table.name));
    }
    let index =
        IndexDef { method, sorting, condition, exclusion, deferral, ..IndexDef::new(session.new_oid(), name, items) };
    validate(session, &table, &index).await?;
    session.change(CatalogChange::AddIndex { table: table.id, index }).await
}

/// Adds a deferrable key.
pub async fn add_key(
    session: &mut dyn Context,
    table: &TableDef,
    key: KeyDef,
    constraint: &ast::Constraint,
) -> Result<()> {
    if table.is_partitioned() {
        return Err(
            Error::unsupported("a DEFERRABLE key of a partitioned table").hint("Add the key to each partition.")
        );
    }
    if table.constraint(&key.name).is_some_and(|other| !other.has_index()) {
        return Err(constraint_exists(&key.name, &table.name));
    }
    let deferral = deferral(constraint, Some(key.kind));
    session.exclude_writers(table, Mode::ShareRowExclusive).await?;
    let table = current(session, table.id).await?;
    keys::require_values(session, &table, &key).await?;
    let items =
        key.columns.iter().map(|id| IndexItem::Column { column: *id, descending: false, nulls_first: false }).collect();
    let exclusion = vec![ExclusionOperator::Equals; key.columns.len()];
    let index = IndexDef { exclusion, deferral, ..IndexDef::new(key.oid, key.name, items) };
    let table = current(session, table.id).await?;
    match constraint.kind {
        // The unique index has kept the rows apart so far.
        ast::ConstrType::KeyUsingIndex { .. } => check_types(&table, &index)?,
        _ => validate(session, &table, &index).await?,
    }
    session.change(CatalogChange::AddIndex { table: table.id, index }).await
}

fn deferral(constraint: &ast::Constraint, key: Option<KeyKind>) -> Option<Deferral> {
    let attributes = &constraint.attributes;
    attributes.may_be_deferred().then_some(Deferral { is_deferred: attributes.initially_deferred, key })
}

/// Checks the types of a constraint, and the rows of its table, whose writers are locked out.
///
/// # Errors
/// `23P01` for rows that conflict, `42883` for an operator that does not exist, `42P17` for an expression that is not immutable.
pub async fn validate(session: &mut dyn Context, table: &TableDef, index: &IndexDef) -> Result<()> {
    check_types(table, index)?;
    session.validate(table, Constraint::Exclusion(index)).await
}

fn check_types(table: &TableDef, index: &IndexDef) -> Result<()> {
    if let Some(condition) = &index.condition {
        type_of(condition, "index predicate")?;
    }
    for (item, operator) in index.items.iter().zip(&index.exclusion) {
        let ty = match item {
            IndexItem::Column { column, .. } => {
                table.column_by_id(*column).expect("it was bound over the table").ty.clone()
            }
            IndexItem::Expression(stored) => type_of(stored, "index expression")?,
        };
        match operator {
            ExclusionOperator::Equals => keys::check_type(&ty)?,
            ExclusionOperator::Overlaps => check_overlaps(&ty, &index.method)?,
        }
    }
    if index.exclusion.iter().filter(|operator| **operator == ExclusionOperator::Overlaps).count() > 1 {
        return Err(Error::unsupported("an exclusion constraint with more than one &&")
            .hint("Keep one && in the constraint, or check the overlap in a trigger."));
    }
    Ok(())
}

fn check_clauses(written: &Exclusion, method: &str) -> Result<()> {
    match method {
        _ if written.elements.len() > keys::COLUMNS_MAX => Err(keys::too_many_columns()),
        "gist" | "spgist" | "btree" | "hash" => Ok(()),
        "gin" | "brin" => {
            let message = format!("access method \"{method}\" does not support exclusion constraints");
            Err(not_allowed(message).hint("Write USING gist."))
        }
        _ => Err(undefined_object(format!("access method \"{method}\" does not exist"))),
    }
}

fn operator(symbol: &str) -> Result<ExclusionOperator> {
    let known = [ExclusionOperator::Equals, ExclusionOperator::Overlaps].into_iter().find(|it| it.symbol() == symbol);
    known.ok_or_else(|| {
        Error::unsupported(format!("the operator {symbol} in an exclusion constraint"))
            .hint("Use = for keys, and && for one range.")
    })
}

fn type_of(stored: &Stored, place: &str) -> Result<PgType> {
    if !stored.dependencies().routines.is_empty() {
        return Err(Error::unsupported("a user-defined function in an exclusion constraint")
            .hint("Store its result in a generated column, and name that column in the constraint."));
    }
    checked_type(stored, place)
}

fn check_overlaps(ty: &PgType, method: &str) -> Result<()> {
    match ty {
        _ if ty.as_range().is_some() && matches!(method, "gist" | "spgist") => Ok(()),
        _ if ty.as_range().is_some() => {
            let message = "operator &&(anyrange,anyrange) is not a member of operator family \"range_ops\"";
            Err(wrong_object(message).hint("Write EXCLUDE USING gist."))
        }
        _ if resolve_operator("&&", &[ty, ty]).is_ok() => {
            Err(Error::unsupported(format!("an exclusion constraint with && on type {ty}"))
                .hint("Use a range, as in tstzrange(starts, ends) WITH &&."))
        }
        _ => Err(Error::new(SqlState::UNDEFINED_FUNCTION, format!("operator does not exist: {ty} && {ty}"))),
    }
}
