//! The leaf of a fragment that stands for rows which other fragments publish. On the coordinator it knows those; on a node
//! `bind` replaces it, and it cannot be executed itself.
//!
//! Invariant: its partitioning is unknown, as a scan's. What its streams hold, `cut` knows.

use crate::fragment::shards::Shards;
use arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream,
};
use functions::error::raise;
use proto::Error;
use semantics::plans::Plan;
use semantics::{classify, operator_methods};
use std::any::Any;
use std::fmt;
use std::sync::Arc;

#[derive(Debug, Clone)]
pub struct ShuffledRows {
    /// Its number in the plan.
    pub input: u32,
    /// `None` on a node.
    pub from: Option<ShuffledFrom>,
    properties: Arc<PlanProperties>,
}

/// The coordinator's side of it.
#[derive(Debug, Clone)]
pub struct ShuffledFrom {
    /// A `RemoteExec` whose fragment publishes. For a shared subplan, a `SpoolScan` of that.
    pub producer: Plan,
    /// Whom the rows go to.
    pub shards: Shards,
    /// It stands for DataFusion's exchange, too.
    pub exchanges: bool,
    /// A `CollectedExec` over the same rows: if it finds few, they are not shuffled.
    pub few: Option<Plan>,
    /// The planner's `Publication`, if these are the rows of a shared subplan. They stay on their nodes.
    pub publication: Option<Arc<dyn Any + Send + Sync>>,
}

impl ShuffledRows {
    pub fn new(input: u32, schema: SchemaRef, streams: usize, from: Option<ShuffledFrom>) -> ShuffledRows {
        let properties = crate::fragment::scan::scan_properties(schema, streams);
        ShuffledRows { input, from, properties: Arc::new(properties) }
    }

    pub fn streams(&self) -> usize {
        self.properties.partitioning.partition_count()
    }
}

impl DisplayAs for ShuffledRows {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ShuffledRows: input={}", self.input)
    }
}

classify!(ShuffledRows as "Shuffle Scan": []);

impl ExecutionPlan for ShuffledRows {
    operator_methods!(name("ShuffledRows"), properties, leaf, no_expressions);

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        Err(raise(Error::internal(format!("shuffled rows {} were not bound to those who publish them", self.input))))
    }
}
