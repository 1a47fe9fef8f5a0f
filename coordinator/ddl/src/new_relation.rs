//! What new tables, views and sequences share: their schema, and their plain definitions.

use crate::Context;
use crate::errors::invalid_table;
use catalog::temporary;
use definitions::{ColumnDef, ColumnSource, TableDef};
use proto::{ColumnId, Error, Result, SqlState, TableId};
use types::PgType;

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
    TableDef {
        id: TableId(session.new_oid()),
        database: session.database().to_owned(),
        schema,
        name,
        owner: session.current_user().to_owned(),
        next_column: id_at(0),
        columns: Vec::new(),
        hypertable: None,
        keys: Vec::new(),
        checks: Vec::new(),
        triggers: Vec::new(),
        indexes: Vec::new(),
        foreign_keys: Vec::new(),
        referenced_by: Default::default(),
        query: None,
        comment: None,
        security: Default::default(),
        partition: Default::default(),
        known_schema: Default::default(),
    }
}

pub fn id_at(position: usize) -> ColumnId {
    ColumnId(position as u32 + 1)
}

pub fn new_column(id: ColumnId, name: &str, ty: &PgType) -> ColumnDef {
    let name = name.to_owned();
    ColumnDef {
        id,
        name,
        ty: ty.clone(),
        nullable: true,
        default: None,
        missing: None,
        comment: None,
        source: ColumnSource::Given,
        domain: Default::default(),
    }
}

pub fn check_columns_count(count: usize) -> Result<()> {
    if count > COLUMNS_COUNT_MAX {
        return Err(Error::new(SqlState::new("54011"), format!("tables can have at most {COLUMNS_COUNT_MAX} columns")));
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
