//! The lists of the optimizer's rules.

use datafusion::optimizer::Optimizer;
use datafusion::optimizer::OptimizerRule;
use datafusion::optimizer::decorrelate_lateral_join::DecorrelateLateralJoin;
use datafusion::optimizer::decorrelate_predicate_subquery::DecorrelatePredicateSubquery;
use datafusion::optimizer::rewrite_set_comparison::RewriteSetComparison;
use datafusion::optimizer::scalar_subquery_to_join::ScalarSubqueryToJoin;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_optimizer::topk_aggregation::TopKAggregation;
use optimizer::rewrites::stages::{logical, physical};
use proto::Shortcuts;
use std::sync::Arc;

#[test]
fn each_rule_of_datafusion_is_listed_in_its_order_or_left_out_on_purpose() {
    let left_out = [
        // A subquery that `lift_subqueries` has missed must end as "not supported", and not get another meaning.
        RewriteSetComparison::new().name().to_owned(),
        DecorrelatePredicateSubquery::new().name().to_owned(),
        ScalarSubqueryToJoin::new().name().to_owned(),
        DecorrelateLateralJoin::new().name().to_owned(),
        // It keeps only the first groups for a sort with a limit, and lets a NaN evict a better one.
        TopKAggregation::new().name().to_owned(),
    ];
    let mut theirs = names(&Optimizer::new().rules, &PhysicalOptimizer::new().rules);
    let mut ours = names(&logical(Shortcuts::default()), &physical(Shortcuts::default()));
    ours.retain(|name| theirs.contains(name));
    theirs.retain(|name| !left_out.contains(name));
    assert_eq!(ours, theirs);
}

fn names(
    logical: &[Arc<dyn OptimizerRule + Send + Sync>],
    physical: &[Arc<dyn PhysicalOptimizerRule + Send + Sync>],
) -> Vec<String> {
    let logical = logical.iter().map(|rule| rule.name().to_owned());
    logical.chain(physical.iter().map(|rule| rule.name().to_owned())).collect()
}
