//! A recursive UNION of values that are compared by keys. DataFusion's would tell `1.0` from `1.00`. Here it runs as a UNION ALL,
//! whose two terms leave out the rows with known keys.

use super::buckets::with_columns;
use super::substitute::{Operator, Run, SubstituteExec};
use arrow::array::{ArrayRef, BooleanArray, RecordBatch, StructArray};
use arrow::compute::filter_record_batch;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use functions::keys::comparison::Key;
use functions::keys::nested_keys::key_bytes;
use futures::StreamExt;
use semantics::plans::Plan;
use semantics::{local_operator, operator_methods};
use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use types::PgType;

#[derive(Debug)]
pub(super) struct KeyedRecursionExec {
    /// It is never run.
    original: Plan,
    work_table: String,
    row: PgType,
    metrics: ExecutionPlanMetricsSet,
}

impl KeyedRecursionExec {
    pub fn in_place_of(plan: &Plan) -> Option<Plan> {
        let recursion = plan.downcast_ref::<RecursiveQueryExec>().filter(|recursion| recursion.is_distinct())?;
        let row = PgType::from_arrow(&DataType::Struct(plan.schema().fields().clone()))?;
        Key::of(&row).map(|_| KeyedRecursionExec::plan(Arc::clone(plan), recursion.name(), row))
    }

    fn plan(original: Plan, work_table: &str, row: PgType) -> Plan {
        let (work_table, metrics) = (work_table.to_owned(), ExecutionPlanMetricsSet::new());
        Arc::new(KeyedRecursionExec { original, work_table, row, metrics })
    }
}

local_operator!(KeyedRecursionExec as "Recursive Union": [Reusable]);

impl ExecutionPlan for KeyedRecursionExec {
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
        Ok(KeyedRecursionExec::plan(original, &self.work_table, self.row.clone()))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let seen = Arc::new(SeenRows {
            row: self.row.clone(),
            keys: Mutex::default(),
            memory: MemoryConsumer::new("RecursiveQueryHashTable").register(context.memory_pool()),
            metrics: BaselineMetrics::new(&self.metrics, partition),
        });
        let terms = self.children();
        let [first, next] = [0, 1].map(|at| SubstituteExec::plan(terms[at], Arc::clone(terms[at]), Arc::clone(&seen)));
        RecursiveQueryExec::try_new(self.work_table.clone(), self.schema(), first, next, false)?
            .execute(partition, context)
    }
}

/// All rounds of one execution share it.
struct SeenRows {
    row: PgType,
    keys: Mutex<HashSet<Box<[u8]>>>,
    memory: MemoryReservation,
    metrics: BaselineMetrics,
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
        let batch = filter_record_batch(batch, &BooleanArray::from(is_new))?;
        self.metrics.record_output(batch.num_rows());
        Ok(batch)
    }
}

impl Operator for Arc<SeenRows> {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        let seen = Arc::clone(self);
        Ok(with_columns(run.schema, input.map(move |batch| seen.new_among(&batch?))))
    }
}
