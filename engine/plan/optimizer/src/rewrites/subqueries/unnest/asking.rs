//! The outer rows that ask a sub-query, and the join with them.
//!
//! A join computes its inner side for all keys, also for those that no outer row has. If that could fail, as in
//! `(SELECT id FROM t WHERE kind = k.kind ORDER BY value::integer LIMIT 1)`, a semi join with the outer rows comes first. It stands
//! where the sub-query's own condition stood, below a barrier. The price is that the outer rows are read twice, or kept.

use super::{Numbers, Pulled, fills_gaps};
use crate::rewrites::subqueries::columns::reads_only;
use crate::rewrites::subqueries::guard::only_where;
use crate::rewrites::subqueries::join_as_of::join_as_of;
use crate::rewrites::subqueries::outer::{from_outside, refers};
use crate::rewrites::subqueries::tables::Tables;
use crate::rewrites::subqueries::wanted::sunk;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, DFSchema, JoinType, NullEquality, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, Filter, Join, JoinConstraint, LogicalPlan, Operator, TableType, ident};
use functions::ScalarKind;
use functions::effects::Rewrite;
use semantics::as_of;
use semantics::plans::effects::{all_nodes, expr_may, node_may, plan_may};
use semantics::plans::shared_rows::SharedRows;
use semantics::plans::{TreeWalk, filtered, projected};
use semantics::security::{is_barrier, with_barrier};
use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

/// Larger outer plans are kept instead of read twice, or each further sub-query could double the plan.
const COPIED_OPERATORS_MAX: usize = 32;

/// Which rows a part of an inner plan may yield.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// Any, whatever is computed of them.
    All,
    /// Any, because nothing above it can fail.
    Harmless,
    /// Only those that an outer row asks for.
    Asked,
}

#[derive(Clone)]
pub struct Asking<'a> {
    pub rows: &'a LogicalPlan,
    /// Rows for which it is not true do not ask.
    guard: Option<&'a Expr>,
    /// Nor do rows that fail one of these conditions, which drop them later.
    wanted: &'a [Expr],
    pub numbers: &'a Numbers,
    pub tables: &'a Tables,
    /// If not, only the ways without a join are open.
    pub may_join: bool,
    reach: Reach,
    /// Set if the inner side reads `rows` from a buffer. The join must then do so too.
    kept: Rc<OnceCell<SharedRows>>,
}

impl<'a> Asking<'a> {
    pub fn new(
        rows: &'a LogicalPlan,
        guard: Option<&'a Expr>,
        wanted: &'a [Expr],
        numbers: &'a Numbers,
        tables: &'a Tables,
        may_join: bool,
    ) -> Asking<'a> {
        Asking { rows, guard, wanted, numbers, tables, may_join, reach: Reach::Harmless, kept: Rc::default() }
    }

    pub fn schema(&self) -> &'a DFSchema {
        self.rows.schema()
    }

    pub fn reaching(&self, reach: Reach) -> Asking<'a> {
        Asking { reach, ..self.clone() }
    }

    /// For the input of something that may be unfit for further rows.
    pub fn below(&self, may_move: bool) -> Asking<'a> {
        self.reaching(if self.reach == Reach::Harmless && !may_move { Reach::Asked } else { self.reach })
    }

    /// The same rows, with the conditions about outer columns as far down as they must guard. `None`: they are there already.
    pub(super) fn sunk(&self, filter: &Filter) -> Result<Option<LogicalPlan>> {
        let (mut input, mut staying) = (None, Vec::new());
        for condition in split_conjunction(&filter.predicate) {
            let below = input.as_ref().unwrap_or(filter.input.as_ref());
            let guards = self.reach != Reach::All
                && refers(condition, self.schema())?
                && expr_may(Rewrite::Move, condition, below.schema());
            match guards.then(|| sunk(below, condition, self.tables)).flatten() {
                Some(guarded) => input = Some(guarded),
                None => staying.push(condition.clone()),
            }
        }
        input.map(|input| filtered(input, staying)).transpose()
    }

    /// `below` after a filter. Its conditions about outer columns leave it, and the others are applied. `None`: not this way.
    pub(super) fn filtered(&self, below: Pulled, all: Vec<Expr>) -> Result<Option<Pulled>> {
        let Pulled { mut plan, mut conditions } = below;
        let can_fail = |it: &Expr| self.reach != Reach::All && !expr_may(Rewrite::Move, it, plan.schema());
        let mut steps = all.into_iter().map(|it| (can_fail(&it), Some(it))).collect::<Vec<_>>();
        steps.sort_by_key(|(can_fail, _)| *can_fail);
        steps.push((self.reach == Reach::Asked, None));
        let (mut own, mut applied_count) = (Vec::new(), conditions.len());
        for (can_fail, condition) in steps {
            if can_fail && applied_count < conditions.len() {
                let Some(asked) = self.asked(filtered(plan, std::mem::take(&mut own))?, &conditions)? else {
                    return Ok(None);
                };
                (plan, applied_count) = (asked, conditions.len());
            }
            let Some(condition) = condition else { break };
            match refers(&condition, self.schema())? {
                false => own.push(condition),
                true if condition.is_volatile() || condition.contains_scalar_subquery() => return Ok(None),
                true => conditions.push(condition),
            }
        }
        Ok(Some(Pulled { plan: filtered(plan, own)?, conditions }))
    }

    /// The rows of `inner` that meet `conditions` with some outer row.
    fn asked(&self, inner: LogicalPlan, conditions: &[Expr]) -> Result<Option<LogicalPlan>> {
        // Each inner row would be compared with all times of its key.
        let is_as_of = |it: &Expr| ScalarKind::called_by(it) == ScalarKind::AsOfMatch;
        let Some(condition) = conjunction(conditions.iter().filter(|it| !is_as_of(it)).cloned()) else {
            return Ok(Some(inner));
        };
        let mut keys = Vec::new();
        let condition = condition.transform_up(|part| match part {
            Expr::OuterReferenceColumn(_, column) if self.schema().has_column(&column) => {
                let name = self.numbers.name();
                keys.push(Expr::Column(column).alias(&name));
                Ok(Transformed::yes(ident(name)))
            }
            part => Ok(Transformed::no(part)),
        });
        let condition = condition.data()?;
        let Some(outer) = self.again(&keys)? else { return Ok(None) };
        let outer = projected(filtered(outer, Vec::from_iter(self.guard.cloned()))?, keys)?;
        Ok(Some(with_barrier(joined(inner, outer, vec![condition], JoinType::LeftSemi)?)))
    }

    /// The conditions that will drop outer rows whatever the sub-query yields.
    pub(super) fn own_conditions(&self) -> Vec<Expr> {
        self.wanted.iter().filter(|it| reads_only(it, self.schema())).cloned().collect()
    }

    /// The wanted outer rows for a second reader, which computes `keys` and the guard.
    fn again(&self, keys: &[Expr]) -> Result<Option<LogicalPlan>> {
        let wanted = self.own_conditions();
        let read = keys.iter().chain(self.guard).chain(&wanted).flat_map(Expr::column_refs).collect::<Vec<_>>();
        let source = source_of(self.rows, &read);
        if can_be_copied(source) {
            return filtered(source.clone(), wanted).map(Some);
        }
        // Keeping them would make calls that a LIMIT spares, and would part `locf` from its groups.
        if !plan_may(Rewrite::Repeat, self.rows) || !all_nodes(self.rows, |node| !fills_gaps(node)) {
            return Ok(None);
        }
        let rows = filtered(self.rows.clone(), wanted)?;
        Ok(Some(self.kept.get_or_init(|| SharedRows::new("outer rows", rows)).scan()))
    }

    /// The outer rows with `side`. The conditions may spell outer columns in either way.
    pub(super) fn join(&self, side: LogicalPlan, conditions: Vec<Expr>, kind: JoinType) -> Result<LogicalPlan> {
        let conditions = conditions.into_iter().map(|it| self.guarded(from_outside(it, self.schema())?));
        let conditions = conditions.collect::<Result<_>>()?;
        match self.kept.get() {
            Some(kept) => kept.around(joined(kept.scan(), side, conditions, kind)?),
            None => joined(self.rows.clone(), side, conditions, kind),
        }
    }

    /// A condition that fails for no outer row that does not ask. An equation stays one, so that its sides can be hashed.
    fn guarded(&self, expr: Expr) -> Result<Expr> {
        let outer = self.schema();
        let reads_outer = expr.column_refs().into_iter().any(|column| outer.has_column(column));
        if self.guard.is_none() || !reads_outer || expr_may(Rewrite::Speculate, &expr, outer) {
            return Ok(expr);
        }
        match expr {
            Expr::BinaryExpr(both) if both.op == Operator::Eq => {
                Ok(self.guarded(*both.left)?.eq(self.guarded(*both.right)?))
            }
            expr => Ok(only_where(self.guard, expr, outer)),
        }
    }
}

fn joined(left: LogicalPlan, right: LogicalPlan, conditions: Vec<Expr>, kind: JoinType) -> Result<LogicalPlan> {
    let (left, right, equality) = (Arc::new(left), Arc::new(right), NullEquality::NullEqualsNothing);
    let join =
        Join::try_new(left, right, Vec::new(), conjunction(conditions), kind, JoinConstraint::On, equality, false)?;
    if as_of::is_marked(&join) { join_as_of(&join) } else { Ok(LogicalPlan::Join(join)) }
}

/// The lowest operator that has the same values in `columns` as `plan`.
fn source_of<'p>(plan: &'p LogicalPlan, columns: &[&Column]) -> &'p LogicalPlan {
    let input = match plan {
        LogicalPlan::Join(join) if matches!(join.join_type, JoinType::Left | JoinType::LeftMark) => &join.left,
        LogicalPlan::Window(window) => &window.input,
        LogicalPlan::Projection(own)
            if columns.iter().all(|column| own.expr.iter().any(|it| it.try_as_col() == Some(column))) =>
        {
            &own.input
        }
        _ => return plan,
    };
    let below = input.schema().columns();
    if columns.iter().all(|column| below.contains(column)) { source_of(input, columns) } else { plan }
}

/// Whether a second run is sure to give the very same values. A limit, a window or a sum of floats depends on the order of rows.
fn can_be_copied(plan: &LogicalPlan) -> bool {
    let mut operators_count = 0;
    all_nodes(plan, |node| {
        operators_count += 1;
        let is_exact = match node {
            LogicalPlan::TableScan(scan) => scan.source.table_type() == TableType::Base,
            LogicalPlan::Sort(sort) => sort.fetch.is_none(),
            LogicalPlan::Extension(own) => is_barrier(own.node.as_ref()),
            LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) => true,
            LogicalPlan::Join(_) | LogicalPlan::Union(_) | LogicalPlan::Unnest(_) | LogicalPlan::Subquery(_) => true,
            LogicalPlan::Values(_) | LogicalPlan::EmptyRelation(_) | LogicalPlan::MaterializedCte(_) => true,
            _ => false,
        };
        is_exact && operators_count <= COPIED_OPERATORS_MAX && node_may(Rewrite::Repeat, node)
    })
}
