//! A volatile LIMIT or OFFSET is computed once for each run of a sub-query, so it can as well be a further column of the outer row. If
//! nothing else in the sub-query is volatile, it then runs in batches.

use crate::rewrites::effects::keep_effects::has_effects;
use crate::rewrites::subqueries::columns::extended;
use crate::rewrites::subqueries::expression::has_subquery;
use crate::rewrites::subqueries::guard::only_where;
use crate::rewrites::subqueries::outer::{from_inside, from_outside};
use crate::rewrites::subqueries::unnest::Numbers;
use datafusion::common::{Column, Result};
use datafusion::logical_expr::logical_plan::{MaterializedCte, MaterializedCtePlan};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use functions::effects::Rewrite;
use semantics::plans::effects::plan_may;
use semantics::plans::shared_rows::{VOLATILE_COUNTS, is_scan_of};
use semantics::plans::{projected, replace_nodes};

/// The outer and the inner plan after that move, if it leaves the inner one without volatile calls. `inner` is correlated.
pub fn moved_out(
    outer: &LogicalPlan,
    inner: &LogicalPlan,
    guard: Option<&Column>,
    numbers: &Numbers,
) -> Result<Option<(LogicalPlan, LogicalPlan)>> {
    let Some((shared, counts)) = counts_of(inner) else { return Ok(None) };
    let (guard, names) = (guard.cloned().map(Expr::Column), Vec::from_iter(counts.expr.iter().map(|_| numbers.name())));
    let columns = counts.expr.iter().zip(&names).map(|(count, name)| {
        let count = from_outside(count.clone().unalias(), outer.schema())?;
        Ok(only_where(guard.as_ref(), count, outer.schema()).alias(name))
    });
    let outer = extended(outer.clone(), columns.collect::<Result<Vec<_>>>()?)?;
    let values =
        names.into_iter().zip(shared.cte.schema().columns()).map(|(name, Column { relation, name: own, .. })| {
            Ok(from_inside(Expr::Column(Column::new_unqualified(name)), outer.schema())?.alias_qualified(relation, own))
        });
    let row = projected(LogicalPlan::clone(&counts.input), values.collect::<Result<_>>()?)?;
    let inner = replace_nodes(inner.clone(), |node| match node {
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(own)) if own.id == shared.id => {
            Ok(Some(LogicalPlan::clone(&own.continuation)))
        }
        _ => Ok(is_scan_of(node, shared.id).then(|| row.clone())),
    })?;
    Ok(plan_may(Rewrite::Repeat, &inner).then_some((outer, inner)))
}

/// The counts that each run computes, if they read no table and nobody can notice their calls.
fn counts_of(mut plan: &LogicalPlan) -> Option<(&MaterializedCte, &Projection)> {
    while let [input] = plan.inputs()[..] {
        plan = input;
    }
    let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(shared)) = plan else { return None };
    let LogicalPlan::SubqueryAlias(row) = shared.cte.as_ref() else { return None };
    let LogicalPlan::Projection(counts) = row.input.as_ref() else { return None };
    let reads_nothing = matches!(*counts.input, LogicalPlan::EmptyRelation(_)) && !counts.expr.iter().any(has_subquery);
    (shared.name == VOLATILE_COUNTS && reads_nothing && !has_effects(&shared.cte)).then_some((shared, counts))
}
