//! Columns that a role may not read. A query that names one anywhere is refused. Each also becomes a NULL, so that no plan has
//! its values.

use datafusion::common::ScalarValue;
use datafusion::common::metadata::FieldMetadata;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use proto::{Error, Result, SqlState};
use std::collections::HashMap;
use tree::{Body, ColumnRef, ExprKind, FromItem, Query, RelationName, Rows, Source};

/// The columns of one relation that a role may not read.
pub(crate) struct HiddenColumns {
    pub(super) positions: Vec<usize>,
    /// As [`Restricted::shown_as`](super::Restricted::shown_as).
    pub(super) shown_as: String,
}

pub(super) fn with_nulls(plan: LogicalPlan, hidden: &HiddenColumns) -> datafusion::common::Result<LogicalPlan> {
    let mut items = Vec::new();
    for (position, (column, field)) in plan.schema().columns().into_iter().zip(plan.schema().fields()).enumerate() {
        if !hidden.positions.contains(&position) {
            items.push(Expr::Column(column));
            continue;
        }
        let metadata = FieldMetadata::from(field.metadata().clone());
        items.push(Expr::Literal(ScalarValue::try_from(field.data_type())?, Some(metadata)).alias(column.name));
    }
    LogicalPlanBuilder::from(plan).project(items)?.build()
}

/// # Errors
/// `42501` if the query reads a hidden column.
pub(crate) fn check_columns(query: &Query, hidden: &HashMap<RelationName, HiddenColumns>) -> Result<()> {
    if hidden.values().all(|columns| columns.positions.is_empty()) {
        return Ok(());
    }
    let mut refused = HashMap::<ColumnRef, &str>::new();
    let mut note = |source: &Source| {
        if let Rows::Relation(name) = &source.rows
            && let Some(HiddenColumns { positions, shown_as }) = hidden.get(name)
        {
            refused.extend(positions.iter().map(|position| (source.columns[*position].id, shown_as.as_str())));
        }
    };
    visit_sources(query, &mut note);
    query.visit(&mut |expr| {
        if let ExprKind::Subquery(subquery) = &expr.kind {
            visit_sources(&subquery.query, &mut note);
        }
    });
    let mut relation = None;
    query.visit(&mut |expr| relation = relation.or_else(|| refused.get(&expr.as_column()?).copied()));
    relation.map_or(Ok(()), |relation| {
        Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied for {relation}")))
    })
}

/// Visits all sources but those in the sub-queries of expressions.
fn visit_sources(query: &Query, visit: &mut dyn FnMut(&Source)) {
    query.with.iter().for_each(|cte| visit_sources(&cte.query, visit));
    match &query.body {
        Body::Select(select) => select.from.iter().for_each(|item| visit_item(item, visit)),
        Body::SetOperation(operation) => {
            visit_sources(&operation.left, visit);
            visit_sources(&operation.right, visit);
        }
        Body::Values(_) => {}
    }
}

fn visit_item(item: &FromItem, visit: &mut dyn FnMut(&Source)) {
    match item {
        FromItem::Source(source) => {
            visit(source);
            if let Rows::Query(query) = &source.rows {
                visit_sources(query, visit);
            }
        }
        FromItem::Join(join) => {
            visit_item(&join.left, visit);
            visit_item(&join.right, visit);
        }
    }
}
