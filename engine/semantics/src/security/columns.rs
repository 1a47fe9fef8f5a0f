//! Columns that a role may not read. A query that names one anywhere is refused. Each also becomes a NULL, so that no plan has
//! its values.

use datafusion::common::ScalarValue;
use datafusion::common::metadata::FieldMetadata;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use proto::{Error, Result, SqlState};
use std::collections::HashMap;
use tree::{ColumnRef, Query, RelationName, Rows};

/// The columns of one relation that a role may not read.
pub struct HiddenColumns {
    pub positions: Vec<usize>,
    /// How messages name the relation.
    pub shown_as: String,
}

pub fn with_nulls(plan: LogicalPlan, hidden: &HiddenColumns) -> datafusion::common::Result<LogicalPlan> {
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
pub fn check_columns(query: &Query, hidden: &HashMap<RelationName, HiddenColumns>) -> Result<()> {
    if hidden.values().all(|columns| columns.positions.is_empty()) {
        return Ok(());
    }
    let mut refused = HashMap::<ColumnRef, &str>::new();
    query.visit_queries(&mut |query| {
        for source in query.sources() {
            if let Rows::Relation(name) = &source.rows
                && let Some(HiddenColumns { positions, shown_as }) = hidden.get(name)
            {
                refused.extend(positions.iter().map(|position| (source.columns[*position].id, shown_as.as_str())));
            }
        }
    });
    let mut relation = None;
    query.visit(&mut |expr| relation = relation.or_else(|| refused.get(&expr.as_column()?).copied()));
    relation.map_or(Ok(()), |relation| {
        Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied for {relation}")))
    })
}
