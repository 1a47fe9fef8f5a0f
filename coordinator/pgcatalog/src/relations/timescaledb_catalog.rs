//! The tables in which TimescaleDB 2.13 keeps its hypertables, dimensions and chunks. Scripts read them, as in
//! `SELECT drop_chunks(…) FROM _timescaledb_catalog.hypertable`.

use super::Maker;
use super::objects::int;
use super::timescale::hypertables_of;
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};

const FUNCTIONS: &str = "_timescaledb_functions";

pub(super) fn maker(name: &str) -> Option<Maker> {
    Some(match name {
        "hypertable" => hypertables,
        "dimension" => dimensions,
        "chunk" => chunks,
        _ => return None,
    })
}

fn hypertables(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = hypertables_of(catalog).into_iter().map(|(table, hypertable)| {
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
        ])
    });
    rows.collect()
}

/// Numbered through all hypertables; the numbers are their order and nothing that lasts.
fn dimensions(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for (table, hypertable) in hypertables_of(catalog) {
        for dimension in hypertable.declared() {
            let Some(column) = table.column_by_id(dimension.column) else {
                continue;
            };
            let mut row = fill.row([
                ("id", int(rows.len() as i64 + 1)),
                ("hypertable_id", int(hypertable.id)),
                ("column_name", Value::text(&column.name)),
                ("column_type", int(column.ty.oid())),
            ]);
            match dimension.partitioning {
                definitions::Partitioning::Range(width) => {
                    fill.set(&mut row, "aligned", Value::Bool(true));
                    fill.set(&mut row, "interval_length", int(width));
                }
                definitions::Partitioning::Hash(count) => {
                    fill.set(&mut row, "num_slices", int(i64::from(count)));
                    fill.set(&mut row, "partitioning_func_schema", Value::text(FUNCTIONS));
                    fill.set(&mut row, "partitioning_func", Value::text("get_partition_hash"));
                }
            }
            rows.push(row);
        }
    }
    rows
}

fn chunks(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for (table, hypertable) in hypertables_of(catalog) {
        rows.extend(catalog.chunks(table.id).into_iter().map(|chunk| {
            fill.row([
                ("id", int(chunk.id.0)),
                ("hypertable_id", int(hypertable.id)),
                ("schema_name", Value::text(&hypertable.chunk_schema)),
                ("table_name", Value::text(chunk.name(&hypertable))),
                ("status", int(i64::from(chunk.compressed))),
                ("creation_time", Value::Timestamp(chunk.created_us)),
            ])
        }));
    }
    rows
}
