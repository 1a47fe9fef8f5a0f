//! Chunk skipping, which is always on.

use super::arguments::Arguments;
use super::dimensions::column;
use super::host::Host;
use definitions::{ColumnDef, Hypertable};
use pgcatalog::{Row, Value};
use proto::{Error, Result, SqlState};
use service::Notice;

/// Segments keep the range of every column, and scans skip by it, so there is nothing to switch on.
pub fn enable(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (_, column) = skipping_column(host, args)?;
    Ok(vec![vec![Value::Int(i64::from(column.id.0)), Value::Bool(true)]])
}

pub fn disable(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (hypertable, column) = skipping_column(host, args)?;
    host.notice(Notice::notice(format!("statistics of column \"{}\" are always kept, skipping", column.name)));
    Ok(vec![vec![Value::Int(i64::from(hypertable.id)), Value::text(&column.name), Value::Bool(false)]])
}

fn skipping_column(host: &mut Host<'_>, args: &Arguments) -> Result<(Hypertable, ColumnDef)> {
    let (table, hypertable) = host.hypertable(args.oid("hypertable"))?;
    host.check_owner(&table)?;
    let no_name = || Error::new(SqlState::INVALID_PARAMETER_VALUE, "column name cannot be NULL");
    Ok((hypertable, column(&table, args.text("column_name").ok_or_else(no_name)?)?.clone()))
}
