//! What `pg_dump` asks for beside the definitions: which objects come with an extension, and the labels in which a dump keeps
//! what makes a table a hypertable.

use super::model::{What, chunk_schemas, classes};
use super::objects::{default_oid, int, relation_oid, rule_oid};
use super::timescale::hypertables_of;
use super::{functions, oids, sequences};
use crate::sql::pgcatalog::schema::{self, Filler};
use crate::sql::pgcatalog::system::SystemCatalog;
use crate::sql::pgcatalog::value::{Row, Value};
use crate::sql::timescale::{AggregateLabel, HypertableLabel};
use catalog::sequence_of;
use proto::TableId;

pub(super) fn rows(name: &str, fill: &Filler, catalog: &dyn SystemCatalog) -> Option<Vec<Row>> {
    Some(match name {
        "pg_depend" => {
            let mut rows = sequences::dependencies(fill, catalog);
            rows.extend(of_defaults(fill, catalog));
            rows.extend(of_views(fill, catalog));
            rows.extend(of_policies(fill, catalog));
            rows.extend(members(fill, catalog));
            rows
        }
        "pg_seclabels" => labels(fill, catalog),
        _ => return None,
    })
}

/// `(class, object)` needs the relation.
fn needs(fill: &Filler, (class, object): (&str, Value), relation: TableId, kind: &str) -> Row {
    fill.row([
        ("classid", relation_oid(class)),
        ("objid", object),
        ("refclassid", relation_oid("pg_class")),
        ("refobjid", int(relation.0)),
        ("deptype", Value::text(kind)),
    ])
}

/// Sequences come before the defaults that take numbers from them.
fn of_defaults(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in catalog.tables() {
        for (place, column) in table.columns.iter().enumerate() {
            if let Some(sequence) = column.default.as_deref().and_then(sequence_of) {
                let default = || ("pg_attrdef", default_oid(table.id.0, place as i64 + 1));
                rows.push(needs(fill, default(), sequence, "n"));
                rows.push(needs(fill, default(), table.id, "a"));
            }
        }
    }
    rows
}

fn of_policies(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in catalog.tables() {
        for policy in &table.security.policies {
            rows.push(needs(fill, ("pg_policy", int(policy.oid)), table.id, "a"));
            rows.extend(policy.reads.iter().map(|read| needs(fill, ("pg_policy", int(policy.oid)), *read, "n")));
        }
    }
    rows
}

/// A view's query is a rule of it, and that needs what it reads.
fn of_views(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let views = catalog.views().into_iter().map(|view| (TableId(view.oid), view.reads));
    let stored = catalog.tables().into_iter().filter_map(|table| {
        let query = table.query.as_ref()?;
        Some((table.id, query.reads.keys().copied().collect()))
    });
    let mut rows = Vec::new();
    for (view, reads) in views.chain(stored) {
        let rule = || ("pg_rewrite", rule_oid(view.0));
        rows.push(needs(fill, rule(), view, "i"));
        rows.extend(reads.into_iter().map(|read| needs(fill, rule(), read, "n")));
    }
    rows
}

/// Everything that `CREATE EXTENSION timescaledb` brings, and what is made by its functions. No dump of a database may make data
/// nodes or chunks, so without that extension they are shown as members of `plpgsql`.
fn members(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let servers = catalog.data_nodes().into_iter().map(|server| ("pg_foreign_server", int(server.oid)));
    let servers = servers.chain([("pg_foreign_data_wrapper", int(oids::TIMESCALEDB_FDW))]);
    let chunks = classes(catalog).into_iter().filter(|class| matches!(class.what, What::Chunk(..)));
    let homes = chunk_schemas(catalog).into_values().map(|oid| ("pg_namespace", int(oid)));
    let made = servers.chain(chunks.map(|chunk| ("pg_class", int(chunk.oid)))).chain(homes);
    let member = |extension: u32, (class, oid): (&str, Value)| {
        fill.row([
            ("classid", relation_oid(class)),
            ("objid", oid),
            ("refclassid", relation_oid("pg_extension")),
            ("refobjid", int(extension)),
            ("deptype", Value::text("e")),
        ])
    };
    if !catalog.timescaledb() {
        return made.map(|object| member(oids::PLPGSQL_EXTENSION, object)).collect();
    }
    let schemas = [
        oids::TIMESCALEDB_INFORMATION,
        oids::TIMESCALEDB_EXPERIMENTAL,
        oids::TIMESCALEDB_INTERNAL,
        oids::TIMESCALEDB_FUNCTIONS,
        oids::TIMESCALEDB_CATALOG,
        oids::SERIATIM_INFORMATION,
    ];
    let own = schema::relations().iter().filter(|def| schema::comes_with_timescaledb(&def.schema)).map(|def| def.oid);
    let members = schemas.into_iter().map(|oid| ("pg_namespace", oid));
    let members = members.chain(own.map(|oid| ("pg_class", oid)));
    let members = members.map(|(of, oid)| (of, int(oid))).chain(made);
    let members = members.chain(functions::outside_pg_catalog(catalog).into_iter().map(|oid| ("pg_proc", oid)));
    members.map(|object| member(oids::TIMESCALEDB_EXTENSION, object)).collect()
}

fn labels(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let of_tables = hypertables_of(catalog).into_iter().filter_map(|(table, hypertable)| {
        Some((table.id.0, "table", table.name.clone(), HypertableLabel::of(&table, &hypertable)?.to_string()))
    });
    let of_views = catalog.views().into_iter().filter_map(|view| {
        let (aggregate, _) = view.continuous?;
        let label =
            AggregateLabel { materialized_only: aggregate.materialized_only, reading: aggregate.reading.clone() };
        Some((view.oid, "view", view.name, serde_json::to_string(&label).ok()?))
    });
    let rows = of_tables.chain(of_views).map(|(oid, kind, name, label)| {
        fill.row([
            ("objoid", int(oid)),
            ("classoid", relation_oid("pg_class")),
            ("objtype", Value::text(kind)),
            ("objname", Value::text(name)),
            ("provider", Value::text(HypertableLabel::PROVIDER)),
            ("label", Value::text(label)),
        ])
    });
    rows.collect()
}
