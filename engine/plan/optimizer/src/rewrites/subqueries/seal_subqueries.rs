//! Hides the inner plan of each `Apply` from DataFusion, which would push a filter into all inputs of such a node or into none.
//! ```text
//! SELECT (SELECT v FROM b WHERE b.t < a.t LIMIT 1) FROM a
//! Apply                  =>   Apply with the inner plan
//!   Scan a, inner plan          Scan a
//! ```
//! It is valid when the inner plan has been analyzed. It is optimized by itself when it is planned.

use crate::rewrites::subqueries::node::Apply;
use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::LogicalPlan;
use semantics::plans::replace_nodes;

pub fn seal_subqueries(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    replace_nodes(plan, |node| Ok(Apply::of(node).filter(|apply| !apply.is_sealed).map(|apply| apply.sealed().node())))
}
