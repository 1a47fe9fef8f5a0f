//! A projection with this run's constants, over codes, or with step functions. Making a `ProjectionExec` anew takes longer than
//! computing a few rows.

use super::dictionary::{coded, computes_on_texts, over_codes};
use super::steps::{has_steps, with_steps};
use super::substitute::{Operator, Run, SubstituteExec};
use arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::common::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt;
use grouping::formula::Formula;
use proto::in_place;
use semantics::plans::Plan;
use std::sync::Arc;

pub(super) struct Projection(pub Arc<[Arc<dyn PhysicalExpr>]>);

impl Projection {
    /// In the place of a projection that computes something from the texts of a scan, a step function of time, decimals, or few rows.
    pub fn in_place_of(node: &Plan) -> Result<Option<Plan>> {
        let Some(own) = node.downcast_ref::<ProjectionExec>().filter(|_| !SubstituteExec::is(node)) else {
            return Ok(None);
        };
        let exprs = own.expr().iter().map(|column| &column.expr);
        let input = if computes_on_texts(exprs.clone(), &own.input().schema()) { coded(own.input())? } else { None };
        let Some(input) = input else {
            let given = own.input().schema();
            // DataFusion's prints each expression as the label of a metric.
            let pays = in_place::is_active()
                || exprs.clone().any(|expr| has_steps(expr, &given) || Formula::of_decimals(expr, &given).is_some());
            return Ok(
                pays.then(|| SubstituteExec::plan(node, Arc::clone(own.input()), Projection(exprs.cloned().collect())))
            );
        };
        let exprs = exprs.map(|expr| over_codes(expr, &input.schema(), false)).collect::<Result<_>>()?;
        Ok(Some(SubstituteExec::plan(node, input, Projection(exprs))))
    }
}

impl Operator for Projection {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        let (given, schema) = (input.schema(), Arc::clone(&run.schema));
        let exprs = match run.takes_own_expressions() {
            true => self.0.iter().map(|expr| with_steps(expr, &given)).collect(),
            false => Arc::clone(&self.0),
        };
        let formula = |expr| Formula::of_decimals(expr, &given).filter(|_| run.takes_own_expressions());
        let formulas = exprs.iter().map(formula).collect::<Vec<_>>();
        let batches = input.map(move |batch| {
            let (batch, _busy) = (batch?, run.metrics.elapsed_compute().timer());
            let columns = exprs.iter().zip(&formulas).map(|(expr, formula)| {
                let decimals = formula.as_ref().and_then(|formula| formula.evaluate(&batch));
                decimals.map_or_else(|| expr.evaluate(&batch)?.into_array_of_size(batch.num_rows()), Ok)
            });
            let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
            run.metrics.record_output(batch.num_rows());
            Ok(RecordBatch::try_new_with_options(Arc::clone(&run.schema), columns.collect::<Result<_>>()?, &options)?)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }
}
