//! Sub-queries as ordinary joins, where both are provably the same. A way that cannot prove its case leaves the sub-query
//! alone, and an `Apply` does it. Where that may be quicker, there is a `choice`.
//!
//! All of them begin with [`pulled`]: the conditions of the inner WHERE that speak of outer columns leave the inner plan and
//! become conditions of the join. That is right as long as nothing between them and the top of the inner plan counts,
//! groups, limits or orders rows: each row is then judged by itself, wherever that is done. `per_key` has what may stand
//! between them all the same, and `asking` keeps what can fail from the rows that the conditions would have dropped.

mod asking;
mod choice;
mod listed;
mod matching;
mod nearest;
mod per_key;
mod rows;
mod value;

pub use asking::{Asking, Reach};
pub use choice::needs_statistics;
pub use listed::repeated;
pub use matching::{mark, semi};
pub use nearest::unmarked;
pub use rows::{computed, join};
pub use value::looked_up;

use crate::rewrites::order::visibility::{collects, takes_first};
use crate::rewrites::subqueries::columns::MARK;
use crate::rewrites::subqueries::outer::{refers, used};
use crate::rewrites::subqueries::tables::Tables;
use datafusion::common::{Column, DFSchema, JoinType, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Aggregate, Distinct, Expr, Join, LogicalPlan, SubqueryAlias};
use functions::effects::Rewrite;
use semantics::plans::effects::{all_nodes, node_may};
use semantics::plans::{TreeWalk, projected, replace_columns};
use std::cell::Cell;
use std::sync::Arc;

/// Numbers what is made for a statement.
#[derive(Debug, Default)]
pub struct Numbers(Cell<usize>);

impl Numbers {
    pub fn next(&self) -> usize {
        self.0.replace(self.0.get() + 1)
    }

    /// A name that no other column has.
    pub fn name(&self) -> String {
        format!("{MARK}{}", self.next())
    }
}

/// An inner plan without the conditions that it shared with the query around it.
struct Pulled {
    /// It may have further columns, whose names nobody else has.
    plan: LogicalPlan,
    /// Over columns of `plan`, and over outer ones as an inner plan spells them.
    conditions: Vec<Expr>,
}

/// What may be done to the rows of an inner plan.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    /// Only whether there are such rows: duplicates and columns say nothing.
    Matches,
    /// Each row, with its columns.
    Rows,
}

/// `None` when `plan` uses outer columns elsewhere than in conditions that may leave it, or must run for each outer row.
fn pulled(plan: LogicalPlan, above: &Asking, wanted: Wanted) -> Result<Option<Pulled>> {
    let (outer, numbers) = (above.schema(), above.numbers);
    if !above.may_join {
        return Ok(None);
    }
    if used(&plan, outer)?.is_empty() {
        return Ok(Some(Pulled { plan, conditions: Vec::new() }));
    }
    if is_volatile(&plan)? {
        return Ok(None);
    }
    let asking = &above.below(node_may(Rewrite::Move, &plan));
    match plan {
        // A group that HAVING drops becomes a gap; one that a join drops would be missing.
        LogicalPlan::Filter(filter) if fills_gaps(&filter.input) && refers(&filter.predicate, outer)? => Ok(None),
        LogicalPlan::Filter(filter) => {
            if let Some(sunk) = above.sunk(&filter)?
                && let Some(guarded) = pulled(sunk, above, wanted)?
            {
                return Ok(Some(guarded));
            }
            let below = pulled(Arc::unwrap_or_clone(filter.input), asking, wanted)?;
            below.map_or(Ok(None), |below| above.filtered(below, split_conjunction_owned(filter.predicate)))
        }
        LogicalPlan::Projection(projection) => {
            for expr in &projection.expr {
                if refers(expr, outer)? {
                    return Ok(None);
                }
            }
            let below = pulled(Arc::unwrap_or_clone(projection.input), asking, wanted)?;
            let Some(Pulled { plan, conditions }) = below else { return Ok(None) };
            let (more, conditions) = renamed(conditions, numbers)?;
            let exprs = projection.expr.into_iter().chain(more).collect();
            Ok(Some(Pulled { plan: projected(plan, exprs)?, conditions }))
        }
        LogicalPlan::SubqueryAlias(alias) => {
            let below = pulled(Arc::unwrap_or_clone(alias.input), asking, wanted)?;
            let Some(Pulled { plan, conditions }) = below else { return Ok(None) };
            let before = Arc::clone(plan.schema());
            let plan = LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(plan), alias.alias)?);
            let conditions = conditions.into_iter().map(|condition| {
                exchanged(condition, |column| {
                    let (qualifier, field) = plan.schema().qualified_field(before.index_of_column(column)?);
                    Ok(Column::from((qualifier, field)))
                })
            });
            let conditions = conditions.collect::<Result<Vec<_>>>()?;
            Ok(Some(Pulled { plan, conditions }))
        }
        // Nobody sees the order of a join's rows.
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => pulled(Arc::unwrap_or_clone(sort.input), above, wanted),
        LogicalPlan::Distinct(Distinct::All(input)) if wanted == Wanted::Matches => {
            pulled(Arc::unwrap_or_clone(input), asking, wanted)
        }
        LogicalPlan::Distinct(Distinct::All(input)) => per_key::distinct(Arc::unwrap_or_clone(input), asking),
        LogicalPlan::Limit(limit) => per_key::limited(limit, asking, wanted),
        LogicalPlan::Aggregate(aggregate) if !aggregate.group_expr.is_empty() && !sees_order(&aggregate)? => {
            per_key::grouped(aggregate, asking)
        }
        LogicalPlan::Join(join) => match join.join_type {
            JoinType::Inner | JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => {
                joined(join, asking)
            }
            _ => Ok(None),
        },
        _ => Ok(None),
    }
}

/// Whether an aggregate collects rows in the order of a sort below it, which a join would lose.
fn sees_order(aggregate: &Aggregate) -> Result<bool> {
    Ok(aggregate.aggr_expr.iter().any(collects) && per_key::is_sorted(&aggregate.input)?)
}

fn fills_gaps(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Aggregate(aggregate) if per_key::gap_filling_bucket(&aggregate.group_expr).is_some())
}

/// Conditions of an inner join are as good as a WHERE above it. Other joins keep or drop rows of their left side as they
/// are: only what that side asks may be asked above them.
fn joined(join: Join, asking: &Asking) -> Result<Option<Pulled>> {
    let (inner, outer) = (join.join_type == JoinType::Inner, asking.schema());
    let mut elsewhere = !inner && !used(&join.right, outer)?.is_empty();
    for (left, right) in &join.on {
        elsewhere |= refers(left, outer)? || refers(right, outer)?;
    }
    let left = pulled(Arc::unwrap_or_clone(join.left), asking, Wanted::Rows)?;
    let right = pulled(Arc::unwrap_or_clone(join.right), asking, Wanted::Rows)?;
    let (Some(left), Some(right), false) = (left, right, elsewhere) else { return Ok(None) };
    let (mut own, mut leaving, mut conditions) = (Vec::new(), Vec::new(), left.conditions);
    conditions.extend(right.conditions);
    for condition in join.filter.into_iter().flat_map(split_conjunction_owned) {
        match refers(&condition, outer)? {
            false => own.push(condition),
            true if inner => leaving.push(condition),
            true => return Ok(None),
        }
    }
    let joined = Join::try_new(
        Arc::new(left.plan),
        Arc::new(right.plan),
        join.on,
        conjunction(own),
        join.join_type,
        join.join_constraint,
        join.null_equality,
        join.null_aware,
    )?;
    let plan = LogicalPlan::Join(joined.with_null_aware_value_keys(join.null_aware_value_keys));
    asking.filtered(Pulled { plan, conditions }, leaving)
}

/// Whether it makes volatile calls, apart from those of sub-queries that run once.
fn is_volatile(plan: &LogicalPlan) -> Result<bool> {
    plan.exists(|node| Ok(!node_may(Rewrite::Drop, node)))
}

/// The inner columns of `conditions` under names that nobody else has, to be passed on by a projection.
fn renamed(conditions: Vec<Expr>, numbers: &Numbers) -> Result<(Vec<Expr>, Vec<Expr>)> {
    let mut names: Vec<(Column, String)> = Vec::new();
    let renamed = conditions.into_iter().map(|condition| {
        exchanged(condition, |column| {
            let known = names.iter().find(|(known, _)| known == column).map(|(_, name)| name.clone());
            let name = known.unwrap_or_else(|| {
                let name = numbers.name();
                names.push((column.clone(), name.clone()));
                name
            });
            Ok(Column::new_unqualified(name))
        })
    });
    let renamed = renamed.collect::<Result<Vec<_>>>()?;
    let columns = names.into_iter().map(|(column, name)| Expr::Column(column).alias(name)).collect();
    Ok((columns, renamed))
}

pub fn exchanged(expr: Expr, mut with: impl FnMut(&Column) -> Result<Column>) -> Result<Expr> {
    replace_columns(expr, |column| with(column).map(Expr::Column))
}

/// Whether reading `plan` again gives the same rows. LIMIT and DISTINCT ON take what comes first.
pub fn has_fixed_rows(plan: &LogicalPlan) -> bool {
    let picks = |node: &LogicalPlan| match node {
        LogicalPlan::Aggregate(groups) => !groups.aggr_expr.is_empty() && groups.aggr_expr.iter().all(takes_first),
        node => matches!(node, LogicalPlan::Limit(_)),
    };
    all_nodes(plan, |node| !picks(node) && node_may(Rewrite::Repeat, node))
}

/// Why an inner plan that uses columns of `outer` is no join, for EXPLAIN.
pub fn obstacle(plan: &LogicalPlan, outer: &DFSchema, tables: &Tables) -> Result<&'static str> {
    if is_volatile(plan)? {
        return Ok("the sub-query calls a volatile function");
    }
    let mut node = plan;
    loop {
        let what = match node {
            LogicalPlan::Limit(_) => {
                "the sub-query has a LIMIT or OFFSET, and a join would read more rows or need more than equations"
            }
            LogicalPlan::Aggregate(_) if fills_gaps(node) => "the sub-query fills gaps",
            LogicalPlan::Aggregate(aggregate) if sees_order(aggregate)? => "the sub-query collects sorted rows",
            LogicalPlan::Aggregate(_) => "the sub-query aggregates rows that are found by more than equations",
            LogicalPlan::Distinct(_) => "the sub-query has a DISTINCT over rows that are found by more than equations",
            LogicalPlan::Window(_) => "the sub-query has window functions",
            LogicalPlan::Union(_) => "the sub-query has a set operation",
            _ if (tables.is_promql)(node) => "the sub-query evaluates PromQL",
            LogicalPlan::Extension(_) => "the sub-query has one of its own that is run for each row",
            _ => "",
        };
        if !what.is_empty() {
            return Ok(what);
        }
        let mut below = None;
        for input in node.inputs() {
            if !used(input, outer)?.is_empty() {
                below = Some(input);
            }
        }
        let Some(input) = below else { return Ok("the sub-query uses outer columns in another way than by equations") };
        node = input;
    }
}
