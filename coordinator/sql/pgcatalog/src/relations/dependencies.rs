//! What `pg_dump` asks for beside the definitions: which objects come with an extension, and the labels in which a dump keeps
//! what makes a table a hypertable.

use super::cells::{default_oid, int, relation_oid, rule_oid};
use super::constraints::{constraint_oid, key_over};
use super::model::{TIMESCALEDB_SCHEMAS, What, chunk_schemas, classes, indexes};
use super::timescale::hypertables_of;
use super::{Maker, functions, oids, sequences};
use crate::extensions::POSTGIS_OBJECTS;
use crate::schema::{self, Filler};
use crate::selection::Selection;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use crate::{AggregateLabel, HypertableLabel};
use definitions::Constraint;
use proto::TableId;

pub(super) fn maker(name: &str) -> Option<Maker> {
    Some(match name {
        "pg_depend" => |fill, catalog| {
            let kinds: [Maker; 11] = [
                super::publications::dependencies,
                super::partitions::dependencies,
                sequences::dependencies,
                of_defaults,
                of_parts,
                of_views,
                of_policies,
                of_routines,
                of_types,
                members,
                super::dump::dependencies,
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

/// `(class, object)` needs the functions, aggregates and operators among `named`.
fn calls(fill: &Filler, catalog: &dyn SystemCatalog, object: (&str, Value), named: &tree::Dependencies) -> Vec<Row> {
    let rows = named.routines.iter().map(|oid| {
        let found = crate::lookups::by_oid(catalog, *oid).all_routines(catalog);
        let class = found.iter().find(|own| own.oid == *oid).map_or("pg_proc", |own| own.class());
        let mut row = needs(fill, object.clone(), TableId(*oid), "n");
        fill.set(&mut row, "refclassid", relation_oid(class));
        row
    });
    rows.collect()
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

/// A function needs its domains, the tables whose rows it takes or returns, and what its stored body uses. A default or a check needs
/// the functions that it calls.
fn of_routines(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for own in fill.selection.all_routines(catalog) {
        let uses = own.uses();
        rows.extend(calls(fill, catalog, (own.class(), int(own.oid)), &uses));
        let relations = own.row_types().chain(uses.relations.keys().copied());
        rows.extend(relations.map(|relation| needs(fill, (own.class(), int(own.oid)), relation, "n")));
        rows.extend(own.domains().flatten().map(|domain| {
            let mut row = needs(fill, (own.class(), int(own.oid)), TableId(domain.oid), "n");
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
            rows.extend(calls(fill, catalog, object, expression.dependencies()));
        }
    }
    rows
}

/// Whatever is declared with a type needs it, or for a row type its relation. A domain also needs what its expressions name.
fn of_types(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    let mut add = |class: &str, oid: u32, used: &tree::Dependencies| {
        let types = used.types.iter().filter(|other| **other != oid && !used.named.contains(&TableId(**other)));
        let others =
            types.map(|other| ("pg_type", *other)).chain(used.routines.iter().map(|other| ("pg_proc", *other)));
        for (other_class, other) in others.chain(used.named.iter().map(|other| ("pg_class", other.0))) {
            let mut row = needs(fill, (class, int(oid)), TableId(other), "n");
            fill.set(&mut row, "refclassid", relation_oid(other_class));
            rows.push(row);
        }
    };
    for def in fill.selection.user_types(catalog) {
        add("pg_type", def.ty.oid, &def.uses());
    }
    for def in fill.selection.domains(catalog) {
        add("pg_type", def.oid, &def.uses());
        def.default.iter().for_each(|default| add("pg_type", def.oid, default.dependencies()));
        def.checks.iter().for_each(|check| add("pg_constraint", check.oid, check.condition.dependencies()));
    }
    for table in fill.selection.tables(catalog) {
        add(
            "pg_class",
            table.id.0,
            &tree::Dependencies::of_types(table.columns.iter().map(|column| (&column.ty, column.domain.get()))),
        );
    }
    for def in fill.selection.routines(catalog) {
        let types = def.arguments.iter().map(|own| &own.ty).chain(def.columns.iter().map(|(_, ty)| ty));
        let mut used = tree::Dependencies::of_types(types.map(|ty| (ty, None)));
        if let Some(body) = &def.stored {
            used.types.extend(&body.dependencies().types);
            used.named.extend(&body.dependencies().named);
        }
        add("pg_proc", def.oid, &used);
    }
    rows
}

/// Indexes, keys, foreign keys and triggers need their table. From these rows, a parallel restore learns to add them after the
/// table's rows, in which order, and which of them lock the same tables.
fn of_parts(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in fill.selection.tables(catalog) {
        for index in indexes(&table) {
            let own = ("pg_class", int(index.oid));
            rows.push(match table.constraints().find(|constraint| constraint.oid() == index.oid) {
                Some(constraint) => needs_constraint(fill, own, constraint),
                None => needs(fill, own, table.id, "a"),
            });
        }
        for constraint in
            table.constraints().filter(|own| !matches!(own, Constraint::Check(check) if !check.is_unvalidated))
        {
            let own = || ("pg_constraint", int(constraint_oid(constraint)));
            rows.push(needs(fill, own(), table.id, "a"));
            if let Constraint::ForeignKey(key) = constraint {
                let index = catalog.table(key.references).and_then(|other| key_over(&other, &key.referenced));
                rows.extend(
                    index.map(TableId).into_iter().chain([key.references]).map(|id| needs(fill, own(), id, "n")),
                );
            }
        }
        rows.extend(table.triggers.iter().map(|own| needs(fill, ("pg_trigger", int(own.oid)), table.id, "a")));
        // `pg_dump` orders the refreshes only of materialized views that have a row of their own.
        let reads = table.query.iter().flat_map(|own| own.query.reads());
        rows.extend(reads.map(|read| needs(fill, ("pg_class", int(table.id.0)), read, "n")));
    }
    rows
}

fn needs_constraint(fill: &Filler, object: (&str, Value), constraint: Constraint<'_>) -> Row {
    let mut row = needs(fill, object, TableId(constraint_oid(constraint)), "i");
    fill.set(&mut row, "refclassid", relation_oid("pg_constraint"));
    row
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
    let views =
        fill.selection.views(catalog).into_iter().map(|view| (TableId(view.oid), view.reads, view.dependencies));
    let stored = fill.selection.tables(catalog).into_iter().filter_map(|table| {
        let query = table.query.as_ref()?;
        Some((table.id, query.query.reads().into_iter().collect(), query.query.dependencies().clone()))
    });
    let mut rows = Vec::new();
    for (view, reads, named) in views.chain(stored) {
        let rule = || ("pg_rewrite", rule_oid(view.0));
        rows.push(needs(fill, rule(), view, "i"));
        rows.extend(calls(fill, catalog, rule(), &named));
        rows.extend(reads.into_iter().map(|read| needs(fill, rule(), read, "n")));
    }
    rows
}

/// Everything that the extensions bring, and what the functions of `timescaledb` make. No dump of a database may make data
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
    let types = crate::extensions::created_types(catalog)
        .map(|(ty, extension, _)| member(extension, ("pg_type", int(ty.oid()))));
    let installed = crate::members::installed(&fill.selection, catalog).into_iter();
    let others = types.chain(installed.map(|own| member(own.extension_oid, (own.member.class(), int(own.member.oid)))));
    let others = others.chain(
        of_postgis(&fill.selection, catalog)
            .into_iter()
            .map(|(extension, class, oid)| member(extension, (class, int(oid)))),
    );
    if !catalog.timescaledb() {
        return made.map(|object| member(oids::PLPGSQL_EXTENSION, object)).chain(others).collect();
    }
    let own = schema::relations().iter().filter(|def| schema::comes_with_timescaledb(&def.schema)).map(|def| def.oid);
    let members = TIMESCALEDB_SCHEMAS.into_iter().map(|(oid, _)| ("pg_namespace", oid));
    let members = members.chain(own.map(|oid| ("pg_class", oid)));
    let members = members.map(|(of, oid)| (of, int(oid))).chain(made);
    let members = members.chain(functions::of_timescaledb(catalog).map(|oid| ("pg_proc", int(oid))));
    members.map(|object| member(oids::TIMESCALEDB_EXTENSION, object)).chain(others).collect()
}

/// The oid of the extension, with the catalog and the oid of each of its [`POSTGIS_OBJECTS`].
fn of_postgis(selection: &Selection, catalog: &dyn SystemCatalog) -> Vec<(u32, &'static str, u32)> {
    let Some((_, extension, home, _)) = catalog.other_extensions().into_iter().find(|(name, ..)| name == "postgis")
    else {
        return Vec::new();
    };
    let selection =
        if selection.oids().is_some_and(|oids| oids.contains(&extension)) { &Selection::ALL } else { selection };
    let is_member = |schema: &str, name: &str| schema == home && POSTGIS_OBJECTS.contains(&name);
    let relations = classes(selection, catalog).into_iter().filter(|own| is_member(&own.schema, &own.name));
    let routines = selection.routines(catalog).into_iter().filter(|own| is_member(&own.schema, &own.name));
    relations
        .map(|own| (extension, "pg_class", own.oid))
        .chain(routines.map(|own| (extension, "pg_proc", own.oid)))
        .collect()
}

fn labels(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let of_tables = hypertables_of(&fill.selection, catalog).into_iter().filter_map(|(table, hypertable)| {
        Some((table.id.0, "table", table.name.clone(), HypertableLabel::of(&table, &hypertable)?.to_string()))
    });
    let of_views = fill.selection.views(catalog).into_iter().filter_map(|view| {
        let (aggregate, partials) = view.continuous?;
        let stored = partials.hypertable.as_ref()?;
        let label = AggregateLabel {
            materialized_only: aggregate.materialized_only,
            compress: stored.compression.is_some(),
            interval: Some(stored.slicing.width()),
            has_values: false,
            reading: None,
            time_zone: aggregate.time_zone.clone(),
        };
        Some((view.oid, "view", view.name, serde_json::to_string(&label).ok()?))
    });
    let of_schemas =
        super::dump::schema_labels(catalog).into_iter().map(|(oid, name, label)| (oid, "schema", name, label));
    let rows = of_tables.chain(of_views).chain(of_schemas).map(|(oid, kind, name, label)| {
        fill.row([
            ("objoid", int(oid)),
            ("classoid", relation_oid(if kind == "schema" { "pg_namespace" } else { "pg_class" })),
            ("objtype", Value::text(kind)),
            ("objname", Value::text(name)),
            ("provider", Value::text(HypertableLabel::PROVIDER)),
            ("label", Value::text(label)),
        ])
    });
    rows.collect()
}
