//! `CREATE TABLE … WITH (tsdb.hypertable, …)`: what `create_hypertable`, the options of compression and a compression policy would
//! do to the table one after the other, in the same transaction.

use super::arguments::Arguments;
use super::compression::CompressionOptions;
use super::dimensions::column;
use super::host::Host;
use super::options::{OptionKey, TimescaleOptions};
use super::policies;
use catalog::CatalogChange;
use definitions::{ColumnDef, TableDef};
use pgcatalog::Value;
use proto::{Error, Result, SqlState};
use service::Notice;
use syntax::ast::DefElem;
use types::PgType;

const ALLOWED: &[OptionKey] = &[
    OptionKey::Hypertable,
    OptionKey::PartitionColumn,
    OptionKey::ChunkInterval,
    OptionKey::DefaultIndexes,
    OptionKey::AssociatedSchema,
    OptionKey::AssociatedPrefix,
    OptionKey::Columnstore,
    OptionKey::SegmentBy,
    OptionKey::OrderBy,
    OptionKey::SparseIndex,
];

const COLUMN_HINT: &str = "Use \"timescaledb.partition_column\" to name the partitioning column.";

/// The options of a new table that is to be a hypertable.
pub(crate) struct NewHypertable(TimescaleOptions);

impl NewHypertable {
    /// `None` for a plain table. PostgreSQL's storage parameters are accepted without effect.
    ///
    /// # Errors
    /// `22023` for an unknown namespace, option or value; `42703` for TimescaleDB's options without `hypertable`.
    pub(crate) fn parse(options: &[DefElem]) -> Result<Option<NewHypertable>> {
        let (own, others): (Vec<&DefElem>, Vec<&DefElem>) =
            options.iter().partition(|option| TimescaleOptions::is_one(option));
        let mut namespaces = others.iter().filter_map(|option| option.name.split_once('.'));
        if let Some((namespace, _)) = namespaces.find(|(namespace, _)| *namespace != "toast") {
            let message = format!("unrecognized parameter namespace \"{namespace}\"");
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        if own.is_empty() {
            return Ok(None);
        }
        let options = TimescaleOptions::parse(own, ALLOWED)?;
        options.flag(OptionKey::DefaultIndexes)?;
        if options.flag(OptionKey::Hypertable)? != Some(true) {
            return Err(Error::new(SqlState::UNDEFINED_COLUMN, "timescaledb options requires hypertable option")
                .hint("Add \"timescaledb.hypertable\" to create a hypertable."));
        }
        Ok(Some(NewHypertable(options)))
    }

    /// For the table that the transaction has just created.
    ///
    /// # Errors
    /// As `create_hypertable`, and as the options of compression.
    pub(crate) fn make(&self, host: &mut Host<'_>, table: &TableDef) -> Result<()> {
        let (options, time) = (&self.0, self.time_column(host, table)?);
        let arguments = [
            ("relation", Value::Int(table.id.0.into())),
            ("time_column_name", Value::text(&time.name)),
            ("chunk_time_interval", options.slicing(&time.ty)?.map_or(Value::Null, |own| Value::Int(own.width()))),
            ("create_default_indexes", Value::Bool(options.flag(OptionKey::DefaultIndexes)?.unwrap_or(true))),
            ("associated_schema_name", Value::opt_text(options.text(OptionKey::AssociatedSchema)?)),
            ("associated_table_prefix", Value::opt_text(options.text(OptionKey::AssociatedPrefix)?)),
        ];
        host.dispatch(&Arguments::named("create_hypertable", &arguments))?;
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
    fn time_column<'t>(&self, host: &mut Host<'_>, table: &'t TableDef) -> Result<&'t ColumnDef> {
        if let Some(name) = self.0.text(OptionKey::PartitionColumn)? {
            return column(table, name);
        }
        let is_timestamp =
            |column: &&ColumnDef| matches!(column.ty.unlimited(), PgType::Timestamp | PgType::Timestamptz);
        let Some(first) = table.columns.iter().find(is_timestamp) else {
            return Err(
                Error::new(SqlState::UNDEFINED_COLUMN, "partition column could not be determined").hint(COLUMN_HINT)
            );
        };
        host.notice(
            Notice::notice(format!("using column \"{}\" as partitioning column", first.name)).hint(COLUMN_HINT),
        );
        Ok(first)
    }
}
