//! The rows of each catalog relation, made from what exists. A relation nobody fills has none.
//!
//! OIDs: tables and views have their own; chunks, indexes and triggers are derived from a table's or chunk's number, in
//! ranges that tables never reach.

mod attached;
mod cells;
mod cluster;
mod collations;
mod constraints;
mod continuous;
mod cron;
mod dependencies;
mod domains;
mod dump;
mod functions;
mod index_rows;
mod installed;
mod jobs;
mod model;
mod not_null;
mod objects;
mod partitions;
mod programs;
mod replication;
mod security;
mod sequences;
mod standard;
pub(crate) mod statements;
mod timescale;
mod timescaledb_catalog;
mod user_types;
mod views;
mod visible;

pub(super) use constraints::constraint_definition;
pub use constraints::constraint_oid;
pub(super) use continuous::tables_with_partials;
pub(super) use functions::{Parameter, parameters};
pub(super) use model::{Index, indexes, schema_names, schemas};
pub(crate) use replication::publications;
pub use sequences::sequence_rows;
pub(crate) use sequences::serial_sequence;
pub(crate) use timescale::{TIMESCALEDB_COMMENT, TIMESCALEDB_VERSION};
pub(super) use views::view_definition;
pub(super) use visible::Viewer;

use super::oids;
use super::schema::{self, Filler, PG_CATALOG, RelationDef, is_integer};
use super::system::SystemCatalog;
use super::value::{Interval, Row, Value};
use types::{PgType, parse_interval};

/// Makes the rows of a relation for one statement.
pub(super) type Maker = fn(&Filler, &dyn SystemCatalog) -> Vec<Row>;

/// Makes the rows that a relation has in every database with, or without, the extension `timescaledb`.
pub(super) type ConstantMaker = fn(&Filler, bool) -> Vec<Row>;

pub(super) fn maker(def: &RelationDef) -> Option<Maker> {
    let first = |makers: &[fn(&str) -> Option<Maker>]| makers.iter().find_map(|maker| maker(&def.name));
    match def.schema.as_str() {
        PG_CATALOG => first(&[
            objects::maker,
            cluster::maker,
            sequences::maker,
            dependencies::maker,
            views::maker,
            replication::maker,
            security::maker,
        ]),
        "information_schema" => first(&[standard::maker, sequences::maker, security::maker]),
        "_timescaledb_catalog" | "_timescaledb_config" | "_timescaledb_internal" => {
            timescaledb_catalog::maker(&def.name)
        }
        schema => timescale::maker(schema, &def.name),
    }
}

pub(super) fn constant_maker(def: &RelationDef) -> Option<ConstantMaker> {
    Some(match def.name.as_str() {
        _ if def.schema != PG_CATALOG => return None,
        "pg_class" => objects::system_classes,
        "pg_attribute" => objects::system_attributes,
        "pg_proc" => |fill, _| functions::built_in(fill),
        "pg_collation" => |fill, _| collations::rows(fill),
        "pg_am"
        | "pg_language"
        | "pg_opclass"
        | "pg_opfamily"
        | "pg_range"
        | "pg_tablespace"
        | "pg_timezone_abbrevs"
        | "pg_type" => |fill, _| recorded(fill.def),
        _ => return None,
    })
}

/// Rows as PostgreSQL 15 has them in every database.
fn recorded(def: &RelationDef) -> Vec<Row> {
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
