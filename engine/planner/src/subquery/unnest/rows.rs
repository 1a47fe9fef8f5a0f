//! A LATERAL join whose right side only filters by the left one is a join with these conditions; one that takes the `nearest` of
//! these rows is an as-of join. A select list that reads the left side is computed above the join.

use super::super::outer::{from_outside, refers};
use super::super::{narrowed, projected};
use super::{Numbers, Pulled, Wanted, pulled, renamed};
use datafusion::common::{JoinType, NullEquality, Result};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, Join, JoinConstraint, LogicalPlan};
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

/// The inner join with a right side whose select list reads columns of `left`. `None`: not this way.
pub fn computed(left: &LogicalPlan, right: &LogicalPlan, numbers: &Numbers) -> Result<Option<LogicalPlan>> {
    let outer = left.schema();
    let (values, rows) = match right {
        LogicalPlan::SubqueryAlias(alias) => select_list(&alias.input),
        _ => select_list(right),
    };
    if !values.iter().any(Expr::contains_outer) {
        return Ok(None);
    }
    let (read, values) = renamed(values, numbers)?;
    let mut exprs = outer.columns().into_iter().map(Expr::Column).collect::<Vec<_>>();
    for (value, column) in values.into_iter().zip(right.schema().columns()) {
        let value = from_outside(value, outer)?;
        // A sub-query in it that uses the outer row needs that row to be bound.
        if refers(&value, outer)? {
            return Ok(None);
        }
        exprs.push(value.alias_qualified(column.relation, column.name));
    }
    let joined = match rows {
        LogicalPlan::EmptyRelation(empty) if empty.produce_one_row => Some(left.clone()),
        _ => join(left, &projected(rows.clone(), read)?, JoinType::Inner, numbers)?,
    };
    joined.map(|joined| projected(joined, exprs)).transpose()
}

/// What the plan computes last, and from which rows. Projections that only rename its columns are skipped.
fn select_list(plan: &LogicalPlan) -> (Vec<Expr>, &LogicalPlan) {
    let LogicalPlan::Projection(projection) = plan else { return (Vec::new(), plan) };
    let bare = |expr: &Expr| match expr {
        Expr::Alias(alias) if alias.metadata.is_none() => (*alias.expr).clone(),
        _ => expr.clone(),
    };
    let values = projection.expr.iter().map(bare).collect::<Vec<_>>();
    match values.iter().map(Expr::try_as_col).eq(projection.input.schema().columns().iter().map(Some)) {
        true => select_list(&projection.input),
        false => (values, &projection.input),
    }
}
