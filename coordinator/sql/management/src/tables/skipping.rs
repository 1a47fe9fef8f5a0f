//! Chunk skipping, which is always on.

use super::dimensions::column;
use crate::arguments::Arguments;
use crate::host::Host;
use ddl::errors::invalid_value;
use definitions::{ColumnDef, Hypertable};
use pgcatalog::{Row, Value};
use proto::Result;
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
    let (table, hypertable) = host.own_hypertable(args.oid("hypertable"))?;
    let no_name = || invalid_value("column name cannot be NULL");
    Ok((hypertable, column(&table, args.text("column_name").ok_or_else(no_name)?)?.clone()))
}
