//! A recursive union that DataFusion's operator cannot run, or only slowly.
//!
//! - A UNION of values that are compared by keys. DataFusion's would tell `1.0` from `1.00`. Here it runs as a UNION ALL, whose two terms
//!   leave out the rows with known keys.
//! - A term that reads no table. Its steps run as a pipeline while their rows are few. From the first step that has more or fails,
//!   DataFusion's operator goes on.

use super::buckets::with_columns;
use super::feed::Feed;
use super::substitute::{Operator, Run, SubstituteExec};
use crate::pipeline::RecursiveTerm;
use arrow::array::{ArrayRef, BooleanArray, RecordBatch, StructArray};
use arrow::compute::{concat_batches, filter_record_batch};
use arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use functions::error::raise;
use functions::keys::comparison::Key;
use functions::keys::nested_keys::key_bytes;
use functions::options::shortcuts;
use futures::{StreamExt, TryStreamExt, future, stream};
use proto::{Shortcut, Shortcuts};
use resources::blocks::{Batches, listed};
use semantics::plans::Plan;
use semantics::{local_operator, operator_methods};
use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use types::PgType;

/// Once a pipeline gives batches of so many rows, others get the thread between two of them.
const YIELDING_ROWS_MIN: usize = 64;

#[derive(Debug)]
pub(super) struct RecursionExec {
    /// It is never run.
    original: Plan,
    work_table: String,
    /// The type of its rows, if they must be distinct.
    row: Option<PgType>,
    metrics: ExecutionPlanMetricsSet,
}

impl RecursionExec {
    pub fn in_place_of(plan: &Plan, allowed: Shortcuts) -> Option<Plan> {
        let recursion = plan.downcast_ref::<RecursiveQueryExec>()?;
        let row = match recursion.is_distinct() {
            true => Some(PgType::from_arrow(&DataType::Struct(plan.schema().fields().clone()))?),
            false => None,
        };
        let term = || RecursiveTerm::of(recursion.recursive_term(), recursion.name(), plan.schema());
        let is_needed = row.as_ref().is_some_and(|row| Key::of(row).is_some())
            || (allowed.allows(Shortcut::Pipelines) && term().is_some());
        is_needed.then(|| RecursionExec::plan(Arc::clone(plan), recursion.name(), row))
    }

    fn plan(original: Plan, work_table: &str, row: Option<PgType>) -> Plan {
        let (work_table, metrics) = (work_table.to_owned(), ExecutionPlanMetricsSet::new());
        Arc::new(RecursionExec { original, work_table, row, metrics })
    }
}

local_operator!(RecursionExec as "Recursive Union": [Reusable]);

impl ExecutionPlan for RecursionExec {
    operator_methods!(metrics, properties_of(original));

    fn name(&self) -> &str {
        self.original.name()
    }

    fn children(&self) -> Vec<&Plan> {
        self.original.children()
    }

    fn apply_expressions(
        &self,
        look: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.original.apply_expressions(look)
    }

    fn replace_children(self: Arc<Self>, children: Vec<Plan>, options: ReplaceChildrenOptions) -> Result<Plan> {
        let original = Arc::clone(&self.original).replace_children(children, options)?;
        Ok(RecursionExec::plan(original, &self.work_table, self.row.clone()))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let seen = self.row.clone().map(|row| {
            let memory = MemoryConsumer::new("RecursiveQueryHashTable").register(context.memory_pool());
            Arc::new(SeenRows { row, keys: Mutex::default(), memory })
        });
        let (terms, schema) = (self.children(), self.schema());
        let [first, next] = [terms[0], terms[1]].map(|term| match &seen {
            Some(seen) => SubstituteExec::plan(term, Arc::clone(term), Arc::clone(seen)),
            None => Arc::clone(term),
        });
        let first = first.execute(partition, Arc::clone(&context))?;
        let term = || RecursiveTerm::of(terms[1], &self.work_table, Arc::clone(&schema));
        let term = shortcuts(context.session_config().options()).attempt(Shortcut::Pipelines, term);
        let operators = Operators { work_table: self.work_table.clone(), schema: Arc::clone(&schema), next, context };
        let rows = match term {
            Some(term) => {
                let last = RecordBatch::new_empty(Arc::clone(&schema));
                let steps = SmallSteps { term, operators, seen, first: Some(first), last, rows_min: 1 };
                stream::try_unfold(Some(steps), SmallSteps::next).try_flatten().boxed()
            }
            None => operators.rows_from(first.boxed(), 0)?,
        };
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        Ok(with_columns(schema, rows.inspect_ok(move |batch| metrics.record_output(batch.num_rows()))))
    }
}

/// What DataFusion's operator needs to run the steps.
struct Operators {
    work_table: String,
    schema: SchemaRef,
    next: Plan,
    context: Arc<TaskContext>,
}

impl Operators {
    /// The `rows` of one step and those of all further ones. It leaves out the first batches, which have `given_count` rows.
    fn rows_from(self, rows: Batches, mut given_count: usize) -> Result<Batches> {
        let first = Feed::of(with_columns(Arc::clone(&self.schema), rows));
        let union = RecursiveQueryExec::try_new(self.work_table, self.schema, first, self.next, false)?;
        let rest = union.execute(0, self.context)?.try_filter(move |batch| {
            let is_new = given_count == 0;
            given_count = given_count.saturating_sub(batch.num_rows());
            future::ready(is_new)
        });
        Ok(rest.boxed())
    }
}

/// An execution whose steps have had few rows so far.
struct SmallSteps {
    term: RecursiveTerm,
    operators: Operators,
    seen: Option<Arc<SeenRows>>,
    /// The rows of the first term, until they have ended.
    first: Option<SendableRecordBatchStream>,
    /// The rows of the latest step. They have been passed on.
    last: RecordBatch,
    /// It doubles with each batch, so the work for rows that nobody reads is in proportion to the rest.
    rows_min: usize,
}

impl SmallSteps {
    async fn next(steps: Option<SmallSteps>) -> Result<Option<(Batches, Option<SmallSteps>)>> {
        let Some(mut steps) = steps else { return Ok(None) };
        if let Some(mut first) = steps.first.take()
            && let Some(batch) = first.try_next().await?
        {
            let both = vec![steps.last.clone(), batch.clone()];
            if !RecursiveTerm::takes(&both) {
                let rest = steps.operators.rows_from(listed(both).chain(first).boxed(), steps.last.num_rows())?;
                return Ok(Some((rest, None)));
            }
            // A column that each step copies must not bring the buffers of other rows along.
            let last = proto::footprint::detached(&concat_batches(&steps.operators.schema, &both)?).map_err(raise)?;
            return Ok(Some((listed(vec![batch]), Some(SmallSteps { first: Some(first), last, ..steps }))));
        }
        if steps.rows_min >= YIELDING_ROWS_MIN {
            tokio::task::yield_now().await;
        }
        Ok(match steps.further_rows()? {
            Some(rows) => Some((listed(vec![rows]), Some(steps))),
            None if steps.last.num_rows() == 0 => None,
            None => {
                proto::mark!("query: operators take over the steps of a recursion");
                let given_count = steps.last.num_rows();
                Some((steps.operators.rows_from(listed(vec![steps.last]), given_count)?, None))
            }
        })
    }

    fn further_rows(&mut self) -> Result<Option<RecordBatch>> {
        let rows_min = self.rows_min;
        self.rows_min = rows_min.saturating_mul(2);
        let new_among = |rows: RecordBatch| match &self.seen {
            Some(seen) => seen.new_among(&rows),
            None => Ok(rows),
        };
        self.term.further_rows(&mut self.last, rows_min, &new_among)
    }
}

/// All rounds of one execution share it.
struct SeenRows {
    row: PgType,
    keys: Mutex<HashSet<Box<[u8]>>>,
    memory: MemoryReservation,
}

impl SeenRows {
    fn new_among(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let rows: ArrayRef = Arc::new(StructArray::from(batch.clone()));
        let (mut seen, mut is_new, mut bytes) = (self.keys.lock().expect("no holder panics"), Vec::new(), 0);
        for key in key_bytes(&rows, &self.row)?.iter().flatten() {
            let is_added = seen.insert(key.into());
            bytes += usize::from(is_added) * (key.len() + 2 * size_of::<Box<[u8]>>());
            is_new.push(is_added);
        }
        self.memory.try_grow(bytes)?;
        Ok(filter_record_batch(batch, &BooleanArray::from(is_new))?)
    }
}

impl Operator for Arc<SeenRows> {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        let seen = Arc::clone(self);
        Ok(with_columns(run.schema, input.map(move |batch| seen.new_among(&batch?))))
    }
}
