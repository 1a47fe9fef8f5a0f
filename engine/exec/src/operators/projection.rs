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
use semantics::plans::Plan;
use std::sync::Arc;

pub(super) struct Projection(pub Arc<[Arc<dyn PhysicalExpr>]>);

impl Projection {
    /// In the place of a projection that computes something from the texts of a scan, or a step function of time.
    pub fn in_place_of(node: &Plan) -> Result<Option<Plan>> {
        let Some(own) = node.downcast_ref::<ProjectionExec>().filter(|_| !SubstituteExec::is(node)) else {
            return Ok(None);
        };
        let exprs = own.expr().iter().map(|column| &column.expr);
        let input = if computes_on_texts(exprs.clone(), &own.input().schema()) { coded(own.input())? } else { None };
        let Some(input) = input else {
            let pays = exprs.clone().any(|expr| has_steps(expr, &own.input().schema()));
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
        let batches = input.map(move |batch| {
            let (batch, _busy) = (batch?, run.metrics.elapsed_compute().timer());
            let columns = exprs.iter().map(|expr| expr.evaluate(&batch)?.into_array_of_size(batch.num_rows()));
            let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
            run.metrics.record_output(batch.num_rows());
            Ok(RecordBatch::try_new_with_options(Arc::clone(&run.schema), columns.collect::<Result<_>>()?, &options)?)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }
}
