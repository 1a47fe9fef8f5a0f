//! The names that TimescaleDB has given to compression and its kin since 2.13, and chunk skipping.
//!
//! An alias has the parameters of the function that serves it, in the same order, under names of its own.

use super::compress::{CHUNK_STATS, HYPERTABLE_STATS};
use super::dimensions::column;
use super::host::Host;
use super::signature::{Bound, Function, Param, may, need, rows, scalar};
use crate::sql::pgcatalog::{Row, Value};
use engine::{ColumnDef, Hypertable, PgType};
use proto::{Error, Result, SqlState};
use service::Notice;

const SKIPPING: &[Param] =
    &[need("hypertable", "regclass"), need("column_name", "name"), may("if_not_exists", "boolean", "false")];

pub(super) const FUNCTIONS: &[Function] = &[
    scalar(
        "add_columnstore_policy",
        &[
            need("hypertable", "regclass"),
            may("after", "\"any\"", "NULL::unknown"),
            may("if_not_exists", "boolean", "false"),
            may("schedule_interval", "interval", "NULL::interval"),
            may("initial_start", "timestamp with time zone", "NULL::timestamp with time zone"),
            may("timezone", "text", "NULL::text"),
            may("created_before", "interval", "NULL::interval"),
        ],
        &[("add_columnstore_policy", PgType::Void)],
    ),
    scalar(
        "remove_columnstore_policy",
        &[need("hypertable", "regclass"), may("if_exists", "boolean", "false")],
        &[("remove_columnstore_policy", PgType::Void)],
    ),
    scalar(
        "convert_to_columnstore",
        &[
            need("chunk", "regclass"),
            may("if_not_columnstore", "boolean", "true"),
            may("recompress", "boolean", "false"),
        ],
        &[("convert_to_columnstore", PgType::Void)],
    ),
    scalar(
        "convert_to_rowstore",
        &[need("chunk", "regclass"), may("if_columnstore", "boolean", "true")],
        &[("convert_to_rowstore", PgType::Void)],
    ),
    rows("hypertable_columnstore_stats", &[need("hypertable", "regclass")], HYPERTABLE_STATS),
    rows("chunk_columnstore_stats", &[need("hypertable", "regclass")], CHUNK_STATS),
    scalar(
        "hypertable_approximate_size",
        &[need("hypertable", "regclass")],
        &[("hypertable_approximate_size", PgType::Int8)],
    ),
    scalar(
        "set_partitioning_interval",
        &[
            need("hypertable", "regclass"),
            need("partition_interval", "anyelement"),
            may("dimension_name", "name", "NULL::name"),
        ],
        &[("set_partitioning_interval", PgType::Void)],
    ),
    rows("enable_chunk_skipping", SKIPPING, &[("column_stats_id", PgType::Int4), ("enabled", PgType::Bool)]),
    rows(
        "disable_chunk_skipping",
        SKIPPING,
        &[("hypertable_id", PgType::Int4), ("column_name", PgType::Name), ("disabled", PgType::Bool)],
    ),
];

/// Each alias, and the function that serves it.
const ALIASES: &[(&str, &str)] = &[
    ("add_columnstore_policy", "add_compression_policy"),
    ("remove_columnstore_policy", "remove_compression_policy"),
    ("convert_to_columnstore", "compress_chunk"),
    ("convert_to_rowstore", "decompress_chunk"),
    ("hypertable_columnstore_stats", "hypertable_compression_stats"),
    ("chunk_columnstore_stats", "chunk_compression_stats"),
    ("hypertable_approximate_size", "hypertable_size"),
    ("set_partitioning_interval", "set_chunk_time_interval"),
];

/// The name of the function that serves a call of `name`.
pub(super) fn served_by(name: &str) -> &str {
    ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, function)| *function)
}

/// Segments keep the range of every column, and scans skip by it, so there is nothing to switch on.
pub fn enable_skipping(host: &mut Host<'_>, args: &Bound<'_>) -> Result<Vec<Row>> {
    let (_, column) = skipping_column(host, args)?;
    Ok(vec![vec![Value::Int(i64::from(column.id.0)), Value::Bool(true)]])
}

pub fn disable_skipping(host: &mut Host<'_>, args: &Bound<'_>) -> Result<Vec<Row>> {
    let (hypertable, column) = skipping_column(host, args)?;
    host.notice(Notice::notice(format!("statistics of column \"{}\" are always kept, skipping", column.name)));
    Ok(vec![vec![Value::Int(i64::from(hypertable.id)), Value::text(&column.name), Value::Bool(false)]])
}

fn skipping_column(host: &mut Host<'_>, args: &Bound<'_>) -> Result<(Hypertable, ColumnDef)> {
    let (table, hypertable) = host.hypertable(args.text("hypertable"))?;
    host.check_owner(&table)?;
    let no_name = || Error::new(SqlState::INVALID_PARAMETER_VALUE, "column name cannot be NULL");
    Ok((hypertable, column(&table, args.text("column_name").ok_or_else(no_name)?)?.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::timescale::signature::find;

    #[test]
    fn an_alias_takes_the_arguments_of_its_function() {
        let params =
            |name: &str| find(name).unwrap().params.iter().map(|param| (param.ty, param.default)).collect::<Vec<_>>();
        for &(alias, function) in ALIASES {
            assert_eq!(params(alias), params(function), "{alias}");
        }
    }
}
