//! Tables whose rows the coordinator makes from its catalog: those of `pg_catalog`, `information_schema` and TimescaleDB.
//!
//! Binding a statement needs only their columns. Rows are made for each run of a scan, and the scan tells which values its
//! conditions allow in a column, so that the others need not be made.

use super::rows_scan::RowsScan;
use crate::context::CatalogTable;
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{DFSchema, Result, TableReference};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{
    BinaryExpr, EmptyRelation, Expr, LogicalPlan, LogicalPlanBuilder, Operator, TableProviderFilterPushDown, TableType,
};
use futures::future::{BoxFuture, ready};
use semantics::plans::Plan;
use std::sync::Arc;
use tree::RelationName;

/// The plan that reads `table`, whose columns are qualified by `reference`.
pub(crate) fn catalog_plan(
    name: &RelationName,
    reference: TableReference,
    table: &dyn CatalogTable,
) -> Result<LogicalPlan> {
    let schema = table.schema();
    if table.is_always_empty() {
        let schema = Arc::new(DFSchema::try_from_qualified_schema(reference, &schema)?);
        return Ok(LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema }));
    }
    let provider = CatalogProvider { name: name.clone(), schema };
    LogicalPlanBuilder::scan(reference, provider_as_source(Arc::new(provider)), None)?.build()
}

#[derive(Debug)]
pub(super) struct CatalogProvider {
    name: RelationName,
    schema: SchemaRef,
}

impl TableProvider for CatalogProvider {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    /// Lowering knows a catalog by this.
    fn table_type(&self) -> TableType {
        TableType::View
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        let support = |filter: &&Expr| match key(filter, &self.schema) {
            Some(_) => TableProviderFilterPushDown::Inexact,
            None => TableProviderFilterPushDown::Unsupported,
        };
        Ok(filters.iter().map(support).collect())
    }

    fn scan<'a, 'b, 'c, 'd, 'future>(
        &'a self,
        state: &'b dyn Session,
        projection: Option<&'c [usize]>,
        filters: &'d [Expr],
        _: Option<usize>,
    ) -> BoxFuture<'future, Result<Plan>>
    where
        'a: 'future,
        'b: 'future,
        'c: 'future,
        'd: 'future,
    {
        Box::pin(ready(RowsScan::planned(&self.name, &self.schema, projection, filters, state)))
    }
}

/// The column that `column = constant` is about, or IN, or an OR of these, and the constants. They may be parameters.
pub(crate) fn key<'a>(filter: &'a Expr, schema: &Schema) -> Option<(usize, Vec<&'a Expr>)> {
    let among = |column: &Expr, values: Vec<&'a Expr>| {
        let column = schema.index_of(&column.try_as_col()?.name).ok()?;
        values.iter().all(|value| matches!(value, Expr::Literal(..) | Expr::Placeholder(_))).then_some((column, values))
    };
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => {
            among(left, vec![right]).or_else(|| among(right, vec![left]))
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            let ((column, values), (other, more)) = (key(left, schema)?, key(right, schema)?);
            (column == other).then(|| (column, [values, more].concat()))
        }
        Expr::InList(list) if !list.negated => among(&list.expr, list.list.iter().collect()),
        _ => None,
    }
}
