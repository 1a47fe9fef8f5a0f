//! One run of an inner plan for a batch of outer rows. The rows are numbered and joined with what the plan reads, and each operator
//! above that join works on the rows of each number.
//!
//! 1. `references` finds the outer values in the optimized plan that runs for single rows.
//! 2. `numbered` rewrites its operators, with `groups` and `joins`. The outer rows are a table in memory (`given`).
//! 3. Some parts run ahead of the rest, as stages: a scalar sub-query that reads outer values, rows that several operators share,
//!    and the nearest rows of a range with an open end (`widening`).
//!
//! Invariants
//! - Each number gets the rows that a run for its outer row would give, in the same order where that has one.
//! - A batch may compute an expression for rows that no single run would see. So its errors never reach the client, and its calls
//!   of routines are speculative.

mod given;
mod groups;
mod joins;
mod numbered;
mod references;
mod widening;

use crate::apply::inner::InnerPlans;
use crate::apply::runs::{Bounds, Run, too_many_rows};
use arrow::array::{ArrayRef, AsArray, Int32Array, RecordBatch, UInt64Array, new_null_array};
use arrow::compute::{SortColumn, SortOptions, lexsort_to_indices, take, take_record_batch};
use arrow::datatypes::{FieldRef, Int32Type, Schema};
use datafusion::common::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use numbered::Rewriter;
use optimizer::rewrites::fallback::declined;
use optimizer::rewrites::subqueries::tables::TableOf;
use resources::memo::Part;
use std::ops::Range;
use std::sync::Arc;
use widening::Widening;

/// Fewer outer rows are quicker one by one, because each batch is planned anew.
pub const ROWS_MIN: usize = 4;
/// A batch that yields more is given up.
const RESULT_BYTES_MAX: usize = 64 << 20;
/// Beyond this, the pairs of one outer row with a large part of a table cost more than a run of its own.
const MET_ROWS_MAX: usize = 100_000;

/// An inner plan in its form for batches.
pub struct BatchPlan {
    /// The outer values, and then the columns that stages add to them.
    values: Vec<FieldRef>,
    stages: Vec<Stage>,
    last: Query,
    /// It aggregates a range with an open end, so each outer row meets a large part of a table.
    meets_most_rows: bool,
}

enum Stage {
    /// Its result becomes the outer value at this position.
    Value(Query, usize),
    Nearest(Query, Widening),
    Shared(Query),
}

/// A plan that yields its own columns, then the number, and then the keys that order the rows of a number.
struct Query {
    plan: LogicalPlan,
    columns_count: usize,
    order: Vec<SortOptions>,
    /// A second row for a number is an error.
    is_scalar: bool,
}

/// What the plans of one batch read.
#[derive(Clone)]
struct Inputs {
    /// The number, and then the values.
    outer: Vec<ArrayRef>,
    /// The results of the stages so far.
    stages: Vec<RecordBatch>,
}

impl BatchPlan {
    /// `inner` is optimized, and reads `row` from the `Apply` of that `number`.
    ///
    /// # Errors
    /// When it must run for each row.
    pub fn new(
        inner: &LogicalPlan,
        (number, row): (usize, &Schema),
        is_scalar: bool,
        state: &SessionState,
        table_of: TableOf,
    ) -> Result<BatchPlan> {
        let inner = references::speculative(inner.clone())?;
        if !references::is_pure(&inner) {
            return Err(declined("calls of the session"));
        }
        let mut rewriter = Rewriter::new(number, row, state, table_of);
        let last = rewriter.query(inner, is_scalar)?;
        Ok(BatchPlan {
            values: rewriter.values,
            stages: rewriter.stages,
            last,
            meets_most_rows: rewriter.meets_most_rows,
        })
    }

    /// Whether single runs are expected to be quicker.
    pub async fn loses(&self, plans: &dyn InnerPlans, state: &SessionState) -> bool {
        self.meets_most_rows && plans.largest_scan(&self.last.plan, state).await > MET_ROWS_MAX
    }

    /// The inner rows for each row of `outer`. Those with `None` are few, and need a run of their own.
    ///
    /// # Errors
    /// Planning or execution fails. That can happen even where runs for single rows would succeed.
    pub async fn run(&self, outer: &RecordBatch, run: &Run<'_>) -> Result<Vec<Option<Part>>> {
        let count = outer.num_rows();
        let mut columns = vec![Arc::new(Int32Array::from_iter_values(0..count as i32)) as ArrayRef];
        columns.extend_from_slice(outer.columns());
        columns.extend(self.values[outer.num_columns()..].iter().map(|field| new_null_array(field.data_type(), count)));
        let (mut inputs, mut unanswered) = (Inputs { outer: columns, stages: Vec::new() }, Vec::new());
        for stage in &self.stages {
            let rows = match stage {
                Stage::Value(query, position) => {
                    let (rows, ranges) = query.by_number(&inputs, run).await?;
                    let places = ranges.into_iter().map(|mut range| range.next().map(|place| place as u64));
                    inputs.outer[position + 1] = take(rows.column(0), &places.collect::<UInt64Array>(), None)?;
                    rows
                }
                Stage::Shared(query) => query.rows(&inputs, run).await?,
                Stage::Nearest(query, widening) => widening.run(query, &inputs, run, &mut unanswered).await?,
            };
            inputs.stages.push(rows);
        }
        let (rows, ranges) = self.last.by_number(&inputs, run).await?;
        let rows = proto::batch_of(run.inner.first.schema(), rows.columns().to_vec(), rows.num_rows())?;
        let mut parts = Part::split(rows, ranges).map(Some).collect::<Vec<_>>();
        unanswered.into_iter().for_each(|number| parts[number] = None);
        Ok(parts)
    }
}

impl Query {
    async fn rows(&self, inputs: &Inputs, run: &Run<'_>) -> Result<RecordBatch> {
        let rows_max = if self.is_scalar { inputs.outer[0].len() } else { usize::MAX };
        run.once(&given::filled(&self.plan, inputs)?, Bounds { rows_max, bytes_max: RESULT_BYTES_MAX }).await
    }

    /// Its own columns in order, and where the rows of each number are.
    async fn by_number(&self, inputs: &Inputs, run: &Run<'_>) -> Result<(RecordBatch, Vec<Range<usize>>)> {
        let rows = self.rows(inputs, run).await?;
        let counts = self.counts(&rows, inputs);
        if self.is_scalar && counts.iter().any(|count| *count > 1) {
            return Err(too_many_rows());
        }
        let options = std::iter::once(None).chain(self.order.iter().copied().map(Some));
        let keys = rows.columns()[self.columns_count..].iter().cloned().zip(options);
        let mut keys = keys.map(|(values, options)| SortColumn { values, options }).collect::<Vec<_>>();
        // Ties stay in the order in which they came.
        let places = Arc::new(UInt64Array::from_iter_values(0..rows.num_rows() as u64));
        keys.push(SortColumn { values: places, options: None });
        let sorted = take_record_batch(&rows, &lexsort_to_indices(&keys, None)?)?;
        let ranges = counts.into_iter().scan(0, |end, count| {
            *end += count;
            Some(*end - count..*end)
        });
        Ok((sorted.project(&Vec::from_iter(0..self.columns_count))?, ranges.collect()))
    }

    fn numbers<'a>(&self, rows: &'a RecordBatch) -> &'a [i32] {
        rows.column(self.columns_count).as_primitive::<Int32Type>().values()
    }

    /// How many of `rows` each number has.
    fn counts(&self, rows: &RecordBatch, inputs: &Inputs) -> Vec<usize> {
        let mut counts = vec![0; inputs.outer[0].len()];
        self.numbers(rows).iter().for_each(|number| counts[*number as usize] += 1);
        counts
    }
}
