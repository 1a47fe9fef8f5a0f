//! A LATERAL join whose right side only filters by the left one is a join with these conditions; one that takes the `nearest` of
//! these rows is an as-of join. A select list that reads the left side, can fail or is volatile is computed above the join.

use super::{Asking, Pulled, Wanted, pulled, renamed};
use crate::rewrites::subqueries::columns::narrowed;
use crate::rewrites::subqueries::guard::only_where;
use crate::rewrites::subqueries::outer::{from_outside, refers, used};
use datafusion::common::{JoinType, Result};
use datafusion::logical_expr::{Expr, LogicalPlan, SubqueryAlias, ident, lit};
use functions::effects::Rewrite;
use semantics::plans::effects::expr_may;
use semantics::plans::projected;
use std::sync::Arc;

/// `None`: not this way.
pub fn join(asking: &Asking, right: &LogicalPlan, kind: JoinType) -> Result<Option<LogicalPlan>> {
    let right = super::nearest::marked(asking, right).unwrap_or_else(|| right.clone());
    let (values, rows) = select_list(&right);
    let may_stay = |value: &Expr| !value.contains_outer() && expr_may(Rewrite::Move, value, rows.schema());
    if !values.iter().all(may_stay) && !used(&right, asking.schema())?.is_empty() {
        return with_list_above(asking, &right, kind);
    }
    let columns = asking.schema().columns().into_iter().chain(right.schema().columns()).collect();
    let Some(Pulled { plan, conditions }) = pulled(right, asking, Wanted::Rows)? else { return Ok(None) };
    narrowed(asking.join(plan, conditions, kind)?, columns).map(Some)
}

/// The inner join with a right side whose select list reads outer columns. `None`: not this way.
pub fn computed(asking: &Asking, right: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let (values, _) = select_list(right);
    match values.iter().any(Expr::contains_outer) {
        true => with_list_above(asking, right, JoinType::Inner),
        false => Ok(None),
    }
}

fn with_list_above(asking: &Asking, right: &LogicalPlan, kind: JoinType) -> Result<Option<LogicalPlan>> {
    let (outer, numbers, (values, rows)) = (asking.schema(), asking.numbers, select_list(right));
    // These rows would be computed once for all outer rows.
    if super::is_volatile(rows)? {
        return Ok(None);
    }
    let ((mut read, values), mut found) = (renamed(values, numbers)?, None);
    let joined = match rows {
        LogicalPlan::EmptyRelation(empty) if empty.produce_one_row => asking.rows.clone(),
        _ => {
            if kind == JoinType::Left {
                let name = numbers.name();
                read.push(lit(true).alias(&name));
                found = Some(ident(name).is_not_null());
            }
            let Some(joined) = join(asking, &projected(rows.clone(), read)?, kind)? else { return Ok(None) };
            joined
        }
    };
    let mut exprs = outer.columns().into_iter().map(Expr::Column).collect::<Vec<_>>();
    for value in values {
        let value = from_outside(value, outer)?;
        // A sub-query in it that uses the outer row needs that row to be bound.
        if refers(&value, outer)? {
            return Ok(None);
        }
        exprs.push(only_where(
            found.as_ref().filter(|_| value.try_as_col().is_none_or(|it| outer.has_column(it))),
            value,
            joined.schema(),
        ));
    }
    let mut plan = joined;
    if !exprs.iter().all(|expr| expr_may(Rewrite::Drop, expr, plan.schema())) {
        // It stays a query in FROM, whose calls with effects are made even if nobody reads their columns.
        let list = projected(plan, exprs.into_iter().map(|expr| expr.alias(numbers.name())).collect())?;
        plan = LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(list), numbers.name())?);
        exprs = plan.schema().columns().into_iter().map(Expr::Column).collect();
    }
    let named = exprs.into_iter().zip(outer.columns().into_iter().chain(right.schema().columns()));
    let named = named.map(|(expr, column)| match expr.try_as_col() == Some(&column) {
        true => expr,
        false => expr.alias_qualified(column.relation, column.name),
    });
    projected(plan, named.collect()).map(Some)
}

/// What the plan computes last, and from which rows. Operators that only rename or choose columns are skipped.
fn select_list(plan: &LogicalPlan) -> (Vec<Expr>, &LogicalPlan) {
    let projection = match plan {
        LogicalPlan::SubqueryAlias(alias) => return select_list(&alias.input),
        LogicalPlan::Projection(projection) => projection,
        _ => return (plan.schema().columns().into_iter().map(Expr::Column).collect(), plan),
    };
    let bare = |expr: &Expr| match expr {
        Expr::Alias(alias) if alias.metadata.is_none() => (*alias.expr).clone(),
        _ => expr.clone(),
    };
    let (values, input) = (projection.expr.iter().map(bare).collect::<Vec<_>>(), projection.input.as_ref());
    let places = values.iter().map(|value| input.schema().maybe_index_of_column(value.try_as_col()?));
    let Some(places) = places.collect::<Option<Vec<_>>>() else { return (values, input) };
    let (below, rows) = select_list(input);
    let is_renaming = places.iter().copied().eq(0..below.len());
    match is_renaming || below.iter().all(|value| expr_may(Rewrite::Repeat, value, rows.schema())) {
        true => (places.into_iter().map(|at| below[at].clone()).collect(), rows),
        false => (values, input),
    }
}
