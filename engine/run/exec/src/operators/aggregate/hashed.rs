//! Hash aggregation in all its stages. Over raw rows it looks a group up once per run of rows, and gives the accumulators whole
//! runs. Stands for an `AggregateExec`, of which it has groups, accumulators, schema and states.

use super::distinct::{has_lists, with_short_lists};
use super::function::Function;
use super::keys::{Grouped, Keys};
use super::overflow::{merged, states_schema};
use crate::grouping::batch_sums::{BatchSums, GroupedRows};
use crate::grouping::groups::Groups;
use crate::operators::buckets::{HELD_BYTES_MIN, deferred, with_columns};
use crate::operators::dictionary::over_any_codes;
use crate::operators::substitute::{Operator, Run};
use aggregates::Kind;
use arrow::array::{BooleanArray, RecordBatch, new_null_array};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::order::GroupClusteringMode;
use datafusion::physical_plan::aggregates::{
    AggregateExec, AggregateInputMode, AggregateOutputMode, aggregate_expressions,
};
use datafusion::physical_plan::metrics::BaselineMetrics;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use std::cell::OnceCell;
use std::sync::Arc;

/// Groups are numbered in 32 bits. Beyond this many it goes on as if there were no more memory.
const GROUPS_MAX: usize = 1 << 30;
/// Runs of so many rows, on average, are added up more quickly than a whole batch.
const LONG_RUN_ROWS: usize = 32;

/// Its input has the columns of the aggregate's own; texts may be codes.
#[derive(Clone)]
pub(crate) struct Aggregation(Arc<AggregateExec>);

impl Aggregation {
    pub fn of(aggregate: &AggregateExec) -> Option<Aggregation> {
        let groups = aggregate.group_expr();
        // Keys that are constant count as clustered, but then nobody relies on an order.
        let is_unordered = *aggregate.group_clustering_mode() == GroupClusteringMode::None
            || (has_lists(aggregate) && aggregate.input().properties().output_ordering().is_none());
        let is_plain = !groups.is_empty() && groups.is_single() && aggregate.limit_options().is_none() && is_unordered;
        is_plain.then(|| Aggregation(Arc::new(aggregate.clone())))
    }
}

impl Operator for Aggregation {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        let (aggregate, schema) = (Arc::clone(&self.0), Arc::clone(&run.schema));
        let options = &run.context.session_config().options().execution;
        // It does not spill itself, but gives its memory back when there is no more.
        let consumer = MemoryConsumer::new(format!("Aggregate[{}]", run.stream)).with_can_spill(true);
        let mut work = Work {
            table: Table::new(&aggregate, &input.schema())?,
            input: Some(input),
            ready: None,
            partial: aggregate.mode().output_mode() == AggregateOutputMode::Partial,
            aggregate: Arc::clone(&aggregate),
            bare: Bare::Undecided { rows: 0 },
            bare_rows: options.skip_partial_aggregation_probe_rows_threshold,
            bare_ratio: options.skip_partial_aggregation_probe_ratio_threshold,
            batch_rows: run.batch_rows(),
            reservation: consumer.register(run.context.memory_pool()),
            busy: run.metrics.clone(),
        };
        let metrics = run.metrics.clone();
        let batches = deferred(async move {
            let gives_values = !work.partial;
            let first = work.next().await?;
            let (schema, overflowed) = (Arc::clone(&work.table.schema), gives_values && work.partial);
            let all = stream::iter(first.map(Ok)).chain(work.batches());
            Ok(match (overflowed, gives_values) {
                (true, _) => merged(&aggregate, with_columns(schema, all), &run),
                (false, true) => all.boxed(),
                (false, false) => with_short_lists(all.boxed(), aggregate),
            })
        });
        let batches = batches.inspect_ok(move |batch| metrics.record_output(batch.num_rows()));
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }
}

/// One stream at work.
struct Work {
    table: Table,
    /// `None` once it has ended.
    input: Option<SendableRecordBatchStream>,
    /// Groups on their way out.
    ready: Option<RecordBatch>,
    /// States are wanted, of which a group may have several; or complete groups do not fit.
    partial: bool,
    aggregate: Arc<AggregateExec>,
    bare: Bare,
    /// After so many rows with more groups per row than this, rows go out as they are.
    bare_rows: usize,
    bare_ratio: f64,
    batch_rows: usize,
    reservation: MemoryReservation,
    busy: BaselineMetrics,
}

/// Nearly every row is its own group: then rows are best passed on, each as the state of its group.
enum Bare {
    Undecided { rows: usize },
    Yes,
}

impl Work {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            if let Some(ready) = self.ready.take() {
                let rows = ready.num_rows().min(self.batch_rows);
                self.ready = (rows < ready.num_rows()).then(|| ready.slice(rows, ready.num_rows() - rows));
                // Groups take memory until the last of them has left.
                if self.ready.is_none() {
                    self.reservation.free();
                }
                return Ok(Some(ready.slice(0, rows)));
            }
            let Some(input) = &mut self.input else { return Ok(None) };
            let batch = input.next().await.transpose()?;
            let metrics = self.busy.clone();
            let _busy = metrics.elapsed_compute().timer();
            match (batch, &self.bare) {
                (None, _) => {
                    self.input = None;
                    self.emit(self.partial)?;
                }
                (Some(batch), Bare::Yes) => self.ready = Some(self.table.bare(&batch)?).filter(|b| b.num_rows() > 0),
                (Some(batch), Bare::Undecided { .. }) => self.add(&batch)?,
            }
        }
    }

    fn batches(self) -> impl Stream<Item = Result<RecordBatch>> + Send {
        stream::try_unfold(self, |mut work| async move {
            let batch = work.next().await?;
            Ok(batch.map(|batch| (batch, work)))
        })
    }

    fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        self.table.add(batch)?;
        let Bare::Undecided { rows } = &mut self.bare else { return Ok(()) };
        *rows += batch.num_rows();
        let is_useless = *rows >= self.bare_rows && self.table.len() as f64 / *rows as f64 > self.bare_ratio;
        if is_useless && self.partial && !self.table.merges {
            return self.pass_on();
        }
        match self.reservation.try_resize(self.table.size()) {
            Ok(()) if self.table.len() <= GROUPS_MAX => Ok(()),
            Err(_) if self.table.size() <= HELD_BYTES_MIN => Ok(()),
            Ok(()) | Err(DataFusionError::ResourcesExhausted(_)) if self.table.len() > 0 => {
                // Somebody will merge a group's states anyway, or does now.
                if !self.partial {
                    (self.partial, self.table.schema) = (true, states_schema(&self.aggregate)?);
                }
                if self.table.merges {
                    return self.pass_on();
                }
                self.emit(true)
            }
            outcome => outcome,
        }
    }

    /// The groups so far leave, and all further rows by themselves.
    fn pass_on(&mut self) -> Result<()> {
        self.bare = Bare::Yes;
        self.emit(true)
    }

    fn emit(&mut self, states: bool) -> Result<()> {
        self.ready = self.table.emit(states)?;
        self.reservation.resize(self.ready.as_ref().map_or(0, resources::bytes_of).min(self.reservation.size()));
        Ok(())
    }
}

/// The groups so far.
struct Table {
    keys: Keys,
    groups: Groups,
    /// Its rows are states.
    merges: bool,
    functions: Vec<Function>,
    /// For each function, an earlier one that adds up the same states. Only that one is given the rows.
    twins: Vec<Option<usize>>,
    schema: SchemaRef,
    /// The group of each run, or of each row.
    found: Vec<usize>,
}

impl Table {
    /// `given`: the input's schema as it comes, with codes for texts.
    fn new(aggregate: &AggregateExec, given: &Schema) -> Result<Table> {
        let group_by = aggregate.group_expr();
        let arguments = aggregate_expressions(aggregate.aggr_expr(), aggregate.mode(), group_by.num_group_exprs())?;
        let merges = aggregate.mode().input_mode() == AggregateInputMode::Partial;
        let functions = aggregate.aggr_expr().iter().zip(arguments).zip(aggregate.filter_expr());
        let functions = functions.map(|((function, arguments), filter)| {
            Function::new(function, arguments, filter.as_ref(), aggregate, given)
        });
        let keys = group_by
            .input_exprs()
            .into_iter()
            .map(|key| over_any_codes(key, given, true))
            .collect::<Result<Vec<_>>>()?;
        let types = keys.iter().map(|key| key.data_type(given)).collect::<Result<Vec<_>>>()?;
        Ok(Table {
            keys: Keys::new(keys, given),
            groups: Groups::new(types)?,
            merges,
            functions: functions.collect::<Result<_>>()?,
            twins: twins(aggregate),
            schema: aggregate.schema(),
            found: Vec::new(),
        })
    }

    fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        if self.merges {
            return self.merge(batch);
        }
        let Grouped { keys, ends } = self.keys.group(batch)?;
        self.groups.find(&keys, &mut self.found)?;
        let groups_count = self.groups.len();
        let has_long_runs = ends.as_ref().is_some_and(|ends| ends.len() * LONG_RUN_ROWS <= batch.num_rows());
        let has_few_groups = BatchSums::pays(batch.num_rows(), groups_count);
        let (spread_groups, mut grouped) = (OnceCell::new(), None);
        let of_rows =
            || ends.as_ref().map_or(&self.found, |ends| spread_groups.get_or_init(|| spread(&self.found, ends)));
        for (function, _) in self.functions.iter_mut().zip(&self.twins).filter(|(_, twin)| twin.is_none()) {
            let filter = function.passing(batch)?;
            if has_few_groups && function.takes_sums(has_long_runs) {
                let grouped = grouped.get_or_insert_with(|| GroupedRows::new(batch, of_rows(), groups_count));
                if function.add_sums(grouped, filter.as_ref(), groups_count)? {
                    continue;
                }
            }
            let input = function.input(batch, filter)?;
            match ends.as_ref().map(|ends| function.states(&input, ends)).transpose()?.flatten() {
                Some(states) => function.groups.merge_batch(&states, &self.found, groups_count)?,
                None => function.update(&input, of_rows(), groups_count)?,
            }
        }
        Ok(())
    }

    fn merge(&mut self, states: &RecordBatch) -> Result<()> {
        self.groups.find(&self.keys.values(states)?, &mut self.found)?;
        for function in &mut self.functions {
            let own = function.input(states, None)?.arguments;
            function.groups.merge_batch(&own, &self.found, self.groups.len())?;
        }
        Ok(())
    }

    fn len(&self) -> usize {
        self.groups.len()
    }

    fn size(&self) -> usize {
        let functions = self.functions.iter().map(|function| function.groups.size()).sum::<usize>();
        let indices = self.found.capacity() * size_of::<usize>();
        functions + self.groups.size_bytes() + indices
    }

    /// All groups, which it forgets.
    fn emit(&mut self, states: bool) -> Result<Option<RecordBatch>> {
        if self.len() == 0 {
            return Ok(None);
        }
        for (at, twin) in self.twins.iter().enumerate() {
            let Some(twin) = *twin else { continue };
            let shared = self.functions[twin].groups.state(EmitTo::All)?;
            let all: Vec<usize> = (0..self.groups.len()).collect();
            for function in [twin, at] {
                self.functions[function].groups.merge_batch(&shared, &all, all.len())?;
            }
        }
        let mut columns = self.groups.take_keys()?;
        for function in &mut self.functions {
            match states {
                true => columns.extend(function.groups.state(EmitTo::All)?),
                false => columns.push(function.groups.evaluate(EmitTo::All)?),
            }
        }
        self.found = Vec::new();
        Ok(Some(RecordBatch::try_new(Arc::clone(&self.schema), columns)?))
    }

    /// Each row as the state of a group of its own.
    fn bare(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let mut columns = self.keys.texts(batch)?;
        for function in &self.functions {
            let input = function.input(batch, function.passing(batch)?)?;
            columns.extend(match self.merges {
                true => input.arguments,
                false => function.groups.convert_to_state(&input.arguments, input.filter.as_ref())?,
            });
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }
}

/// `sum` and `avg` of the same numerics have the same states, and reading the numerics is most of their work.
pub(super) fn twins(aggregate: &AggregateExec) -> Vec<Option<usize>> {
    let (input, merges) = (aggregate.input().schema(), aggregate.mode().input_mode() == AggregateInputMode::Partial);
    let totals = aggregate.aggr_expr().iter().zip(aggregate.filter_expr()).map(|(function, filter)| {
        let is_plain = !merges && filter.is_none() && !function.is_distinct() && function.order_bys().is_empty();
        let is_total = matches!(Kind::of(function.fun()), Kind::Sum | Kind::Avg);
        let argument = function.expressions().pop().filter(|_| is_plain && is_total)?;
        (argument.data_type(&input).ok()? == types::numeric::FREE).then_some(argument.downcast_ref::<Column>()?.index())
    });
    let totals: Vec<Option<usize>> = totals.collect();
    (0..totals.len()).map(|at| totals[..at].iter().position(|other| other.is_some() && *other == totals[at])).collect()
}

/// Tells a new accumulator of groups that have no rows so far, as a FILTER would. The function's arguments refer to `rows`.
pub(super) fn add_empty_groups(
    groups: &mut dyn GroupsAccumulator,
    function: &AggregateFunctionExpr,
    rows: &Schema,
    groups_count: usize,
) -> Result<()> {
    let keys = function.order_bys().iter().map(|key| Arc::clone(&key.expr));
    let nulls = function.expressions().into_iter().chain(keys).map(|it| Ok(new_null_array(&it.data_type(rows)?, 1)));
    groups.update_batch(&nulls.collect::<Result<Vec<_>>>()?, &[0], Some(&BooleanArray::from(vec![false])), groups_count)
}

/// The group of each row from those of the runs.
fn spread(groups: &[usize], ends: &[u32]) -> Vec<usize> {
    let mut of_rows = Vec::with_capacity(ends.last().map_or(0, |end| *end as usize));
    for (group, end) in groups.iter().zip(ends) {
        of_rows.resize(*end as usize, *group);
    }
    of_rows
}
