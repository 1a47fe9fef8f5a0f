//! Which columns of a view can be written to, for the catalogs. The binder leads a statement through the view.

use catalog::{CatalogState, Relation};
use proto::{ColumnId, TableId};

/// Views over views.
const DEPTH_MAX: usize = 16;

/// The columns of a view that stand for columns of a table; none when the view computes its rows.
pub fn updatable_columns(catalog: &CatalogState, view: TableId) -> Vec<String> {
    match catalog.relation_by_id(view) {
        Some(view @ Relation::View(_)) => {
            updatable(catalog, view, DEPTH_MAX).into_iter().map(|(_, name)| name).collect()
        }
        _ => Vec::new(),
    }
}

fn updatable(catalog: &CatalogState, relation: Relation<'_>, depth: usize) -> Vec<(ColumnId, String)> {
    let view = match relation {
        Relation::Table(table) if table.query.is_none() => return relation.column_names(),
        Relation::View(view) if depth > 0 => view.query.bound().ok().and_then(|query| query.as_simple().ok()),
        _ => None,
    };
    let Some((view, base)) = view.and_then(|view| Some((view, catalog.relation_by_id(view.base)?))) else {
        return Vec::new();
    };
    let below = updatable(catalog, base, depth - 1);
    let is_stored = |value| view.base_column(value).is_some_and(|id| below.iter().any(|(other, _)| *other == id));
    let columns = relation.column_names().into_iter().zip(&view.select.outputs);
    columns.filter(|(_, output)| is_stored(&output.value)).map(|(column, _)| column).collect()
}
