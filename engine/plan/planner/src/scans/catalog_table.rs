//! Tables whose rows the coordinator makes from its catalog: those of `pg_catalog`, `information_schema` and TimescaleDB.
//!
//! Binding a statement needs only their columns. Rows are made for each run of a plan, and only those that [`narrow_catalog_scans`] leaves.

use super::provider::scope;
use super::rows_scan::{CatalogRows, RowsScan};
use crate::context::CatalogTable;
use crate::parameters::{TemplateValues, map_inner};
use arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchema, Result, TableReference};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{EmptyRelation, Expr, LogicalPlan, LogicalPlanBuilder, TableScan, TableType};
use futures::future::{BoxFuture, ready};
use optimizer::rewrites::narrow_catalog_scans::{Scan, graph_of};
use optimizer::rewrites::subqueries::Apply;
use proto::Shortcut;
use semantics::plans::{Plan, PlanWalk, any_node};
use std::sync::{Arc, OnceLock};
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
    let provider = CatalogProvider { name: name.clone(), schema, narrowed: None };
    LogicalPlanBuilder::scan(reference, provider_as_source(Arc::new(provider)), None)?.build()
}

/// The optimized `plan` for one physical plan, with the rows that its scans of catalogs need. `None` if they need all.
pub(crate) fn narrow_catalog_scans(plan: &LogicalPlan, session: &dyn Session) -> Result<Option<LogicalPlan>> {
    let state = session.as_any().downcast_ref::<SessionState>();
    let Some(state) = state.filter(|_| reads_whole_catalog(plan)) else { return Ok(None) };
    let scope = scope(session);
    scope.shortcuts().try_attempt(Shortcut::CatalogLookups, || {
        let (mut scans, shared) = (Vec::new(), Arc::new(OnceLock::new()));
        let plan = numbered(plan.clone(), state, &mut scans, &shared)?;
        let graph = graph_of(&plan, scans, |scan| Some(provider_of(scan)?.narrowed?.1));
        if !graph.has_clauses() {
            return Ok(None);
        }
        let values = TemplateValues::of(session).map_or_else(Vec::new, |values| values.0.clone());
        let rows = CatalogRows::read(Arc::new(graph), &values, &scope, state.config_options())?;
        shared.get_or_init(|| rows);
        Ok(Some(plan))
    })
}

/// An inner plan is planned by itself, but has been narrowed with the plan around it.
pub(crate) fn reads_whole_catalog(plan: &LogicalPlan) -> bool {
    any_node(plan, |node| match node {
        LogicalPlan::TableScan(scan) => provider_of(scan).is_some_and(|own| own.narrowed.is_none()),
        node => Apply::of(node).is_some_and(|apply| reads_whole_catalog(&apply.inner)),
    })
}

/// Lists the scans of catalogs, and tells each where it will find its rows.
fn numbered(
    plan: LogicalPlan,
    state: &SessionState,
    scans: &mut Vec<Scan>,
    rows: &Arc<OnceLock<CatalogRows>>,
) -> Result<LogicalPlan> {
    let plan = plan.change_nested_up(&mut |node| {
        if let LogicalPlan::TableScan(scan) = &node
            && let Some(provider) = provider_of(scan)
        {
            let columns = scan.projection.clone().unwrap_or_else(|| (0..provider.schema.fields().len()).collect());
            let narrowed = Some((Arc::clone(rows), scans.len()));
            scans.push(Scan { relation: provider.name.clone(), columns });
            let source = provider_as_source(Arc::new(CatalogProvider { narrowed, ..provider }));
            return Ok(Transformed::yes(LogicalPlan::TableScan(TableScan { source, ..scan.clone() })));
        }
        let is_optimized = Apply::of(&node).is_some_and(|apply| apply.is_optimized);
        map_inner(node, |inner| {
            let inner = if is_optimized { inner } else { state.optimizer().optimize(inner, state, |_, _| {})? };
            numbered(inner, state, scans, rows)
        })
    });
    plan.data()
}

fn provider_of(scan: &TableScan) -> Option<CatalogProvider> {
    source_as_provider(&scan.source).ok()?.downcast_ref::<CatalogProvider>().cloned()
}

#[derive(Debug, Clone)]
pub(super) struct CatalogProvider {
    name: RelationName,
    schema: SchemaRef,
    /// The rows of its plan, and the number of its scan.
    narrowed: Option<(Arc<OnceLock<CatalogRows>>, usize)>,
}

impl TableProvider for CatalogProvider {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    /// Lowering knows a catalog by this.
    fn table_type(&self) -> TableType {
        TableType::View
    }

    fn scan<'a, 'b, 'c, 'd, 'future>(
        &'a self,
        state: &'b dyn Session,
        projection: Option<&'c [usize]>,
        _: &'d [Expr],
        _: Option<usize>,
    ) -> BoxFuture<'future, Result<Plan>>
    where
        'a: 'future,
        'b: 'future,
        'c: 'future,
        'd: 'future,
    {
        let narrowed = self.narrowed.as_ref().and_then(|(rows, number)| Some((rows.get()?, *number)));
        Box::pin(ready(RowsScan::planned(&self.name, &self.schema, projection, narrowed, state)))
    }
}
