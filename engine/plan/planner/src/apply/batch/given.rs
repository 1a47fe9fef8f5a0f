//! The tables in memory that the plans of a batch read: its outer rows, and the results of its stages.

use super::Inputs;
use super::numbered::named;
use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::{FieldRef, Schema, SchemaRef};
use async_trait::async_trait;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{Column, Result};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, TableScan, TableType};
use optimizer::rewrites::subqueries::columns::MARK;
use semantics::plans::{Plan, all_columns, projected, replace_up};
use std::sync::Arc;

#[derive(Debug, Clone, Copy)]
pub(super) enum Source {
    Outer,
    Stage(usize),
}

#[derive(Debug, Clone)]
struct Given {
    source: Source,
    schema: SchemaRef,
    /// Empty until it is [`filled`].
    columns: Vec<ArrayRef>,
}

/// Reads the first columns of `source`, which are like `fields`, under these `names`.
pub(super) fn scan(source: Source, fields: &[FieldRef], names: Vec<Column>) -> Result<LogicalPlan> {
    let fields = fields.iter().enumerate().map(|(at, field)| field.as_ref().clone().with_name(format!("given{at}")));
    let given = Given { source, schema: Arc::new(Schema::new(fields.collect::<Vec<_>>())), columns: Vec::new() };
    let scan = LogicalPlanBuilder::scan(format!("{MARK}{source:?}"), provider_as_source(Arc::new(given)), None)?;
    let columns = all_columns(scan.plan());
    projected(scan.build()?, columns.into_iter().zip(names).map(named).collect())
}

/// `plan` with the rows of one batch.
pub(super) fn filled(plan: &LogicalPlan, inputs: &Inputs) -> Result<LogicalPlan> {
    replace_up(plan.clone(), |node| {
        let LogicalPlan::TableScan(scan) = node else { return Ok(None) };
        let provider = source_as_provider(&scan.source)?;
        let Some(given) = provider.downcast_ref::<Given>() else { return Ok(None) };
        let columns = match given.source {
            Source::Outer => &inputs.outer[..given.schema.fields().len()],
            Source::Stage(stage) => inputs.stages[stage].columns(),
        };
        let source = provider_as_source(Arc::new(Given { columns: columns.to_vec(), ..given.clone() }));
        Ok(Some(LogicalPlan::TableScan(TableScan { source, ..scan.clone() })))
    })
}

#[async_trait]
impl TableProvider for Given {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    async fn scan(&self, _: &dyn Session, projection: Option<&[usize]>, _: &[Expr], _: Option<usize>) -> Result<Plan> {
        let mut rows = RecordBatch::try_new(self.schema(), self.columns.clone())?;
        if let Some(projection) = projection {
            rows = rows.project(projection)?;
        }
        let schema = rows.schema();
        Ok(MemorySourceConfig::try_new_exec(&[vec![rows]], schema, None)?)
    }
}
