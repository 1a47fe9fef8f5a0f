//! Takes the few keys of one side of a join below the aggregates, windows and semi joins of the other, by a semi join with a copy.
//! ```text
//! SELECT … FROM weeks JOIN (SELECT week, sum(v) FROM sales GROUP BY week) s USING (week) WHERE year = 2024
//! weeks of 2024 ⋈ Aggregate by week   =>   weeks of 2024 ⋈ Aggregate by week
//!                   sales                                    sales ⋉ weeks of 2024
//! ```
//! It is valid when the join drops that side's rows without a match, NULL matches nothing, and the copy gives the same rows in a second
//! run. The join stays, so the copy may have more keys. A runtime filter needs no copy, but serves only a short list of keys of the build
//! side.

use crate::cost::joins::{JoinInputs, wants_matches_only};
use crate::cost::logical::{Estimator, keys_of};
use crate::rewrites::joins::{ORDERED_ROWS_MIN, has_effects, is_exact};
use aggregates::{Kind, Property};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinConstraint, JoinType, NullEquality, Result};
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, Join, LogicalPlan, TableType, ident};
use functions::effects::{Rewrite, may};
use lowering::lower::numbered_name;
use proto::{Shortcut, Shortcuts};
use semantics::plans::effects::all_nodes;
use semantics::plans::{PlanWalk, TreeWalk, any_node, projected, replace_columns};
use semantics::security::is_barrier;
use std::sync::Arc;

/// How many copies are made for one plan, including those that turn out not to pay.
const COPIES_MAX: usize = 64;
const COPIED_OPERATORS_MAX: usize = 32;
/// A side must cost less than this share afterwards.
const COST_SHARE_MAX: f64 = 0.7;

pub fn restrict_joins(
    plan: LogicalPlan,
    estimator: &Estimator<'_>,
    shortcuts: Shortcuts,
) -> Result<Transformed<LogicalPlan>> {
    let mut restrictor = Restrictor { estimator, copies_count: 0 };
    plan.change_nested_down(&mut |node| {
        let LogicalPlan::Join(join) = &node else { return Ok(Transformed::no(node)) };
        let new = shortcuts.try_attempt(Shortcut::JoinRestrictions, || restrictor.of_join(join))?;
        Ok(new.map_or(Transformed::no(node), |join| Transformed::yes(LogicalPlan::Join(join))))
    })
}

/// A key, as an expression of one column of a plan.
#[derive(Clone)]
struct Keyed<'a> {
    plan: &'a LogicalPlan,
    key: Expr,
}

struct Restrictor<'a> {
    estimator: &'a Estimator<'a>,
    copies_count: usize,
}

impl Restrictor<'_> {
    /// Takes the restriction that saves most.
    fn of_join(&mut self, join: &Join) -> Result<Option<Join>> {
        if join.null_aware || join.null_equality != NullEquality::NullEqualsNothing {
            return Ok(None);
        }
        let (inputs, mut best, mut gain) = ([&*join.left, &*join.right], None, 0.0);
        for (side, at) in (0..join.on.len()).flat_map(|at| [(0, at), (1, at)]) {
            let keyed = |side: usize| Keyed::new(inputs[side], [&join.on[at].0, &join.on[at].1][side].clone());
            let Some((target, source)) = keyed(side).zip(keyed(1 - side)) else { continue };
            // The order of joins cannot change that such an input is computed by itself.
            let is_apart = !loses_only(join.join_type, side);
            if !wants_matches_only(join.join_type, side) || !target.crosses(is_apart) {
                continue;
            }
            let sides = inputs.map(|input| self.estimator.of(input));
            let (sides, before) = (sides.each_ref(), &sides[side]);
            let by_key = JoinInputs { kind: join.join_type, sides, keys: &keys_of(join, sides)[at..=at], share: 1.0 };
            let is_filtered = by_key.is_told_keys(side) && target.is_stored();
            if is_filtered || before.cost < ORDERED_ROWS_MIN.get() || any_node(target.plan, has_effects) {
                continue;
            }
            for source in source.selections() {
                let Transformed { data: new, transformed: true, .. } = self.below(&target, &source)? else { break };
                let after = self.estimator.of(&new);
                if !after.is_guessed() && after.cost < (before.cost * COST_SHARE_MAX).min(before.cost - gain) {
                    let mut join = join.clone();
                    *(if side == 0 { &mut join.left } else { &mut join.right }) = Arc::new(new);
                    (best, gain) = (Some(join), before.cost - after.cost);
                }
            }
        }
        Ok(best)
    }

    /// The plan of `target`, with a semi join above each table that its key comes from.
    fn below(&mut self, target: &Keyed<'_>, source: &Keyed<'_>) -> Result<Transformed<LogicalPlan>> {
        let unchanged = || Transformed::no(target.plan.clone());
        if self.copies_count == COPIES_MAX {
            return Ok(unchanged());
        }
        if !is_table(target.plan) {
            let (mut inputs, mut has_all) = (target.inputs().into_iter(), true);
            let changed = target.plan.clone().map_children(|input| {
                let new = inputs.next().flatten().map_or(Ok(Transformed::no(input)), |it| self.below(&it, source))?;
                has_all &= new.transformed;
                Ok(new)
            })?;
            // A group that has lost only some of its rows could make an expression fail.
            return Ok(if has_all || matches!(target.plan, LogicalPlan::Join(_)) { changed } else { unchanged() });
        }
        self.copies_count += 1;
        let name = numbered_name("wanted_key", self.copies_count);
        let keys = Arc::new(projected(source.plan.clone(), vec![source.key.clone().alias(&name)])?);
        let (rows, on) = (Arc::new(target.plan.clone()), vec![(target.key.clone(), ident(name))]);
        let nulls = NullEquality::NullEqualsNothing;
        let join = Join::try_new(rows, keys, on, None, JoinType::LeftSemi, JoinConstraint::On, nulls, false)?;
        Ok(Transformed::yes(LogicalPlan::Join(join)))
    }
}

impl<'a> Keyed<'a> {
    /// `None` unless the key can be computed for any row, and is the same for values that count as equal.
    fn new(plan: &'a LogicalPlan, key: Expr) -> Option<Keyed<'a>> {
        let (key, schema) = (key.unalias(), plan.schema());
        let [column] = Vec::from_iter(key.column_refs())[..] else { return None };
        let is_fit = is_exact(schema.field(schema.maybe_index_of_column(column)?).data_type().clone())
            && may(Rewrite::Move, &key, schema)
            && !key.contains_scalar_subquery();
        is_fit.then_some(Keyed { plan, key })
    }

    /// The key in each input whose rows matter only for the results with the same key.
    fn inputs(&self) -> Vec<Option<Keyed<'a>>> {
        self.plan.inputs().into_iter().enumerate().map(|(number, input)| self.input(number, input)).collect()
    }

    fn input(&self, number: usize, input: &'a LogicalPlan) -> Option<Keyed<'a>> {
        let at = self.plan.schema().maybe_index_of_column(self.key.column_refs().into_iter().next()?)?;
        let same = || Expr::from(input.schema().qualified_field(at));
        let value = match self.plan {
            LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => same(),
            LogicalPlan::Extension(own) if is_barrier(own.node.as_ref()) => same(),
            LogicalPlan::Projection(own) => own.expr[at].clone(),
            LogicalPlan::Aggregate(own) if can_cross(own) => own.group_expr.get(at)?.clone(),
            LogicalPlan::Window(own) if at < input.schema().fields().len() => {
                let is_divided = |call: &Expr| match call.clone().unalias() {
                    Expr::WindowFunction(call) => call.params.partition_by.contains(&same()),
                    _ => false,
                };
                own.window_expr.iter().all(is_divided).then(same)?
            }
            LogicalPlan::Join(join) => column_in(join, at, number)?,
            _ => return None,
        };
        let value = value.unalias();
        let has_same_type = value.get_type(input.schema()).ok()? == *self.plan.schema().field(at).data_type();
        // An expression within an expression could double with each projection.
        if !has_same_type || (value.try_as_col().is_none() && self.key.try_as_col().is_none()) {
            return None;
        }
        let key = replace_columns(self.key.clone(), |_| Ok(value.clone()));
        Keyed::new(input, key.ok()?)
    }

    /// Whether the key passes an operator that would be spared work.
    fn crosses(&self, counts_joins: bool) -> bool {
        let is_costly = match self.plan {
            LogicalPlan::Join(_) => counts_joins,
            plan => matches!(plan, LogicalPlan::Aggregate(_) | LogicalPlan::Window(_)),
        };
        let counts_joins = counts_joins || matches!(self.plan, LogicalPlan::Union(_) | LogicalPlan::SubqueryAlias(_));
        self.inputs().iter().flatten().any(|input| is_costly || input.crosses(counts_joins))
    }

    /// Whether it is a plain column all the way down.
    fn is_stored(&self) -> bool {
        self.key.try_as_col().is_some() && self.inputs().iter().flatten().all(Keyed::is_stored)
    }

    /// The parts of the plan that have all its keys, have a condition, and may be copied.
    fn selections(self) -> Vec<Keyed<'a>> {
        let is_leaf = is_table(self.plan) || matches!(self.plan, LogicalPlan::Union(_));
        let inputs = if is_leaf { Vec::new() } else { self.inputs() };
        let mut found = inputs.into_iter().flatten().flat_map(Keyed::selections).collect::<Vec<_>>();
        let is_new = is_leaf || matches!(self.plan, LogicalPlan::Join(_) | LogicalPlan::Filter(_));
        if is_new && can_be_copied(self.plan) && any_node(self.plan, |node| matches!(node, LogicalPlan::Filter(_))) {
            found.push(self);
        }
        found
    }
}

/// Whether leaving out rows of `side` leaves out only their own results.
fn loses_only(kind: JoinType, side: usize) -> bool {
    use JoinType::{Inner, Left, LeftAnti, LeftMark, LeftSemi, Right, RightSemi};
    matches!((kind, side), (Inner, _) | (Left | LeftSemi | LeftAnti | LeftMark, 0) | (Right | RightSemi, 1))
}

/// What equals the column at `at` of each joined row, over the input `number`.
fn column_in(join: &Join, at: usize, number: usize) -> Option<Expr> {
    let left_count = if join.join_type == JoinType::RightSemi { 0 } else { join.left.schema().fields().len() };
    let (side, at) = at.checked_sub(left_count).map_or((0, at), |at| (1, at));
    let schema = [&join.left, &join.right][side].schema();
    let column = loses_only(join.join_type, side).then(|| Expr::from(schema.qualified_field(at)))?;
    if side == number {
        return Some(column);
    }
    let equal = join.on.iter().map(|(left, right)| [left, right]).find(|pair| *pair[side] == column)?;
    wants_matches_only(join.join_type, side).then(|| equal[number].clone())
}

fn can_cross(groups: &Aggregate) -> bool {
    let takes_end = |call: &Expr| match call.clone().unalias() {
        Expr::AggregateFunction(call) => Kind::of(&call.func).has(Property::PicksEnd),
        _ => false,
    };
    let reads_ends = is_table(&groups.input) && groups.aggr_expr.iter().all(takes_end);
    !reads_ends && !groups.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_)))
}

fn is_table(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Filter(_) | LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => {
            is_table(plan.inputs()[0])
        }
        _ => matches!(plan, LogicalPlan::TableScan(_)),
    }
}

/// Whether it is small, and a second run is sure to give the same rows.
pub(crate) fn can_be_copied(plan: &LogicalPlan) -> bool {
    let mut operators_count = 0;
    all_nodes(plan, |node| {
        operators_count += 1;
        let is_fixed = match node {
            LogicalPlan::TableScan(scan) => scan.source.table_type() == TableType::Base && scan.fetch.is_none(),
            LogicalPlan::Filter(_) | LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => true,
            _ => matches!(node, LogicalPlan::Join(_) | LogicalPlan::Union(_)),
        };
        is_fixed && operators_count <= COPIED_OPERATORS_MAX && !has_effects(node)
    })
}
