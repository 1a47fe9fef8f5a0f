//! A LIMIT or an OFFSET whose count is known only when the plan runs. It is an ordinary `Limit` until the operators are made, and its count
//! is a scalar subquery. DataFusion's operator wants constants, so ours reads the counts from a first input of one row.
//!
//! The operator keeps the order of its rows but declares none, so that no sort is moved below it. A sort that it reads needs an `InOrder`.

use crate::plans::{Plan, any_node, projected, replace_nodes, unordered};
use crate::{local_operator, node_methods, operator_methods};
use arrow::array::AsArray;
use arrow::compute::concat_batches;
use arrow::datatypes::Int64Type;
use datafusion::common::{DFSchemaRef, Result, ScalarValue};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{
    Expr, Extension, Limit, LogicalPlan, LogicalPlanBuilder, UserDefinedLogicalNode, UserDefinedLogicalNodeCore, lit,
};
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::limit::LimitStream;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    Distribution, EmptyRecordBatchStream, ExecutionPlan, InputDistributionRequirements, PlanProperties,
    SendableRecordBatchStream, collect,
};
use futures::{TryStreamExt, stream};
use std::sync::Arc;

/// For a plan whose subqueries have been lifted.
pub fn is_computed(limit: &Limit) -> bool {
    limit.skip.iter().chain(&limit.fetch).any(|count| count.contains_scalar_subquery())
}

/// An optimized plan with our node in the place of each computed limit. `None` if it has none.
pub fn with_computed_limits(plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    if !any_node(plan, |node| matches!(node, LogicalPlan::Limit(limit) if is_computed(limit))) {
        return Ok(None);
    }
    let replaced = replace_nodes(plan.clone(), |node| match node {
        LogicalPlan::Limit(limit) if is_computed(limit) => ComputedLimit::node(limit).map(Some),
        _ => Ok(None),
    });
    replaced.map(Some)
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd)]
struct ComputedLimit {
    /// The counts, and the rows.
    inputs: Vec<LogicalPlan>,
}

impl ComputedLimit {
    fn node(limit: &Limit) -> Result<LogicalPlan> {
        let column = |count: Option<&Expr>| count.cloned().unwrap_or_else(|| lit(ScalarValue::Int64(None)));
        let counts = vec![column(limit.skip.as_deref()).alias("offset"), column(limit.fetch.as_deref()).alias("limit")];
        let counts = projected(LogicalPlanBuilder::empty(true).build()?, counts)?;
        let inputs = vec![counts, LogicalPlan::clone(&limit.input)];
        Ok(LogicalPlan::Extension(Extension { node: Arc::new(ComputedLimit { inputs }) }))
    }
}

impl UserDefinedLogicalNodeCore for ComputedLimit {
    node_methods!(name("ComputedLimit"), no_expressions, shows_name);

    fn inputs(&self) -> Vec<&LogicalPlan> {
        self.inputs.iter().collect()
    }

    fn schema(&self) -> &DFSchemaRef {
        self.inputs[1].schema()
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<ComputedLimit> {
        Ok(ComputedLimit { inputs })
    }
}

/// The operator of a computed limit.
pub fn physical(node: &dyn UserDefinedLogicalNode, inputs: &[Plan]) -> Option<Plan> {
    node.as_any().is::<ComputedLimit>().then(|| ComputedLimitExec::plan(inputs))
}

#[derive(Debug)]
struct ComputedLimitExec {
    counts: Plan,
    rows: Plan,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl ComputedLimitExec {
    fn plan(inputs: &[Plan]) -> Plan {
        let (counts, rows) = (Arc::clone(&inputs[0]), Arc::clone(&inputs[1]));
        let properties = Arc::new(unordered(rows.schema(), 1));
        Arc::new(ComputedLimitExec { counts, rows, properties, metrics: ExecutionPlanMetricsSet::new() })
    }
}

local_operator!(ComputedLimitExec as "Limit": [Copyable, Repeatable]);

impl ExecutionPlan for ComputedLimitExec {
    operator_methods!(name("ComputedLimitExec"), properties, no_expressions, metrics);

    fn children(&self) -> Vec<&Plan> {
        vec![&self.counts, &self.rows]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition; 2])
    }

    fn replace_children(self: Arc<Self>, children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(ComputedLimitExec::plan(&children))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        let rows = limited(Arc::clone(&self.counts), Arc::clone(&self.rows), context, metrics);
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream::once(rows).try_flatten())))
    }
}

async fn limited(
    counts: Plan,
    rows: Plan,
    context: Arc<TaskContext>,
    metrics: BaselineMetrics,
) -> Result<SendableRecordBatchStream> {
    let schema = counts.schema();
    let batches = collect(counts, Arc::clone(&context)).await?;
    let counts = concat_batches(&schema, &batches)?;
    // The function `rows_needed`, in this limit or in the one below it, fails for a negative count.
    let [skip, fetch] = [0, 1].map(|at| {
        let count = counts.column(at).as_primitive::<Int64Type>().iter().next().flatten();
        count.map(|count| usize::try_from(count).unwrap_or(0))
    });
    if fetch == Some(0) {
        return Ok(Box::pin(EmptyRecordBatchStream::new(rows.schema())));
    }
    Ok(Box::pin(LimitStream::new(rows.execute(0, context)?, skip.unwrap_or(0), fetch, metrics)))
}
