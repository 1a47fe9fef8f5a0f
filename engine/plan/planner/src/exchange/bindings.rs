//! What the slots, scans and subqueries of a template stand for in one run.

use crate::apply::{ApplyExec, GenericInner, Inner};
use crate::scans::provider::{Located, narrowed};
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use exec::fragment::scan::ChunkScan;
use exec::parameter::Values;
use exec::parameter::results::OwnResults;
use semantics::plans::Plan;
use std::collections::BTreeMap;
use std::sync::Arc;

/// By the number of the scan.
pub(crate) type Tables = BTreeMap<u32, Located>;

/// All that one run has for itself. The plan of a kept fragment is the template's, and means nothing without it.
#[derive(Debug)]
pub(crate) struct Bindings {
    pub values: Vec<ScalarValue>,
    pub tables: Tables,
    pub results: OwnResults,
    /// The inner plans of the template, each with that of the run.
    pub inners: Vec<(Arc<GenericInner>, Arc<Inner>)>,
}

impl Bindings {
    /// A part of the template that is not cut, as if it had been planned for this run.
    pub fn applied(&self, plan: &Plan) -> Result<Plan> {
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

    fn operator(&self, copy: Plan) -> Plan {
        let own = copy.downcast_ref::<ApplyExec>().and_then(|apply| {
            let generic = apply.generic()?;
            let (_, inner) = self.inners.iter().find(|(known, _)| Arc::ptr_eq(known, generic))?;
            Some(apply.with_inner(Arc::clone(inner)))
        });
        own.unwrap_or(copy)
    }
}

/// What replaces `leaf` if it is a scan of a table.
pub(crate) fn located(leaf: &Plan, tables: &Tables) -> Result<Option<Plan>> {
    let Some(scan) = leaf.downcast_ref::<ChunkScan>() else { return Ok(None) };
    let Located { source, predicates, narrowing } = &tables[&scan.scan];
    narrowed(scan.clone().with_source(source.clone(), predicates.clone()), narrowing.as_ref()).map(Some)
}
