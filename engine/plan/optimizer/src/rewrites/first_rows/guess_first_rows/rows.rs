//! Guesses of how many sorted rows a query needs: of one side of a join, for its first ranks, or to find some that nobody has locked.

use super::{Guesser, ROWS_MAX, growing, is_apply, position, row_wise_input};
use crate::cost::logical::column_of;
use crate::rewrites::joins::ROWS_MIN;
use aggregates::Kind;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, JoinType, Result, ScalarValue};
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable, FetchType, Filter, Limit, LogicalPlan, Operator, SkipType, Sort, SortExpr,
};
use exec::widening::{Enough, FirstRows, GROWTH, Widening};
use functions::effects::{Rewrite, may};
use proto::test_mode::Threshold;
use semantics::host::HostFunction;
use semantics::plans::in_order::is_in_order;
use semantics::plans::{TreeWalk, any_node, has_part};
use std::sync::Arc;
use tree::{LockWait, SKIPPED_GUESSES};

/// A smaller side is joined sooner than a guess has been to its node and back. Tests cross the limit with few rows.
const SIDE_ROWS_MIN: Threshold<f64> = Threshold { usual: 5_000.0, in_tests: 16.0 };
/// A row of a guess costs as much as so many rows of a plain join, since it is sorted and visits the coordinator.
const SORTED_ROW_COST: Threshold<usize> = Threshold { usual: 100, in_tests: 2 };
/// Each guess may have to read all of the other side.
const JOIN_GUESSES_MAX: usize = 3;

/// The input of a join that gives the joined rows their order.
#[derive(Clone)]
struct Side<'a> {
    plan: &'a LogicalPlan,
    /// Which input leads there from each node, beginning with the sort.
    path: Vec<usize>,
    /// The first keys of the sort, over the columns of `plan`.
    keys: Vec<SortExpr>,
    /// Rows with equal keys are ordered by further keys, or are grouped.
    needs_ties: bool,
}

impl Guesser<'_> {
    /// Whatever the side's later rows give comes after all that its first rows give.
    pub(super) fn first_of_join(&self, sort: &Sort, count: usize) -> Result<Option<Widening>> {
        let Some(side) = ordering_side(sort) else { return Ok(None) };
        let plain = LogicalPlan::Sort(sort.clone());
        let guesses = self.by_rows(&plain, &side, &self.counts(sort, &side, count))?;
        Ok(Some(Widening { guesses, plain, enough: Enough::Rows(count) }))
    }

    /// How many rows of the side to try for `count` joined rows.
    fn counts(&self, sort: &Sort, side: &Side<'_>, count: usize) -> Vec<usize> {
        let (own, joined) = (self.estimator.of(side.plan), self.estimator.of(&sort.input));
        let (factor, guesses_count) = match joined.is_guessed() {
            _ if any_beside(&sort.input, &side.path[1..], &|node| self.filters_many_groups(node)) => return Vec::new(),
            false if own.rows * (count as f64) < joined.rows.powi(2) => {
                ((own.rows / joined.rows).round().max(1.0), JOIN_GUESSES_MAX)
            }
            // A condition on another side may leave so few rows that it is better to begin there.
            _ if any_beside(&sort.input, &side.path[1..], &is_filter) => return Vec::new(),
            // Few rows are expected to match, but without a condition that estimate is often wrong.
            false => (1.0, 1),
            true => (1.0, JOIN_GUESSES_MAX),
        };
        let rows = if own.is_guessed() { f64::INFINITY } else { own.rows };
        let is_useful = |guess: &usize| {
            rows >= SIDE_ROWS_MIN.get() && *guess <= ROWS_MAX.min(rows as usize / SORTED_ROW_COST.get())
        };
        // A guess whose rows all tie yields none.
        let values = side.keys.iter().map(|key| column_of(&key.expr, side.plan.schema(), &own).distinct);
        let ties = if side.needs_ties && !own.is_guessed() { own.rows / values.product::<f64>() } else { 0.0 };
        let guesses = growing((2.0 * count as f64 * factor) as usize).take_while(is_useful);
        guesses.skip_while(|guess| 2.0 * *guess as f64 <= ties).take(guesses_count).collect()
    }

    /// Nothing is known of how many groups pass a `HAVING`, and each guess that fails may have computed them all.
    fn filters_many_groups(&self, node: &LogicalPlan) -> bool {
        let below = std::iter::successors(Some(node), |node| row_wise_input(node)).last().unwrap_or(node);
        is_filter(node) && matches!(below, LogicalPlan::Aggregate(_)) && self.estimator.of(below).cost >= ROWS_MIN
    }

    /// Makes a copy of `plain` for each count, which reads only so many first rows of the side. Their sort may get guesses of its own.
    fn by_rows(&self, plain: &LogicalPlan, side: &Side<'_>, counts: &[usize]) -> Result<Vec<LogicalPlan>> {
        let guess = |count: usize| {
            let sort = Sort { expr: side.keys.clone(), input: Arc::new(side.plan.clone()), fetch: Some(count) };
            let tie_keys = side.keys.iter().filter(|_| side.needs_ties).map(|key| key.expr.clone()).collect();
            let first = FirstRows { input: self.everywhere(LogicalPlan::Sort(sort))?.data, count, tie_keys };
            replaced(plain.clone(), &side.path, &first.node())
        };
        counts.iter().copied().map(guess).collect()
    }

    /// `WITH TIES` is a condition on `rank()`. If a guess has n rows and ends between two different keys, all other rows rank lower.
    pub(super) fn first_ranks(&self, filter: &Filter) -> Result<Option<LogicalPlan>> {
        let Some((side, count)) = ranked_side(filter) else { return Ok(None) };
        let plain = LogicalPlan::Filter(filter.clone());
        let counts = growing(2 * count + GROWTH).take_while(|count| *count <= ROWS_MAX);
        let guesses = self.by_rows(&plain, &side, &Vec::from_iter(counts))?;
        Ok(Some(Widening { guesses, plain, enough: Enough::Rows(count) }.node()))
    }

    /// Each guess but the last ends between two different keys. So the next one begins with the same rows, and no row is tried twice.
    pub(super) fn unlocked_rows(&self, limit: &Limit) -> Result<Option<LogicalPlan>> {
        let Some((filter, above_count)) = locks_below(&limit.input) else { return Ok(None) };
        let (SkipType::Literal(skip), FetchType::Literal(Some(fetch))) =
            (limit.get_skip_type()?, limit.get_fetch_type()?)
        else {
            return Ok(None);
        };
        let (wanted, plain) = (skip.saturating_add(fetch), LogicalPlan::clone(&filter.input));
        let Some((sort, depth)) = sort_below(&filter.input) else { return Ok(None) };
        if wanted > ROWS_MAX || !self.sources.may_repeat(&plain) {
            return Ok(None);
        }
        let [first_count, second_count, last_count, ..] = SKIPPED_GUESSES.map(|skipped| wanted + usize::from(skipped));
        let side = Side { plan: &sort.input, path: vec![0; depth], keys: sort.expr.clone(), needs_ties: true };
        let is_fit = side.keys.iter().all(|key| is_movable(key, side.plan))
            && side.can_tell_ties()
            && !any_node(side.plan, may_vary);
        let mut guesses = if is_fit { self.by_rows(&plain, &side, &[first_count, second_count])? } else { Vec::new() };
        let last = LogicalPlan::Sort(Sort { fetch: Some(last_count), ..sort.clone() });
        guesses.push(self.everywhere(replaced(plain.clone(), &side.path, &last)?)?.data);
        let widening = Widening { guesses, plain, enough: Enough::ReaderStops(last_count) };
        replaced(LogicalPlan::Limit(limit.clone()), &vec![0; above_count + 2], &widening.node()).map(Some)
    }
}

impl Side<'_> {
    /// Equal floats may have different bits.
    fn can_tell_ties(&self) -> bool {
        let is_exact =
            |key: &SortExpr| key.expr.get_type(self.plan.schema()).is_ok_and(|ty| !ty.is_floating() && !ty.is_nested());
        !self.needs_ties || self.keys.iter().all(is_exact)
    }
}

/// The table below the deepest join from which the first key of the sort comes.
fn ordering_side(sort: &Sort) -> Option<Side<'_>> {
    let keys = sort.expr.iter().take_while(|key| is_movable(key, &sort.input)).cloned().collect();
    let (mut side, mut found) = (Side { plan: &sort.input, path: vec![0], keys, needs_ties: false }, None);
    loop {
        let node = side.plan;
        let below = node.inputs().into_iter().enumerate().find_map(|(number, input)| {
            let keys = side.keys.iter().map_while(|key| key_below(key, node, number)).collect::<Vec<_>>();
            (!keys.is_empty()).then_some((number, input, keys))
        });
        let Some((number, input, keys)) = below else { break };
        side.needs_ties |= keys.len() < sort.expr.len() || matches!(node, LogicalPlan::Aggregate(_));
        side.path.push(number);
        (side.plan, side.keys) = (input, keys);
        if matches!(node, LogicalPlan::Join(_)) || is_apply(node) {
            found = Some(side.clone());
        }
    }
    found.filter(|side| is_table(side.plan) && side.can_tell_ties())
}

/// The key over the columns of the node's input with this number.
fn key_below(key: &SortExpr, node: &LogicalPlan, number: usize) -> Option<SortExpr> {
    let (schema, mut is_found) = (node.inputs()[number].schema(), key.expr.any_column_refs());
    let expr = key.expr.clone().transform_up(|part| {
        let Expr::Column(_) = &part else { return Ok(Transformed::no(part)) };
        let at = position(&part, node).and_then(|at| origin(node, at, number));
        let at = at.filter(|at| *at < schema.fields().len());
        is_found &= at.is_some();
        Ok(Transformed::yes(at.map_or(part, |at| Expr::Column(Column::from(schema.qualified_field(at))))))
    });
    Some(key.with_expr(expr.ok().filter(|_| is_found)?.data))
}

/// Where that input has a column of the node, if leaving out rows by this column there leaves out only their own results.
fn origin(node: &LogicalPlan, at: usize, number: usize) -> Option<usize> {
    use JoinType::{Inner, Left, LeftAnti, LeftMark, LeftSemi, Right, RightAnti, RightSemi};
    match node {
        LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) => Some(at),
        LogicalPlan::Projection(own) => position(&own.expr[at], &own.input),
        LogicalPlan::Aggregate(own) => position(own.group_expr.get(at)?, &own.input),
        LogicalPlan::Join(join) => match (join.join_type, number) {
            (Inner | Left | LeftSemi | LeftAnti | LeftMark, 0) | (RightSemi | RightAnti, 1) => Some(at),
            (Inner | Right, 1) => at.checked_sub(join.left.schema().fields().len()),
            _ => None,
        },
        _ => is_apply(node).then_some(at),
    }
}

pub(super) fn skips_locked_rows(condition: &Expr) -> bool {
    has_part(condition, |part| HostFunction::called_by(part).is_some_and(|it| it.lock_wait() == Some(LockWait::Skip)))
}

/// The lowest condition that skips locked rows among those that the plan's rows have just passed, and how many nodes are above it.
fn locks_below(plan: &LogicalPlan) -> Option<(&Filter, usize)> {
    let input = if is_apply(plan) { plan.inputs().pop() } else { ordered_input(plan) };
    match (input.and_then(locks_below), plan) {
        (Some((filter, depth)), _) => Some((filter, depth + 1)),
        (None, LogicalPlan::Filter(filter)) if skips_locked_rows(&filter.predicate) => Some((filter, 0)),
        _ => None,
    }
}

/// The table and the n of `rank() OVER (ORDER BY …) <= n`.
fn ranked_side(filter: &Filter) -> Option<(Side<'_>, usize)> {
    let LogicalPlan::Window(window) = filter.input.as_ref() else { return None };
    let [call] = &window.window_expr[..] else { return None };
    let Expr::WindowFunction(call) = call.clone().unalias_nested().data else { return None };
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::LtEq, right }) = &filter.predicate else { return None };
    let (Expr::Cast(rank), Some(ScalarValue::Int64(Some(count)))) = (left.as_ref(), right.as_literal()) else {
        return None;
    };
    let count = usize::try_from(*count).ok().filter(|count| (1..ROWS_MAX / GROWTH).contains(count))?;
    let side = Side { plan: &window.input, path: vec![0, 0], keys: call.params.order_by.clone(), needs_ties: true };
    let is_rank = Kind::over_window(&call.fun) == Kind::Rank
        && call.params.partition_by.is_empty()
        && position(&rank.expr, &filter.input)? == side.plan.schema().fields().len();
    let has_keys = side.keys.first()?.expr.any_column_refs() && side.keys.iter().all(|key| is_movable(key, side.plan));
    (is_rank && has_keys && is_table(side.plan) && side.can_tell_ties()).then_some((side, count))
}

fn is_movable(key: &SortExpr, input: &LogicalPlan) -> bool {
    may(Rewrite::Move, &key.expr, input.schema()) && !key.expr.contains_scalar_subquery()
}

fn is_table(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::TableScan(_)) || row_wise_input(plan).is_some_and(is_table)
}

fn is_filter(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Filter(_))
}

/// Whether an input beside the path has such a node.
fn any_beside(plan: &LogicalPlan, path: &[usize], is: &dyn Fn(&LogicalPlan) -> bool) -> bool {
    let Some((next, rest)) = path.split_first() else { return false };
    plan.inputs().into_iter().enumerate().any(|(number, input)| match number == *next {
        true => any_beside(input, rest, is),
        false => any_node(input, is),
    })
}

/// Whether two runs of the node may give different rows, as those of a limit or of a sum of floats may.
fn may_vary(node: &LogicalPlan) -> bool {
    !matches!(node, LogicalPlan::TableScan(_) | LogicalPlan::Join(_) | LogicalPlan::Subquery(_))
        && row_wise_input(node).is_none()
}

/// The sort without a limit whose rows the plan gives, and how many nodes are above it.
fn sort_below(plan: &LogicalPlan) -> Option<(&Sort, usize)> {
    match plan {
        LogicalPlan::Sort(sort) => sort.fetch.is_none().then_some((sort, 0)),
        LogicalPlan::Filter(_) => None,
        _ => sort_below(ordered_input(plan)?).map(|(sort, depth)| (sort, depth + 1)),
    }
}

/// As [`row_wise_input`], and also the input of a node that only keeps an order.
fn ordered_input(plan: &LogicalPlan) -> Option<&LogicalPlan> {
    match plan {
        LogicalPlan::Extension(own) if is_in_order(own.node.as_ref()) => plan.inputs().pop(),
        _ => row_wise_input(plan),
    }
}

/// `plan` with `new` in the place to which the path leads.
fn replaced(plan: LogicalPlan, path: &[usize], new: &LogicalPlan) -> Result<LogicalPlan> {
    let Some((next, rest)) = path.split_first() else { return Ok(new.clone()) };
    let mut numbers = 0..;
    let changed = plan.map_children(|input| match numbers.next() == Some(*next) {
        true => replaced(input, rest, new).map(Transformed::yes),
        false => Ok(Transformed::no(input)),
    });
    changed.data()
}
