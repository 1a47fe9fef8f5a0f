//! The leaf of a fragment that stands for rows which the coordinator sends along. It is put in when the plan is cut, and
//! travels as a slot (`parameter::rows`), or else as the rows themselves. It cannot be executed.

use arrow::array::RecordBatch;
use datafusion::catalog::memory::MemorySourceConfig;
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::{ExecutionPlan, PlanProperties, SendableRecordBatchStream};
use exec::fragment::estimate::Estimate;
use functions::error::raise;
use proto::Error;
use semantics::plans::{Plan, unordered};
use semantics::{local_operator, operator_methods};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct SentRows {
    /// Which of the fragment's sides.
    pub side: u32,
    /// The plan that collects them.
    pub rows: Plan,
    pub estimate: Estimate,
    properties: Arc<PlanProperties>,
}

impl SentRows {
    pub fn new(side: u32, rows: Plan, estimate: Estimate) -> SentRows {
        let properties = unordered(rows.schema(), 1);
        SentRows { side, rows, estimate, properties: Arc::new(properties) }
    }

    /// The leaf that holds the rows themselves; its encoding is DataFusion's.
    pub fn filled(&self, rows: Vec<RecordBatch>) -> Result<Plan> {
        Ok(MemorySourceConfig::try_new_exec(&[rows], self.schema(), None)?)
    }
}

local_operator!(SentRows as "Broadcast Scan": []);

impl ExecutionPlan for SentRows {
    operator_methods!(name("SentRows"), properties, leaf, no_expressions);

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        Err(raise(Error::internal(format!("the rows of side {} were not sent along", self.side))))
    }
}
