//! A projection with this run's constants, over codes, or with step functions. Making a `ProjectionExec` anew takes longer than
//! computing a few rows.

use super::dictionary::{coded, computes_on_texts, over_codes};
use super::expressions::{has_kernels, prepared};
use super::filter::sieve::Sieve;
use super::steps::has_steps;
use super::substitute::{Operator, Run, SubstituteExec};
use datafusion::common::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use functions::scalar::copies::Copies;
use futures::StreamExt;
use proto::{Shortcut, Shortcuts, in_place};
use semantics::plans::{Plan, TreeWalk};
use std::sync::Arc;

pub(super) struct Projection(pub Arc<[Arc<dyn PhysicalExpr>]>);

impl Projection {
    /// In the place of a projection that computes something from the texts of a scan, a step function of time, numerics, or few rows.
    pub fn in_place_of(node: &Plan) -> Result<Option<Plan>> {
        let Some(own) = node.downcast_ref::<ProjectionExec>().filter(|_| !SubstituteExec::is(node)) else {
            return Ok(None);
        };
        let exprs = own.expr().iter().map(|column| &column.expr);
        let input = if computes_on_texts(exprs.clone(), &own.input().schema()) { coded(own.input())? } else { None };
        let Some(input) = input else {
            let given = own.input().schema();
            // DataFusion's prints each expression as the label of a metric.
            let pays =
                in_place::is_active() || exprs.clone().any(|expr| has_steps(expr, &given) || has_kernels(expr, &given));
            return Ok(
                pays.then(|| SubstituteExec::plan(node, Arc::clone(own.input()), Projection(exprs.cloned().collect())))
            );
        };
        let exprs = exprs.map(|expr| over_codes(expr, &input.schema(), false)).collect::<Result<_>>()?;
        Ok(Some(SubstituteExec::plan(node, input, Projection(exprs))))
    }
}

/// In the place of a coordinator's projection or filter that has a kernel of ours.
pub(super) fn with_kernels(node: &Plan, shortcuts: Shortcuts) -> Option<Plan> {
    (shortcuts.allows(Shortcut::OwnExpressions) && !SubstituteExec::is(node)).then_some(())?;
    let [input] = node.children()[..] else { return None };
    let pays = |expr: &Arc<dyn PhysicalExpr>| has_kernels(expr, &input.schema());
    if let Some(filter) = node.downcast_ref::<FilterExec>() {
        let predicate = Some(filter.predicate()).filter(|it| is_complete(it) && pays(it))?;
        return Some(Sieve::in_place_of(filter, Arc::clone(input), Arc::clone(predicate)));
    }
    let exprs = node.downcast_ref::<ProjectionExec>()?.expr().iter().map(|column| &column.expr);
    let is_suitable = exprs.clone().all(is_complete) && exprs.clone().any(pays);
    is_suitable.then(|| SubstituteExec::plan(node, Arc::clone(input), Projection(exprs.cloned().collect())))
}

/// Whether no run has to put a parameter or the result of a subquery into it. That makes the original operator anew.
fn is_complete(expr: &Arc<dyn PhysicalExpr>) -> bool {
    let is_open =
        |part: &Arc<dyn PhysicalExpr>| !part.is::<Column>() && !part.is::<Literal>() && part.children().is_empty();
    matches!(expr.exists(|part| Ok(is_open(part))), Ok(false))
}

impl Operator for Projection {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        let (given, schema) = (input.schema(), Arc::clone(&run.schema));
        let exprs: Arc<[Arc<dyn PhysicalExpr>]> = match run.takes_own_expressions() {
            true => self.0.iter().map(|expr| prepared(expr, &given)).collect(),
            false => Arc::clone(&self.0),
        };
        let batches = input.map(move |batch| {
            let (batch, _busy) = (batch?, run.metrics.elapsed_compute().timer());
            let columns = Copies::default().columns(&exprs, &batch)?;
            run.metrics.record_output(batch.num_rows());
            Ok(proto::batch_of(Arc::clone(&run.schema), columns, batch.num_rows())?)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }
}
