//! Which rows have an order that PostgreSQL keeps, and who can see it. SQL promises none without an ORDER BY of the outermost query, but
//! people rely on it.
//!
//! A sort, `VALUES`, a set-returning function, a recursion and UNION ALL give rows an order. Filters, select lists, their subqueries and
//! LATERAL pass it on. Other joins, groups, sorts and set operations hide it, but `lift_subqueries` has put a sort above each join that
//! keeps it. It is seen by the client, LIMIT, aggregates that collect, DISTINCT ON, and windows without an ORDER BY.

use crate::rewrites::subqueries::Apply;
use aggregates::{Kind, Property};
use datafusion::catalog::streaming::StreamingTable;
use datafusion::common::JoinType;
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::logical_plan::MaterializedCtePlan;
use datafusion::logical_expr::{Expr, LogicalPlan, RecursiveQuery, Sort};
use semantics::plans::TreeWalk;
use semantics::plans::computed_limit::is_computed;
use semantics::plans::in_order::is_in_order;
use semantics::security::is_barrier;

/// Who looks at the order of an operator's rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Seen {
    No,
    /// That is not known. A sort that was written is kept, but nothing else is done for the order.
    Perhaps,
    /// Within each group or partition. That is not worth running the sides of a union in turn.
    InGroups,
    /// The client, or a constant LIMIT right above: the planner keeps a sort for them by itself.
    Last,
    Yes,
}

impl Seen {
    pub fn is_certain(self) -> bool {
        self > Seen::Perhaps
    }

    /// The same question for each input of the operator.
    pub fn below(self, plan: &LogicalPlan) -> Vec<Seen> {
        let all = |seen: Seen| vec![seen; plan.inputs().len()];
        let passed = if self == Seen::Last { Seen::Yes } else { self };
        match plan {
            LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Subquery(_) => vec![self],
            LogicalPlan::Filter(_) | LogicalPlan::Unnest(_) => vec![passed],
            LogicalPlan::Union(_) if passed == Seen::Yes => all(Seen::Yes),
            // This is how lowering marks a LATERAL side.
            LogicalPlan::Join(join) if matches!(*join.right, LogicalPlan::Subquery(_)) => all(passed),
            LogicalPlan::RecursiveQuery(query) => {
                vec![passed, if has_ordered_steps(query) { passed } else { passed.min(Seen::Perhaps) }]
            }
            LogicalPlan::Limit(limit) => vec![if is_computed(limit) { Seen::Yes } else { Seen::Last }],
            LogicalPlan::Aggregate(groups) if groups.aggr_expr.iter().any(|it| collects(it) && !takes_first(it)) => {
                vec![if groups.group_expr.is_empty() { Seen::Yes } else { Seen::InGroups }]
            }
            // Of rows that its own order does not tell apart, DISTINCT ON takes the first.
            LogicalPlan::Aggregate(groups) if groups.aggr_expr.iter().any(takes_first) => vec![Seen::Perhaps],
            LogicalPlan::Window(window) => vec![window.window_expr.iter().map(seen_by_call).max().unwrap_or(Seen::No)],
            LogicalPlan::Aggregate(_)
            | LogicalPlan::Sort(_)
            | LogicalPlan::Distinct(_)
            | LogicalPlan::Join(_)
            | LogicalPlan::AsOfJoin(_)
            | LogicalPlan::Union(_)
            | LogicalPlan::Repartition(_) => all(Seen::No),
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(_)) => vec![Seen::Perhaps, self],
            LogicalPlan::Extension(node) if is_in_order(node.node.as_ref()) => vec![Seen::Last],
            _ => all(passed.max(Seen::Perhaps)),
        }
    }
}

/// What is known about the rows of a plan although its operators do not show it. By default, nothing is.
pub trait Known {
    /// Whether it scans rows that were given an order elsewhere.
    fn is_kept_in_order(&self, _: &LogicalPlan) -> bool {
        false
    }

    fn is_one_row(&self, _: &LogicalPlan) -> bool {
        false
    }
}

struct Nothing;

impl Known for Nothing {}

/// Whether the plan may have several rows, and gives them an order.
pub fn has_order(plan: &LogicalPlan, known: &dyn Known) -> bool {
    let has_order = |input: &LogicalPlan| self::has_order(input, known);
    let is_settled = |input: &LogicalPlan| has_one_row_given(input, known) || has_order(input);
    let is_ordered = match plan {
        _ if known.is_kept_in_order(plan) => true,
        LogicalPlan::Sort(_) | LogicalPlan::Values(_) | LogicalPlan::RecursiveQuery(_) => true,
        // It is `generate_series`, or the last step of a recursion.
        LogicalPlan::TableScan(scan) => source_as_provider(&scan.source).is_ok_and(|table| {
            table.downcast_ref::<StreamingTable>().is_some() || table.downcast_ref::<CteWorkTable>().is_some()
        }),
        // A part of an order is not worth bringing the rows of a table to the coordinator.
        LogicalPlan::Unnest(_) | LogicalPlan::Union(_) => plan.inputs().into_iter().all(is_settled),
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(shared)) => has_order(&shared.continuation),
        _ if let Some(apply) = Apply::of(plan) => {
            has_order(&apply.outer) || (!apply.kind.is_scalar() && has_order(&apply.inner))
        }
        LogicalPlan::Projection(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Window(_)
        | LogicalPlan::Extension(_) => matches!(plan.inputs()[..], [input] if has_order(input)),
        _ => false,
    };
    is_ordered && !has_one_row_given(plan, known)
}

/// Whether its operators show that the rows within a step may have an order.
/// A walk that starts from one row or from an unsorted table pays nothing for it.
fn has_ordered_steps(query: &RecursiveQuery) -> bool {
    let arranges =
        |node: &LogicalPlan| Ok(matches!(node, LogicalPlan::Unnest(_) | LogicalPlan::Union(_) | LogicalPlan::Sort(_)));
    has_order(&query.static_term, &Nothing) || query.recursive_term.exists(arranges).expect("looking does not fail")
}

/// Whether its operators show that it has at most one row.
pub fn has_one_row(plan: &LogicalPlan) -> bool {
    has_one_row_given(plan, &Nothing)
}

/// Whether it has at most one row. `max_rows` would multiply the counts of joined rows, which can overflow.
pub fn has_one_row_given(plan: &LogicalPlan, known: &dyn Known) -> bool {
    let has_one_row = |input: &LogicalPlan| has_one_row_given(input, known);
    match plan {
        _ if known.is_one_row(plan) => true,
        LogicalPlan::Join(join) => match join.join_type {
            JoinType::Inner | JoinType::Left | JoinType::Right => has_one_row(&join.left) && has_one_row(&join.right),
            JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => has_one_row(&join.left),
            JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => has_one_row(&join.right),
            JoinType::Full => false,
        },
        LogicalPlan::Aggregate(groups) if groups.group_expr.iter().all(|key| key.as_literal().is_some()) => true,
        LogicalPlan::Aggregate(groups) if matches!(groups.group_expr[..], [Expr::GroupingSet(_)]) => false,
        LogicalPlan::Sort(Sort { fetch: Some(0 | 1), .. }) => true,
        LogicalPlan::Limit(limit) => plan.max_rows().is_some_and(|count| count <= 1) || has_one_row(&limit.input),
        LogicalPlan::Subquery(lateral) => has_one_row(&lateral.subquery),
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(shared)) => has_one_row(&shared.continuation),
        LogicalPlan::Extension(own) if is_barrier(own.node.as_ref()) || is_in_order(own.node.as_ref()) => {
            has_one_row(plan.inputs()[0])
        }
        LogicalPlan::Projection(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Window(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::Aggregate(_)
        | LogicalPlan::Distinct(_)
        | LogicalPlan::AsOfJoin(_) => has_one_row(plan.inputs()[0]),
        LogicalPlan::Values(_) | LogicalPlan::TableScan(_) | LogicalPlan::EmptyRelation(_) => {
            plan.max_rows().is_some_and(|count| count <= 1)
        }
        _ => false,
    }
}

/// Whether the result of an aggregate has the order of its rows.
pub fn collects(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => collects(&alias.expr),
        Expr::AggregateFunction(call) => {
            let kind = Kind::of(&call.func);
            call.params.order_by.is_empty() && (kind.has(Property::ShowsOrder) || kind == Kind::User)
        }
        _ => false,
    }
}

/// Whether it is the aggregate that DISTINCT ON is made of.
pub fn takes_first(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => takes_first(&alias.expr),
        Expr::AggregateFunction(call) => Kind::of(&call.func) == Kind::FirstValue,
        _ => false,
    }
}

fn seen_by_call(window: &Expr) -> Seen {
    match window {
        Expr::Alias(alias) => seen_by_call(&alias.expr),
        Expr::WindowFunction(call) if !call.params.order_by.is_empty() => Seen::No,
        Expr::WindowFunction(call) if !call.params.partition_by.is_empty() => Seen::InGroups,
        _ => Seen::Yes,
    }
}
