//! What the slots and scans of a template stand for in one run.

use crate::scans::provider::{Located, narrowed};
use datafusion::common::{Result, ScalarValue};
use exec::fragment::scan::ChunkScan;
use semantics::plans::Plan;
use std::collections::BTreeMap;
use std::sync::Arc;

/// By the number of the scan.
pub(crate) type Tables = BTreeMap<u32, Located>;

/// The values and chunks of a run, for a fragment that may have to be cut again.
#[derive(Debug, Clone)]
pub(crate) struct Bindings {
    pub values: Arc<[ScalarValue]>,
    pub tables: Arc<Tables>,
}

impl Bindings {
    /// A fragment's plan as if it had been cut for this run.
    pub fn applied(&self, plan: &Plan) -> Result<Plan> {
        proto::mark!("query: a kept broadcast has too many rows in this run");
        parameter::instance(plan, &&self.values[..], &mut |leaf| located(leaf, &self.tables))
    }
}

/// What replaces `leaf` if it is a scan of a table.
pub(crate) fn located(leaf: &Plan, tables: &Tables) -> Result<Option<Plan>> {
    let Some(scan) = leaf.downcast_ref::<ChunkScan>() else { return Ok(None) };
    let Located { source, predicates, narrowing } = &tables[&scan.scan];
    narrowed(scan.clone().with_source(source.clone(), predicates.clone()), narrowing.as_ref()).map(Some)
}
