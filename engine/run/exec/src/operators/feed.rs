//! A leaf through which our operators hand rows to one of DataFusion's.

use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::{ExecutionPlan, Partitioning, PlanProperties};
use parking_lot::Mutex;
use semantics::plans::{Plan, unordered};
use semantics::{local_operator, operator_methods};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

pub struct Feed {
    properties: Arc<PlanProperties>,
    streams: Mutex<BTreeMap<usize, SendableRecordBatchStream>>,
}

impl Feed {
    /// Stands for `plan`. Each stream must get its rows before it is executed.
    pub fn like(plan: &Plan) -> Arc<Feed> {
        Arc::new(Feed { properties: Arc::clone(plan.properties()), streams: Mutex::default() })
    }

    /// Has the properties of `plan` but a single stream, and no rows.
    pub(super) fn in_one_stream(plan: &Plan) -> Plan {
        let properties =
            PlanProperties::clone(plan.properties()).with_partitioning(Partitioning::UnknownPartitioning(1));
        Arc::new(Feed { properties: Arc::new(properties), streams: Mutex::default() })
    }

    /// A single stream with these rows.
    pub fn of(rows: SendableRecordBatchStream) -> Plan {
        let properties = unordered(rows.schema(), 1);
        Arc::new(Feed { properties: Arc::new(properties), streams: Mutex::new(BTreeMap::from([(0, rows)])) })
    }

    pub fn put(&self, stream: usize, rows: SendableRecordBatchStream) {
        self.streams.lock().insert(stream, rows);
    }
}

impl fmt::Debug for Feed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

local_operator!(Feed: []);

impl ExecutionPlan for Feed {
    operator_methods!(name("Feed"), properties, leaf, no_expressions);

    fn execute(&self, partition: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = self.streams.lock().remove(&partition);
        rows.ok_or_else(|| DataFusionError::Internal("the input of an operator was read twice".to_owned()))
    }
}
