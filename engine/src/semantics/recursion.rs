//! `WITH RECURSIVE`: both terms say the same of their columns. DataFusion refuses a constant before a table's column.

use crate::functions::call;
use crate::functions::column_type::COLUMN_TYPE;
use datafusion::common::{Column, Result};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, RecursiveQuery, lit};
use std::sync::Arc;
use types::PG_TYPE;

pub fn alike(query: RecursiveQuery) -> Result<LogicalPlan> {
    let (first, second) = (query.static_term.schema(), query.recursive_term.schema());
    if first.fields().iter().zip(second.fields()).all(|(first, second)| first.metadata() == second.metadata()) {
        return Ok(LogicalPlan::RecursiveQuery(query));
    }
    let types = first.fields().iter().map(|field| field.metadata().get(PG_TYPE).cloned().unwrap_or_default());
    let types: Vec<String> = types.collect();
    let (first, second) = (with_types(&query.static_term, &types)?, with_types(&query.recursive_term, &types)?);
    RecursiveQuery::try_new(query.name, first, second, query.is_distinct).map(LogicalPlan::RecursiveQuery)
}

fn with_types(term: &Arc<LogicalPlan>, types: &[String]) -> Result<Arc<LogicalPlan>> {
    let columns = term.schema().iter().zip(types).map(|((relation, field), ty)| {
        let column = Expr::Column(Column::new(relation.cloned(), field.name()));
        call(COLUMN_TYPE, vec![column, lit(ty.clone())]).alias_qualified(relation.cloned(), field.name())
    });
    Ok(Arc::new(LogicalPlan::Projection(Projection::try_new(columns.collect(), Arc::clone(term))?)))
}
