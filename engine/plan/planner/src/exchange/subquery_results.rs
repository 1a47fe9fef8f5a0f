//! Scalar subqueries in fragments. The coordinator works a subquery out before anything that uses it; a fragment that
//! does takes the result along. If possible it goes as a parameter, so that the plan stays the same and its nodes keep it decoded.
//! Otherwise an operator above the plan yields it as DataFusion's own subqueries do, from a row that is already there.

use super::bindings::Bindings;
use super::runtime_filter::traced;
use super::runtime_inputs::RuntimeInputs;
use crate::cut::Cutter;
use arrow::array::RecordBatch;
use arrow::datatypes::{Field, Schema};
use bytes::Bytes;
use datafusion::catalog::memory::MemorySourceConfig;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::physical_planning_context::{ScalarSubqueryResults, SubqueryIndex};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::scalar_subquery::{ScalarSubqueryExec, ScalarSubqueryLink};
use datafusion::scalar::ScalarValue;
use exec::fragment::comparisons::of_subquery;
use exec::parameter::Slot;
use functions::error::raise;
use optimizer::lineage::Traced;
use proto::{ColumnPredicate, Error};
use semantics::plans::{Plan, TreeWalk};
use std::sync::{Arc, OnceLock};

/// Parameters travel as JSON, which is slow for long values.
const VALUE_BYTES_MAX: usize = 1 << 10;

/// Where the results are that `plan` uses and does not compute itself.
///
/// # Errors
/// When they are of several statements' levels, which no plan of DataFusion's has.
pub(crate) fn results_used(plan: &Plan) -> Result<Option<ScalarSubqueryResults>> {
    let mut used: Option<ScalarSubqueryResults> = None;
    plan.apply(|node| {
        if node.is::<ScalarSubqueryExec>() {
            // What is below has its own.
            return Ok(TreeNodeRecursion::Jump);
        }
        node.apply_expressions(&mut |expr| {
            expr.apply(|part| {
                if let Some(subquery) = part.downcast_ref::<ScalarSubqueryExpr>() {
                    let results = subquery.results();
                    if used.as_ref().is_some_and(|known| !ScalarSubqueryResults::ptr_eq(known, results)) {
                        return Err(raise(Error::internal("a fragment uses subqueries of several levels")));
                    }
                    used = Some(results.clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(used)
}

/// A plan, and its encoding with slots for results if it has one. All runs of a fragment share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct WithSlots(Arc<OnceLock<(Plan, Option<Bytes>)>>);

impl WithSlots {
    /// The encoded plan and the values of this run, which end with the results.
    pub fn encoded(
        &self,
        plan: &Plan,
        runtime: &RuntimeInputs,
        results: &ScalarSubqueryResults,
    ) -> Option<(Bytes, Bytes)> {
        let mut values = runtime.bindings.as_ref().map_or_else(Vec::new, |own| own.values.clone());
        let first = values.len();
        values.extend((0..).map_while(|index| results.get(SubqueryIndex::new(index))));
        let fits = |value: &ScalarValue| value.size() <= VALUE_BYTES_MAX && exec::parameter::scalar(value).is_some();
        values[first..].iter().all(fits).then_some(())?;
        let (known, bytes) = self.0.get_or_init(|| (Arc::clone(plan), with_slots(plan, runtime, first)));
        Some((bytes.clone().filter(|_| Arc::ptr_eq(known, plan))?, exec::parameter::encode(&values).ok()?))
    }
}

/// Numbers the slots from `first` on. `None` unless only filters and projections read the results.
fn with_slots(plan: &Plan, runtime: &RuntimeInputs, first: usize) -> Option<Bytes> {
    let results = &results_used(plan).ok()??;
    let slot = |part: &Arc<dyn PhysicalExpr>| -> Result<Option<Arc<dyn PhysicalExpr>>> {
        let read = part.downcast_ref::<ScalarSubqueryExpr>();
        let Some(read) = read.filter(|it| ScalarSubqueryResults::ptr_eq(it.results(), results)) else {
            return Ok(None);
        };
        Ok(Some(Arc::new(Slot {
            number: first + read.index().as_usize(),
            field: part.return_field(&Schema::empty())?,
        })))
    };
    let plan = Arc::clone(plan).transform_up(|node| exec::parameter::replaced_in(node, &slot));
    let plan = plan.ok()?.data;
    results_used(&plan).ok()?.is_none().then(|| Cutter::encoded(&plan, runtime).ok())?
}

/// `plan` with the results it uses, which must be there.
///
/// # Errors
/// When a value has no column form.
pub(crate) fn with_results(plan: Plan, results: &ScalarSubqueryResults) -> Result<Plan> {
    let values = (0..).map(SubqueryIndex::new).map_while(|index| Some((index, results.get(index)?)));
    let link = |(index, value): (SubqueryIndex, ScalarValue)| {
        let schema = Arc::new(Schema::new(vec![Field::new("result", value.data_type(), true)]));
        let row = RecordBatch::try_new(Arc::clone(&schema), vec![value.to_array()?])?;
        Ok(ScalarSubqueryLink { plan: MemorySourceConfig::try_new_exec(&[vec![row]], schema, None)?, index })
    };
    let links = values.map(link).collect::<Result<Vec<_>>>()?;
    Ok(Arc::new(ScalarSubqueryExec::new(plan, links, results.clone())))
}

/// What comparisons with results say about scans: `time > (SELECT …)`.
pub(crate) fn predicates(plan: &Plan, bindings: Option<&Bindings>) -> Result<Vec<(Traced, ColumnPredicate)>> {
    let mut found = Vec::new();
    plan.apply(|node| {
        if let Some(filter) = node.downcast_ref::<FilterExec>() {
            let condition = match bindings {
                Some(own) => exec::parameter::with_values(filter.predicate(), &filter.input().schema(), own)?,
                None => Arc::clone(filter.predicate()),
            };
            let terms = split_conjunction(&condition);
            terms.into_iter().for_each(|term| found.extend(compared(filter, term)));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

fn compared(filter: &FilterExec, term: &Arc<dyn PhysicalExpr>) -> Vec<(Traced, ColumnPredicate)> {
    let input = filter.input();
    let Some((column, kind)) = of_subquery(term, &input.schema()) else { return Vec::new() };
    let told = |scanned: Traced| (scanned, ColumnPredicate { column: scanned.column, kind: kind.clone() });
    traced(input, column).into_iter().map(told).collect()
}
