//! An operator of ours in the place of one of DataFusion's with one input. To the rest of the plan and to EXPLAIN it is the
//! original, also when it is downcast: only the work and its metrics are ours.

use arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan};
use functions::options::shortcuts;
use proto::Shortcut;
use semantics::operator_methods;
use semantics::plans::Plan;
use std::any::Any;
use std::fmt;
use std::sync::Arc;

pub(super) trait Operator: Send + Sync {
    /// It keeps nothing from one run to the next.
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream>;
}

/// What one stream of an operator works with.
pub(super) struct Run {
    pub stream: usize,
    /// Of the output.
    pub schema: SchemaRef,
    pub context: Arc<TaskContext>,
    pub metrics: BaselineMetrics,
    pub all_metrics: ExecutionPlanMetricsSet,
}

impl Run {
    pub fn new(
        plan: &dyn ExecutionPlan,
        all_metrics: &ExecutionPlanMetricsSet,
        stream: usize,
        context: Arc<TaskContext>,
    ) -> Run {
        let metrics = BaselineMetrics::new(all_metrics, stream);
        Run { stream, schema: plan.schema(), context, metrics, all_metrics: all_metrics.clone() }
    }

    pub fn takes_own_expressions(&self) -> bool {
        shortcuts(self.context.session_config().options()).takes_always(Shortcut::OwnExpressions)
    }

    pub fn batch_rows(&self) -> usize {
        self.context.session_config().batch_size()
    }
}

pub struct SubstituteExec {
    /// Its own input is never run.
    original: Plan,
    input: Plan,
    operator: Arc<dyn Operator>,
    metrics: ExecutionPlanMetricsSet,
}

impl SubstituteExec {
    pub(super) fn plan(original: &Plan, input: Plan, operator: impl Operator + 'static) -> Plan {
        let (original, operator) = (Arc::clone(original), Arc::new(operator));
        Arc::new(SubstituteExec { original, input, operator, metrics: ExecutionPlanMetricsSet::new() })
    }

    /// Whether `plan` is one; `is` would look at the original.
    pub fn is(plan: &Plan) -> bool {
        (plan.as_ref() as &dyn Any).is::<SubstituteExec>()
    }
}

impl fmt::Debug for SubstituteExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SubstituteExec").field("for", &self.name()).finish_non_exhaustive()
    }
}

impl DisplayAs for SubstituteExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.original.fmt_as(format, f)
    }
}

impl ExecutionPlan for SubstituteExec {
    operator_methods!(input(input), metrics, properties_of(original));

    fn name(&self) -> &str {
        self.original.name()
    }

    fn downcast_delegate(&self) -> Option<&dyn ExecutionPlan> {
        Some(self.original.as_ref())
    }

    fn fetch(&self) -> Option<usize> {
        self.original.fetch()
    }

    fn apply_expressions(
        &self,
        look: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.original.apply_expressions(look)
    }

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        let (original, operator) = (Arc::clone(&self.original), Arc::clone(&self.operator));
        let input = children.pop().expect("it has one input");
        Ok(Arc::new(SubstituteExec { original, input, operator, metrics: ExecutionPlanMetricsSet::new() }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = self.input.execute(partition, Arc::clone(&context))?;
        self.operator.run(input, Run::new(self, &self.metrics, partition, context))
    }
}
