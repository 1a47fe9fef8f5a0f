//! Computes a subquery that bounds the time before the rest is planned, since a runtime filter acts only after all chunks are listed.
//! ```text
//! SELECT … FROM readings WHERE time > (SELECT max(done) FROM jobs)
//! Filter time > (subquery)   =>   Widening
//!   Scan readings                   1. $1 = (subquery)
//!                                   2. Scan readings where time > $1
//! ```
//! It is valid when the bound reads no column, both parts may run twice, and the rest has no other subquery. It is done for many chunks
//! only.

use crate::rewrites::first_rows::guess_first_rows::{Sources, is_apply};
use arrow::datatypes::FieldRef;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Operator, TableScan};
use exec::widening::{Enough, Widening};
use proto::test_mode::Threshold;
use semantics::plans::{PlanWalk, TreeWalk, any_node, has_part, projected};
use std::sync::Arc;

/// Fewer are listed sooner than a second plan is made. Tests cross the limit with few.
const SLICES_MIN: Threshold<usize> = Threshold { usual: 128, in_tests: 16 };

/// Makes a parameter, given its position after those that the plan has.
pub type NewParameter<'a> = dyn Fn(usize, FieldRef) -> Result<Expr> + 'a;

pub fn compute_bounds_first(
    plan: &LogicalPlan,
    sources: &dyn Sources,
    parameter: &NewParameter<'_>,
) -> Result<Option<LogicalPlan>> {
    let mut bounds = Vec::new();
    plan.apply(|node| {
        if let LogicalPlan::Filter(filter) = node
            && let LogicalPlan::TableScan(scan) = filter.input.as_ref()
        {
            bounds.extend(split_conjunction(&filter.predicate).into_iter().filter_map(|it| bound(it, scan, sources)));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    if bounds.is_empty() {
        return Ok(None);
    }
    let replaced = |part: Expr| -> Result<Transformed<Expr>> {
        let Some(at) = bounds.iter().position(|bound| **bound == part) else { return Ok(Transformed::no(part)) };
        let field = Arc::unwrap_or_clone(part.to_field(&DFSchema::empty())?.1);
        parameter(at, Arc::new(field.with_nullable(false))).map(Transformed::yes)
    };
    let rest = plan.clone().transform_up(|node| match node {
        LogicalPlan::Filter(_) => {
            node.change_expressions(&mut |expr| expr.transform_down(replaced)).map(with_scan_told)
        }
        _ => Ok(Transformed::no(node)),
    })?;
    // The optimizer may have copied a subquery, and a second run of it might give another result.
    let may_have_copy = |node: &LogicalPlan| match node {
        LogicalPlan::Extension(own) => own.node.as_any().is::<Widening>() || is_apply(node),
        _ => matches!(node, LogicalPlan::Subquery(_)),
    };
    if any_node(&rest.data, may_have_copy) || !sources.may_repeat(&rest.data) {
        return Ok(None);
    }
    let columns = bounds.into_iter().enumerate().map(|(at, bound)| bound.clone().alias(format!("bound{at}")));
    let first = projected(LogicalPlanBuilder::empty(true).build()?, columns.collect())?;
    Ok(Some(Widening { guesses: vec![first, rest.data], plain: plan.clone(), enough: Enough::Parameters }.node()))
}

/// The optimizer tells a scan no condition with a subquery.
fn with_scan_told(mut filter: Transformed<LogicalPlan>) -> Transformed<LogicalPlan> {
    if let (true, LogicalPlan::Filter(filter)) = (filter.transformed, &mut filter.data)
        && let LogicalPlan::TableScan(scan) = Arc::make_mut(&mut filter.input)
    {
        scan.filters = split_conjunction(&filter.predicate).into_iter().cloned().collect();
    }
    filter
}

/// What the condition compares the table's time with, if that has a subquery and may be computed twice.
fn bound<'a>(condition: &'a Expr, scan: &TableScan, sources: &dyn Sources) -> Option<&'a Expr> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq};
    let Expr::BinaryExpr(BinaryExpr { left, op: Eq | Gt | GtEq | Lt | LtEq, right }) = condition else { return None };
    let ((Expr::Column(time), bound) | (bound, Expr::Column(time))) = (left.as_ref(), right.as_ref()) else {
        return None;
    };
    let is_obstacle = |part: &Expr| match part {
        Expr::ScalarSubquery(inner) => !sources.may_repeat(&inner.subquery),
        _ => matches!(part, Expr::Column(_)) || part.is_volatile_node(),
    };
    let is_fit = bound.contains_scalar_subquery() && !has_part(bound, is_obstacle);
    (is_fit && sources.slices_count(scan, &time.name)? >= SLICES_MIN.get()).then_some(bound)
}
