//! What new tables, views and sequences share: their schema, and their plain definitions.

use crate::Context;
use crate::errors::invalid_table;
use catalog::temporary;
use definitions::{ColumnDef, TableDef};
use proto::{ColumnId, Error, Result, SqlState, TableId};

/// PostgreSQL's own limit.
const COLUMNS_COUNT_MAX: usize = 1600;

/// The schema that a table, a view or a sequence is created in.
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
