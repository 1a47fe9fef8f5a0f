//! An aggregate without GROUP BY. Unlike DataFusion's, it takes codes for texts, and passes its states on when it runs out of memory.

use super::distinct::{state_of, with_short_lists};
use super::overflow::{merged, states_schema};
use super::states::{Fold, Runs, fold};
use crate::operators::buckets::{HELD_BYTES_MIN, deferred, listed, with_columns};
use crate::operators::comparisons::vectorized;
use crate::operators::dictionary::{coded, computes_on_texts, over_codes, takes_codes};
use crate::operators::steps::{has_steps, with_steps};
use crate::operators::substitute::{Operator, Run};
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
use grouping::formula::Formula;
use semantics::plans::Plan;
use std::sync::Arc;
use types::numeric::FREE;

pub(crate) struct Ungrouped(pub Arc<AggregateExec>);

impl Ungrouped {
    /// Whether it has a quicker way than DataFusion for a function of numerics.
    pub fn takes_numerics(aggregate: &AggregateExec) -> bool {
        aggregate.group_expr().is_true_no_grouping()
            && (formulas(aggregate, &aggregate.input().schema()).iter().any(Option::is_some)
                || extremes(aggregate).iter().any(Option::is_some))
    }

    /// Whether it has no groups, and an argument or a FILTER has a step function of time.
    pub fn takes_steps(aggregate: &AggregateExec) -> bool {
        let arguments = aggregate.aggr_expr().iter().flat_map(|function| function.expressions());
        let mut exprs = arguments.chain(aggregate.filter_expr().iter().flatten().cloned());
        aggregate.group_expr().is_true_no_grouping()
            && aggregate.mode().input_mode() != AggregateInputMode::Partial
            && exprs.any(|expr| has_steps(&expr, &aggregate.input().schema()))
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
    aggregate
        .aggr_expr()
        .iter()
        .map(
            |function| {
                if merges { None } else { Formula::of(function, &input, |it| over_codes(it, given, false).ok()) }
            },
        )
        .collect()
}

/// The loops for `min` and `max` of numerics, whose state is the value.
fn extremes(aggregate: &AggregateExec) -> Vec<Option<Fold>> {
    let (input, merges) = (aggregate.input().schema(), aggregate.mode().input_mode() == AggregateInputMode::Partial);
    let folds = aggregate.aggr_expr().iter().map(|function| {
        let is_extreme = matches!(function.fun().name(), "min" | "max") && *function.field().data_type() == FREE;
        if is_extreme && !merges { fold(function, &input) } else { None }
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
            own.iter().map(|it| over_codes(&with_steps(it, &given), &given, takes_codes(function))).collect()
        });
        let condition = |expr: &Arc<dyn PhysicalExpr>| {
            over_codes(expr, &given, false).map(|it| vectorized(&with_steps(&it, &given)))
        };
        let filters = aggregate.filter_expr().iter().map(|filter| filter.as_ref().filter(|_| !merges).map(condition));
        let mut work = Work {
            arguments: arguments.collect::<Result<_>>()?,
            formulas: formulas(&aggregate, &given),
            extremes: extremes(&aggregate),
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
    extremes: Vec<Option<Fold>>,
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
            self.accumulators.push(function.create_accumulator()?);
        }
        while let Some(input) = &mut self.input {
            let Some(batch) = input.try_next().await? else { break };
            let bytes = self.add(&batch)?;
            if self.memory.try_resize(bytes).is_err() && bytes > HELD_BYTES_MIN {
                return Ok(());
            }
        }
        self.input = None;
        Ok(())
    }

    /// Returns the size of the accumulators.
    fn add(&mut self, batch: &RecordBatch) -> Result<usize> {
        let _busy = self.busy.elapsed_compute().timer();
        let merges = self.aggregate.mode().input_mode() == AggregateInputMode::Partial;
        let inputs = self.arguments.iter().zip(&self.filters).zip(self.formulas.iter().zip(&self.extremes));
        for (accumulator, ((arguments, filter), (formula, extreme))) in self.accumulators.iter_mut().zip(inputs) {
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
            let extreme = extreme.filter(|_| values[0].null_count() == 0);
            let values = extreme
                .and_then(|fold| fold(&values[0], &FREE, &Runs { ends: &[rows.num_rows() as u32] }))
                .unwrap_or(values);
            if merges { accumulator.merge_batch(&values)? } else { accumulator.update_batch(&values)? }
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
