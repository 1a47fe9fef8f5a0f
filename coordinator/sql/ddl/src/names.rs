//! Checks the names of new objects, and chooses those that PostgreSQL would give where a statement gives none.

use crate::errors::syntax_error;
use catalog::CatalogState;
use definitions::{IndexItem, TableDef};
use proto::{Error, Result, SqlState};
use syntax::lexer::NAME_BYTES_MAX;
use tree::signatures::Kind;
use tree::{Expr, ExprKind};

pub use definitions::free_name;

/// The name after `RENAME TO`, for an object in `schema`.
///
/// # Errors
/// `42601` if it names another schema; those of [`checked_name`].
pub fn new_name(written: &syntax::ast::QualifiedName, schema: &str) -> Result<String> {
    match written.schema_and_name() {
        (Some(other), _) if other != schema => {
            Err(syntax_error(format!("RENAME cannot move an object to schema \"{other}\"")).hint("Use SET SCHEMA."))
        }
        (_, name) => checked_name(name),
    }
}

/// The parser cuts identifiers, but a name may also be given as a string.
///
/// # Errors
/// `42622` for a name longer than PostgreSQL keeps, `42601` for an empty one.
pub fn checked_name(name: String) -> Result<String> {
    if name.is_empty() {
        return Err(syntax_error("zero-length delimited identifier"));
    }
    if name.len() > NAME_BYTES_MAX {
        let message = format!("identifier \"{name}\" is longer than {NAME_BYTES_MAX} bytes");
        return Err(Error::new(SqlState::NAME_TOO_LONG, message));
    }
    Ok(name)
}

pub fn is_taken(catalog: &CatalogState, table: &TableDef, name: &str) -> bool {
    table.key(name).is_some()
        || table.indexes.iter().any(|index| index.name == name)
        || catalog.has_key(&table.database, &table.schema, name)
        || catalog.relation(&table.database, &table.schema, name).is_some()
}

/// The one PostgreSQL gives.
pub fn default_name(catalog: &CatalogState, table: &TableDef, items: &[IndexItem]) -> String {
    name_with(catalog, table, items, "idx")
}

/// A free name for an index or its constraint.
pub fn name_with(catalog: &CatalogState, table: &TableDef, items: &[IndexItem], suffix: &str) -> String {
    let names = items.iter().filter_map(|item| name_of(table, item)).collect::<Vec<_>>();
    free_name(&table.name, &names, suffix, |name| is_taken(catalog, table, name))
}

/// As PostgreSQL calls a column of an index.
pub fn name_of(table: &TableDef, item: &IndexItem) -> Option<String> {
    match item {
        IndexItem::Column { column, .. } => table.column_by_id(*column).map(|column| column.name.clone()),
        IndexItem::Expression(stored) => Some(match stored.expr().map(Expr::uncollated).map(|it| (&it.kind, &it.ty)) {
            Ok((ExprKind::Parameter(at), _)) => table.column_by_id(stored.columns()[*at].id)?.name.clone(),
            // The constructor of a user-defined range or multirange has the name of its type.
            Ok((ExprKind::Call(call), ty)) if matches!(call.function.name, "range_of" | "multirange_of") => {
                ty.internal_name()
            }
            Ok((ExprKind::Call(call), _)) if call.function.kind != Kind::Operator => call.function.label().to_owned(),
            _ => "expr".to_owned(),
        }),
    }
}
