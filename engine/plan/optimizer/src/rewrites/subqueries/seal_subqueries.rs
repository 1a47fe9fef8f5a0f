//! .

use crate::rewrites::subqueries::node::Apply;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::LogicalPlan;

pub fn seal_subqueries(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    let sealed = plan.transform_up_with_subqueries(|node| {
        Ok(match Apply::of(&node).filter(|apply| !apply.is_sealed) {
            Some(apply) => Transformed::yes(apply.sealed().node()),
            None => Transformed::no(node),
        })
    });
    sealed.data()
}
