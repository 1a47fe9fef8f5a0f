//! An aggregate without GROUP BY. Unlike DataFusion's, it takes codes for texts, and passes its states on when it runs out of memory.

use super::distinct::{state_of, with_short_lists};
use super::hashed::twins;
use super::overflow::{merged, states_schema};
use crate::columns::formula::Formula;
use crate::grouping::batch_sums::{BatchSums, GroupedRows};
use crate::grouping::lists::Lists;
use crate::operators::buckets::{HELD_BYTES_MIN, deferred, listed, with_columns};
use crate::operators::comparisons::vectorized;
use crate::operators::dictionary::{coded, computes_on_texts, over_codes, takes_codes};
use crate::operators::expressions::{has_kernels, prepared, with_operands};
use crate::operators::steps::has_steps;
use crate::operators::substitute::{Operator, Run};
use aggregates::Kind;
use aggregates::runs::{Fold, Runs, fold};
use arrow::array::{Array, AsArray, RecordBatch};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::common::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::logical_expr::Accumulator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::aggregates::{
    AggregateExec, AggregateInputMode, AggregateOutputMode, aggregate_expressions,
};
use datafusion::physical_plan::metrics::BaselineMetrics;
use futures::{StreamExt, TryStreamExt, stream};
use semantics::plans::Plan;
use std::sync::Arc;
use types::numeric::FREE;

pub(crate) struct Ungrouped(pub Arc<AggregateExec>);

impl Ungrouped {
    /// Whether it has a quicker way than DataFusion for one of the functions.
    pub fn is_quicker(aggregate: &AggregateExec) -> bool {
        aggregate.group_expr().is_true_no_grouping()
            && (folds(aggregate).iter().any(Option::is_some)
                || twins(aggregate).iter().any(Option::is_some)
                || aggregate.aggr_expr().iter().any(|function| Lists::of_one_group(function).is_some()))
    }

    /// Whether it has no groups, and an argument or a FILTER has a step function of time or a kernel of ours.
    pub fn has_own_expressions(aggregate: &AggregateExec) -> bool {
        let arguments = aggregate.aggr_expr().iter().flat_map(|function| function.expressions());
        let input = aggregate.input().schema();
        let mut exprs = arguments.chain(aggregate.filter_expr().iter().flatten().cloned());
        aggregate.group_expr().is_true_no_grouping()
            && aggregate.mode().input_mode() != AggregateInputMode::Partial
            && exprs.any(|expr| has_steps(&expr, &input) || has_kernels(&expr, &input))
    }

    /// The aggregate's `input` with codes, if it has no groups, and counts or computes something from the texts of a scan.
    pub fn coded_input(aggregate: &AggregateExec, input: &Plan) -> Result<Option<Plan>> {
        if !aggregate.group_expr().is_true_no_grouping() || aggregate.mode().input_mode() == AggregateInputMode::Partial
        {
            return Ok(None);
        }
        let arguments = aggregate_expressions(aggregate.aggr_expr(), aggregate.mode(), 0)?;
        let exprs = arguments.iter().flatten().chain(aggregate.filter_expr().iter().flatten());
        let is_text =
            |argument: Arc<dyn PhysicalExpr>| matches!(argument.data_type(&input.schema()), Ok(DataType::Utf8));
        let counts = aggregate.aggr_expr().iter().filter(|function| takes_codes(function));
        if counts.flat_map(|count| count.expressions()).any(is_text) || computes_on_texts(exprs, &input.schema()) {
            coded(input)
        } else {
            Ok(None)
        }
    }
}

fn formulas(aggregate: &AggregateExec, given: &Schema) -> Vec<Option<Formula>> {
    let (input, merges) = (aggregate.input().schema(), aggregate.mode().input_mode() == AggregateInputMode::Partial);
    let formula = |function| with_operands(given, |operands| Formula::of_argument(function, &input, operands));
    aggregate.aggr_expr().iter().map(|function| if merges { None } else { formula(function.as_ref()) }).collect()
}

/// For computed arguments. A fold is quicker for a column.
fn batch_sums(aggregate: &AggregateExec, given: &Schema) -> Vec<Option<BatchSums>> {
    let takes_rows = aggregate.mode().input_mode() != AggregateInputMode::Partial;
    let sums = aggregate.aggr_expr().iter().zip(aggregate.filter_expr()).map(|(function, filter)| {
        let argument =
            function.expressions().pop().filter(|it| takes_rows && filter.is_none() && !it.children().is_empty())?;
        with_operands(given, |operands| BatchSums::of(function, &argument, &aggregate.input().schema(), operands))
    });
    sums.collect()
}

/// The loops that make a state of a whole batch, each with the type of the state's last part.
fn folds(aggregate: &AggregateExec) -> Vec<Option<(Fold, DataType)>> {
    let (input, merges) = (aggregate.input().schema(), aggregate.mode().input_mode() == AggregateInputMode::Partial);
    let folds = aggregate.aggr_expr().iter().map(|function| {
        let pays = matches!(Kind::of(function.fun()), Kind::Sum | Kind::Avg) || *function.field().data_type() == FREE;
        let fold = (pays && !merges).then(|| fold(function, &input))??;
        Some((fold, function.state_fields().ok()?.last()?.data_type().clone()))
    });
    folds.collect()
}

impl Operator for Ungrouped {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        let (aggregate, schema, metrics) = (Arc::clone(&self.0), Arc::clone(&run.schema), run.metrics.clone());
        let consumer = MemoryConsumer::new(format!("Aggregate[{}]", run.stream)).with_can_spill(true);
        let (given, merges) = (input.schema(), aggregate.mode().input_mode() == AggregateInputMode::Partial);
        let arguments = aggregate_expressions(aggregate.aggr_expr(), aggregate.mode(), 0)?;
        let arguments = arguments.iter().zip(aggregate.aggr_expr());
        let arguments = arguments.map(|(own, function)| {
            own.iter().map(|it| Ok(prepared(&over_codes(it, &given, takes_codes(function))?, &given))).collect()
        });
        let condition =
            |expr: &Arc<dyn PhysicalExpr>| over_codes(expr, &given, false).map(|it| vectorized(&prepared(&it, &given)));
        let filters = aggregate.filter_expr().iter().map(|filter| filter.as_ref().filter(|_| !merges).map(condition));
        let mut work = Work {
            arguments: arguments.collect::<Result<_>>()?,
            formulas: formulas(&aggregate, &given),
            sums: batch_sums(&aggregate, &given),
            folds: folds(&aggregate),
            twins: twins(&aggregate),
            filters: filters.map(Option::transpose).collect::<Result<_>>()?,
            aggregate: Arc::clone(&aggregate),
            input: Some(input),
            accumulators: Vec::new(),
            memory: consumer.register(run.context.memory_pool()),
            busy: metrics.clone(),
        };
        let rows = deferred(async move {
            work.fill().await?;
            if aggregate.mode().output_mode() == AggregateOutputMode::Partial {
                return Ok(with_short_lists(work.states(Arc::clone(&run.schema)).boxed(), aggregate));
            }
            if work.input.is_some() {
                return Ok(merged(&aggregate, work.states(states_schema(&aggregate)?), &run));
            }
            let values = work.accumulators.iter_mut().map(|accumulator| accumulator.evaluate()?.to_array());
            Ok(listed(vec![RecordBatch::try_new(Arc::clone(&run.schema), values.collect::<Result<_>>()?)?]))
        });
        Ok(with_columns(schema, rows.inspect_ok(move |batch| metrics.record_output(batch.num_rows()))))
    }
}

struct Work {
    aggregate: Arc<AggregateExec>,
    arguments: Vec<Vec<Arc<dyn PhysicalExpr>>>,
    formulas: Vec<Option<Formula>>,
    sums: Vec<Option<BatchSums>>,
    folds: Vec<Option<(Fold, DataType)>>,
    /// For each function, an earlier one that adds up the same states. Only that one is given the rows.
    twins: Vec<Option<usize>>,
    filters: Vec<Option<Arc<dyn PhysicalExpr>>>,
    /// `None` once it has ended.
    input: Option<SendableRecordBatchStream>,
    /// Empty once their states have left.
    accumulators: Vec<Box<dyn Accumulator>>,
    memory: MemoryReservation,
    busy: BaselineMetrics,
}

impl Work {
    /// Gives rows to new accumulators, until the input or the memory ends.
    async fn fill(&mut self) -> Result<()> {
        for function in self.aggregate.aggr_expr() {
            self.accumulators.push(Lists::of_one_group(function).map_or_else(|| function.create_accumulator(), Ok)?);
        }
        while let Some(input) = &mut self.input {
            let Some(batch) = input.try_next().await? else {
                self.input = None;
                break;
            };
            let bytes = self.add(&batch)?;
            if self.memory.try_resize(bytes).is_err() && bytes > HELD_BYTES_MIN {
                break;
            }
        }
        for (at, twin) in self.twins.iter().enumerate() {
            let Some(twin) = *twin else { continue };
            let shared = state_of(self.accumulators[twin].as_mut())?;
            self.accumulators[at].merge_batch(&shared)?;
        }
        Ok(())
    }

    /// Returns the size of the accumulators.
    fn add(&mut self, batch: &RecordBatch) -> Result<usize> {
        let _busy = self.busy.elapsed_compute().timer();
        let merges = self.aggregate.mode().input_mode() == AggregateInputMode::Partial;
        let mut grouped = GroupedRows::new(batch, &[], 1);
        for (at, accumulator) in self.accumulators.iter_mut().enumerate().filter(|(at, _)| self.twins[*at].is_none()) {
            if let Some(sums) = self.sums[at].as_ref().filter(|_| BatchSums::pays(batch.num_rows(), 1)) {
                if let Some(branches) = sums.states(&mut grouped, None) {
                    branches.iter().try_for_each(|states| accumulator.merge_batch(states))?;
                    continue;
                }
                self.sums[at] = None;
            }
            let (arguments, filter, formula) = (&self.arguments[at], &self.filters[at], &self.formulas[at]);
            let rows = match filter {
                Some(filter) => {
                    filter_record_batch(batch, filter.evaluate(batch)?.into_array(batch.num_rows())?.as_boolean())?
                }
                None => batch.clone(),
            };
            let values = arguments.iter().map(|argument| argument.evaluate(&rows)?.into_array(rows.num_rows()));
            let values = match formula.as_ref().and_then(|formula| formula.evaluate(&rows)) {
                Some(argument) => vec![argument],
                None => values.collect::<Result<Vec<_>>>()?,
            };
            let fold = self.folds[at].as_ref().filter(|_| values[0].null_count() == 0);
            match fold.and_then(|(fold, state)| fold(&values[0], state, &Runs { ends: &[rows.num_rows() as u32] })) {
                Some(states) => accumulator.merge_batch(&states)?,
                None if merges => accumulator.merge_batch(&values)?,
                None => accumulator.update_batch(&values)?,
            }
        }
        Ok(self.accumulators.iter().map(|accumulator| accumulator.size()).sum())
    }

    /// One row for each time that the memory is full, and one at the end.
    fn states(self, schema: SchemaRef) -> SendableRecordBatchStream {
        with_columns(Arc::clone(&schema), stream::try_unfold(self, move |work| work.next_state(Arc::clone(&schema))))
    }

    async fn next_state(mut self, schema: SchemaRef) -> Result<Option<(RecordBatch, Work)>> {
        if self.accumulators.is_empty() {
            if self.input.is_none() {
                return Ok(None);
            }
            self.fill().await?;
        }
        let mut columns = Vec::new();
        for mut accumulator in self.accumulators.drain(..) {
            columns.extend(state_of(accumulator.as_mut())?);
        }
        self.memory.free();
        Ok(Some((RecordBatch::try_new(schema, columns)?, self)))
    }
}
