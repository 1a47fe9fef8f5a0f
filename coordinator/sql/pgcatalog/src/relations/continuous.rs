//! TimescaleDB's view and tables of continuous aggregates.

use super::cells::int;
use crate::schema::Filler;
use crate::selection::Selection;
use crate::system::View;
use crate::value::{Row, Value};
use crate::{SystemCatalog, lookups};
use catalog::CatalogState;
use definitions::TableDef;
use definitions::continuous::ContinuousDef;
use proto::TimeRanges;
use std::collections::BTreeMap;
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

/// The hypertable that it groups, which may be the table of a lower aggregate's partials.
fn source_of(aggregate: &ContinuousDef, catalog: &dyn SystemCatalog) -> Option<Arc<TableDef>> {
    catalog.table(aggregate.source).or_else(|| {
        let lower = lookups::by_oid(catalog, aggregate.source.0).views(catalog);
        Some(lower.into_iter().find(|lower| lower.oid == aggregate.source.0)?.continuous?.1)
    })
}

pub(super) fn aggregates(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let views = fill.selection.views(catalog);
    let rows = views.iter().filter_map(|view| {
        let (aggregate, partials) = view.continuous.as_ref()?;
        let source = source_of(aggregate, catalog)?;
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
            ("granular_refresh_enabled", Value::Bool(false)),
        ]))
    });
    rows.collect()
}

/// `continuous_agg`. The view itself has the query, so it also stands for the two that TimescaleDB hides.
pub(super) fn definitions(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let views = fill.selection.views(catalog);
    let rows = views.iter().filter_map(|view| {
        let (aggregate, partials) = view.continuous.as_ref()?;
        let source = int(source_of(aggregate, catalog)?.hypertable.as_ref()?.id);
        let own = [
            ("mat_hypertable_id", int(partials.hypertable.as_ref()?.id)),
            ("raw_hypertable_id", source.clone()),
            ("parent_mat_hypertable_id", if aggregate.source == aggregate.hypertable { Value::Null } else { source }),
            ("materialized_only", Value::Bool(aggregate.materialized_only)),
            ("finalized", Value::Bool(true)),
        ];
        let schemas = ["user_view_schema", "partial_view_schema", "direct_view_schema"]
            .map(|column| (column, Value::text(&view.schema)));
        let names =
            ["user_view_name", "partial_view_name", "direct_view_name"].map(|column| (column, Value::text(&view.name)));
        Some(fill.row(own.into_iter().chain(schemas).chain(names)))
    });
    rows.collect()
}

/// The time from which the aggregate has neither rows to read nor history.
fn threshold(state: &CatalogState, aggregate: &ContinuousDef) -> i64 {
    let known = state.extent(aggregate).union(&aggregate.coverage.irreplaceable());
    known.iter().map(|range| range.end()).max().unwrap_or(i64::MIN)
}

/// `continuous_aggs_invalidation_threshold`. Every change is tracked here, so it is the end of the hypertable's chunks.
pub(super) fn thresholds(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let Some(state) = catalog.state() else { return Vec::new() };
    let mut ends = BTreeMap::new();
    for (aggregate, _) in fill.selection.views(catalog).into_iter().filter_map(|view| view.continuous) {
        let Some(id) = source_of(&aggregate, catalog).and_then(|source| Some(source.hypertable.as_ref()?.id)) else {
            continue;
        };
        let end = ends.entry(id).or_insert(i64::MIN);
        *end = threshold(state, &aggregate).max(*end);
    }
    ends.into_iter().map(|(id, end)| fill.row([("hypertable_id", int(id)), ("watermark", int(end))])).collect()
}

/// The times that a refresh has yet to compute, and all from the threshold on. TimescaleDB passes them through three tables. Here
/// they are all in `continuous_aggs_materialization_invalidation_log`, and the other two are empty.
pub(super) fn invalidations(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let Some((state, cluster)) = catalog.state().zip(catalog.cluster()) else { return Vec::new() };
    let mut rows = Vec::new();
    for (aggregate, partials) in fill.selection.views(catalog).into_iter().filter_map(|view| view.continuous) {
        let Some(own) = &partials.hypertable else { continue };
        // As in TimescaleDB, a transaction's changes are listed once it has committed.
        let dirty = cluster.dirty(state, &aggregate, &TimeRanges::default());
        let due = dirty.intersection(&aggregate.coverage.computed()).without(&aggregate.closed_spans());
        for range in due.union(&TimeRanges::between(threshold(state, &aggregate), i64::MAX)).iter() {
            rows.push(fill.row([
                ("materialization_id", int(own.id)),
                ("lowest_modified_value", int(range.start())),
                ("greatest_modified_value", int(if range.end() == i64::MAX { i64::MAX } else { range.end() - 1 })),
            ]));
        }
    }
    rows
}
