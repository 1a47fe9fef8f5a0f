//! A shared subplan as its readers see it: a table. So joins with it are ordered like any others.

use crate::cost::Estimator;
use crate::rewrites::prune_columns::prune_columns;
use crate::rewrites::share_subplans::merge::{Merged, Reader};
use arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::{Column, Result, TableReference, assert_eq_or_internal_err, internal_datafusion_err};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, TableScan, TableType, lit};
use datafusion::optimizer::OptimizerContext;
use datafusion::physical_expr::expressions::Column as Position;
use datafusion::physical_plan::projection::{ProjectionExec, ProjectionExpr};
use exec::fragment::estimate::Estimate;
use exec::shuffle::{SpoolExec, SpoolScan};
use futures::future::{BoxFuture, ready};
use lowering::lower::numbered_name;
use semantics::plans::{Plan, filtered, projected, replace_columns};
use semantics::security::fenced;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

#[derive(Debug)]
pub struct Subplan {
    /// Counts from 1 within its statement.
    number: usize,
    schema: SchemaRef,
    estimate: Estimate,
    scan: OnceLock<Plan>,
}

impl Subplan {
    /// With its plan, and with what takes the place of each copy.
    pub(crate) fn of(
        number: usize,
        merged: &Merged<'_>,
        estimator: &Estimator<'_>,
    ) -> Result<(Arc<Subplan>, LogicalPlan, Vec<LogicalPlan>)> {
        let (table, used) = (TableReference::bare(numbered_name("", number)), merged.used_columns());
        let names = used
            .iter()
            .enumerate()
            .map(|(at, column)| (column, Column::new(Some(table.clone()), numbered_name(&column.name, at))));
        let names = names.collect::<HashMap<_, _>>();
        let exprs = used.iter().map(|column| Expr::Column(column.clone()).alias(&names[column].name));
        // Rows without columns cannot be spilled.
        let plan = projected(merged.plan.clone(), exprs.chain(used.is_empty().then(|| lit(true))).collect())?;
        let plan = prune_columns().rewrite(plan, &OptimizerContext::new())?.data;
        let (schema, estimate) = (Arc::clone(plan.schema().inner()), read(estimator.of(&plan)));
        let subplan = Arc::new(Subplan { number, schema, estimate, scan: OnceLock::new() });
        let scan = LogicalPlanBuilder::scan(table, provider_as_source(Arc::clone(&subplan) as _), None)?.build()?;
        let scans = merged.readers.iter().map(|reader| rows_of(reader, scan.clone(), &names)).collect::<Result<_>>()?;
        Ok((subplan, plan, scans))
    }

    /// Must be called before any of its readers is planned. These get its rows in so many `streams`.
    pub fn set_planned(&self, plan: Plan, streams: usize) {
        let estimate = read(crate::cost::estimate(plan.as_ref(), &|_| None));
        self.scan.get_or_init(|| SpoolScan::plan(SpoolExec::plan(self.number, plan, streams), estimate));
    }

    fn planned(&self, projection: Option<&[usize]>) -> Result<Plan> {
        let scan = self
            .scan
            .get()
            .cloned()
            .ok_or_else(|| internal_datafusion_err!("a subplan is read before it is planned"))?;
        let (Some(projection), schema) = (projection, scan.schema()) else { return Ok(scan) };
        let column = |at: &usize| {
            let name = schema.field(*at).name();
            ProjectionExpr { expr: Arc::new(Position::new(name, *at)), alias: name.clone() }
        };
        Ok(Arc::new(ProjectionExec::try_new(projection.iter().map(column), scan)?))
    }
}

/// A reader does not pay for computing the rows.
fn read(computed: Estimate) -> Estimate {
    Estimate { cost: computed.rows, ..computed }
}

/// The rows and columns of a copy. `names` has the columns of `scan`, by those of the merged plan.
fn rows_of(reader: &Reader<'_>, scan: LogicalPlan, names: &HashMap<&Column, Column>) -> Result<LogicalPlan> {
    let renamed =
        |expr: Expr| replace_columns(expr, |column| Ok(Expr::Column(names.get(column).unwrap_or(column).clone())));
    let rows = filtered(scan, reader.conditions.iter().cloned().map(renamed).collect::<Result<_>>()?)?;
    // Nothing that can fail may see the rows of other readers.
    let rows = if reader.conditions.is_empty() { rows } else { fenced(rows) };
    let wanted = reader.copy.schema();
    assert_eq_or_internal_err!(reader.columns.len(), wanted.fields().len());
    let exprs = reader.columns.iter().zip(wanted.iter()).map(|(column, (table, field))| {
        let column = names.get(column).unwrap_or(column);
        let (_, own) = rows.schema().qualified_field_from_column(column)?;
        assert_eq_or_internal_err!(own.data_type(), field.data_type(), "a shared subplan differs from its copy");
        // A copy's schema may have metadata that its expressions have lost, as when `coalesce` has become a CASE.
        let metadata = (own.metadata() != field.metadata()).then(|| FieldMetadata::new_from_field(field));
        Ok(Expr::Column(column.clone()).alias_qualified_with_metadata(table.cloned(), field.name(), metadata))
    });
    let exprs = exprs.collect::<Result<_>>()?;
    projected(rows, exprs)
}

/// `None` unless `scan` reads a shared subplan.
pub fn estimate(scan: &TableScan) -> Option<Estimate> {
    let mut estimate = source_as_provider(&scan.source).ok()?.downcast_ref::<Subplan>()?.estimate.clone();
    if let Some(projection) = &scan.projection {
        estimate.columns = projection.iter().map(|at| estimate.columns[*at]).collect();
    }
    Some(estimate)
}

impl TableProvider for Subplan {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    fn scan<'a, 'b, 'c, 'd, 'future>(
        &'a self,
        _: &'b dyn Session,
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
        Box::pin(ready(self.planned(projection)))
    }
}
