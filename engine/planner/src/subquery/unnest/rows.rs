//! A LATERAL join whose right side only filters by the left one is a join with these conditions; one that takes the `nearest` of
//! these rows is an as-of join.

use super::super::narrowed;
use super::super::outer::from_outside;
use super::{Numbers, Pulled, Wanted, pulled};
use datafusion::common::{JoinType, NullEquality, Result};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Join, JoinConstraint, LogicalPlan};
use semantics::as_of;
use std::sync::Arc;

/// `None`: not this way.
pub fn join(left: &LogicalPlan, right: &LogicalPlan, kind: JoinType, numbers: &Numbers) -> Result<Option<LogicalPlan>> {
    let columns = left.schema().columns().into_iter().chain(right.schema().columns()).collect();
    let outer = left.schema();
    let right = super::nearest::marked(left, right).unwrap_or_else(|| right.clone());
    let Some(Pulled { plan, conditions }) = pulled(right, outer, Wanted::Rows, numbers)? else {
        return Ok(None);
    };
    let conditions = conditions.into_iter().map(|condition| from_outside(condition, outer));
    let filter = conjunction(conditions.collect::<Result<Vec<_>>>()?);
    let (left, right, on) = (Arc::new(left.clone()), Arc::new(plan), Vec::new());
    let equality = NullEquality::NullEqualsNothing;
    let join = Join::try_new(left, right, on, filter, kind, JoinConstraint::On, equality, false)?;
    narrowed(if as_of::is_marked(&join) { as_of::joined(&join)? } else { LogicalPlan::Join(join) }, columns).map(Some)
}
