//! `CREATE TABLE … WITH (tsdb.hypertable, …)`: what `create_hypertable`, the options of compression and a compression policy would
//! do to the table one after the other, in the same transaction.

use super::dimensions::column;
use super::hypertable;
use crate::arguments::Arguments;
use crate::host::Host;
use crate::scheduling::policies;
use catalog::CatalogChange;
use ddl::errors::undefined_column;
use ddl::{CompressionOptions, OptionKey, TimescaleOptions};
use definitions::{ColumnDef, TableDef};
use pgcatalog::Value;
use proto::Result;
use service::Notice;
use types::PgType;

const COLUMN_HINT: &str = "Use \"timescaledb.partition_column\" to name the partitioning column.";

/// For the table that the transaction has just created.
///
/// # Errors
/// As `create_hypertable`, and as the options of compression.
pub(crate) fn make(options: &TimescaleOptions, host: &mut Host<'_>, table: &TableDef) -> Result<()> {
    let time = time_column(options, host, table)?;
    let arguments = [
        ("relation", Value::Int(table.id.0.into())),
        ("time_column_name", Value::text(&time.name)),
        ("chunk_time_interval", options.slicing(&time.ty)?.map_or(Value::Null, |own| Value::Int(own.width()))),
        ("create_default_indexes", Value::Bool(options.flag(OptionKey::DefaultIndexes)?.unwrap_or(true))),
        ("associated_schema_name", Value::opt_text(options.text(OptionKey::AssociatedSchema)?)),
        ("associated_table_prefix", Value::opt_text(options.text(OptionKey::AssociatedPrefix)?)),
    ];
    hypertable::create(host, &Arguments::named("create_hypertable", &arguments))?;
    let (table, hypertable) = host.hypertable(Some(table.id.0))?;
    let compression = CompressionOptions::parse(&table, options)?.unwrap_or_default().resolve(&table)?;
    if let Some(notice) = CompressionOptions::sparse_index_notice(options) {
        host.notice(notice);
    }
    if compression.is_none() {
        return Ok(());
    }
    host.change(CatalogChange::SetCompression { table: table.id, compression })?;
    policies::add_default(host, &table, &hypertable)
}

/// The one that is named, or else the first of a timestamp type.
fn time_column<'t>(options: &TimescaleOptions, host: &mut Host<'_>, table: &'t TableDef) -> Result<&'t ColumnDef> {
    if let Some(name) = options.text(OptionKey::PartitionColumn)? {
        return column(table, name);
    }
    let is_timestamp = |column: &&ColumnDef| matches!(column.ty.unlimited(), PgType::Timestamp | PgType::Timestamptz);
    let Some(first) = table.columns.iter().find(is_timestamp) else {
        return Err(undefined_column("partition column could not be determined").hint(COLUMN_HINT));
    };
    host.notice(Notice::notice(format!("using column \"{}\" as partitioning column", first.name)).hint(COLUMN_HINT));
    Ok(first)
}
