//! Runs the branches of a UNION ALL one after the other, and not all at once, if any calls below it can see each other's effects.
//! ```text
//! SELECT nextval('s') UNION ALL SELECT currval('s')
//! Union a, b   =>   UnionInTurn a, b
//! ```
//! It is valid when no operator relies yet on the streams of the union or on their order.

use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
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
use semantics::host::Effects;
use semantics::plans::{Plan, replace_up};
use semantics::{local_operator, operator_methods};
use std::sync::Arc;

pub fn run_unions_in_turn(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    replace_up(plan, |node| Ok((node.is::<UnionExec>() && needs_order(node)?).then(|| in_turn(Arc::clone(node)))))
}

fn needs_order(union: &Plan) -> Result<bool> {
    let mut effects = Effects::default();
    union.apply(|node| {
        node.apply_expressions(&mut |expr| {
            effects.add(expr);
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(effects.have_write() && effects.need_row_order())
}

fn in_turn(union: Plan) -> Plan {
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

local_operator!(UnionInTurnExec as "Append": [Repeatable]);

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
