//! Domains in `pg_type`, `pg_constraint` and `information_schema`.

use super::cells::{char, described, int, oid_and_modifier, type_schema, yes_or_no};
use super::model::{role_oid, schema_oid};
use super::visible::Viewer;
use crate::schema::{Filler, column_of};
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use catalog::DomainDef;
use std::sync::OnceLock;

/// Each with its array type. They are like their base types, which are built in or among `others`.
pub(super) fn types(fill: &Filler, catalog: &dyn SystemCatalog, others: &[Row]) -> Vec<Row> {
    static BUILT_IN: OnceLock<Vec<Row>> = OnceLock::new();
    let mut rows = Vec::new();
    for own in fill.selection.domains(catalog) {
        let like = |base: u32, values: Vec<(&'static str, Value)>| {
            let mut all = BUILT_IN.get_or_init(|| super::recorded(fill.def)).iter().chain(others);
            let mut row = all.find(|row| row[column_of("pg_type", "oid")] == int(base))?.clone();
            fill.set(&mut row, "typnamespace", Value::Int(schema_oid(catalog, &own.schema)));
            fill.set(&mut row, "typowner", Value::Int(role_oid(catalog, &own.owner)));
            if let Some(collation) = own.collation {
                fill.set(&mut row, "typcollation", int(collation.oid()));
            }
            values.into_iter().for_each(|(name, value)| fill.set(&mut row, name, value));
            Some(row)
        };
        let ((base, modifier), array_oid) = (oid_and_modifier(&own.ty, own.base), types::derived_array_oid(own.oid));
        let scalar = vec![
            ("oid", int(own.oid)),
            ("typname", Value::text(&own.name)),
            ("typtype", char('d')),
            ("typrelid", int(0)),
            ("typelem", int(0)),
            ("typarray", int(array_oid)),
            ("typnotnull", Value::Bool(!own.nullable)),
            ("typbasetype", int(base)),
            ("typtypmod", int(modifier)),
            ("typdefaultbin", default(catalog, &own)),
            ("typdefault", default(catalog, &own)),
        ];
        let array = vec![
            ("oid", int(array_oid)),
            ("typname", Value::text(format!("_{}", own.name))),
            ("typelem", int(own.oid)),
        ];
        rows.extend(like(own.ty.oid(), scalar).into_iter().chain(like(own.ty.array_oid(), array)));
    }
    rows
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
                ("convalidated", Value::Bool(!check.is_unvalidated)),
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
    let viewer = Viewer::of(catalog);
    let rows = fill.selection.domains(catalog).into_iter().filter(|own| viewer.may_use_type(own.oid)).map(|own| {
        fill.row(
            [
                ("domain_catalog", Value::text(catalog.current_database())),
                ("domain_schema", Value::text(&own.schema)),
                ("domain_name", Value::text(&own.name)),
                ("domain_default", default(catalog, &own)),
                ("udt_catalog", Value::text(catalog.current_database())),
                ("udt_schema", type_schema(catalog, &own.ty)),
                ("udt_name", Value::text(own.ty.internal_name())),
                ("dtd_identifier", Value::text("1")),
            ]
            .into_iter()
            .chain(described(&own.ty))
            .chain(super::collations::named(catalog, own.collation)),
        )
    });
    rows.collect()
}

/// `information_schema.domain_constraints`.
pub(super) fn standard_constraints(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for own in fill.selection.domains(catalog) {
        rows.extend(own.checks.iter().map(|check| {
            fill.row([
                ("constraint_catalog", Value::text(catalog.current_database())),
                ("constraint_schema", Value::text(&own.schema)),
                ("constraint_name", Value::text(&check.name)),
                ("domain_catalog", Value::text(catalog.current_database())),
                ("domain_schema", Value::text(&own.schema)),
                ("domain_name", Value::text(&own.name)),
                ("is_deferrable", yes_or_no(false)),
                ("initially_deferred", yes_or_no(false)),
            ])
        }));
    }
    rows
}
