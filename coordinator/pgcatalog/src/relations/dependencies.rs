//! What `pg_dump` asks for beside the definitions: which objects come with an extension, and the labels in which a dump keeps
//! what makes a table a hypertable.

use super::cells::{default_oid, int, relation_oid, rule_oid};
use super::model::{TIMESCALEDB_SCHEMAS, What, chunk_schemas, classes};
use super::timescale::hypertables_of;
use super::{Maker, functions, oids, sequences};
use crate::schema::{self, Filler};
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use crate::{AggregateLabel, HypertableLabel};
use proto::TableId;

pub(super) fn maker(name: &str) -> Option<Maker> {
    Some(match name {
        "pg_depend" => |fill, catalog| {
            let kinds: [Maker; 8] = [
                super::partitions::dependencies,
                sequences::dependencies,
                of_defaults,
                of_views,
                of_policies,
                of_routines,
                of_domains,
                members,
            ];
            kinds.iter().flat_map(|rows| rows(fill, catalog)).collect()
        },
        "pg_seclabels" => labels,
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
    for table in fill.selection.tables(catalog) {
        for (place, column) in table.columns.iter().enumerate() {
            for sequence in column.default.iter().flat_map(|default| default.dependencies().named.iter().copied()) {
                let default = || ("pg_attrdef", default_oid(table.id.0, place as i64 + 1));
                rows.push(needs(fill, default(), sequence, "n"));
                rows.push(needs(fill, default(), table.id, "a"));
            }
        }
    }
    rows
}

/// A function needs its domains and the tables whose rows it takes or returns, and a default or a check needs the functions that it calls.
fn of_routines(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for own in fill.selection.routines(catalog) {
        let relations = own.arguments.iter().filter_map(|argument| argument.row_of).chain(own.row_of);
        rows.extend(relations.map(|relation| needs(fill, ("pg_proc", int(own.oid)), relation, "n")));
        rows.extend(own.domains().flatten().map(|domain| {
            let mut row = needs(fill, ("pg_proc", int(own.oid)), TableId(domain.oid), "n");
            fill.set(&mut row, "refclassid", relation_oid("pg_type"));
            row
        }));
    }
    for table in fill.selection.tables(catalog) {
        let defaults = (1..).zip(&table.columns).filter_map(|(number, column)| {
            Some((("pg_attrdef", default_oid(table.id.0, number)), column.expression()?))
        });
        let checks = table.checks.iter().map(|check| (("pg_constraint", int(check.oid)), &check.condition));
        for (object, expression) in defaults.chain(checks) {
            rows.extend(expression.dependencies().routines.iter().map(|routine| {
                let mut row = needs(fill, object.clone(), TableId(*routine), "n");
                fill.set(&mut row, "refclassid", relation_oid("pg_proc"));
                row
            }));
        }
    }
    rows
}

/// A domain needs the enum or range type that it is based on.
fn of_domains(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for domain in fill.selection.domains(catalog) {
        let mut named = tree::Dependencies::default();
        named.note_type(&domain.ty);
        for base in &named.types {
            let mut row = needs(fill, ("pg_type", int(domain.oid)), TableId(*base), "n");
            fill.set(&mut row, "refclassid", relation_oid("pg_type"));
            rows.push(row);
        }
    }
    rows
}

fn of_policies(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in fill.selection.tables(catalog) {
        for policy in &table.security.policies {
            rows.push(needs(fill, ("pg_policy", int(policy.oid)), table.id, "a"));
            rows.extend(policy.reads().iter().map(|read| needs(fill, ("pg_policy", int(policy.oid)), *read, "n")));
        }
    }
    rows
}

/// A view's query is a rule of it, and that needs what it reads.
fn of_views(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let views = fill.selection.views(catalog).into_iter().map(|view| (TableId(view.oid), view.reads));
    let stored = fill.selection.tables(catalog).into_iter().filter_map(|table| {
        let query = table.query.as_ref()?;
        Some((table.id, query.query.reads().into_iter().collect()))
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
    let chunks = classes(&fill.selection, catalog).into_iter().filter(|class| matches!(class.what, What::Chunk(..)));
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
    let own = schema::relations().iter().filter(|def| schema::comes_with_timescaledb(&def.schema)).map(|def| def.oid);
    let members = TIMESCALEDB_SCHEMAS.into_iter().map(|(oid, _)| ("pg_namespace", oid));
    let members = members.chain(own.map(|oid| ("pg_class", oid)));
    let members = members.map(|(of, oid)| (of, int(oid))).chain(made);
    let members = members.chain(functions::of_timescaledb(catalog).map(|oid| ("pg_proc", int(oid))));
    members.map(|object| member(oids::TIMESCALEDB_EXTENSION, object)).collect()
}

fn labels(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let of_tables = hypertables_of(&fill.selection, catalog).into_iter().filter_map(|(table, hypertable)| {
        Some((table.id.0, "table", table.name.clone(), HypertableLabel::of(&table, &hypertable)?.to_string()))
    });
    let of_views = fill.selection.views(catalog).into_iter().filter_map(|view| {
        let (aggregate, _) = view.continuous?;
        let label = AggregateLabel { materialized_only: aggregate.materialized_only, reading: None };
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
