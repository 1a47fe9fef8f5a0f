//! Decoded plans that may be kept and run again.

use arrow::datatypes::Schema;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::Volatility;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use functions::casts::cast::TIME_CASTS;
use functions::types::{Class, class};
use semantics::plans::Plan;

/// Whether a decoded plan is the same whenever it is decoded, and may be run several times at once.
pub(crate) fn is_lasting(plan: &Plan) -> bool {
    let mut lasting = true;
    let look = plan.apply(|node| {
        // Runs of one plan would share the results.
        lasting &= !node.is::<ScalarSubqueryExec>();
        let input = node.children().first().map(|child| child.schema());
        node.apply_expressions(&mut |expr| {
            expr.apply(|part| {
                if let Some(call) = part.downcast_ref::<ScalarFunctionExpr>() {
                    lasting &= !may_read_clock(call, input.as_deref());
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    look.is_ok() && lasting
}

/// A decoded call keeps the `now()` of the request that it was decoded for.
fn may_read_clock(call: &ScalarFunctionExpr, input: Option<&Schema>) -> bool {
    if TIME_CASTS.contains(&call.name()) {
        let ty = input.and_then(|input| call.args().first()?.data_type(input).ok());
        return ty.is_none_or(|ty| class(&ty) == Class::Text);
    }
    // The elements of an array may be texts such as 'today'.
    call.name() == "cast_array" || call.fun().signature().volatility == Volatility::Stable
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::datatypes::Field;
    use datafusion::logical_expr::physical_planning_context::ScalarSubqueryResults;
    use datafusion::physical_expr::expressions::col;
    use datafusion::physical_plan::empty::EmptyExec;
    use datafusion::physical_plan::projection::{ProjectionExec, ProjectionExpr};
    use functions::types::TIMESTAMP;
    use semantics::registry::FUNCTIONS;
    use std::sync::Arc;

    #[test]
    fn a_plan_with_results_of_subqueries_is_not_kept() {
        let empty: Plan = Arc::new(EmptyExec::new(Arc::new(Schema::empty())));
        assert!(is_lasting(&empty));
        let subqueries = ScalarSubqueryExec::new(empty, Vec::new(), ScalarSubqueryResults::new(0));
        assert!(!is_lasting(&(Arc::new(subqueries) as _)));
    }

    #[test]
    fn a_plan_that_asks_for_an_age_is_not_kept() {
        let schema = Arc::new(Schema::new(vec![Field::new("born", TIMESTAMP, true)]));
        let (age, born) = (Arc::clone(FUNCTIONS.scalar("age").unwrap()), col("born", &schema).unwrap());
        let expr = Arc::new(ScalarFunctionExpr::try_new(age, vec![born], &schema, Arc::default()).unwrap());
        let columns = vec![ProjectionExpr { expr, alias: "age".to_owned() }];
        let ages = ProjectionExec::try_new(columns, Arc::new(EmptyExec::new(schema))).unwrap();
        assert!(!is_lasting(&(Arc::new(ages) as _)));
    }
}
