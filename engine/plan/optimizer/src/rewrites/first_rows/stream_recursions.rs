//! Lets the filters above a recursion pass on the rows of each step at once, because a cursor or a computed limit may need no further step.
//! ```text
//! DECLARE c CURSOR FOR WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r) SELECT n FROM r WHERE n < 4
//! Filter that gathers a full batch   =>   Filter that gathers nothing
//!   Recursive Union                         Recursive Union
//! ```
//! It is valid when the sizes of batches do not matter, which is always so.

use crate::join::Join;
use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use semantics::plans::{Plan, replace_up};
use std::sync::Arc;

pub fn stream_recursions(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    replace_up(plan, |node| match node.downcast_ref::<FilterExec>() {
        Some(filter) if follows_steps(filter.input()) => Ok(Some(Arc::new(filter.with_batch_size(1)?) as Plan)),
        _ => Ok(None),
    })
}

/// Whether its rows may come as the steps of a recursion yield them.
fn follows_steps(plan: &Plan) -> bool {
    plan.is::<RecursiveQueryExec>() || (plan.children().into_iter().any(follows_steps) && Join::of(plan).is_none())
}
