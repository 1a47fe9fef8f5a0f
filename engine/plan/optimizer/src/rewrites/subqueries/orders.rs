//! Which plans of a statement have an order, and which joins keep it.
//!
//! PostgreSQL joins rows with a lookup table one after the other, so they stay in their order. Our joins mix them, and `outer_order`
//! sorts them again. That would be too costly for a join with a hypertable, or for one that pairs all rows.

use crate::rewrites::order::visibility::{Known, Seen, has_one_row_given, has_order};
use crate::rewrites::subqueries::columns::reads_only;
use crate::rewrites::subqueries::tables::Tables;
use datafusion::common::JoinType;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::logical_plan::{MaterializedCteId, MaterializedCtePlan};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Join, LogicalPlan, Operator};
use semantics::as_of;
use semantics::plans::{PlanWalk, any_node};
use semantics::security::is_barrier;
use std::cell::RefCell;

pub struct Orders<'a> {
    pub tables: &'a Tables,
    /// The WITH queries that are computed once, and have an order.
    shared: RefCell<Vec<MaterializedCteId>>,
    /// Those that have one row at most.
    shared_rows: RefCell<Vec<MaterializedCteId>>,
    /// The plans of one row whose subqueries have become joins or `Apply`s, which do not show how many rows they have.
    lifted_rows: RefCell<Vec<LogicalPlan>>,
}

impl<'a> Orders<'a> {
    pub fn of(statement: &LogicalPlan, tables: &'a Tables) -> Orders<'a> {
        let orders = Orders {
            tables,
            shared: RefCell::default(),
            shared_rows: RefCell::default(),
            lifted_rows: RefCell::default(),
        };
        any_node(statement, |node| {
            if let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(query)) = node {
                orders.note_shared(query.id, &query.cte);
            }
            false
        });
        orders
    }

    /// Remembers if a shared query has one row or an order. One with a join has an order only after lifting.
    pub fn note_shared(&self, id: MaterializedCteId, query: &LogicalPlan) {
        if self.has_one_row(query) {
            self.shared_rows.borrow_mut().push(id);
        } else if self.has_order(query) {
            self.shared.borrow_mut().push(id);
        }
    }

    /// Remembers that `lifted` was made of a plan of one row.
    pub fn note_one_row(&self, lifted: &LogicalPlan) {
        if !self.has_one_row(lifted) {
            self.lifted_rows.borrow_mut().push(lifted.clone());
        }
    }

    /// Whether `plan`, whose own order is `seen`, shows that of a shared query.
    pub fn shows_shared(&self, id: MaterializedCteId, plan: &LogicalPlan, seen: Seen) -> bool {
        if let LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)) = plan {
            return scan.id == id && seen.is_certain();
        }
        let mut below = seen.below(plan);
        for at in LookupJoin::of(plan, &[], self).into_iter().flat_map(|lookup| lookup.sides) {
            below[at] = seen;
        }
        let in_subqueries = plan.visit_subqueries(&mut |subquery| match self.shows_shared(id, subquery, Seen::No) {
            true => Ok(TreeNodeRecursion::Stop),
            false => Ok(TreeNodeRecursion::Continue),
        });
        matches!(in_subqueries, Ok(TreeNodeRecursion::Stop))
            || plan.inputs().into_iter().zip(below).any(|(input, seen)| self.shows_shared(id, input, seen))
    }

    pub fn has_order(&self, plan: &LogicalPlan) -> bool {
        has_order(plan, self)
    }

    pub fn has_one_row(&self, plan: &LogicalPlan) -> bool {
        has_one_row_given(plan, self)
    }

    /// Whether its rows are those of plain tables, or are listed, grouped or limited.
    pub fn is_lookup(&self, plan: &LogicalPlan) -> bool {
        match plan {
            LogicalPlan::TableScan(scan) => (self.tables.table_of)(scan).is_some_and(|it| it.hypertable.is_none()),
            LogicalPlan::Values(_)
            | LogicalPlan::Aggregate(_)
            | LogicalPlan::Distinct(_)
            | LogicalPlan::Limit(_)
            | LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(_)) => true,
            LogicalPlan::Extension(own) if !is_barrier(own.node.as_ref()) => false,
            LogicalPlan::Projection(_)
            | LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::Sort(_)
            | LogicalPlan::Window(_)
            | LogicalPlan::Join(_)
            | LogicalPlan::Union(_)
            | LogicalPlan::Extension(_) => plan.inputs().into_iter().all(|input| self.is_lookup(input)),
            _ => false,
        }
    }

    /// Whether a sort or a write has given its rows their order, as opposed to a list or a series.
    pub fn is_arranged(&self, plan: &LogicalPlan) -> bool {
        any_node(plan, |node| matches!(node, LogicalPlan::Sort(_)) || self.is_kept_in_order(node))
    }
}

impl Known for Orders<'_> {
    fn is_kept_in_order(&self, node: &LogicalPlan) -> bool {
        match node {
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)) => self.shared.borrow().contains(&scan.id),
            LogicalPlan::TableScan(scan) => (self.tables.reads_written_rows)(scan),
            _ => false,
        }
    }

    fn is_one_row(&self, node: &LogicalPlan) -> bool {
        match node {
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)) => {
                self.shared_rows.borrow().contains(&scan.id)
            }
            _ => self.lifted_rows.borrow().contains(node),
        }
    }
}

/// A join that is not LATERAL, and finds few rows for each row of one side.
pub struct LookupJoin {
    /// The positions of the inputs for which that is true.
    pub sides: Vec<usize>,
    /// If not, the other side has one row.
    pub has_equation: bool,
}

impl LookupJoin {
    /// The subqueries of `node` have not been lifted. Its rows are dropped later unless they pass `wanted`.
    pub fn of(node: &LogicalPlan, wanted: &[Expr], orders: &Orders<'_>) -> Option<LookupJoin> {
        let LogicalPlan::Join(join) = node else { return None };
        let (mut sides, wanted) = match join.join_type {
            _ if as_of::is_marked(join) || matches!(*join.right, LogicalPlan::Subquery(_)) => return None,
            JoinType::Inner => (vec![0, 1], wanted),
            JoinType::Left => (vec![0], &[][..]),
            JoinType::Right => (vec![1], &[][..]),
            _ => return None,
        };
        let mut conditions = join.filter.iter().flat_map(split_conjunction).chain(wanted);
        let has_equation = !join.on.is_empty() || conditions.any(|condition| equates_sides(condition, join));
        sides.retain(|at| {
            let other = node.inputs()[1 - *at];
            orders.has_one_row(other) || (has_equation && orders.is_lookup(other))
        });
        Some(LookupJoin { sides, has_equation })
    }
}

fn equates_sides(condition: &Expr, join: &Join) -> bool {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else { return false };
    let reads =
        |one: &Expr, other: &Expr| reads_only(one, join.left.schema()) && reads_only(other, join.right.schema());
    reads(left, right) || reads(right, left)
}

/// Whether its rows come from a recursion, or from the last step of one, and no operator has gathered or limited them.
pub fn is_recursive(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::RecursiveQuery(_) => true,
        LogicalPlan::TableScan(scan) => {
            source_as_provider(&scan.source).is_ok_and(|table| table.downcast_ref::<CteWorkTable>().is_some())
        }
        LogicalPlan::Sort(_) | LogicalPlan::Aggregate(_) => false,
        LogicalPlan::Limit(limit) if limit.fetch.is_some() => false,
        _ => plan.inputs().into_iter().any(is_recursive),
    }
}
