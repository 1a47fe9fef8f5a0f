//! Gives guesses (`exec::widening`) to the parts of a plan that need only the beginning of their input.
//! ```text
//! SELECT * FROM readings ORDER BY time DESC LIMIT 10
//! Sort time DESC, first 10   =>   Sort time DESC, first 10
//!   Scan readings                   Widening: the newest slice, then more, then all
//! ```
//! It is valid when the part may run several times, and the result of a guess shows whether it was enough.
//!
//! | Query | First guess | Module |
//! |---|---|---|
//! | The first n rows or buckets by time; `min`, `max`, `first` and `last` by time | One time slice | `slices` |
//! | The first n rows of a join, in the order of one side | 2 n rows of that side, or more if few are expected to match | `rows` |
//! | n rows with `SKIP LOCKED` | n + 8 rows | `rows` |
//! | n rows `WITH TIES` | 2 n + 8 rows | `rows` |

mod rows;
mod slices;

use crate::cost::logical::{Estimator, Scans};
use crate::rewrites::subqueries::Apply;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan, Sort, TableScan};
use definitions::Slices;
use exec::widening::{GROWTH, Widening};
use semantics::plans::{PlanWalk, any_node};
use semantics::security::is_barrier;
use std::sync::Arc;

/// No larger limit gets guesses, and no guess has more rows. The coordinator holds them in memory.
const ROWS_MAX: usize = 20_000;

/// What only the planner knows.
pub trait Sources {
    /// Whether the plan may run several times, and by itself.
    fn may_repeat(&self, plan: &LogicalPlan) -> bool;

    /// Whether the table is a plain one, and its sealed rows are in the order of this column.
    fn is_sorted_by(&self, scan: &TableScan, column: &str) -> bool;

    /// How many time slices the table has, if this column is its time. Range partitions count as slices of their key.
    fn slices_count(&self, scan: &TableScan, column: &str) -> Option<usize>;

    fn sliced(&self, scan: TableScan, slices: Slices) -> TableScan;

    fn is_in_utc(&self) -> bool;
}

pub(crate) fn guess_first_rows(
    plan: LogicalPlan,
    sources: &dyn Sources,
    scans: &Scans<'_>,
) -> Result<Transformed<LogicalPlan>> {
    Guesser { sources, estimator: Estimator::new(scans) }.everywhere(plan)
}

/// A quick test that rules out most plans, also for `compute_bounds_first`.
pub(crate) fn may_widen(plan: &LogicalPlan) -> bool {
    any_node(plan, |node| match node {
        LogicalPlan::Sort(sort) => sort.fetch.is_some(),
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        LogicalPlan::Filter(filter) => rows::skips_locked_rows(&filter.predicate),
        _ => matches!(node, LogicalPlan::Window(_) | LogicalPlan::Subquery(_)),
    })
}

struct Guesser<'a> {
    sources: &'a dyn Sources,
    estimator: Estimator<'a>,
}

impl Guesser<'_> {
    fn everywhere(&self, plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        plan.change_nested_down(&mut |node| {
            let new = match &node {
                LogicalPlan::Sort(sort) => self.of_sort(sort)?,
                LogicalPlan::Aggregate(aggregate) => self.ends_of_time(aggregate)?,
                LogicalPlan::Filter(filter) if matches!(*filter.input, LogicalPlan::Window(_)) => {
                    self.first_ranks(filter)?
                }
                LogicalPlan::Limit(limit) => {
                    let new = self.unlocked_rows(limit)?;
                    return Ok(new.map_or(Transformed::no(node), Transformed::yes));
                }
                _ => None,
            };
            Ok(new.filter(|_| self.may_repeat_input(&node)).map_or(Transformed::no(node), Transformed::yes))
        })
    }

    /// Of a condition on ranks, only the input is checked.
    fn may_repeat_input(&self, node: &LogicalPlan) -> bool {
        self.sources.may_repeat(if let LogicalPlan::Filter(filter) = node { &filter.input } else { node })
    }

    /// The sort also stays above its guesses, for whoever relies on its order.
    fn of_sort(&self, sort: &Sort) -> Result<Option<LogicalPlan>> {
        let Some(count) = sort.fetch.filter(|count| (1..=ROWS_MAX).contains(count)) else { return Ok(None) };
        let widening = match self.first_in_time(sort, count)? {
            None => self.first_of_join(sort, count)?,
            found => found,
        };
        let input = widening.filter(|widening| !widening.guesses.is_empty()).map(Widening::node);
        Ok(input.map(|input| LogicalPlan::Sort(Sort { input: Arc::new(input), ..sort.clone() })))
    }
}

fn growing(first: usize) -> impl Iterator<Item = usize> {
    std::iter::successors(Some(first), |guess| guess.checked_mul(GROWTH))
}

/// Whether the node adds the results of a subquery to each row of its only input.
pub(crate) fn is_apply(node: &LogicalPlan) -> bool {
    Apply::of(node).is_some_and(|apply| apply.is_sealed)
}

/// The input of a node that treats each row by itself, and adds none.
fn row_wise_input(node: &LogicalPlan) -> Option<&LogicalPlan> {
    match node {
        LogicalPlan::Filter(_) | LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => node.inputs().pop(),
        LogicalPlan::Extension(own) if is_barrier(own.node.as_ref()) => node.inputs().pop(),
        _ => None,
    }
}

/// The position of the column of `input` that `expr` is.
fn position(expr: &Expr, input: &LogicalPlan) -> Option<usize> {
    match expr {
        Expr::Alias(alias) => position(&alias.expr, input),
        _ => input.schema().maybe_index_of_column(expr.try_as_col()?),
    }
}
