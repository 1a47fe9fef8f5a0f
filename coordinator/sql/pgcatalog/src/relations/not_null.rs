//! The rows that PostgreSQL 18 has in `pg_constraint` for `NOT NULL`. Its `pg_dump` reads nothing else to learn of them.

use super::cells::{char, int};
use super::model::schema_oid;
use crate::oids;
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use definitions::TableDef;
use proto::TableId;

pub(super) fn rows(fill: &Filler, catalog: &dyn SystemCatalog, table: &TableDef) -> Vec<Row> {
    if catalog.setting("seriatim.postgres_version").as_deref() != Some("18") {
        return Vec::new();
    }
    let rows = table.not_null_constraints().into_iter().map(|(at, name)| {
        fill.row([
            ("oid", int(oids::default(table.id.0, at as u32 + 1))),
            ("conname", Value::text(name)),
            ("connamespace", Value::Int(schema_oid(catalog, &table.schema))),
            ("contype", char('n')),
            ("convalidated", Value::Bool(true)),
            ("conislocal", Value::Bool(true)),
            ("conrelid", int(table.id.0)),
            ("conkey", Value::array([int(at as u32 + 1)])),
        ])
    });
    rows.collect()
}

pub(super) fn definition(catalog: &dyn SystemCatalog, oid: u32) -> Option<String> {
    let table = oids::owners_of_default(oid).find_map(|owner| catalog.table(TableId(owner)))?;
    let (column, _) = table.columns.iter().zip(1..).find(|(_, number)| oids::default(table.id.0, *number) == oid)?;
    (!column.nullable).then(|| format!("NOT NULL {}", types::quote_ident(&column.name)))
}
