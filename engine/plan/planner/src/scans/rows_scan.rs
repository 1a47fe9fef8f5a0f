//! Scans of rows that the coordinator has: a catalog table's, or those that a write brings along. A template has a
//! [`RowsScan`] in their place, which each run replaces by its own rows. Rows that have spilled are read by a copy of it.

use super::provider::{changed, scope};
use crate::context::{Relation, Scope};
use crate::parameters::TemplateValues;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::catalog::Session;
use datafusion::catalog::memory::MemorySourceConfig;
use datafusion::common::config::ConfigOptions;
use datafusion::common::stats::Precision;
use datafusion::common::{Result, ScalarValue, Statistics};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, PlanProperties, SendableRecordBatchStream};
use exec::fragment::scan::{RelationName, scan_properties};
use functions::error::raise;
use futures::StreamExt;
use optimizer::rewrites::narrow_catalog_scans::Graph;
use proto::Error;
use resources::Spool;
use semantics::plans::Plan;
use semantics::{local_operator, operator_methods};
use std::sync::Arc;

/// The rows of all scans of catalogs in one run of a plan.
#[derive(Debug)]
pub(crate) struct CatalogRows {
    graph: Arc<Graph>,
    /// By the number of the scan.
    rows: Vec<Vec<RecordBatch>>,
}

impl CatalogRows {
    pub(super) fn read(
        graph: Arc<Graph>,
        values: &[ScalarValue],
        scope: &Scope,
        options: &ConfigOptions,
    ) -> Result<CatalogRows> {
        let rows = optimizer::rewrites::narrow_catalog_scans::read(&graph, values, options, |name| {
            match scope.relation(name) {
                Some(Relation::Catalog(table)) => Ok(table),
                _ => Err(changed()),
            }
        })?;
        Ok(CatalogRows { graph, rows })
    }

    /// For another run of a template with these leaves.
    pub fn of(
        leaves: &[Plan],
        values: &[ScalarValue],
        scope: &Scope,
        options: impl FnOnce() -> Arc<ConfigOptions>,
    ) -> Result<Option<CatalogRows>> {
        let narrowed = leaves.iter().find_map(|leaf| leaf.downcast_ref::<RowsScan>()?.narrowed.clone());
        narrowed.map(|(graph, _)| CatalogRows::read(graph, values, scope, &options())).transpose()
    }
}

#[derive(Debug, Clone)]
pub(crate) struct RowsScan {
    relation: RelationName,
    /// All columns of the relation.
    whole: SchemaRef,
    columns: Vec<usize>,
    /// The graph of its plan, and its number there.
    narrowed: Option<(Arc<Graph>, usize)>,
    /// How many rows there were when the template was made. Planners must take it for a guess.
    pub rows_count: usize,
    spilled: Option<Arc<Spool>>,
    properties: Arc<PlanProperties>,
}

impl RowsScan {
    /// The scan of a provider whose columns are `whole`.
    pub fn planned(
        relation: &RelationName,
        whole: &SchemaRef,
        projection: Option<&[usize]>,
        narrowed: Option<(&CatalogRows, usize)>,
        state: &dyn Session,
    ) -> Result<Plan> {
        let columns = projection.map_or_else(|| (0..whole.fields().len()).collect(), <[usize]>::to_vec);
        let properties = Arc::new(scan_properties(Arc::new(whole.project(&columns)?), 1));
        let (relation, whole, catalogs) = (relation.clone(), Arc::clone(whole), narrowed.map(|(all, _)| all));
        let narrowed = narrowed.map(|(all, number)| (Arc::clone(&all.graph), number));
        let scan = RowsScan { relation, whole, columns, narrowed, rows_count: 0, spilled: None, properties };
        let (rows, rows_count) = scan.read(catalogs, &scope(state))?;
        Ok(if TemplateValues::of(state).is_some() { Arc::new(RowsScan { rows_count, ..scan }) } else { rows })
    }

    /// The operator that has the rows of this run, and their number.
    pub fn read(&self, catalogs: Option<&CatalogRows>, scope: &Scope) -> Result<(Plan, usize)> {
        let chosen = |rows: &RecordBatch| rows.project(&self.columns);
        let batches = match scope.relation(&self.relation) {
            Some(Relation::Catalog(table)) => match (catalogs, &self.narrowed) {
                (Some(all), Some((_, number))) => all.rows[*number].clone(),
                _ => table.rows(&self.columns, None).map_err(raise)?,
            },
            Some(Relation::Rows(rows)) if rows.schema() == self.whole => vec![chosen(&rows)?],
            Some(Relation::Changed { schema, rows, .. } | Relation::Spooled { schema, rows })
                if schema == self.whole =>
            {
                let Some(batches) = rows.in_memory() else {
                    let (rows_count, spilled) = (rows.rows_count(), Some(Arc::clone(&rows)));
                    return Ok((Arc::new(RowsScan { rows_count, spilled, ..self.clone() }), rows_count));
                };
                batches.iter().map(chosen).collect::<Result<_, _>>()?
            }
            _ => return Err(changed()),
        };
        let rows_count = batches.iter().map(RecordBatch::num_rows).sum();
        Ok((MemorySourceConfig::try_new_exec(&[batches], self.schema(), None)?, rows_count))
    }
}

local_operator!(RowsScan: [Light, Copyable]);

impl ExecutionPlan for RowsScan {
    operator_methods!(name("RowsScan"), properties, leaf, no_expressions);

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        Ok(Arc::new(Statistics::new_unknown(&self.schema()).with_num_rows(Precision::Inexact(self.rows_count))))
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = self.spilled.as_ref();
        let rows = rows.ok_or_else(|| raise(Error::internal("a template was run without its rows")))?;
        let columns = self.columns.clone();
        let chosen = move |batch: proto::Result<RecordBatch>| -> Result<RecordBatch> {
            Ok(batch.map_err(raise)?.project(&columns)?)
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.batches().into_stream().map(chosen))))
    }
}
