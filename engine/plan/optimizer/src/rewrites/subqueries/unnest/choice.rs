//! Whether the first rows in order of time are found by a join, which reads the whole history once, or by the batches of an `Apply`,
//! which read only a short range each.

use super::Asking;
use super::per_key::is_sorted;
use crate::rewrites::subqueries::outer::used;
use crate::rewrites::subqueries::tables::{TableOf, is_stored_time};
use datafusion::common::Result;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan};
use functions::effects::Rewrite;
use semantics::as_of::is_marked;
use semantics::plans::effects::plan_may;
use semantics::plans::{any_node, filtered, projected};
use std::collections::BTreeSet;

/// The inner rows that the join would sort.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Sorted {
    All,
    OfOuterKeys,
}

/// Whether statistics may decide how the sub-queries of `plan` are lifted.
pub fn needs_statistics(plan: &LogicalPlan, table_of: TableOf) -> bool {
    any_node(plan, |node| {
        let LogicalPlan::Sort(sort) = node else { return matches!(node, LogicalPlan::Join(join) if is_marked(join)) };
        sort.expr.first().is_some_and(|key| is_stored_time(&key.expr, &sort.input, table_of))
            && correlated_filter(node).is_some()
    })
}

pub(super) fn prefers_join(asking: &Asking, inner: &LogicalPlan, sorted: Sorted) -> bool {
    let by_cost = || join_is_cheaper(asking, inner, sorted);
    // Batches keep the order of the outer rows, and compute little for old rows. Programs notice both, so neither is left to an estimate.
    let is_unnoticed = || plan_may(Rewrite::Move, inner) && matches!(is_sorted(asking.rows), Ok(false));
    match has_many_rows(asking.rows, asking.tables.table_of) {
        true => by_cost().unwrap_or(true),
        false => is_unnoticed() && by_cost().unwrap_or(false),
    }
}

/// `None` without statistics.
pub(super) fn join_is_cheaper(asking: &Asking, inner: &LogicalPlan, sorted: Sorted) -> Option<bool> {
    (asking.tables.join_is_cheaper.as_ref()?)(sides(asking, correlated_filter(inner)?, sorted).ok()?)
}

fn sides(asking: &Asking, filter: &Filter, sorted: Sorted) -> Result<[LogicalPlan; 2]> {
    let values = used(&LogicalPlan::Filter(filter.clone()), asking.schema())?;
    let outer = filtered(asking.rows.clone(), asking.own_conditions())?;
    let (correlated, own): (Vec<_>, Vec<_>) =
        split_conjunction_owned(filter.predicate.clone()).into_iter().partition(Expr::contains_outer);
    let keys = correlated.iter().flat_map(Expr::column_refs).filter(|_| sorted == Sorted::OfOuterKeys);
    let keys = BTreeSet::from_iter(keys.cloned());
    let inner = filtered(LogicalPlan::clone(&filter.input), own)?;
    Ok([
        projected(outer, values.into_iter().map(Expr::Column).collect())?,
        projected(inner, keys.into_iter().map(Expr::Column).collect())?,
    ])
}

fn correlated_filter(plan: &LogicalPlan) -> Option<&Filter> {
    match (plan, &plan.inputs()[..]) {
        (LogicalPlan::Filter(filter), _) if filter.predicate.contains_outer() => Some(filter),
        (_, [input]) => correlated_filter(input),
        _ => None,
    }
}

/// A guess for rows without statistics.
fn has_many_rows(plan: &LogicalPlan, table_of: TableOf) -> bool {
    match plan {
        LogicalPlan::TableScan(scan) => table_of(scan).is_some_and(|table| table.hypertable.is_some()),
        LogicalPlan::Limit(_) | LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_) => false,
        other => other.inputs().into_iter().any(|input| has_many_rows(input, table_of)),
    }
}
