//! A leaf through which our operators hand rows to one of DataFusion's.

use super::Plan;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, ReplaceChildrenOptions};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

pub(super) struct Feed {
    properties: Arc<PlanProperties>,
    partitions: Mutex<BTreeMap<usize, SendableRecordBatchStream>>,
}

impl Feed {
    /// Stands for `plan`. Each partition must get its rows before it is executed.
    pub fn like(plan: &Plan) -> Arc<Feed> {
        Arc::new(Feed { properties: Arc::clone(plan.properties()), partitions: Mutex::default() })
    }

    /// A single partition with these rows.
    pub fn of(rows: SendableRecordBatchStream) -> Plan {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(rows.schema()),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Arc::new(Feed { properties: Arc::new(properties), partitions: Mutex::new(BTreeMap::from([(0, rows)])) })
    }

    pub fn put(&self, partition: usize, rows: SendableRecordBatchStream) {
        self.partitions.lock().insert(partition, rows);
    }
}

impl fmt::Debug for Feed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl DisplayAs for Feed {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for Feed {
    fn name(&self) -> &str {
        "Feed"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(self: Arc<Self>, _: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(self)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn execute(&self, partition: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = self.partitions.lock().remove(&partition);
        rows.ok_or_else(|| DataFusionError::Internal("the input of an operator was read twice".to_owned()))
    }
}
