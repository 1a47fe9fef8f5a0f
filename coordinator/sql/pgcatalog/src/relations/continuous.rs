//! TimescaleDB's view of continuous aggregates.

use crate::schema::Filler;
use crate::selection::Selection;
use crate::system::View;
use crate::value::{Row, Value};
use crate::{SystemCatalog, lookups};
use definitions::TableDef;
use std::sync::Arc;

/// The users' tables, and those of partials, which only TimescaleDB's views show.
pub(crate) fn tables_with_partials(selection: &Selection, catalog: &dyn SystemCatalog) -> Vec<Arc<TableDef>> {
    selection
        .tables(catalog)
        .into_iter()
        .chain(selection.views(catalog).iter().filter_map(partials).map(Arc::new))
        .collect()
}

/// The same tables, with partials under the name of their aggregate.
pub(super) fn tables_and_aggregates(selection: &Selection, catalog: &dyn SystemCatalog) -> Vec<Arc<TableDef>> {
    let renamed = |view: View| partials(&view).map(|table| TableDef { schema: view.schema, name: view.name, ..table });
    selection
        .tables(catalog)
        .into_iter()
        .chain(selection.views(catalog).into_iter().filter_map(renamed).map(Arc::new))
        .collect()
}

/// Their time column is called as the view calls its bucket.
fn partials(view: &View) -> Option<TableDef> {
    let (aggregate, stored) = view.continuous.as_ref()?;
    let mut table = TableDef::clone(stored);
    if let Some(definitions::ColumnDef { name, .. }) = aggregate.bucket_column.and_then(|at| view.columns.get(at)) {
        table.columns[stored.time_column()?.0].name.clone_from(name);
    }
    Some(table)
}

pub(super) fn aggregates(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let views = fill.selection.views(catalog);
    let rows = views.iter().filter_map(|view| {
        let (aggregate, partials) = view.continuous.as_ref()?;
        let source = catalog.table(aggregate.source).or_else(|| {
            let lower = lookups::by_oid(catalog, aggregate.source.0).views(catalog);
            Some(lower.into_iter().find(|lower| lower.oid == aggregate.source.0)?.continuous?.1)
        })?;
        Some(fill.row([
            ("hypertable_schema", Value::text(&source.schema)),
            ("hypertable_name", Value::text(&source.name)),
            ("view_schema", Value::text(&view.schema)),
            ("view_name", Value::text(&view.name)),
            ("view_owner", Value::text(&view.owner)),
            ("materialized_only", Value::Bool(aggregate.materialized_only)),
            ("compression_enabled", Value::Bool(partials.hypertable.as_ref()?.compression.is_some())),
            ("materialization_hypertable_schema", Value::text(&partials.schema)),
            ("materialization_hypertable_name", Value::text(&partials.name)),
            ("view_definition", super::view_definition(catalog, view.oid, false)),
            ("finalized", Value::Bool(true)),
        ]))
    });
    rows.collect()
}
