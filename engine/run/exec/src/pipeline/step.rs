//! What one operator does to the batches of a pipeline.

use super::aggregate::Aggregate;
use crate::fragment::scan::ChunkScan;
use crate::joins::definition::Expr;
use crate::operators::{in_turn, passed};
use crate::parameter::{Values, with_values};
use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::{SortExec, sort_batch};
use functions::scalar::copies::Copies;
use semantics::plans::Plan;
use semantics::plans::class::{Classified, Property};
use std::sync::Arc;

pub(super) struct Step {
    pub plan: Plan,
    /// The place of its metrics.
    pub number: usize,
    pub kind: Kind,
    pub schema: SchemaRef,
    exprs: Vec<Expr>,
    skip: usize,
    pub fetch: Option<usize>,
}

pub(super) enum Kind {
    /// It passes these columns on, or all.
    Filter(Option<Vec<usize>>),
    Projection,
    Sort(LexOrdering),
    Aggregate(Aggregate),
    Unchanged,
}

/// A step in one run.
pub(super) struct Progress<'a> {
    pub step: &'a Step,
    pub exprs: Vec<Expr>,
    skip: usize,
    pub rows_count: usize,
}

impl Step {
    /// It only keeps the limit of `plan`.
    pub fn unchanged(plan: &Plan, number: usize) -> Step {
        let (schema, fetch) = (plan.schema(), plan.fetch());
        Step { plan: Arc::clone(plan), number, kind: Kind::Unchanged, schema, exprs: Vec::new(), skip: 0, fetch }
    }

    /// Makes it do the work of its operator. `None` if no step can.
    pub fn above(mut self, below: &mut Step) -> Option<Step> {
        let plan = Arc::clone(&self.plan);
        // The operators also tell a scan of a condition that lies above a projection.
        let hides_scan = below.plan.is::<ProjectionExec>() && below.plan.children()[0].is::<ChunkScan>();
        if let Some(filter) = plan.downcast_ref::<FilterExec>().filter(|_| !hides_scan) {
            self.kind = Kind::Filter(filter.projection().as_deref().map(<[usize]>::to_vec));
            self.exprs.push(Arc::clone(filter.predicate()));
        } else if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
            self.kind = Kind::Projection;
            self.exprs.extend(projection.expr().iter().map(|column| Arc::clone(&column.expr)));
        } else if let Some(limit) = plan.downcast_ref::<GlobalLimitExec>() {
            (self.skip, self.fetch) = (limit.skip(), limit.fetch());
        } else if let Some(sort) = plan.downcast_ref::<SortExec>() {
            self.kind = Kind::Sort(sort.expr().clone());
        } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
            let aggregate = Aggregate::of(aggregate)?;
            if let Kind::Aggregate(first) = &mut below.kind
                && first.take_over(&aggregate)
            {
                below.schema = plan.schema();
            } else {
                self.kind = Kind::Aggregate(aggregate);
            }
        } else if !(plan.has(Property::KeepsRows) && plan.has(Property::KeepsOrder)) {
            return None;
        }
        Some(self)
    }

    /// Whether it needs all its rows at once.
    pub fn holds_rows(&self) -> bool {
        matches!(self.kind, Kind::Sort(_) | Kind::Aggregate(_))
    }

    pub fn has_limit(&self) -> bool {
        self.fetch.is_some() || self.skip > 0
    }
}

/// Whether the operator of the first step may need far fewer rows than the step would read.
pub(super) fn may_skip_rows(steps: &[Progress<'_>]) -> bool {
    match steps.first().map(|first| &first.step.kind) {
        Some(Kind::Aggregate(aggregate)) => !aggregate.has_groups(),
        _ => steps.iter().any(|it| it.step.has_limit()),
    }
}

/// The steps of a chain with the values of a run.
pub(super) fn begun<'a>(steps: &'a [Step], values: &dyn Values) -> Result<Vec<Progress<'a>>> {
    let begun = steps.iter().enumerate().map(|(at, step)| {
        let exprs = step.exprs.iter().map(|expr| with_values(expr, &steps[at - 1].schema, values));
        Ok(Progress { step, exprs: exprs.collect::<Result<_>>()?, skip: step.skip, rows_count: 0 })
    });
    begun.collect()
}

/// `None` if a step fails.
pub(super) fn through(steps: &mut [Progress<'_>], batch: RecordBatch) -> Option<RecordBatch> {
    steps.iter_mut().try_fold(batch, |batch, step| step.take(batch)).ok()
}

impl Progress<'_> {
    /// An empty batch passes as it is, except through an aggregate without groups.
    fn take(&mut self, batch: RecordBatch) -> Result<RecordBatch> {
        let given = batch.num_rows();
        let (columns, count) = match &self.step.kind {
            Kind::Aggregate(aggregate) if !aggregate.has_groups() => (aggregate.of_all(&batch)?, 1),
            _ if given == 0 => return Ok(batch),
            Kind::Aggregate(aggregate) => aggregate.of_groups(&batch)?,
            Kind::Filter(output) => parts(passed(batch, &in_turn(&self.exprs[0]), output.as_deref())?),
            Kind::Projection => (Copies::default().columns(&self.exprs, &batch)?, given),
            Kind::Sort(order) => parts(sort_batch(&batch, order, self.step.fetch)?),
            Kind::Unchanged => parts(batch),
        };
        let batch = proto::batch_of(Arc::clone(&self.step.schema), columns, count)?;
        let skipped = self.skip.min(count);
        let kept = (count - skipped).min(self.step.fetch.map_or(usize::MAX, |fetch| fetch - self.rows_count));
        self.skip -= skipped;
        self.rows_count += kept;
        Ok(if kept < count { batch.slice(skipped, kept) } else { batch })
    }
}

fn parts(batch: RecordBatch) -> (Vec<ArrayRef>, usize) {
    let (_, columns, rows_count) = batch.into_parts();
    (columns, rows_count)
}
