//! An aggregate of a pipeline, over one batch that has all its rows.

use crate::grouping::accumulator;
use crate::grouping::groups::Groups;
use crate::joins::definition::{Expr, values};
use crate::light::lists_rows;
use arrow::array::{ArrayRef, RecordBatch};
use datafusion::common::Result;
use datafusion::logical_expr::EmitTo;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_plan::aggregates::{
    AggregateExec, AggregateInputMode, AggregateMode, AggregateOutputMode, aggregate_expressions, create_accumulators,
    finalize_aggregation,
};
use std::sync::Arc;

pub(super) struct Aggregate {
    keys: Vec<Expr>,
    calls: Vec<Arc<AggregateFunctionExpr>>,
    /// Of each call.
    arguments: Vec<Vec<Expr>>,
    /// Its rows are states.
    merges: bool,
    /// That of the stage whose output it gives.
    mode: AggregateMode,
}

impl Aggregate {
    /// `aggregate` has no grouping sets.
    pub fn of(aggregate: &AggregateExec) -> Option<Aggregate> {
        let (keys, calls, mode) = (aggregate.group_expr().input_exprs(), aggregate.aggr_expr(), *aggregate.mode());
        // Groups leave in any order, and the plan may rely on that of a sorted input.
        let is_simple = (keys.is_empty() || aggregate.input().properties().output_ordering().is_none())
            && aggregate.limit_options().is_none()
            && aggregate.filter_expr().iter().all(Option::is_none)
            && calls.iter().all(|call| !call.is_distinct() && (call.order_bys().is_empty() || lists_rows(call)));
        is_simple.then_some(())?;
        let arguments = aggregate_expressions(calls, &mode, keys.len()).ok()?;
        let merges = mode.input_mode() == AggregateInputMode::Partial;
        Some(Aggregate { keys, calls: calls.to_vec(), arguments, merges, mode })
    }

    /// Gives the output of its `next` stage, which would find only one state for each group. Returns whether it is that stage.
    pub fn take_over(&mut self, next: &Aggregate) -> bool {
        let is_next = next.merges
            && self.mode.output_mode() == AggregateOutputMode::Partial
            && self.keys.len() == next.keys.len()
            && self.calls.iter().map(|call| call.field()).eq(next.calls.iter().map(|call| call.field()));
        if is_next {
            self.mode = next.mode;
        }
        is_next
    }

    pub fn has_groups(&self) -> bool {
        !self.keys.is_empty()
    }

    /// The only row of an aggregate without groups.
    pub fn of_all(&self, batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
        let mut accumulators = create_accumulators(&self.calls)?;
        for (accumulator, arguments) in accumulators.iter_mut().zip(&self.arguments).filter(|_| batch.num_rows() > 0) {
            let arguments = values(arguments, batch)?;
            match self.merges {
                true => accumulator.merge_batch(&arguments)?,
                false => accumulator.update_batch(&arguments)?,
            }
        }
        finalize_aggregation(&mut accumulators, &self.mode)
    }

    /// The columns of the groups, and how many there are.
    pub fn of_groups(&self, batch: &RecordBatch) -> Result<(Vec<ArrayRef>, usize)> {
        let (keys, mut found) = (values(&self.keys, batch)?, Vec::new());
        let mut groups = Groups::new(keys.iter().map(|key| key.data_type().clone()).collect())?;
        groups.find(&keys, &mut found)?;
        let count = groups.len();
        let mut columns = groups.take_keys()?;
        for (call, arguments) in self.calls.iter().zip(&self.arguments) {
            let (mut states, arguments) = (accumulator(call)?, values(arguments, batch)?);
            match self.merges {
                true => states.merge_batch(&arguments, &found, count)?,
                false => states.update_batch(&arguments, &found, None, count)?,
            }
            match self.mode.output_mode() {
                AggregateOutputMode::Partial => columns.extend(states.state(EmitTo::All)?),
                AggregateOutputMode::Final => columns.push(states.evaluate(EmitTo::All)?),
            }
        }
        Ok((columns, count))
    }
}
