//! Relations as DataFusion sees them. A table's chunks and a relation's rows are looked up when the plan is made
//! for execution, not when the statement is prepared, so a prepared statement sees chunks made since.
//!
//! Where a trait of DataFusion wants an asynchronous method that is given expressions or plans, it is written out here and in
//! other planners, so that its future holds none of them: the compiler would need ten seconds for each to prove that all
//! kinds of plans may change threads.

use super::catalog_table::CatalogProvider;
use super::rows_scan::RowsScan;
use crate::context::{Relation, Scope};
use crate::parameters::TemplateValues;
use crate::target::{ADDRESS, system_field};
use arrow::datatypes::{Schema, SchemaRef};
use async_trait::async_trait;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan, TableProviderFilterPushDown, TableScan, TableType};
use datafusion::physical_expr::create_physical_expr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExec;
use definitions::{Slices, TableDef};
use exec::fragment::scan::{ChunkScan, RelationName, ScanSource, ScannedColumn};
use exec::parameter::placeholder::with_values;
use exec::widening::SLICES_RATIO_MIN;
use functions::error::raise;
use futures::future::{BoxFuture, ready};
use proto::{ColumnId, ColumnPredicate, Error, Shortcut};
use semantics::plans::{Plan, any_node};
use std::sync::Arc;
use types::PgType;

/// The error PostgreSQL gives when a prepared statement's relation changed shape under it.
pub(crate) fn changed() -> datafusion::error::DataFusionError {
    raise(Error::result_changed())
}

pub(crate) fn scope(state: &dyn Session) -> Arc<Scope> {
    state.config().get_extension::<Scope>().expect("the engine plans with its scope in the config")
}

#[derive(Debug, Clone)]
pub(crate) struct HypertableProvider {
    name: RelationName,
    table: Arc<TableDef>,
    /// The table's columns, and behind them the system columns.
    schema: SchemaRef,
    system_columns: Vec<ColumnId>,
    slices: Option<Slices>,
}

/// The stored table that `scan` reads.
pub(crate) fn scanned_table(scan: &TableScan) -> Option<Arc<TableDef>> {
    let provider = source_as_provider(&scan.source).ok()?;
    provider.downcast_ref::<HypertableProvider>().map(|own| Arc::clone(&own.table))
}

/// The name of the stored table that `scan` reads.
pub(crate) fn scanned_relation(scan: &TableScan) -> Option<RelationName> {
    let provider = source_as_provider(&scan.source).ok()?;
    provider.downcast_ref::<HypertableProvider>().map(|own| own.name.clone())
}

/// Whether `scan` reads the rows of RETURNING, of a write in WITH, or of a transition table.
pub(crate) fn reads_written_rows(scan: &TableScan) -> bool {
    let is_written =
        |own: &RowsProvider| matches!(own.name, RelationName::Rows(_)) && own.name != RelationName::INCOMING;
    source_as_provider(&scan.source).is_ok_and(|provider| provider.downcast_ref().is_some_and(is_written))
}

/// Whether `scan` reads only the columns of a stored table, and all its slices.
pub(crate) fn is_plain_scan(scan: &TableScan) -> bool {
    let is_plain = |own: &HypertableProvider| own.system_columns.is_empty() && own.slices.is_none();
    source_as_provider(&scan.source).is_ok_and(|provider| provider.downcast_ref().is_some_and(is_plain))
}

fn provider_of(scan: &TableScan) -> Option<HypertableProvider> {
    source_as_provider(&scan.source).ok()?.downcast_ref().cloned()
}

pub(crate) fn with_slices(scan: TableScan, slices: Slices) -> TableScan {
    let Some(own) = provider_of(&scan) else { return scan };
    TableScan { source: provider_as_source(Arc::new(HypertableProvider { slices: Some(slices), ..own })), ..scan }
}

/// Whether the scan is limited to some slices, and its filters leave too few more for a guess to pay.
pub(crate) fn has_few_slices(scan: &TableScan, is_grouped: bool, scope: &Scope) -> bool {
    let Some(HypertableProvider { name, slices: Some(slices), .. }) = provider_of(scan) else { return false };
    // One slice mostly has the first rows, and the others may lie on other nodes. The first buckets often span more.
    let ratio = if slices.count == 1 && !is_grouped { 2 } else { SLICES_RATIO_MIN };
    let wider = Slices { count: slices.count * ratio, ..slices };
    let found = Located::of(&name, scan.projected_schema.as_arrow(), &scan.filters, Some(wider), scope.values(), scope);
    found.is_ok_and(|found| {
        found.source.chunks.chunk_by(|a, b| (a.table, a.time) == (b.table, b.time)).count() < wider.count
    })
}

/// Whether a plan holds rows that were made as it was planned, such as those of `generate_series`.
pub(crate) fn holds_rows(plan: &LogicalPlan) -> bool {
    let is_read_by_run = |provider: Arc<dyn TableProvider>| {
        provider.is::<HypertableProvider>()
            || provider.is::<RowsProvider>()
            || provider.is::<CatalogProvider>()
            || provider.is::<CteWorkTable>()
    };
    any_node(
        plan,
        |node| matches!(node, LogicalPlan::TableScan(scan) if !source_as_provider(&scan.source).is_ok_and(is_read_by_run)),
    )
}

impl HypertableProvider {
    pub fn new(name: RelationName, table: Arc<TableDef>) -> HypertableProvider {
        HypertableProvider::with(name, table, &[])
    }

    pub fn with_addresses(name: RelationName, table: Arc<TableDef>) -> HypertableProvider {
        HypertableProvider::with(name, table, &ADDRESS)
    }

    fn with(name: RelationName, table: Arc<TableDef>, address: &[(&str, ColumnId)]) -> HypertableProvider {
        let address = address.iter().map(|(name, id)| (*name, PgType::Int8, *id));
        let system = address
            .chain(crate::target::SYSTEM_COLUMNS.into_iter().filter(|_| matches!(name, RelationName::WithCtid(_))))
            .collect::<Vec<_>>();
        let columns = table
            .columns
            .iter()
            .map(definitions::ColumnDef::field)
            .chain(system.iter().map(|(name, ty, id)| system_field(name, ty, *id)));
        let schema =
            if system.is_empty() { table.schema() } else { Arc::new(Schema::new(columns.collect::<Vec<_>>())) };
        let system_columns = system.iter().map(|(.., id)| *id).collect();
        HypertableProvider { name, table, schema, system_columns, slices: None }
    }

    fn column(&self, index: usize) -> Result<ScannedColumn> {
        let Some(column) = self.table.columns.get(index) else {
            let missing = ScalarValue::try_from(self.schema.field(index).data_type())?;
            return Ok(ScannedColumn { id: self.system_columns[index - self.table.columns.len()], missing });
        };
        let missing = match column.missing_value().map_err(raise)? {
            Some(value) => ScalarValue::try_from_array(&value, 0)?,
            None => ScalarValue::try_from(&column.ty.arrow())?,
        };
        Ok(ScannedColumn { id: column.id, missing })
    }
}

impl TableProvider for HypertableProvider {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    /// Bounds only skip chunks and blocks; the filter itself stays in the plan.
    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    fn scan<'a, 'b, 'c, 'd, 'future>(
        &'a self,
        state: &'b dyn Session,
        projection: Option<&'c [usize]>,
        filters: &'d [Expr],
        limit: Option<usize>,
    ) -> BoxFuture<'future, Result<Plan>>
    where
        'a: 'future,
        'b: 'future,
        'c: 'future,
        'd: 'future,
    {
        Box::pin(ready(self.planned(state, projection, filters, limit)))
    }
}

impl HypertableProvider {
    fn planned(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Plan> {
        let scope = scope(state);
        let relation = scope.relation(&self.name).ok_or_else(changed)?;
        if relation.table().is_none_or(|def| def.id != self.table.id || def.columns != self.table.columns) {
            return Err(changed());
        }
        let indices = projection.map_or_else(|| (0..self.schema.fields().len()).collect(), <[usize]>::to_vec);
        let columns = indices.iter().map(|index| self.column(*index)).collect::<Result<Vec<_>>>()?;
        let schema = Arc::new(self.schema.project(&indices)?);
        let template = TemplateValues::of(state);
        let values = template.as_ref().map_or(&[][..], |template| &template.0);
        let Located { source, predicates, narrowing } =
            Located::of(&self.name, &schema, filters, self.slices, values, &scope)?;
        // At least two, so that DataFusion plans every exchange the fragmenter may have to cut at.
        let streams = state.config().target_partitions().max(2);
        let scan = ChunkScan::new(scope.next_scan(), schema, columns, predicates, limit, streams, Some(source));
        narrowed(scan, narrowing.filter(|_| template.is_none()).as_ref())
    }
}

/// What a scan of a table reads in one run.
#[derive(Debug)]
pub(crate) struct Located {
    pub source: ScanSource,
    pub predicates: Vec<ColumnPredicate>,
    /// The only rows that are wanted of a target.
    pub narrowing: Option<Expr>,
}

impl Located {
    /// `values` are those of the parameters in `filters`.
    pub fn of(
        name: &RelationName,
        schema: &Schema,
        filters: &[Expr],
        slices: Option<Slices>,
        values: &[ScalarValue],
        scope: &Scope,
    ) -> Result<Located> {
        let (table, chunks, narrowing, as_of, window) = match scope.relation(name) {
            Some(Relation::Table { def, chunks }) => (def, chunks, None, None, None),
            Some(Relation::Past { def, chunks, snapshot }) => (def, chunks, None, Some(snapshot), None),
            Some(Relation::Window { def, chunks, until, window }) => (def, chunks, None, Some(until), Some(window)),
            Some(Relation::Target { def, chunks, only }) => {
                (def, chunks, conjunction(only.iter().filter_map(|only| only.condition(schema))), None, None)
            }
            _ => return Err(changed()),
        };
        let mut conditions = with_values(filters, values)?;
        conditions.extend(narrowing.clone());
        let zone = &scope.context.settings.time_zone;
        let mut predicates = optimizer::exclusion::predicates(&table, zone, &conditions);
        let scanned_count = predicates.len();
        predicates.extend(optimizer::exclusion::caseless_lists(&table, zone, &conditions));
        let excludes = scope.shortcuts().takes(Shortcut::ChunkExclusion, !predicates.is_empty());
        let excluding = if excludes { &predicates[..] } else { &[] };
        let is_shown = scope.statistics.access.get().is_none_or(|access| access.is_for_explain);
        let count = if is_shown { chunks.count() } else { chunks.rough_count() };
        let chunks = optimizer::exclusion::surviving_in(slices, &table, &chunks, excluding);
        predicates.truncate(scanned_count);
        let chunks_total = count.max(chunks.len());
        let (relation, filters) = (name.clone(), filters.to_vec());
        let aggregate = scope.context.relations.aggregates().and_then(|aggregates| {
            aggregates
                .using(table.id)
                .into_iter()
                .find(|own| own.partials == table.id)
                .map(|own| aggregates.name(own.view))
        });
        let mut source = ScanSource {
            table,
            aggregate,
            chunks,
            chunks_total,
            relation,
            filters,
            slices,
            as_of,
            window,
            estimate: None,
        };
        if let Some(statistics) = scope.statistics.of(source.table.id).filter(|_| source.window.is_none()) {
            conditions.retain(|condition| {
                optimizer::exclusion::predicates(&source.table, zone, std::slice::from_ref(condition)).is_empty()
            });
            let now_us = scope.context.settings.now_us;
            source.estimate = statistics.scan(&source, schema, &predicates, &conditions, now_us).map(Arc::new);
        }
        if !scope.shortcuts().allows(Shortcut::ScanPredicates) {
            // Only the store can tell that a row has lost its `ctid`.
            predicates.retain(|predicate| predicate.column == ColumnId::CTID);
        }
        Ok(Located { source, predicates, narrowing })
    }
}

/// The rows of `scan` that [`Located::narrowing`] allows.
pub(crate) fn narrowed(scan: ChunkScan, narrowing: Option<&Expr>) -> Result<Plan> {
    let Some(narrowing) = narrowing else { return Ok(Arc::new(scan)) };
    let (schema, props) = (DFSchema::try_from(scan.schema())?, ExecutionProps::new());
    let condition = create_physical_expr(narrowing, &schema, &props, &PhysicalPlanningContext::default())?;
    Ok(Arc::new(FilterExec::try_new(condition, Arc::new(scan))?))
}

/// Rows that the caller has: a sequence's, or what a statement brings along.
#[derive(Debug)]
pub(crate) struct RowsProvider {
    name: RelationName,
    schema: SchemaRef,
}

impl RowsProvider {
    pub fn new(name: RelationName, schema: SchemaRef) -> RowsProvider {
        RowsProvider { name, schema }
    }
}

#[async_trait]
impl TableProvider for RowsProvider {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Plan> {
        RowsScan::planned(&self.name, &self.schema, projection, None, state)
    }
}
