//! The rows of each catalog relation, made from what exists. A relation nobody fills has none.
//!
//! OIDs: tables and views have their own; chunks, indexes and triggers are derived from a table's or chunk's number, in
//! ranges that tables never reach.

mod attached;
mod cluster;
mod constraints;
mod continuous;
mod dependencies;
mod domains;
mod enums;
mod functions;
mod index_rows;
mod jobs;
mod model;
mod objects;
pub(crate) mod oids;
mod programs;
mod security;
mod sequences;
mod standard;
mod timescale;
mod timescaledb_catalog;
mod views;

pub(super) use continuous::tables_with_partials;
pub(crate) use functions::{exists as is_function, is_of_single_rows};
pub(super) use model::{Index, indexes};
pub(crate) use oids::constraint as constraint_of_key;
pub(crate) use sequences::{sequence_rows, serial_sequence};
pub(crate) use timescale::{TIMESCALEDB_COMMENT, TIMESCALEDB_VERSION};

use super::schema::{self, Filler, RelationDef, is_integer};
use super::system::SystemCatalog;
use super::value::{Interval, Row, Value};
use engine::PgType;
use std::sync::Arc;
use types::parse_interval;

pub(crate) fn rows(def: &Arc<RelationDef>, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let fill = Filler::new(def.clone());
    match (def.schema.as_str(), def.name.as_str()) {
        ("pg_catalog", "pg_proc") => functions::procedures(&fill, catalog),
        ("pg_catalog", name) => objects::rows(name, &fill, catalog)
            .or_else(|| cluster::rows(name, &fill, catalog))
            .or_else(|| sequences::rows(name, &fill, catalog))
            .or_else(|| dependencies::rows(name, &fill, catalog))
            .or_else(|| views::rows(name, &fill, catalog))
            .or_else(|| security::rows(name, &fill, catalog))
            .unwrap_or_else(|| recorded(def)),
        ("information_schema", name) => {
            let rows = standard::rows(name, &fill, catalog).or_else(|| sequences::rows(name, &fill, catalog));
            rows.or_else(|| security::rows(name, &fill, catalog)).unwrap_or_default()
        }
        ("_timescaledb_catalog", name) => timescaledb_catalog::rows(name, &fill, catalog).unwrap_or_default(),
        ("timescaledb_information", "continuous_aggregates") => continuous::aggregates(&fill, catalog),
        ("timescaledb_information", "job_errors") => jobs::runs(&fill, catalog, false),
        ("timescaledb_information", "job_history") => jobs::runs(&fill, catalog, true),
        (schema, name) => timescale::rows(schema, name, &fill, catalog).unwrap_or_default(),
    }
}

/// Rows as PostgreSQL 15 has them in every database.
pub(crate) fn recorded(def: &RelationDef) -> Vec<Row> {
    let names: Vec<(&str, i64)> = match def.name.as_str() {
        // Functions are named by their OIDs inside.
        "pg_type" | "pg_am" | "pg_language" | "pg_range" => function_oids(),
        _ => Vec::new(),
    };
    let rows = schema::static_rows(&def.name).map(|texts| {
        let values = def.columns.iter().zip(&texts).map(|(column, text)| recorded_value(text, &column.ty, &names));
        let mut row: Row = values.collect();
        row.resize(def.columns.len(), Value::Null);
        row
    });
    rows.collect()
}

fn function_oids() -> Vec<(&'static str, i64)> {
    let rows = schema::static_rows("pg_proc").filter_map(|row| Some((row[1], row[0].parse().ok()?)));
    rows.collect()
}

fn recorded_value(text: &str, ty: &PgType, functions: &[(&str, i64)]) -> Value {
    match ty {
        _ if text == "\\N" => Value::Null,
        PgType::Bool => Value::Bool(text == "t"),
        PgType::Regproc => {
            let found = functions.iter().find(|(name, _)| *name == text);
            Value::Int(found.map_or(0, |(_, oid)| *oid))
        }
        ty if is_integer(ty) => text.parse().map_or(Value::Null, Value::Int),
        PgType::Float4 | PgType::Float8 => text.parse().map_or(Value::Null, Value::Float),
        PgType::OidVector | PgType::Int2Vector => {
            Value::array(text.split_whitespace().filter_map(|part| part.parse().ok()).map(Value::Int))
        }
        PgType::Interval => parse_interval(text)
            .map_or(Value::Null, |(months, days, micros)| Value::Interval(Interval { months, days, micros }.into())),
        _ => Value::text(text),
    }
}
