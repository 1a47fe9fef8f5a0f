//! Turns `OFFSET 0`, which DataFusion would remove, into a fence that holds back the conditions that can fail.
//! ```text
//! SELECT * FROM (SELECT x FROM t WHERE x <> 0 OFFSET 0) s WHERE 1 / x > 0
//! Filter 1 / x > 0   =>   Filter 1 / x > 0
//!   Limit skip 0            Barrier
//! ```
//! It is valid when the limit leaves all rows.

use crate::rewrites::rule::LogicalRule;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{FetchType, LogicalPlan, SkipType};
use datafusion::optimizer::OptimizerConfig;
use semantics::security::fenced;

pub fn fence_offsets(
    inner: &LogicalRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    if let LogicalPlan::Limit(limit) = &plan
        && let (SkipType::Literal(0), FetchType::Literal(None)) = (limit.get_skip_type()?, limit.get_fetch_type()?)
    {
        return Ok(Transformed::yes(fenced(LogicalPlan::clone(&limit.input))));
    }
    inner.rewrite(plan, config)
}
