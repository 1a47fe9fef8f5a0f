//! The tables in which TimescaleDB keeps its hypertables, dimensions and chunks. Scripts read them, as in
//! `SELECT drop_chunks(…) FROM _timescaledb_catalog.hypertable`. Those of jobs and aggregates are made beside their views.
//!
//! A table has the columns of all releases since 2.13, because programs choose them by the reported version.

use super::Maker;
use super::cells::int;
use super::continuous::{self, tables_with_partials};
use super::jobs;
use crate::oids;
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use definitions::{Hypertable, Ordering, TableDef};
use proto::ColumnId;
use std::sync::Arc;

const FUNCTIONS: &str = "_timescaledb_functions";

pub(super) fn maker(name: &str) -> Option<Maker> {
    Some(match name {
        "hypertable" => hypertables,
        "dimension" => dimensions,
        "dimension_slice" => slices,
        "chunk" => chunks,
        "chunk_constraint" => constraints,
        "compression_settings" => compression_settings,
        "continuous_agg" => continuous::definitions,
        "continuous_aggs_invalidation_threshold" => continuous::thresholds,
        "continuous_aggs_materialization_invalidation_log" => continuous::invalidations,
        "bgw_job" => jobs::definitions,
        "bgw_job_stat" => jobs::counters,
        _ => return None,
    })
}

/// The users' hypertables, and those of partials.
fn all_hypertables(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<(Arc<TableDef>, Hypertable)> {
    let tables = tables_with_partials(&fill.selection, catalog).into_iter();
    let mut all = tables.filter_map(|table| table.hypertable.clone().map(|own| (table, own))).collect::<Vec<_>>();
    all.sort_by_key(|(_, own)| own.id);
    all
}

fn hypertables(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = all_hypertables(fill, catalog).into_iter().map(|(table, hypertable)| {
        let copies = hypertable.distributed.then(|| int(hypertable.replication_factor));
        fill.row([
            ("id", int(hypertable.id)),
            ("schema_name", Value::text(&table.schema)),
            ("table_name", Value::text(&table.name)),
            ("associated_schema_name", Value::text(&hypertable.chunk_schema)),
            ("associated_table_prefix", Value::text(&hypertable.chunk_prefix)),
            ("num_dimensions", int(hypertable.declared().count() as i64)),
            ("chunk_sizing_func_schema", Value::text(FUNCTIONS)),
            ("chunk_sizing_func_name", Value::text("calculate_chunk_interval")),
            ("compression_state", int(i64::from(hypertable.compression.is_some()))),
            ("replication_factor", copies.unwrap_or(Value::Null)),
            ("status", int(hypertable.status())),
        ])
    });
    rows.collect()
}

fn dimensions(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for (table, hypertable) in all_hypertables(fill, catalog) {
        for (dimension, position) in hypertable.declared().zip(0..) {
            let Some(column) = table.column_by_id(dimension.column) else {
                continue;
            };
            let mut row = fill.row([
                ("id", int(oids::dimension(hypertable.id, position))),
                ("hypertable_id", int(hypertable.id)),
                ("column_name", Value::text(&column.name)),
                ("column_type", int(column.ty.oid())),
            ]);
            match dimension.partitioning {
                definitions::DimensionKind::Range(width) => {
                    fill.set(&mut row, "aligned", Value::Bool(true));
                    fill.set(&mut row, "interval_length", int(width));
                }
                definitions::DimensionKind::Hash(count) => {
                    fill.set(&mut row, "num_slices", int(i64::from(count)));
                    fill.set(&mut row, "partitioning_func_schema", Value::text(FUNCTIONS));
                    fill.set(&mut row, "partitioning_func", Value::text("get_partition_hash"));
                }
            }
            if let Some((schema, name)) =
                hypertable.integer_now.as_ref().filter(|_| column.id == hypertable.time_column)
            {
                fill.set(&mut row, "integer_now_func_schema", Value::text(schema));
                fill.set(&mut row, "integer_now_func", Value::text(name));
            }
            rows.push(row);
        }
    }
    rows
}

fn chunks(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for (table, hypertable) in all_hypertables(fill, catalog) {
        rows.extend(fill.selection.chunks(catalog, table.id).into_iter().map(|chunk| {
            fill.row([
                ("id", int(chunk.id.0)),
                ("hypertable_id", int(hypertable.id)),
                ("schema_name", Value::text(&hypertable.chunk_schema)),
                ("table_name", Value::text(chunk.name(&hypertable))),
                ("status", int(i64::from(chunk.compressed))),
                ("creation_time", Value::Timestamp(chunk.created_us)),
                ("relid", int(oids::chunk(chunk.id))),
            ])
        }));
    }
    rows
}

/// The range of time of each chunk, under the chunk's number. Hash slots are no ranges, so a space dimension has no slices.
fn slices(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for (table, hypertable) in all_hypertables(fill, catalog) {
        rows.extend(fill.selection.chunks(catalog, table.id).into_iter().map(|chunk| {
            fill.row([
                ("id", int(chunk.id.0)),
                ("chunk_id", int(chunk.id.0)),
                ("dimension_id", int(oids::dimension(hypertable.id, 0))),
                ("range_start", int(chunk.time.start())),
                ("range_end", int(chunk.time.end())),
            ])
        }));
    }
    rows
}

fn constraints(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let chunks =
        all_hypertables(fill, catalog).into_iter().flat_map(|(table, _)| fill.selection.chunks(catalog, table.id));
    let rows = chunks.map(|chunk| {
        let name = Value::text(format!("constraint_{}", chunk.id));
        fill.row([("chunk_id", int(chunk.id.0)), ("dimension_slice_id", int(chunk.id.0)), ("constraint_name", name)])
    });
    rows.collect()
}

/// A row for each hypertable with compression, and for each of its compressed chunks. No second relation holds a chunk's compressed
/// rows, so `compress_relid` is NULL.
fn compression_settings(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let list = |values: Vec<Value>| if values.is_empty() { Value::Null } else { Value::array(values) };
    let mut rows = Vec::new();
    for (table, hypertable) in all_hypertables(fill, catalog) {
        let Some(compression) = &hypertable.compression else { continue };
        let name = |id: ColumnId| Value::opt_text(table.column_by_id(id).map(|column| &column.name));
        let of_order = |value: &dyn Fn(&Ordering) -> Value| list(compression.order_by.iter().map(value).collect());
        let settings = [
            ("segmentby", list(compression.segment_by.iter().copied().map(name).collect())),
            ("orderby", of_order(&|by| name(by.column))),
            ("orderby_desc", of_order(&|by| Value::Bool(by.descending))),
            ("orderby_nullsfirst", of_order(&|by| Value::Bool(by.nulls_first))),
        ];
        let chunks = fill.selection.chunks(catalog, table.id).into_iter().filter(|chunk| chunk.compressed);
        for oid in [table.id.0].into_iter().chain(chunks.map(|chunk| oids::chunk(chunk.id))) {
            rows.push(fill.row(settings.iter().cloned().chain([("relid", int(oid))])));
        }
    }
    rows
}
