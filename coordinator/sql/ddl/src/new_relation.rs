//! What new tables, views and sequences share: their schema, and their plain definitions.

use crate::Context;
use crate::errors::invalid_table;
use catalog::{CatalogState, temporary};
use definitions::{ColumnDef, TableDef};
use proto::{ColumnId, Error, Result, SqlState, TableId};

/// PostgreSQL's own limit.
const COLUMNS_COUNT_MAX: usize = 1600;

/// The schema that a view is created in.
///
/// # Errors
/// `42P16` for a temporary one in a schema that is not the session's own.
pub async fn schema_for(session: &mut dyn Context, named: Option<&str>, is_temporary: bool) -> Result<String> {
    match named {
        _ if temporary::is_named(named) => session.temporary_schema().await,
        _ if !is_temporary => session.target_schema(named).await,
        None => session.temporary_schema().await,
        Some(_) => Err(invalid_table("cannot create temporary relation in non-temporary schema")),
    }
}

/// As [`schema_for`], for a table or a sequence. Some roles may create those where they may create nothing else.
pub async fn schema_for_table(session: &mut dyn Context, named: Option<&str>, is_temporary: bool) -> Result<String> {
    let catalog = session.catalog().await;
    match only_for_tables(session, &catalog, named).filter(|_| !is_temporary) {
        Some(schema) => Ok(schema),
        None => schema_for(session, named, is_temporary).await,
    }
}

/// The schema that the statement means, if the current role may create nothing but tables there.
fn only_for_tables(session: &dyn Context, catalog: &CatalogState, named: Option<&str>) -> Option<String> {
    let (role, database) = (session.current_user(), session.database());
    let schemas = &catalog.database(database).ok()?.schemas;
    let first = || session.caller().variables.search_path(role).into_iter().find(|name| schemas.contains_key(name));
    named.map(str::to_owned).or_else(first).filter(|schema| catalog.creates_only_tables(role, database, schema))
}

/// One without columns.
pub fn new_table(session: &dyn Context, schema: String, name: String) -> TableDef {
    TableDef::new(TableId(session.new_oid()), session.database(), &schema, &name, session.current_user())
}

pub fn id_at(position: usize) -> ColumnId {
    ColumnId(position as u32 + 1)
}

pub fn check_columns_count(count: usize) -> Result<()> {
    if count > COLUMNS_COUNT_MAX {
        return Err(Error::new(
            SqlState::TOO_MANY_COLUMNS,
            format!("tables can have at most {COLUMNS_COUNT_MAX} columns"),
        ));
    }
    Ok(())
}

pub fn check_columns(columns: &[ColumnDef]) -> Result<()> {
    check_columns_count(columns.len())?;
    for (n, column) in columns.iter().enumerate() {
        if columns[..n].iter().any(|other| other.name == column.name) {
            let message = format!("column \"{}\" specified more than once", column.name);
            return Err(Error::new(SqlState::DUPLICATE_COLUMN, message));
        }
    }
    Ok(())
}
