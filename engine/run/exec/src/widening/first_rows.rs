//! The rows of a sort whose limit is a guess. They pass the coordinator, which so learns whether the sort had any more.

use arrow::array::RecordBatch;
use arrow::compute::{concat_batches, partition};
use datafusion::common::{DFSchemaRef, DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNodeCore};
use datafusion::physical_expr::{LexOrdering, OrderingRequirements, PhysicalExpr};
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, PlanProperties, SendableRecordBatchStream};
use futures::{TryStreamExt, stream};
use semantics::plans::{Plan, unordered};
use semantics::{incomparable, local_operator, node_methods, operator_methods};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct FirstRows {
    /// A sort with `count` as its limit.
    pub input: LogicalPlan,
    pub count: usize,
    /// The keys of the sort, or none. With them, a row comes only if all rows with the same keys do.
    pub tie_keys: Vec<Expr>,
}

impl FirstRows {
    pub fn node(self) -> LogicalPlan {
        LogicalPlan::Extension(Extension { node: Arc::new(self) })
    }

    pub fn planned(&self, input: &Plan, tie_keys: Vec<Arc<dyn PhysicalExpr>>) -> Plan {
        Arc::new(FirstRowsExec {
            input: Arc::clone(input),
            order: input.output_ordering().cloned(),
            count: self.count,
            tie_keys,
            has_all: Arc::default(),
            properties: Arc::new(unordered(input.schema(), 1)),
        })
    }
}

incomparable!(FirstRows);

impl UserDefinedLogicalNodeCore for FirstRows {
    node_methods!(name("FirstRows"), input(input), no_expressions, shows_name);

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<FirstRows> {
        Ok(FirstRows { input: inputs.swap_remove(0), ..self.clone() })
    }
}

/// Whether the guess in a plan that has run is known to have left no row out.
pub(super) fn has_all_rows(plan: &Plan) -> bool {
    match plan.downcast_ref::<FirstRowsExec>() {
        Some(first) => first.has_all.load(Ordering::Relaxed),
        None => plan.children().into_iter().any(has_all_rows),
    }
}

/// All rows of a plan with a limit. They count as used memory for as long as the reservation is kept.
pub(super) async fn collected(
    mut rows: SendableRecordBatchStream,
    context: &TaskContext,
) -> Result<(Vec<RecordBatch>, MemoryReservation)> {
    let (mut batches, memory) = (Vec::new(), MemoryConsumer::new("Widening").register(context.memory_pool()));
    while let Some(batch) = rows.try_next().await? {
        memory.try_grow(resources::bytes_of(&batch))?;
        batches.push(batch);
    }
    Ok((batches, memory))
}

/// It yields one batch, whose order no operator that only chooses columns can change.
#[derive(Debug, Clone)]
struct FirstRowsExec {
    input: Plan,
    /// `None` when all keys are constant.
    order: Option<LexOrdering>,
    count: usize,
    tie_keys: Vec<Arc<dyn PhysicalExpr>>,
    has_all: Arc<AtomicBool>,
    properties: Arc<PlanProperties>,
}

impl FirstRowsExec {
    /// The limit may have fallen among rows that tie with the last one.
    fn without_last_ties(&self, rows: RecordBatch) -> Result<RecordBatch> {
        let keys = self.tie_keys.iter().map(|key| key.evaluate(&rows)?.into_array(rows.num_rows()));
        let ties = partition(&keys.collect::<Result<Vec<_>>>()?)?.ranges();
        Ok(rows.slice(0, ties.last().map_or(0, |last| last.start)))
    }
}

local_operator!(FirstRowsExec: [Copyable, Minor]);

impl ExecutionPlan for FirstRowsExec {
    operator_methods!(name("FirstRowsExec"), properties, input(input), no_expressions, single_stream);

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        vec![self.order.clone().map(OrderingRequirements::from)]
    }

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(Arc::new(FirstRowsExec { input: children.swap_remove(0), ..Self::clone(&self) }))
    }

    fn reset_state(self: Arc<Self>) -> Result<Plan> {
        Ok(Arc::new(FirstRowsExec { has_all: Arc::default(), ..Self::clone(&self) }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (own, sorted) = (self.clone(), self.input.execute(partition, Arc::clone(&context))?);
        let first = async move {
            let (batches, _memory) = collected(sorted, &context).await?;
            let rows = concat_batches(&own.schema(), &batches)?;
            let has_all = rows.num_rows() < own.count;
            own.has_all.store(has_all, Ordering::Relaxed);
            if has_all || own.tie_keys.is_empty() {
                Ok::<_, DataFusionError>(rows)
            } else {
                own.without_last_ties(rows)
            }
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream::once(first))))
    }
}
