//! An aggregate that does not declare its keys unique.
//!
//! DataFusion keeps such a constraint at its column positions, even if a projection puts other columns there. It then takes rows that
//! are sorted by those columns for sorted by any further key, both when it plans and when a sort begins.

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Constraints, Result, Statistics};
use datafusion::config::ConfigOptions;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::{OrderingRequirements, PhysicalExpr};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::{CardinalityEffect, ChildrenPropertiesMode, ReplaceChildrenOptions};
use datafusion::physical_plan::filter_pushdown::{
    ChildPushdownResult, FilterDescription, FilterPushdownPhase, FilterPushdownPropagation,
};
use datafusion::physical_plan::metrics::MetricsSet;
use datafusion::physical_plan::proto::ExecutionPlanEncodeCtx;
use datafusion::physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, InputDistributionRequirements, PlanProperties,
    SendableRecordBatchStream, StatisticsArgs,
};
use datafusion_proto::protobuf::PhysicalPlanNode;
use semantics::operator_methods;
use semantics::plans::Plan;
use std::fmt;
use std::sync::Arc;

/// To all rules, and on the wire, it is the aggregate itself.
#[derive(Debug)]
pub struct WithoutConstraints {
    aggregate: Plan,
    properties: Arc<PlanProperties>,
}

impl WithoutConstraints {
    /// An aggregate without keys keeps its constraint, which only says that there is one row.
    pub fn in_place_of(node: &Plan) -> Option<Plan> {
        let has_keys = !node.downcast_ref::<AggregateExec>()?.group_expr().is_empty();
        let has_constraints = !node.properties().eq_properties.constraints().is_empty();
        (has_keys && has_constraints).then(|| Self::around(Arc::clone(node)))
    }

    fn around(aggregate: Plan) -> Plan {
        let properties = PlanProperties::clone(aggregate.properties()).with_constraints(Constraints::default());
        Arc::new(WithoutConstraints { aggregate, properties: Arc::new(properties) })
    }

    /// For a copy of the aggregate with the same properties.
    fn around_copy(&self, aggregate: Plan) -> Plan {
        Arc::new(WithoutConstraints { aggregate, properties: Arc::clone(&self.properties) })
    }
}

impl DisplayAs for WithoutConstraints {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.aggregate.fmt_as(format, f)
    }
}

impl ExecutionPlan for WithoutConstraints {
    operator_methods!(properties);

    fn name(&self) -> &str {
        self.aggregate.name()
    }

    fn downcast_delegate(&self) -> Option<&dyn ExecutionPlan> {
        Some(self.aggregate.as_ref())
    }

    fn children(&self) -> Vec<&Plan> {
        self.aggregate.children()
    }

    fn replace_children(self: Arc<Self>, children: Vec<Plan>, options: ReplaceChildrenOptions) -> Result<Plan> {
        let aggregate = Arc::clone(&self.aggregate).replace_children(children, options)?;
        Ok(match options.children_properties {
            ChildrenPropertiesMode::Keep => self.around_copy(aggregate),
            ChildrenPropertiesMode::Recompute => Self::around(aggregate),
        })
    }

    fn reset_state(self: Arc<Self>) -> Result<Plan> {
        Ok(self.around_copy(Arc::clone(&self.aggregate).reset_state()?))
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        self.aggregate.input_distribution_requirements()
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        self.aggregate.required_input_ordering()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        self.aggregate.maintains_input_order()
    }

    fn cardinality_effect(&self) -> CardinalityEffect {
        self.aggregate.cardinality_effect()
    }

    fn apply_expressions(
        &self,
        look: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.aggregate.apply_expressions(look)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        self.aggregate.child_stats_requests(partition)
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        self.aggregate.statistics_from_inputs(inputs, args)
    }

    fn gather_filters_for_pushdown(
        &self,
        phase: FilterPushdownPhase,
        filters: Vec<Arc<dyn PhysicalExpr>>,
        config: &ConfigOptions,
    ) -> Result<FilterDescription> {
        self.aggregate.gather_filters_for_pushdown(phase, filters, config)
    }

    fn handle_child_pushdown_result(
        &self,
        phase: FilterPushdownPhase,
        result: ChildPushdownResult,
        config: &ConfigOptions,
    ) -> Result<FilterPushdownPropagation<Plan>> {
        let mut handled = self.aggregate.handle_child_pushdown_result(phase, result, config)?;
        handled.updated_node = handled.updated_node.map(Self::around);
        Ok(handled)
    }

    fn try_to_proto(&self, context: &ExecutionPlanEncodeCtx<'_>) -> Result<Option<PhysicalPlanNode>> {
        self.aggregate.try_to_proto(context)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.aggregate.execute(partition, context)
    }

    fn metrics(&self) -> Option<MetricsSet> {
        self.aggregate.metrics()
    }
}
