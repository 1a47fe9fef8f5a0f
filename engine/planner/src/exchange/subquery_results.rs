//! Scalar subqueries in fragments. The coordinator works a subquery out before anything that uses it; a fragment that
//! does takes the result along: above its plan goes an operator that yields the result as DataFusion's own subqueries do,
//! from a row that is already there.

use super::runtime_filter::{Traced, traced};
use arrow::array::RecordBatch;
use arrow::datatypes::{Field, Schema};
use datafusion::catalog::memory::MemorySourceConfig;
use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::physical_planning_context::{ScalarSubqueryResults, SubqueryIndex};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::scalar_subquery::{ScalarSubqueryExec, ScalarSubqueryLink};
use datafusion::scalar::ScalarValue;
use exec::fragment::comparisons::of_subquery;
use functions::error::raise;
use proto::{ColumnPredicate, Error};
use semantics::plans::Plan;
use std::sync::Arc;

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
pub(crate) fn predicates(plan: &Plan) -> Result<Vec<(Traced, ColumnPredicate)>> {
    let mut found = Vec::new();
    plan.apply(|node| {
        if let Some(filter) = node.downcast_ref::<FilterExec>() {
            let terms = split_conjunction(filter.predicate());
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
