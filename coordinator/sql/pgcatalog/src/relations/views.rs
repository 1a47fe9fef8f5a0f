//! The views of `pg_catalog` over tables, views and indexes.

use super::Maker;
use super::cells::int;
use super::model::{What, classes, indexes};
use crate::quote_ident;
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};

pub(super) fn maker(name: &str) -> Option<Maker> {
    Some(match name {
        "pg_tables" => tables,
        "pg_views" => views,
        "pg_matviews" => materialized_views,
        "pg_indexes" => index_rows,
        "pg_stat_user_tables" | "pg_stat_all_tables" | "pg_stat_xact_user_tables" | "pg_stat_xact_all_tables" => {
            |fill, catalog| statistics(fill, catalog, "rmp")
        }
        "pg_statio_user_tables" | "pg_statio_all_tables" => |fill, catalog| statistics(fill, catalog, "rm"),
        "pg_stat_user_indexes" | "pg_stat_all_indexes" | "pg_statio_user_indexes" | "pg_statio_all_indexes" => {
            |fill, catalog| statistics(fill, catalog, "i")
        }
        "pg_statio_user_sequences" | "pg_statio_all_sequences" => |fill, catalog| statistics(fill, catalog, "S"),
        _ => return None,
    })
}

fn tables(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows =
        classes(&fill.selection, catalog).into_iter().filter(|class| matches!(class.kind, 'r' | 'p')).map(|class| {
            let (has_index, has_trigger) = match &class.what {
                What::Table(table) => (!indexes(table).is_empty(), super::model::has_triggers(table)),
                _ => (false, false),
            };
            fill.row([
                ("schemaname", Value::text(class.schema)),
                ("tablename", Value::text(class.name)),
                ("tableowner", Value::text(class.owner)),
                ("hasindexes", Value::Bool(has_index)),
                ("hasrules", Value::Bool(false)),
                ("hastriggers", Value::Bool(has_trigger)),
                ("rowsecurity", Value::Bool(matches!(&class.what, What::Table(table) if table.security.is_enabled))),
            ])
        });
    rows.collect()
}

/// As `pg_get_viewdef` gives it; NULL for a relation that has no query.
pub(crate) fn view_definition(catalog: &dyn SystemCatalog, oid: u32, pretty: bool) -> Value {
    Value::opt_text(catalog.query_text(proto::TableId(oid), pretty).map(|query| format!(" {query};")))
}

fn views(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = fill.selection.views(catalog).into_iter().map(|view| {
        fill.row([
            ("schemaname", Value::text(view.schema)),
            ("viewname", Value::text(view.name)),
            ("viewowner", Value::text(view.owner)),
            ("definition", view_definition(catalog, view.oid, false)),
        ])
    });
    rows.collect()
}

fn materialized_views(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let tables = fill.selection.tables(catalog);
    let views = tables.iter().filter_map(|table| Some((table, table.query.as_ref()?)));
    let rows = views.map(|(table, query)| {
        fill.row([
            ("schemaname", Value::text(&table.schema)),
            ("matviewname", Value::text(&table.name)),
            ("matviewowner", Value::text(&table.owner)),
            ("hasindexes", Value::Bool(!indexes(table).is_empty())),
            ("ispopulated", Value::Bool(query.is_populated)),
            ("definition", view_definition(catalog, table.id.0, false)),
        ])
    });
    rows.collect()
}

fn index_rows(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in fill.selection.tables(catalog) {
        for index in indexes(&table) {
            let relation = format!("{}.{}", quote_ident(&table.schema), quote_ident(&table.name));
            rows.push(fill.row([
                ("schemaname", Value::text(&table.schema)),
                ("tablename", Value::text(&table.name)),
                ("indexname", Value::text(&index.name)),
                ("indexdef", Value::text(index.definition(catalog, &table, &relation, false))),
            ]));
        }
    }
    rows
}

/// The relations of these `kinds`. A counter that is not kept is NULL. `table.rs` fills in `n_live_tup`.
fn statistics(fill: &Filler, catalog: &dyn SystemCatalog, kinds: &str) -> Vec<Row> {
    let rows = classes(&fill.selection, catalog).into_iter().filter(|class| kinds.contains(class.kind)).map(|class| {
        let mut values = match &class.what {
            What::Index(table, _) => vec![
                ("relid", int(table.id.0)),
                ("relname", Value::text(&table.name)),
                ("indexrelid", int(class.oid)),
                ("indexrelname", Value::text(class.name)),
            ],
            _ => vec![("relid", int(class.oid)), ("relname", Value::text(class.name))],
        };
        values.push(("schemaname", Value::text(class.schema)));
        fill.row(values)
    });
    rows.collect()
}
