//! The operator. Takes outer rows as they come, has the inner plan run for those of their values that are new, and puts the
//! results beside the rows, in their order.

use crate::node::{Apply, Kind};
use crate::outer::OuterRows;
use crate::runs::Runs;
use arrow::array::{
    Array, ArrayRef, BooleanArray, RecordBatch, RecordBatchOptions, StringArray, StructArray, UInt32Array,
    new_null_array,
};
use arrow::compute::{interleave, take_record_batch};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use arrow::row::{RowConverter, SortField};
use datafusion::common::cast::as_boolean_array;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::logical_expr::UserDefinedLogicalNodeCore;
use datafusion::physical_expr::{Distribution, EquivalenceProperties};
use datafusion::physical_plan::execution_plan::{EmissionType, ReplaceChildrenOptions};
use datafusion::physical_plan::metrics::{BaselineMetrics, Count, ExecutionPlanMetricsSet, MetricBuilder};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, InputDistributionRequirements, Partitioning, PlanProperties,
    SendableRecordBatchStream,
};
use functions::error::from_datafusion;
use functions::options::shortcuts;
use functions::raise;
use futures::{StreamExt, TryStreamExt, stream};
use proto::{Error, Shortcut};
use resources::memo::{Key, Memo};
use semantics::operator_methods;
use semantics::plans::Plan;
use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::{Arc, OnceLock};

/// Runs that go side by side, and how many each of them shall have to do: a plan is made for each.
const RUNS_MAX: usize = 8;
const RUNS_EACH: usize = 8;
/// Outer rows of a LATERAL join whose inner rows are in memory together.
const LATERAL_ROWS: usize = 64;

/// What is the same for all runs.
#[derive(Debug)]
struct Shape {
    kind: Kind,
    number: usize,
    /// Columns of the outer plan.
    keys: Vec<usize>,
    /// The relation of one row that the inner plan reads.
    row: SchemaRef,
    guard: Option<usize>,
    repeatable: bool,
    why: &'static str,
    schema: SchemaRef,
    /// The result of an inner plan that has no keys. Unlike the memo, it is never forgotten.
    only: OnceLock<RecordBatch>,
}

#[derive(Debug)]
pub struct ApplyExec {
    outer: Plan,
    shape: Arc<Shape>,
    runs: Arc<Runs>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl ApplyExec {
    /// # Errors
    /// When the outer plan has not the columns that the inner one was made for.
    pub fn new(outer: Plan, apply: &Apply, runs: Arc<Runs>) -> Result<ApplyExec> {
        let index = |column| apply.outer.schema().index_of_column(column);
        let keys = apply.keys.iter().map(index).collect::<Result<Vec<_>>>()?;
        let (below, wanted) = (outer.schema(), apply.row.fields());
        if keys.iter().zip(wanted).any(|(key, field)| below.field(*key).data_type() != field.data_type()) {
            return Err(raise(
                Error::unsupported("a sub-query beside columns whose type is found by that of others")
                    .hint("Cast the columns beside the subquery to their types."),
            ));
        }
        let more = apply.schema().fields().iter().skip(below.fields().len()).cloned();
        let schema = Arc::new(Schema::new(below.fields().iter().cloned().chain(more).collect::<Vec<_>>()));
        let properties = PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&schema)),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            outer.properties().boundedness,
        );
        let shape = Shape {
            kind: apply.kind,
            number: apply.number,
            keys,
            row: Arc::clone(&apply.row),
            guard: apply.guard.as_ref().map(index).transpose()?,
            repeatable: apply.repeatable,
            why: apply.why,
            schema,
            only: OnceLock::new(),
        };
        let metrics = ExecutionPlanMetricsSet::new();
        Ok(ApplyExec { outer, shape: Arc::new(shape), runs, properties: Arc::new(properties), metrics })
    }

    /// The inner plan as it was run first.
    pub fn inner(&self) -> Plan {
        self.runs.first()
    }

    /// Why it is no join.
    pub fn why(&self) -> &'static str {
        self.shape.why
    }

    /// How often the inner plan was run, and how often it need not be.
    pub fn counts(&self) -> [usize; 2] {
        let metrics = self.metrics.clone_inner();
        [RUNS, KNOWN].map(|name| metrics.sum_by_name(name).map_or(0, |count| count.as_usize()))
    }
}

const RUNS: &str = "runs";
const KNOWN: &str = "known";

impl DisplayAs for ApplyExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ApplyExec: {:?}", self.shape.kind)
    }
}

impl ExecutionPlan for ApplyExec {
    operator_methods!(name("ApplyExec"), properties, input(outer), no_expressions, metrics);

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition])
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        assert_eq!(children.len(), 1, "an Apply has one outer plan");
        Ok(Arc::new(ApplyExec {
            outer: children.swap_remove(0),
            shape: Arc::clone(&self.shape),
            runs: Arc::clone(&self.runs),
            properties: Arc::clone(&self.properties),
            metrics: ExecutionPlanMetricsSet::new(),
        }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let outer = self.outer.execute(partition, Arc::clone(&context))?;
        let types = self.shape.row.fields().iter().map(|field| SortField::new(field.data_type().clone()));
        let work = Work {
            converter: RowConverter::new(types.collect())?,
            memo: Memo::new(&context),
            memory: Arc::new(MemoryConsumer::new("rows of a sub-query").register(context.memory_pool())),
            // Inside of another one's runs, which go side by side. Volatile calls are made in the order of the rows.
            width: if !self.shape.repeatable || OuterRows::of(context.session_config()).is_some() {
                1
            } else {
                RUNS_MAX
            },
            context,
            shape: Arc::clone(&self.shape),
            runs: Arc::clone(&self.runs),
            runs_count: MetricBuilder::new(&self.metrics).counter(RUNS, partition),
            known_count: MetricBuilder::new(&self.metrics).counter(KNOWN, partition),
        };
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        let state = (outer, work, VecDeque::new());
        let batches = stream::try_unfold(state, move |(mut outer, mut work, mut waiting)| {
            let metrics = metrics.clone();
            async move {
                loop {
                    if let Some(rows) = waiting.pop_front() {
                        let applied = work.applied(&rows).await?;
                        metrics.record_output(applied.num_rows());
                        return Ok::<_, DataFusionError>(Some((applied, (outer, work, waiting))));
                    }
                    match outer.next().await {
                        Some(batch) => waiting.extend(work.pieces(&batch?)),
                        None => return Ok(None),
                    }
                }
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}

/// One execution.
struct Work {
    shape: Arc<Shape>,
    runs: Arc<Runs>,
    context: Arc<TaskContext>,
    converter: RowConverter,
    memo: Memo,
    /// Of rows that are on their way.
    memory: Arc<MemoryReservation>,
    width: usize,
    runs_count: Count,
    known_count: Count,
}

/// Which inner rows belong to each outer one: a place in the list of results. `None`: nobody needs them.
struct Found {
    results: Vec<RecordBatch>,
    of: Vec<Option<usize>>,
}

impl Work {
    fn pieces(&self, batch: &RecordBatch) -> Vec<RecordBatch> {
        let size = match self.shape.kind {
            Kind::Value | Kind::Outcome => batch.num_rows().max(1),
            Kind::Rows { .. } => LATERAL_ROWS,
        };
        let starts = (0..batch.num_rows()).step_by(size);
        starts.map(|start| batch.slice(start, size.min(batch.num_rows() - start))).collect()
    }

    async fn applied(&mut self, outer: &RecordBatch) -> Result<RecordBatch> {
        let found = self.found(outer).await;
        let applied = match self.shape.kind {
            Kind::Value => with_values(outer, &found?, &self.shape.schema),
            Kind::Outcome => outcome(found, &self.shape.schema),
            Kind::Rows { left } => with_rows(outer, &found?, left, &self.shape.schema),
        };
        self.memory.free();
        applied
    }

    async fn found(&mut self, outer: &RecordBatch) -> Result<Found> {
        let columns = self.shape.keys.iter().map(|key| Arc::clone(outer.column(*key))).collect::<Vec<_>>();
        let needed = self.shape.guard.map(|guard| as_boolean_array(outer.column(guard))).transpose()?;
        let is_needed =
            |row: usize| needed.is_none_or(|needed: &BooleanArray| needed.is_valid(row) && needed.value(row));
        if columns.is_empty() {
            let of = (0..outer.num_rows()).map(|row| is_needed(row).then_some(0)).collect::<Vec<_>>();
            if self.shape.only.get().is_none() && of.contains(&Some(0)) {
                let mut made = self.run(vec![self.row(&[], 0)?]).await?;
                self.shape.only.get_or_init(|| made.swap_remove(0));
            }
            return Ok(Found { results: Vec::from_iter(self.shape.only.get().cloned()), of });
        }
        let values = self.converter.convert_columns(&columns)?;
        let reuses =
            shortcuts(self.context.session_config().options()).takes(Shortcut::SubqueryCache, self.shape.repeatable);
        let (mut places, mut results, mut wanted) = (HashMap::new(), Vec::new(), Vec::new());
        let mut of = Vec::with_capacity(outer.num_rows());
        for row in 0..outer.num_rows() {
            if !is_needed(row) {
                of.push(None);
                continue;
            }
            let key = Key::from(AsRef::<[u8]>::as_ref(&values.row(row)));
            if reuses && let Some(place) = places.get(&key) {
                self.known_count.add(1);
                of.push(Some(*place));
                continue;
            }
            let known = if reuses { self.memo.get(&key) } else { None };
            match &known {
                Some(_) => self.known_count.add(1),
                None => wanted.push((results.len(), Arc::clone(&key), self.row(&columns, row)?)),
            }
            places.insert(key, results.len());
            of.push(Some(results.len()));
            results.push(known);
        }
        let rows = wanted.iter().map(|(_, _, row)| row.clone()).collect::<Vec<_>>();
        let made = match self.run(rows.clone()).await {
            Err(DataFusionError::ResourcesExhausted(_)) if self.memo.clear() => {
                self.memory.free();
                self.run(rows).await?
            }
            made => made?,
        };
        for ((place, key, _), rows) in wanted.into_iter().zip(made) {
            if reuses {
                self.memo.keep(key, rows.clone());
            }
            results[place] = Some(rows);
        }
        let results = results.into_iter().map(|rows| rows.expect("what was not known was run")).collect();
        Ok(Found { results, of })
    }

    /// What the inner plan sees of an outer row.
    fn row(&self, columns: &[ArrayRef], row: usize) -> Result<RecordBatch> {
        let values = columns.iter().map(|column| column.slice(row, 1)).collect();
        let options = RecordBatchOptions::new().with_row_count(Some(1));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.shape.row), values, &options)?)
    }

    async fn run(&self, rows: Vec<RecordBatch>) -> Result<Vec<RecordBatch>> {
        self.runs_count.add(rows.len());
        let width = (rows.len() / RUNS_EACH).clamp(1, self.width);
        let rows_max = matches!(self.shape.kind, Kind::Value | Kind::Outcome).then_some(1);
        let number = self.shape.number;
        let made = rows.into_iter().map(|row| {
            let (runs, context, memory) = (Arc::clone(&self.runs), Arc::clone(&self.context), Arc::clone(&self.memory));
            async move { runs.run(&context, number, row, rows_max, &memory).await }
        });
        stream::iter(made).buffered(width).try_collect().await
    }
}

/// Each outer row with the value that was found for it, or NULL.
fn with_values(outer: &RecordBatch, found: &Found, schema: &SchemaRef) -> Result<RecordBatch> {
    let ty = schema.field(outer.num_columns()).data_type();
    let null = new_null_array(ty, 1);
    let arrays = std::iter::once(null.as_ref()).chain(found.results.iter().map(|rows| rows.column(0).as_ref()));
    let arrays = arrays.collect::<Vec<&dyn Array>>();
    let place = |of: &Option<usize>| of.filter(|of| found.results[*of].num_rows() > 0).map_or((0, 0), |of| (of + 1, 0));
    let values = interleave(&arrays, &found.of.iter().map(place).collect::<Vec<_>>())?;
    let columns = outer.columns().iter().cloned().chain([values]).collect();
    Ok(RecordBatch::try_new(Arc::clone(schema), columns)?)
}

/// For one outer row without columns. Only errors that values cause are held back: a lost node or a cancellation ends the plan.
fn outcome(found: Result<Found>, schema: &SchemaRef) -> Result<RecordBatch> {
    let DataType::Struct(fields) = schema.field(0).data_type() else { unreachable!("an outcome is a struct") };
    let mut parts = fields.iter().map(|field| new_null_array(field.data_type(), 1)).collect::<Vec<_>>();
    match found.map_err(from_datafusion) {
        Ok(found) if found.results[0].num_rows() == 0 => {}
        Ok(found) => parts[0] = Arc::clone(found.results[0].column(0)),
        Err(error) if matches!(&error.code.as_str()[..2], "21" | "22" | "23" | "P0") => {
            parts[1] = Arc::new(StringArray::from(vec![error.code.as_str()]));
            parts[2] = Arc::new(StringArray::from(vec![error.message]));
        }
        Err(error) => return Err(raise(error)),
    }
    Ok(RecordBatch::try_new(Arc::clone(schema), vec![Arc::new(StructArray::try_new(fields.clone(), parts, None)?)])?)
}

/// Each outer row as often as there are inner rows for it; `left`: once with NULLs when there is none.
fn with_rows(outer: &RecordBatch, found: &Found, left: bool, schema: &SchemaRef) -> Result<RecordBatch> {
    let (mut repeated, mut places) = (Vec::new(), Vec::new());
    for (row, of) in (0..).zip(&found.of) {
        let of = of.expect("a LATERAL join has no guard");
        let count = found.results[of].num_rows();
        repeated.extend(std::iter::repeat_n(row, count));
        places.extend((0..count).map(|inner| (of + 1, inner)));
        if left && count == 0 {
            repeated.push(row);
            places.push((0, 0));
        }
    }
    let count = repeated.len();
    let mut columns = take_record_batch(outer, &UInt32Array::from(repeated))?.columns().to_vec();
    for at in outer.num_columns()..schema.fields().len() {
        let null = new_null_array(schema.field(at).data_type(), 1);
        let inner = found.results.iter().map(|rows| rows.column(at - outer.num_columns()).as_ref());
        let arrays = std::iter::once(null.as_ref()).chain(inner).collect::<Vec<&dyn Array>>();
        columns.push(interleave(&arrays, &places)?);
    }
    let options = RecordBatchOptions::new().with_row_count(Some(count));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}
