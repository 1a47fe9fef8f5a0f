//! Keeps DataFusion from leaving out a sort because it takes the wrong column for a grouping key.
//! ```text
//! SELECT count(*), b, rank() OVER (ORDER BY count(*)) FROM r GROUP BY b ORDER BY 1, 2
//! Aggregate by b, whose first column is unique   =>   Aggregate by b
//! ```
//! It is valid when nothing needs the constraint, and nothing does. A data node does the same as it decodes a fragment.

use datafusion::common::Result;
use exec::fragment::without_constraints::WithoutConstraints;
use semantics::plans::{Plan, replace_up};

/// It must follow each rule that builds a new aggregate.
pub fn forget_unique_keys(plan: Plan) -> Result<Plan> {
    replace_up(plan, |node| Ok(WithoutConstraints::in_place_of(node)))
}
