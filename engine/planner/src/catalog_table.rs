//! Tables whose rows the coordinator makes from its catalog: those of `pg_catalog`, `information_schema` and TimescaleDB.
//!
//! Binding a statement needs only their columns. Rows are made when a scan is planned, and the scan tells which values its
//! conditions allow in a column, so that the others need not be made.

use super::context::Relation;
use super::provider::{changed, scope};
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{DFSchema, Result, ScalarValue, TableReference};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{
    BinaryExpr, EmptyRelation, Expr, LogicalPlan, LogicalPlanBuilder, Operator, TableProviderFilterPushDown, TableType,
};
use datafusion::physical_plan::ExecutionPlan;
use functions::error::to_datafusion;
use futures::future::{BoxFuture, ready};
use std::sync::Arc;
use tree::RelationName;

pub trait CatalogTable: Send + Sync {
    /// The columns, and after them the system columns.
    fn schema(&self) -> SchemaRef;

    /// How many of the last columns are system columns such as `tableoid`, which `*` leaves out.
    fn system_columns_count(&self) -> usize;

    /// Whether it has no rows in any state of the catalog. Joins and sub-queries over it are then not planned at all.
    fn is_always_empty(&self) -> bool;

    /// The `columns` of at least those rows that all `keys` allow.
    ///
    /// # Errors
    /// `42501` when the reader may not read it.
    fn rows(&self, columns: &[usize], keys: &[Key]) -> proto::Result<Vec<RecordBatch>>;
}

/// The only values that a scan wants in one column.
#[derive(Debug, Clone, PartialEq)]
pub struct Key {
    pub column: usize,
    pub values: Vec<ScalarValue>,
}

/// The plan that reads `table`, whose columns are qualified by `reference`.
pub(super) fn catalog_plan(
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
        let support = |filter: &&Expr| match self.key(filter) {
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
    ) -> BoxFuture<'future, Result<Arc<dyn ExecutionPlan>>>
    where
        'a: 'future,
        'b: 'future,
        'c: 'future,
        'd: 'future,
    {
        Box::pin(ready(self.planned(state, projection, filters)))
    }
}

impl CatalogProvider {
    fn planned(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let Some(Relation::Catalog(table)) = scope(state).relation(&self.name) else { return Err(changed()) };
        let columns = projection.map_or_else(|| (0..self.schema.fields().len()).collect(), <[usize]>::to_vec);
        let keys = filters.iter().filter_map(|filter| self.key(filter)).collect::<Vec<_>>();
        let rows = table.rows(&columns, &keys).map_err(to_datafusion)?;
        Ok(MemorySourceConfig::try_new_exec(&[rows], Arc::new(self.schema.project(&columns)?), None)?)
    }

    /// What `column = constant` allows, or IN, or an OR of these.
    fn key(&self, filter: &Expr) -> Option<Key> {
        let key = |column: &Expr, values: &[Expr]| {
            let column = self.schema.index_of(&column.try_as_col()?.name).ok()?;
            Some(Key { column, values: values.iter().map(|value| value.as_literal().cloned()).collect::<Option<_>>()? })
        };
        match filter {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => {
                key(left, std::slice::from_ref(right)).or_else(|| key(right, std::slice::from_ref(left)))
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
                let (mut left, right) = (self.key(left)?, self.key(right)?);
                left.values.extend(right.values);
                (left.column == right.column).then_some(left)
            }
            Expr::InList(list) if !list.negated => key(&list.expr, &list.list),
            _ => None,
        }
    }
}
