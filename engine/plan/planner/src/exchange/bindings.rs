//! What the slots, scans and subqueries of a template stand for in one run.

use crate::scans::provider::{Located, narrowed};
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use exec::fragment::scan::ChunkScan;
use exec::parameter::Values;
use exec::parameter::results::OwnResults;
use semantics::plans::Plan;
use std::collections::BTreeMap;

/// By the number of the scan.
pub(crate) type Tables = BTreeMap<u32, Located>;

/// All that one run has for itself. The plan of a kept fragment is the template's, and means nothing without it.
#[derive(Debug)]
pub(crate) struct Bindings {
    pub values: Vec<ScalarValue>,
    pub tables: Tables,
    pub results: OwnResults,
}

impl Bindings {
    /// A fragment's plan as if it had been cut for this run.
    pub fn applied(&self, plan: &Plan) -> Result<Plan> {
        proto::mark!("query: a kept broadcast has too many rows in this run");
        exec::parameter::instance(plan, self, &mut |leaf| located(leaf, &self.tables))
    }
}

impl Values for Bindings {
    fn value(&self, number: usize, ty: &DataType) -> Result<ScalarValue> {
        Values::value(&self.values.as_slice(), number, ty)
    }

    fn results(&self) -> Option<&OwnResults> {
        Some(&self.results)
    }
}

/// What replaces `leaf` if it is a scan of a table.
pub(crate) fn located(leaf: &Plan, tables: &Tables) -> Result<Option<Plan>> {
    let Some(scan) = leaf.downcast_ref::<ChunkScan>() else { return Ok(None) };
    let Located { source, predicates, narrowing } = &tables[&scan.scan];
    narrowed(scan.clone().with_source(source.clone(), predicates.clone()), narrowing.as_ref()).map(Some)
}
