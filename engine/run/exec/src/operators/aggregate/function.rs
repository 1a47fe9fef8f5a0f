//! One call in a hash aggregation: its arguments, and the ways in which a batch reaches its accumulator.

use crate::columns::formula::Formula;
use crate::grouping::accumulator;
use crate::grouping::batch_sums::{BatchSums, GroupedRows};
use crate::grouping::lists::Lists;
use crate::operators::comparisons::vectorized;
use crate::operators::dictionary::{over_any_codes, takes_codes};
use crate::operators::expressions::{prepared, with_operands};
use aggregates::runs::{Fold, Runs, fold, masked};
use aggregates::{Kind, Property};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch, UInt32Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::take_arrays;
use arrow::datatypes::{DataType, Schema};
use datafusion::common::Result;
use datafusion::logical_expr::GroupsAccumulator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{CaseExpr, Column, Literal};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode};
use lowering::lazy::evaluate_where;
use std::sync::Arc;

/// An aggregate function and its accumulator.
pub(super) struct Function {
    arguments: Vec<Arc<dyn PhysicalExpr>>,
    filter: Option<Arc<dyn PhysicalExpr>>,
    pub groups: Box<dyn GroupsAccumulator>,
    formula: Option<Formula>,
    /// It is dropped once a batch has not suited it.
    sums: Option<BatchSums>,
    /// With the type of the last state.
    fold: Option<(Fold, DataType)>,
}

/// What a function gets of a batch.
pub(super) struct Input {
    pub arguments: Vec<ArrayRef>,
    pub filter: Option<BooleanArray>,
}

impl Function {
    /// `given`: the input's schema as it comes, with codes for texts.
    pub fn new(
        function: &Arc<AggregateFunctionExpr>,
        arguments: Vec<Arc<dyn PhysicalExpr>>,
        filter: Option<&Arc<dyn PhysicalExpr>>,
        aggregate: &AggregateExec,
        given: &Schema,
    ) -> Result<Function> {
        let (input, merges) =
            (aggregate.input().schema(), aggregate.mode().input_mode() == AggregateInputMode::Partial);
        let over_codes = |expr, as_codes| over_any_codes(expr, given, as_codes);
        let states = function.state_fields()?;
        let fold = if merges { None } else { fold(function, &input) };
        let fold = fold.and_then(|fold| Some((fold, states.last()?.data_type().clone())));
        let (arguments, filter) = match conditional(function, &input).filter(|_| !merges && filter.is_none()) {
            Some([condition, value]) => (vec![value], Some(condition)),
            None => (arguments, filter.cloned()),
        };
        let sums = arguments
            .first()
            .filter(|_| !merges)
            .and_then(|it| with_operands(given, |operands| BatchSums::of(function, it, &input, operands)));
        let is_computed = arguments.iter().any(|argument| !argument.children().is_empty());
        let as_codes = takes_codes(function) || (function.is_distinct() && Lists::of(function).is_some());
        let arguments = arguments.into_iter().map(|argument| Ok(prepared(&over_codes(argument, as_codes)?, given)));
        let filter = filter.filter(|_| !merges).map(|filter| over_codes(filter, false)).transpose()?;
        let filter = filter.map(|filter| vectorized(&prepared(&filter, given)));
        let formula = (!merges && is_computed)
            .then(|| with_operands(given, |it| Formula::of_argument(function, &input, it)))
            .flatten();
        Ok(Function {
            formula,
            sums,
            arguments: arguments.collect::<Result<_>>()?,
            filter,
            groups: accumulator(function)?,
            fold,
        })
    }

    /// The value of its FILTER.
    pub fn passing(&self, batch: &RecordBatch) -> Result<Option<BooleanArray>> {
        let Some(filter) = &self.filter else { return Ok(None) };
        Ok(Some(filter.evaluate(batch)?.into_array(batch.num_rows())?.as_boolean().clone()))
    }

    pub fn takes_sums(&self, has_long_runs: bool) -> bool {
        self.sums.is_some() && (!has_long_runs || self.fold.is_none())
    }

    /// Returns whether it has taken the rows.
    pub fn add_sums(
        &mut self,
        rows: &mut GroupedRows<'_>,
        filter: Option<&BooleanArray>,
        groups_count: usize,
    ) -> Result<bool> {
        let Some(branches) = self.sums.as_ref().and_then(|sums| sums.states(rows, filter.map(passed).as_ref())) else {
            self.sums = None;
            return Ok(false);
        };
        let all = Vec::from_iter(0..groups_count);
        branches.iter().try_for_each(|states| self.groups.merge_batch(states, &all, groups_count)).map(|()| true)
    }

    pub fn input(&self, batch: &RecordBatch, filter: Option<BooleanArray>) -> Result<Input> {
        let array = |expr: &Arc<dyn PhysicalExpr>| expr.evaluate(batch)?.into_array(batch.num_rows());
        let argument = |expr: &Arc<dyn PhysicalExpr>| match &filter {
            Some(wanted) => evaluate_where(expr, batch, wanted),
            None => array(expr),
        };
        Ok(Input {
            arguments: match self.formula.as_ref().and_then(|formula| formula.evaluate(batch)) {
                Some(argument) => vec![argument],
                None => self.arguments.iter().map(argument).collect::<Result<_>>()?,
            },
            filter,
        })
    }

    /// Accumulators test a filter with a branch for each row. Picking out the rows first is quicker, unless most of them pass.
    pub fn update(&mut self, input: &Input, groups: &[usize], groups_count: usize) -> Result<()> {
        let is_sparse = |wanted: &BooleanBuffer| (1..=wanted.len() / 2).contains(&wanted.count_set_bits());
        let Some(wanted) = input.filter.as_ref().map(passed).filter(is_sparse) else {
            return self.groups.update_batch(&input.arguments, groups, input.filter.as_ref(), groups_count);
        };
        let rows = UInt32Array::from(wanted.set_indices_u32().collect::<Vec<_>>());
        let groups: Vec<usize> = rows.values().iter().map(|row| groups[*row as usize]).collect();
        // Without a filter, DataFusion's accumulators assume that each new group has a row.
        let all = BooleanArray::from(BooleanBuffer::new_set(rows.len()));
        self.groups.update_batch(&take_arrays(&input.arguments, &rows, None)?, &groups, Some(&all), groups_count)
    }

    /// The states of the runs; `None` when there is no loop that makes them.
    pub fn states(&self, input: &Input, ends: &[u32]) -> Result<Option<Vec<ArrayRef>>> {
        let (Some((fold, state)), [argument]) = (&self.fold, &input.arguments[..]) else { return Ok(None) };
        let there = argument.logical_nulls().filter(|nulls| nulls.null_count() > 0);
        let there = there.map(|nulls| nulls.into_inner());
        let mask: Option<BooleanBuffer> = match (there, input.filter.as_ref().map(passed)) {
            (Some(there), Some(wanted)) => Some(&there & &wanted),
            (there, wanted) => there.or(wanted),
        };
        let Some(mask) = mask else { return Ok(fold(argument, state, &Runs { ends })) };
        let (kept, ends) = masked(argument, ends, mask)?;
        Ok(fold(&kept, state, &Runs { ends: &ends }))
    }
}

/// The condition and the value of a call like `sum(CASE WHEN c THEN column END)`, which equals `sum(column) FILTER (WHERE c)`.
fn conditional(function: &AggregateFunctionExpr, input: &Schema) -> Option<[Arc<dyn PhysicalExpr>; 2]> {
    let [argument] = &function.expressions()[..] else { return None };
    let case = argument.downcast_ref::<CaseExpr>()?;
    let (None, [(condition, value)], None) = (case.expr(), case.when_then_expr(), case.else_expr()) else {
        return None;
    };
    let skips_nulls = Kind::of(function.fun()).has(Property::Simple) && function.order_bys().is_empty();
    let is_plain =
        (value.is::<Column>() || value.is::<Literal>()) && condition.data_type(input).ok()? == DataType::Boolean;
    (skips_nulls && is_plain).then(|| [Arc::clone(condition), Arc::clone(value)])
}

fn passed(filter: &BooleanArray) -> BooleanBuffer {
    filter.nulls().map_or_else(|| filter.values().clone(), |nulls| nulls.inner() & filter.values())
}
