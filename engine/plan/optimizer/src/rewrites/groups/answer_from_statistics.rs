//! Runs DataFusion's rule that answers an aggregate without groups from exact statistics.
//! ```text
//! SELECT count(*) FROM (VALUES (1), (2)) v
//! Aggregate count(*)   =>   Projection 2
//! ```
//! It is valid when no such aggregate has a FILTER. The rule would pass over that one, and give it the result of one further below.

use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::aggregate_statistics::AggregateStatistics;
use datafusion::physical_plan::aggregates::AggregateExec;
use semantics::plans::{Plan, TreeWalk};

pub fn answer_from_statistics(plan: Plan, config: &ConfigOptions) -> Result<Plan> {
    let has_filter = |own: &AggregateExec| own.group_expr().is_empty() && own.filter_expr().iter().any(Option::is_some);
    if plan.exists(|node| Ok(node.downcast_ref::<AggregateExec>().is_some_and(has_filter)))? {
        return Ok(plan);
    }
    AggregateStatistics::new().optimize(plan, config)
}
