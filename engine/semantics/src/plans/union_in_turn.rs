//! A UNION ALL that runs its sides one after the other, as PostgreSQL does. DataFusion's runs them all at once.

use crate::plans::Plan;
use crate::{local_operator, operator_methods};
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{
    Distribution, ExecutionPlan, ExecutionPlanProperties, InputDistributionRequirements, Partitioning, PlanProperties,
    SendableRecordBatchStream,
};
use futures::{StreamExt, TryStreamExt, stream};
use std::sync::Arc;

/// `union` is a `UnionExec`.
pub fn in_turn(union: Plan) -> Plan {
    let properties = PlanProperties::new(
        EquivalenceProperties::new(union.schema()),
        Partitioning::UnknownPartitioning(1),
        union.pipeline_behavior(),
        union.boundedness(),
    );
    Arc::new(UnionInTurnExec { union, properties: Arc::new(properties) })
}

#[derive(Debug)]
struct UnionInTurnExec {
    union: Plan,
    properties: Arc<PlanProperties>,
}

local_operator!(UnionInTurnExec as "Append": [Copyable, Repeatable]);

impl ExecutionPlan for UnionInTurnExec {
    operator_methods!(name("UnionInTurnExec"), properties, no_expressions);

    fn children(&self) -> Vec<&Plan> {
        self.union.children()
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition; self.children().len()])
    }

    fn replace_children(self: Arc<Self>, branches: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        UnionExec::try_new(branches).map(in_turn)
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let union = Arc::clone(&self.union);
        let branches = stream::iter(0..union.output_partitioning().partition_count());
        let rows = branches.map(move |branch| union.execute(branch, Arc::clone(&context))).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}
