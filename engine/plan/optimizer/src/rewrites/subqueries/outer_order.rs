//! Keeps the order of the rows that a sub-query is computed for. An `Apply` does that by itself, but a join mixes them. So the order
//! travels through the join in columns, and the rows are sorted by these afterwards. That sort needs all rows, so a sub-query below a
//! LIMIT usually stays an `Apply`, which stops with its reader.

use crate::rewrites::effects::keep_effects::has_effects;
use crate::rewrites::order::visibility::{Seen, has_one_row};
use crate::rewrites::subqueries::columns::extended;
use crate::rewrites::subqueries::endless::{leading_side, may_be_endless};
use crate::rewrites::subqueries::orders::{LookupJoin, Orders, is_recursive};
use crate::rewrites::subqueries::unnest::Numbers;
use aggregates::Kind;
use datafusion::common::Result;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::logical_plan::MaterializedCtePlan;
use datafusion::logical_expr::{Expr, LogicalPlan, Sort, SortExpr, SubqueryAlias, Window, ident};
use functions::effects::Rewrite;
use semantics::plans::effects::plan_may;
use semantics::plans::{all_columns, any_expr, any_node, filtered, has_part, projected};
use std::sync::Arc;

/// What the operators above a plan do with its rows.
#[derive(Clone, Copy)]
pub struct Reader {
    seen: Seen,
    /// A LIMIT may end the reading early.
    pub may_stop: bool,
}

/// How the sub-queries of an operator are lifted.
#[derive(Clone, Copy, PartialEq)]
pub enum Way {
    Any,
    /// They may become joins, after which the order is restored.
    Sorted,
    /// They become no joins.
    InTurn,
}

impl Reader {
    pub const CLIENT: Reader = Reader { seen: Seen::Last, may_stop: false };
    /// A sub-query within an expression has one row, or its rows count in any order.
    pub const EXPRESSION: Reader = Reader { seen: Seen::No, may_stop: false };

    /// The reader of each input of the operator.
    pub fn below(self, node: &LogicalPlan, orders: &Orders<'_>) -> Vec<Reader> {
        let may_stop = match node {
            LogicalPlan::Limit(limit) => self.may_stop || limit.fetch.is_some(),
            LogicalPlan::Sort(_) | LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_) => false,
            // It stops between its steps.
            LogicalPlan::RecursiveQuery(_) => false,
            _ => self.may_stop,
        };
        let reader = |seen: Seen| Reader { seen, may_stop: may_stop && seen.is_certain() };
        let mut seen = self.seen.below(node);
        if let LogicalPlan::Join(join) = node
            && may_stop
            && let Some(side) = leading_side(join, orders.tables)
        {
            seen[side] = Seen::Yes;
        }
        let mut readers = seen.into_iter().map(reader).collect::<Vec<_>>();
        if let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(shared)) = node
            && orders.shows_shared(shared.id, &shared.continuation, self.seen)
        {
            readers[0].seen = Seen::Yes;
        }
        readers
    }

    /// The reader of a side whose order is restored after the join `node`. `None`: nobody is known to see that order, or a LIMIT
    /// must stop a recursion, for which a sort would wait.
    pub fn through_join(self, node: &LogicalPlan, orders: &Orders<'_>) -> Option<Reader> {
        let stops_side =
            self.may_stop && matches!(node, LogicalPlan::Join(join) if leading_side(join, orders.tables).is_some());
        (self.seen.is_certain() && !stops_side).then_some(Reader { seen: self.seen, may_stop: false })
    }

    /// EXISTS stops at the first row, as a recursion without an end needs it.
    pub fn of_exists(plan: &LogicalPlan) -> Reader {
        if may_be_endless(plan) { Reader { seen: Seen::Last, may_stop: true } } else { Reader::EXPRESSION }
    }

    /// This is the reader of the first input of `node`, which has sub-queries or is a join.
    pub fn way(self, node: &LogicalPlan, orders: &Orders<'_>) -> Way {
        let Some(input) = node.inputs().into_iter().next().filter(|_| self.seen != Seen::No) else { return Way::Any };
        if let LogicalPlan::Join(join) = node {
            return self.way_of_lateral(input, &join.right, orders);
        }
        if self.may_stop && has_effects(if let LogicalPlan::Projection(_) = node { node } else { input }) {
            return Way::InTurn;
        }
        // An `Apply` would compare each value with all rows of its IN, and a filter above a sort would have all rows sorted.
        let needs_join = || {
            let is_in = |part: &Expr| matches!(part, Expr::InSubquery(_) | Expr::SetComparison(_));
            any_expr(node, |expr| has_part(expr, is_in)) || (matches!(node, LogicalPlan::Filter(_)) && is_sorted(input))
        };
        if !self.needs_order_of(input, orders) {
            // The sides of a union come in turn even if their rows have no order. That costs little for the few rows of a LIMIT.
            let takes_first_side = self.may_stop && matches!(node, LogicalPlan::Projection(_)) && follows_union(input);
            return if takes_first_side && !needs_join() { Way::InTurn } else { Way::Any };
        }
        if !self.may_stop || (needs_join() && !may_be_endless(input)) { Way::Sorted } else { Way::InTurn }
    }

    fn way_of_lateral(self, left: &LogicalPlan, right: &LogicalPlan, orders: &Orders<'_>) -> Way {
        // PostgreSQL makes an ordinary join of a side that only filters.
        let runs_for_each_row =
            is_sorted(right) || any_node(right, |it| matches!(it, LogicalPlan::Limit(_) | LogicalPlan::Aggregate(_)));
        match (runs_for_each_row, self.needs_order_of(left, orders)) {
            (true, true) if !self.may_stop && has_one_row(right) => Way::Sorted,
            (true, true) => Way::InTurn,
            (true, false) if self.seen.is_certain() && is_sorted(right) => Way::InTurn,
            (false, true) if orders.is_lookup(right) && !is_recursive(left) => Way::Sorted,
            _ => Way::Any,
        }
    }

    fn needs_order_of(self, input: &LogicalPlan, orders: &Orders<'_>) -> bool {
        orders.has_order(input) && (self.seen.is_certain() || follows_sort(input))
    }
}

/// The position of the input whose order `join` keeps. The subqueries of its inputs have been lifted.
pub fn ordered_side(join: &LogicalPlan, lookup: &LookupJoin, orders: &Orders<'_>) -> Option<usize> {
    lookup.sides.iter().copied().find(|at| {
        let side = join.inputs()[*at];
        // A list on the right, as in `UPDATE … FROM unnest(…)`, only names rows. A series beside one row must not wait for a sort.
        let is_meant = || if lookup.has_equation { *at == 0 || is_sorted(side) } else { orders.is_arranged(side) };
        orders.has_order(side) && is_meant() && !is_recursive(side)
    })
}

/// Whether a LIMIT may end a recursion for each outer row. A join would read all of it.
pub fn stops_recursion(inner: &LogicalPlan) -> bool {
    any_node(inner, |node| {
        let LogicalPlan::Limit(limit) = node else { return false };
        let rows = limit.input.as_ref();
        limit.fetch.is_some() && may_be_endless(rows) && !is_sorted(rows) && !rows.all_out_ref_exprs().is_empty()
    })
}

/// The order of an operator's input, in further columns of that input.
pub struct OuterOrder {
    keys: Vec<SortExpr>,
    /// The input has lost its sort.
    is_unsorted: bool,
}

impl OuterOrder {
    /// Returns the input number `at` of `node` with those columns.
    pub fn of(node: &LogicalPlan, at: usize, numbers: &Numbers) -> Result<(LogicalPlan, OuterOrder)> {
        let input = node.inputs()[at];
        if is_sorted(input) && plan_may(Rewrite::Drop, node) {
            let (rows, keys) = without_sort(input, numbers)?;
            return Ok((rows, OuterOrder { keys, is_unsorted: true }));
        }
        // If no join is made, nobody reads the numbers, and the optimizer removes the window.
        let name = numbers.name() + "row_number";
        let call = Expr::from(WindowFunction::new(Kind::RowNumber.window(), Vec::new())).alias(&name);
        let rows = LogicalPlan::Window(Window::try_new(vec![call], Arc::new(input.clone()))?);
        Ok((rows, OuterOrder { keys: vec![ident(name).sort(true, false)], is_unsorted: false }))
    }

    /// `rows` are that input with the values of its sub-queries.
    pub fn restored(&self, rows: LogicalPlan, orders: &Orders<'_>) -> LogicalPlan {
        if !self.is_unsorted && orders.has_order(&rows) {
            return rows;
        }
        LogicalPlan::Sort(Sort { expr: self.keys.clone(), input: Arc::new(rows), fetch: None })
    }
}

/// Whether the plan ends in a sort that could come later.
fn is_sorted(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Sort(sort) => sort.fetch.is_none() && !expands_sets(&sort.input),
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Filter(_) => {
            is_sorted(plan.inputs()[0])
        }
        _ => false,
    }
}

/// Whether its rows, or those that its sets are made of, come from a sort.
fn follows_sort(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Unnest(_) => follows_sort(plan.inputs()[0]),
        _ => is_sorted(plan),
    }
}

fn follows_union(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Filter(_) => {
            follows_union(plan.inputs()[0])
        }
        _ => matches!(plan, LogicalPlan::Union(_)),
    }
}

/// The rows of a set have an order of their own, which `sort_before_sets` keeps.
fn expands_sets(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => expands_sets(plan.inputs()[0]),
        _ => matches!(plan, LogicalPlan::Unnest(_)),
    }
}

/// A sorted plan without its sort, and with its keys as the last columns.
fn without_sort(plan: &LogicalPlan, numbers: &Numbers) -> Result<(LogicalPlan, Vec<SortExpr>)> {
    let (rows, keys) = if let LogicalPlan::Sort(sort) = plan {
        let keys = sort.expr.iter().map(|key| key.expr.clone().alias(numbers.name() + "sort_key"));
        (extended(LogicalPlan::clone(&sort.input), keys)?, sort.expr.clone())
    } else {
        let (rows, keys) = without_sort(plan.inputs()[0], numbers)?;
        let rows = match plan {
            LogicalPlan::Projection(list) => {
                projected(rows, list.expr.iter().chain(keys.iter().map(|key| &key.expr)).cloned().collect())?
            }
            LogicalPlan::SubqueryAlias(named) => {
                LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(rows), named.alias.clone())?)
            }
            filter => filtered(rows, filter.expressions())?,
        };
        (rows, keys)
    };
    let columns = all_columns(&rows).split_off(plan.schema().fields().len());
    Ok((rows, keys.iter().zip(columns).map(|(key, column)| key.with_expr(column)).collect()))
}
