//! Scans of rows that the coordinator has: a catalog table's, or those that a write brings along. A template has a
//! [`RowsScan`] in their place, which each run replaces by its own rows. Rows that have spilled are read by a copy of it.

use super::catalog_table::key;
use super::provider::{changed, scope};
use crate::context::{Key, Relation, Scope};
use crate::parameters::{TemplateValues, with_values};
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::catalog::Session;
use datafusion::catalog::memory::MemorySourceConfig;
use datafusion::common::stats::Precision;
use datafusion::common::{Result, ScalarValue, Statistics};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::Expr;
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, PlanProperties, SendableRecordBatchStream};
use exec::fragment::scan::{RelationName, scan_properties};
use functions::error::raise;
use futures::StreamExt;
use proto::{Error, Shortcut};
use resources::Spool;
use semantics::plans::Plan;
use semantics::{display_by_name, operator_methods};
use std::sync::Arc;

#[derive(Debug, Clone)]
pub(crate) struct RowsScan {
    relation: RelationName,
    /// All columns of the relation.
    whole: SchemaRef,
    columns: Vec<usize>,
    filters: Vec<Expr>,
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
        filters: &[Expr],
        state: &dyn Session,
    ) -> Result<Plan> {
        let columns = projection.map_or_else(|| (0..whole.fields().len()).collect(), <[usize]>::to_vec);
        let properties = Arc::new(scan_properties(Arc::new(whole.project(&columns)?), 1));
        let (relation, whole, filters) = (relation.clone(), Arc::clone(whole), filters.to_vec());
        let scan = RowsScan { relation, whole, columns, filters, rows_count: 0, spilled: None, properties };
        match TemplateValues::of(state) {
            Some(values) => Ok(Arc::new(RowsScan { rows_count: scan.read(&values.0, &scope(state))?.1, ..scan })),
            None => Ok(scan.read(&[], &scope(state))?.0),
        }
    }

    /// The operator that has the rows of this run, and their number.
    pub fn read(&self, values: &[ScalarValue], scope: &Scope) -> Result<(Plan, usize)> {
        let chosen = |rows: &RecordBatch| rows.project(&self.columns);
        let batches = match scope.relation(&self.relation) {
            Some(Relation::Catalog(table)) => {
                let keys =
                    if scope.shortcuts().allows(Shortcut::ScanPredicates) { self.keys(values)? } else { Vec::new() };
                table.rows(&self.columns, &keys).map_err(raise)?
            }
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

    fn keys(&self, values: &[ScalarValue]) -> Result<Vec<Key>> {
        let key = |filter: &Expr| {
            let (column, values) = key(filter, &self.whole)?;
            Some(Key { column, values: values.iter().map(|value| value.as_literal().cloned()).collect::<Option<_>>()? })
        };
        Ok(with_values(&self.filters, values)?.iter().filter_map(key).collect())
    }
}

display_by_name!(RowsScan);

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
