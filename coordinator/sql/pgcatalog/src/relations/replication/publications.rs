//! Publications, with their schemas and tables.

use crate::relations::cells::{int, relation_oid};
use crate::relations::model::role_oid;
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use catalog::{Publication, PublishedAction, Tag};
use definitions::{ColumnSource, Membership, TableDef};
use proto::Result;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Those of the session's database.
pub fn all(catalog: &dyn SystemCatalog) -> Vec<&Arc<Publication>> {
    let database = catalog.current_database();
    catalog.state().into_iter().flat_map(|state| state.publications_with(Tag::Database(&database))).collect()
}

pub(super) fn rows(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = all(catalog).into_iter().map(|own| {
        let mut row = fill.row([
            ("oid", int(own.oid)),
            ("pubname", Value::text(&own.name)),
            ("pubowner", Value::Int(role_oid(catalog, &own.owner))),
            ("puballtables", Value::Bool(own.all_tables)),
            ("pubgencols", Value::text("n")),
            ("pubviaroot", Value::Bool(own.via_root)),
        ]);
        for (name, action) in PublishedAction::ALL {
            fill.set(&mut row, &format!("pub{name}"), Value::Bool(own.actions.contains(&action)));
        }
        row
    });
    rows.collect()
}

pub(super) fn schemas(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for publication in all(catalog) {
        for (schema, oid) in &publication.schemas {
            rows.push(fill.row([("oid", int(*oid)), ("pnpubid", int(publication.oid)), ("pnnspid", int(*schema))]));
        }
    }
    rows
}

pub(super) fn members(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in fill.selection.tables(catalog) {
        for own in &table.publishing.memberships {
            rows.push(fill.row([
                ("oid", int(own.oid)),
                ("prpubid", int(own.publication)),
                ("prrelid", int(table.id.0)),
                ("prqual", row_filter(catalog, &table, Some(own))),
                ("prattrs", column_numbers(&table, Some(own))),
            ]));
        }
    }
    rows
}

pub(super) fn tables(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let Some(state) = catalog.state() else { return Vec::new() };
    let mut rows = Vec::new();
    for publication in all(catalog) {
        for (table, membership) in state.publication_tables(publication) {
            let columns = table.columns.iter().filter(|column| membership.is_none_or(|own| own.allows(column.id)));
            rows.push(fill.row([
                ("pubname", Value::text(&publication.name)),
                ("schemaname", Value::text(&table.schema)),
                ("tablename", Value::text(&table.name)),
                ("attnames", Value::texts(columns.map(|column| &column.name))),
                ("rowfilter", row_filter(catalog, table, membership)),
            ]));
        }
    }
    rows
}

/// The rows of `pg_get_publication_tables`. Each argument is a name, or an array of names.
pub fn tables_of(catalog: &dyn SystemCatalog, args: &[Value]) -> Result<Vec<Row>> {
    let Some(state) = catalog.state() else { return Ok(Vec::new()) };
    let (database, mut listed, mut is_via_root) = (catalog.current_database(), Vec::new(), false);
    let names = args.iter().flat_map(|arg| match arg {
        Value::Array(_) => arg.elements(),
        _ => std::slice::from_ref(arg),
    });
    // A name that is repeated would only repeat its rows.
    for name in names.map(Value::as_str).collect::<BTreeSet<_>>() {
        let publication = state.publication(&database, name)?;
        is_via_root |= publication.via_root;
        listed.extend(
            state.publication_tables(publication).into_iter().map(|(table, own)| (publication.oid, table, own)),
        );
    }
    if is_via_root {
        // A subscriber would copy the rows of a partition twice if it were listed beside its ancestor.
        let ids = listed.iter().map(|(_, table, _)| table.id).collect::<BTreeSet<_>>();
        listed.retain(|(_, table, _)| {
            !state.ancestors(table.id).any(|above| above.id != table.id && ids.contains(&above.id))
        });
    }
    let rows = listed.into_iter().map(|(publication, table, own)| {
        vec![int(publication), int(table.id.0), sent_column_numbers(table, own), row_filter(catalog, table, own)]
    });
    Ok(rows.collect())
}

/// The rows of `pg_depend` from which a parallel restore learns to create a publication before it adds to it.
pub(crate) fn dependencies(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    let mut add = |class: &str, oid: u32, publication: u32, member: (&str, u32)| {
        for (other_class, other) in [("pg_publication", publication), member] {
            rows.push(fill.row([
                ("classid", relation_oid(class)),
                ("objid", int(oid)),
                ("refclassid", relation_oid(other_class)),
                ("refobjid", int(other)),
                ("deptype", Value::text("a")),
            ]));
        }
    };
    for table in fill.selection.tables(catalog) {
        for own in &table.publishing.memberships {
            add("pg_publication_rel", own.oid, own.publication, ("pg_class", table.id.0));
        }
    }
    for publication in all(catalog) {
        for (schema, oid) in &publication.schemas {
            add("pg_publication_namespace", *oid, publication.oid, ("pg_namespace", *schema));
        }
    }
    rows
}

fn row_filter(catalog: &dyn SystemCatalog, table: &TableDef, membership: Option<&Membership>) -> Value {
    let filter = membership.and_then(|own| own.filter.as_ref());
    Value::opt_text(filter.map(|filter| catalog.expression_text(filter, Some(table), false)))
}

fn column_numbers(table: &TableDef, membership: Option<&Membership>) -> Value {
    let Some(own) = membership.filter(|own| !own.columns.is_empty()) else { return Value::Null };
    Value::array(own.columns.iter().filter_map(|id| table.position(*id)).map(|at| Value::Int(at as i64 + 1)))
}

/// A subscriber of PostgreSQL 18 expects a value for each of these, even for a generated column.
fn sent_column_numbers(table: &TableDef, membership: Option<&Membership>) -> Value {
    let sent = table.columns.iter().zip(1_i64..).filter(|(column, _)| {
        !matches!(column.source, ColumnSource::Computed(_)) && membership.is_none_or(|own| own.allows(column.id))
    });
    Value::array(sent.map(|(_, number)| Value::Int(number)))
}
