//! The recursive term of a query that only filters the rows of its last step and computes new ones, as a calendar does. It runs on the
//! coordinator.
//!
//! Nobody can tell that it has run, so it runs ahead of its reader, and the rows of many steps leave in one batch.

use super::step::{Progress, Step, begun, through};
use super::{BYTES_MAX, ROWS_MAX};
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use arrow::datatypes::{FieldRef, SchemaRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::ScalarUDF;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::work_table::WorkTableExec;
use functions::scalar::Function;
use resources::bytes_of;
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, TreeWalk, any_physical_expr};
use semantics::registry::FUNCTIONS;
use std::sync::Arc;

pub(crate) struct RecursiveTerm {
    schema: SchemaRef,
    /// Those that it reads of the work table, unless it reads all.
    columns: Option<Vec<usize>>,
    /// The first stands for the work table.
    steps: Vec<Step>,
}

impl RecursiveTerm {
    /// `schema` is that of the recursive union.
    pub fn of(term: &Plan, work_table: &str, schema: SchemaRef) -> Option<RecursiveTerm> {
        let steps = steps_of(term, work_table)?;
        let position = |field: &FieldRef| {
            let (at, own) = schema.column_with_name(field.name())?;
            (own.data_type() == field.data_type()).then_some(at)
        };
        let columns = steps[0].schema.fields().iter().map(position).collect::<Option<Vec<_>>>()?;
        let reads_all = columns.iter().copied().eq(0..schema.fields().len());
        Some(RecursiveTerm { schema, columns: (!reads_all).then_some(columns), steps })
    }

    /// Whether a step may begin with these rows.
    pub fn takes(rows: &[RecordBatch]) -> bool {
        rows.iter().map(RecordBatch::num_rows).sum::<usize>() <= ROWS_MAX
            && rows.iter().map(bytes_of).sum::<usize>() <= BYTES_MAX
    }

    /// Runs the steps after `last` until they have about `rows_min` rows, and leaves those of the latest in `last`. Of each step only
    /// the rows count that `new_among` returns. `None` if `last` has no rows, or the very next step is given up.
    ///
    /// # Errors
    /// Those of `new_among`.
    pub fn further_rows(
        &self,
        last: &mut RecordBatch,
        rows_min: usize,
        new_among: &dyn Fn(RecordBatch) -> Result<RecordBatch>,
    ) -> Result<Option<RecordBatch>> {
        let no_values: &[ScalarValue] = &[];
        let mut steps = begun(&self.steps, &no_values)?;
        let (mut found, mut rows_count, mut bytes) = (Vec::new(), 0, 0);
        while last.num_rows() > 0 && rows_count < rows_min.min(ROWS_MAX) && bytes < BYTES_MAX {
            let Some(next) = self.step(&mut steps[1..], last) else { break };
            let next_bytes = bytes_of(&next);
            if next_bytes > BYTES_MAX {
                break;
            }
            *last = if next.num_rows() > 0 { new_among(next)? } else { next };
            (rows_count, bytes) = (rows_count + last.num_rows(), bytes + next_bytes);
            found.extend((last.num_rows() > 0).then(|| last.clone()));
        }
        Ok((!found.is_empty()).then(|| concat_batches(&self.schema, &found)).transpose()?)
    }

    fn step(&self, steps: &mut [Progress<'_>], last: &RecordBatch) -> Option<RecordBatch> {
        let read = self.columns.as_ref().map_or_else(|| Ok(last.clone()), |columns| last.project(columns));
        through(steps, read.ok()?)
    }
}

fn steps_of(plan: &Plan, work_table: &str) -> Option<Vec<Step>> {
    if let Some(table) = plan.downcast_ref::<WorkTableExec>() {
        return (table.name() == work_table).then(|| vec![Step::unchanged(plan, 0)]);
    }
    let [input] = plan.children()[..] else { return None };
    let mut steps = steps_of(input, work_table)?;
    if !plan.has(Property::Forwards) || plan.fetch().is_some() {
        let step = Step::unchanged(plan, steps.len()).above(steps.last_mut()?)?;
        (!step.holds_rows() && !step.has_limit() && !any_physical_expr(plan, may_be_noticed)).then_some(())?;
        steps.push(step);
    }
    Some(steps)
}

/// A user's routine may loop, or raise a notice.
fn may_be_noticed(expr: &Arc<dyn PhysicalExpr>) -> bool {
    let is_routine = |part: &Arc<dyn PhysicalExpr>| {
        Ok(part.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| !is_built_in(call.fun())))
    };
    is_volatile(expr) || !matches!(expr.exists(is_routine), Ok(false))
}

fn is_built_in(function: &ScalarUDF) -> bool {
    function.inner().is::<Function>() || FUNCTIONS.scalar(function.name()).is_some_and(|known| **known == *function)
}
