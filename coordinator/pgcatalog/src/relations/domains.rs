//! Domains in `pg_type`, `pg_constraint` and `information_schema`.

use super::cells::{char, data_type, int, type_schema};
use super::model::{role_oid, schema_oid};
use crate::schema::{Filler, column_of};
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use catalog::DomainDef;
use std::sync::OnceLock;

/// As the types they are made of, which are built in or among `enums`.
pub(super) fn types(fill: &Filler, catalog: &dyn SystemCatalog, enums: &[Row]) -> Vec<Row> {
    static BUILT_IN: OnceLock<Vec<Row>> = OnceLock::new();
    let rows = fill.selection.domains(catalog).into_iter().filter_map(|own| {
        let built_in = BUILT_IN.get_or_init(|| super::recorded(fill.def));
        let base = int(own.ty.oid());
        let mut row = built_in.iter().chain(enums).find(|row| row[column_of("pg_type", "oid")] == base)?.clone();
        for (name, value) in [
            ("oid", int(own.oid)),
            ("typname", Value::text(&own.name)),
            ("typnamespace", Value::Int(schema_oid(catalog, &own.schema))),
            ("typowner", Value::Int(role_oid(catalog, &own.owner))),
            ("typtype", char('d')),
            ("typarray", int(0)),
            ("typnotnull", Value::Bool(!own.nullable)),
            ("typbasetype", base),
            ("typtypmod", int(own.ty.typmod())),
            ("typdefaultbin", default(catalog, &own)),
            ("typdefault", default(catalog, &own)),
        ] {
            fill.set(&mut row, name, value);
        }
        Some(row)
    });
    rows.collect()
}

fn default(catalog: &dyn SystemCatalog, domain: &DomainDef) -> Value {
    Value::opt_text(domain.default.as_ref().map(|default| catalog.expression_text(default, None, false)))
}

pub(super) fn constraints(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for own in fill.selection.domains(catalog) {
        rows.extend(own.checks.iter().map(|check| {
            fill.row([
                ("oid", int(check.oid)),
                ("conname", Value::text(&check.name)),
                ("connamespace", Value::Int(schema_oid(catalog, &own.schema))),
                ("contype", char('c')),
                ("convalidated", Value::Bool(true)),
                ("contypid", int(own.oid)),
                ("conislocal", Value::Bool(true)),
                ("conbin", Value::text(catalog.expression_text(&check.condition, None, false))),
            ])
        }));
    }
    rows
}

/// `information_schema.domains`.
pub(super) fn standard(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = fill.selection.domains(catalog).into_iter().map(|own| {
        fill.row([
            ("domain_catalog", Value::text(catalog.current_database())),
            ("domain_schema", Value::text(&own.schema)),
            ("domain_name", Value::text(&own.name)),
            ("data_type", Value::text(data_type(&own.ty))),
            ("domain_default", default(catalog, &own)),
            ("udt_catalog", Value::text(catalog.current_database())),
            ("udt_schema", type_schema(catalog, &own.ty)),
            ("udt_name", Value::text(own.ty.internal_name())),
        ])
    });
    rows.collect()
}
