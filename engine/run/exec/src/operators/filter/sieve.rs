//! A filter that copies no batch which passes whole, as most do: their predicates were held against them already where the store
//! could. In place of `FilterExec`, which gathers all its output into full batches, and is slow to make for each run of a plan.

use super::first_of_group::FirstOfGroup;
use super::in_turn::{in_turn, ordered_parts};
use crate::operators::comparisons::vectorized;
use crate::operators::dictionary::{is_coded, over_codes, texts};
use crate::operators::expressions::prepared;
use crate::operators::substitute::{Operator, Run, SubstituteExec};
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::compute::{concat_batches, filter_record_batch, prep_null_mask_filter};
use arrow::datatypes::{DataType, FieldRef, SchemaRef};
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr, conjunction};
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, PlanProperties, SendableRecordBatchStream};
use futures::{StreamExt, TryStreamExt, stream};
use semantics::plans::Plan;
use semantics::{local_operator, operator_methods};
use std::fmt;
use std::sync::Arc;

/// Batches that have less than this part of a full one's rows left are gathered. A filter without a limit waits for no more rows than
/// it has already passed on, because its reader may need only the first ones.
const GATHERED_PART: usize = 8;

#[derive(Clone)]
pub(crate) struct Sieve {
    predicate: Arc<dyn PhysicalExpr>,
    /// Places of the input's columns that are passed on.
    projection: Option<Arc<[usize]>>,
    /// Few rows wait for more.
    gathers: bool,
    rows_max: usize,
}

impl Sieve {
    fn of(filter: &FilterExec, predicate: Arc<dyn PhysicalExpr>) -> Sieve {
        let projection = filter.projection().as_ref().map(|columns| columns[..].into());
        let (gathers, rows_max) = (filter.batch_size() > 1, filter.fetch().unwrap_or(usize::MAX));
        Sieve { predicate, projection, gathers, rows_max }
    }

    /// `filter` with another form of its condition. A new `FilterExec` might forget which columns that makes constant.
    pub fn in_place_of(filter: &FilterExec, input: Plan, predicate: Arc<dyn PhysicalExpr>) -> Plan {
        SubstituteExec::plan(&(Arc::new(filter.clone()) as Plan), input, Sieve::of(filter, predicate))
    }
}

impl Operator for Sieve {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        let predicate = FirstOfGroup::of(&self.predicate).unwrap_or_else(|| {
            if !run.takes_own_expressions() {
                return in_turn(&self.predicate);
            }
            let (parts, given) = (ordered_parts(&self.predicate), input.schema());
            vectorized(&in_turn(&conjunction(parts.into_iter().map(|part| prepared(part, &given)))))
        });
        let (projection, schema) = (self.projection.clone(), Arc::clone(&run.schema));
        let rows_min = if self.gathers { (run.batch_rows() / GATHERED_PART).max(1) } else { 1 };
        let mut wanted = self.rows_max;
        let batches = input.map(move |batch| -> Result<RecordBatch> {
            let (batch, _busy) = (batch?, run.metrics.elapsed_compute().timer());
            let batch = as_told(passed(batch, &predicate, projection.as_deref())?, &run.schema)?;
            let batch = if batch.num_rows() > wanted { batch.slice(0, wanted) } else { batch };
            wanted -= batch.num_rows();
            run.metrics.record_output(batch.num_rows());
            Ok(batch)
        });
        let rows_max = self.rows_max;
        let gathered = stream::try_unfold((batches.fuse(), 0_usize), move |(mut batches, given)| async move {
            let (mut few, mut rows) = (Vec::<RecordBatch>::new(), 0);
            let enough = if rows_max == usize::MAX { given.max(1) } else { rows_max - given };
            while rows < rows_min.min(enough)
                && let Some(batch) = batches.try_next().await?
            {
                rows += batch.num_rows();
                few.extend(Some(batch).filter(|batch| batch.num_rows() > 0));
            }
            let batch = if few.len() > 1 { Some(concat_batches(few[0].schema_ref(), &few)?) } else { few.pop() };
            Ok(batch.map(|batch| (batch, (batches, given + rows))))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, gathered)))
    }
}

pub(crate) struct SieveExec {
    sieve: Sieve,
    input: Plan,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl SieveExec {
    /// In place of `filter`, with this condition. `None` when it has a limit.
    pub fn of(filter: &FilterExec, predicate: Arc<dyn PhysicalExpr>) -> Option<SieveExec> {
        let (input, properties) = (Arc::clone(filter.input()), Arc::clone(filter.properties()));
        filter.fetch().is_none().then(|| SieveExec {
            sieve: Sieve::of(filter, predicate),
            input,
            properties,
            metrics: ExecutionPlanMetricsSet::new(),
        })
    }

    /// The same over another input.
    pub fn over(&self, input: Plan) -> SieveExec {
        let (sieve, properties) = (self.sieve.clone(), Arc::clone(&self.properties));
        SieveExec { sieve, input, properties, metrics: ExecutionPlanMetricsSet::new() }
    }

    /// The same, and each batch leaves at once.
    pub fn streaming(mut self) -> SieveExec {
        self.sieve.gathers = false;
        self
    }

    /// The same over an input that has codes in place of texts; they are passed on, batch by batch.
    pub fn over_codes(&self, input: Plan) -> Result<SieveExec> {
        let schema = input.schema();
        let mut coded = self.in_texts(input)?.streaming();
        let schema = match &self.sieve.projection {
            Some(columns) => Arc::new(schema.project(columns)?),
            None => schema,
        };
        coded.properties = with_schema(&self.properties, schema);
        Ok(coded)
    }

    /// The same over an input that has codes in place of texts; texts are made of the rows that pass.
    pub fn in_texts(&self, input: Plan) -> Result<SieveExec> {
        let mut coded = self.over(input);
        // Each part stays apart, so that it can be kept from the rows that an earlier one rules out.
        let parts = ordered_parts(&self.sieve.predicate).into_iter();
        let parts = parts.map(|part| over_codes(part, &coded.input.schema(), false)).collect::<Result<Vec<_>>>()?;
        coded.sieve.predicate = conjunction(parts);
        Ok(coded)
    }

    pub fn predicate(&self) -> &Arc<dyn PhysicalExpr> {
        &self.sieve.predicate
    }

    pub fn input(&self) -> &Plan {
        &self.input
    }

    /// The place in the input of one of its columns.
    pub fn source_of(&self, column: usize) -> Option<usize> {
        self.sieve.projection.as_ref().map_or(Some(column), |columns| columns.get(column).copied())
    }

    pub fn looks_at_texts(&self) -> bool {
        let schema = self.input.schema();
        let is_text = |at: usize| *schema.field(at).data_type() == DataType::Utf8;
        (0..schema.fields().len()).any(is_text)
            && collect_columns(&self.sieve.predicate).iter().any(|column| is_text(column.index()))
    }
}

/// Of a plan that differs in the types of its columns.
pub(crate) fn with_schema(properties: &PlanProperties, schema: SchemaRef) -> Arc<PlanProperties> {
    Arc::new(properties.clone().with_eq_properties(EquivalenceProperties::new(schema)))
}

/// The rows of `batch` for which `predicate` is true, in the columns of `projection`.
pub(crate) fn passed(
    batch: RecordBatch,
    predicate: &Arc<dyn PhysicalExpr>,
    projection: Option<&[usize]>,
) -> Result<RecordBatch> {
    let answer = predicate.evaluate(&batch)?.into_array(batch.num_rows())?;
    let answer = answer.as_boolean();
    let batch = projection.map_or(Ok(batch.clone()), |columns| batch.project(columns))?;
    let answer = if answer.null_count() > 0 { prep_null_mask_filter(answer) } else { answer.clone() };
    match answer.true_count() == batch.num_rows() {
        true => Ok(batch),
        false if kernels::arrays::is_dense(&answer) && batch.num_columns() > 0 => {
            let columns = batch.columns().iter().map(|column| kernels::arrays::filter(column, &answer));
            Ok(RecordBatch::try_new(batch.schema(), columns.collect::<Result<_, _>>()?)?)
        }
        false => Ok(filter_record_batch(&batch, &answer)?),
    }
}

/// With texts where the schema has them.
fn as_told(batch: RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let differs = |(field, column): (&FieldRef, &ArrayRef)| field.data_type() != column.data_type();
    if !schema.fields().iter().zip(batch.columns()).any(differs) {
        return Ok(batch);
    }
    let columns =
        schema.fields().iter().zip(batch.columns()).map(|(field, column)| match is_coded(field.data_type()) {
            true => Ok(Arc::clone(column)),
            false => texts(column),
        });
    Ok(proto::batch_of(Arc::clone(schema), columns.collect::<Result<_>>()?, batch.num_rows())?)
}

impl fmt::Debug for SieveExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SieveExec").field("predicate", &self.sieve.predicate).finish_non_exhaustive()
    }
}

local_operator!(SieveExec: []);

impl ExecutionPlan for SieveExec {
    operator_methods!(name("SieveExec"), properties, input(input), metrics);

    fn apply_expressions(
        &self,
        look: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        look(&self.sieve.predicate)
    }

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(Arc::new(self.over(children.pop().expect("a filter has one input"))))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = self.input.execute(partition, Arc::clone(&context))?;
        self.sieve.run(input, Run::new(self, &self.metrics, partition, context))
    }
}
