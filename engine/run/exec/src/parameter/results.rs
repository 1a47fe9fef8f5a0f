//! The results of scalar subqueries in one run. A plan keeps them in a place that all its copies share, even after `reset_state`. So
//! each run has places of its own, and those of the original stay empty. Only filters and projections may read them.

use crate::parameter::{Expr, metadata_of, replaced_in};
use arrow::datatypes::Schema;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::logical_expr::physical_planning_context::ScalarSubqueryResults;
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use semantics::plans::{Plan, TreeWalk};
use std::sync::Arc;

/// The places of the original, each with that of the run.
#[derive(Debug, Default)]
pub struct OwnResults(Vec<(ScalarSubqueryResults, ScalarSubqueryResults)>);

impl OwnResults {
    /// Empty places for all subqueries of `plan`.
    pub fn new(plan: &Plan) -> OwnResults {
        let (mut open, mut places) = (vec![plan], Vec::new());
        while let Some(node) = open.pop() {
            if let Some(level) = node.downcast_ref::<ScalarSubqueryExec>() {
                places.push((level.results().clone(), ScalarSubqueryResults::new(level.subqueries().len())));
            }
            open.extend(node.children());
        }
        OwnResults(places)
    }

    /// `None` if the plan does not compute these results itself.
    pub fn of(&self, original: &ScalarSubqueryResults) -> Option<&ScalarSubqueryResults> {
        self.0.iter().find(|(known, _)| ScalarSubqueryResults::ptr_eq(known, original)).map(|(_, own)| own)
    }

    /// What replaces `part` if it reads a result.
    pub(crate) fn reader(&self, part: &Expr) -> Result<Option<Expr>> {
        let found = part.downcast_ref::<ScalarSubqueryExpr>().and_then(|old| Some((old, self.of(old.results())?)));
        let Some((old, own)) = found else { return Ok(None) };
        let field = part.return_field(&Schema::empty())?;
        let (ty, metadata) = (field.data_type().clone(), metadata_of(&field));
        let new = ScalarSubqueryExpr::new_with_metadata(ty, field.is_nullable(), metadata, old.index(), own.clone());
        Ok(Some(Arc::new(new)))
    }

    /// Replaces `node` if it computes results.
    pub(crate) fn writer(&self, node: Plan) -> Transformed<Plan> {
        let other = node.downcast_ref::<ScalarSubqueryExec>().and_then(|level| {
            let (input, own) = (Arc::clone(level.input()), self.of(level.results())?.clone());
            Some(Arc::new(ScalarSubqueryExec::new(input, level.subqueries().to_vec(), own)) as Plan)
        });
        other.map_or(Transformed::no(node), Transformed::yes)
    }
}

/// The same plan with places of its own.
pub fn with_own_results(plan: Plan) -> Result<Plan> {
    let own = OwnResults::new(&plan);
    let replaced = plan
        .transform_up(|node| replaced_in(node, &|part| own.reader(part))?.transform_data(|node| Ok(own.writer(node))));
    replaced.data()
}
