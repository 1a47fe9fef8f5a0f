//! Finds the scans that a column comes from, as far as leaving out rows by that column there leaves out the same rows above.

use crate::join::{Join, Side};
use datafusion::common::JoinType;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use exec::fragment::scan::ChunkScan;
use exec::fragment::shards::{column, outputs};
use proto::ColumnId;
use semantics::plans::Plan;
use semantics::plans::class::{Classified, Property};
use std::sync::Arc;

/// A column of a scan.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Traced {
    pub scan: u32,
    pub column: ColumnId,
}

/// Gives the plans whose rows an exchange passes on, and `None` for any other operator. A plan has exchanges once it is cut.
pub type Exchanges = fn(&Plan) -> Option<Vec<Plan>>;

/// The scans behind output column `index` of `plan`, as far as they can be told.
pub fn scans_behind(plan: &Plan, index: usize, exchanges: Exchanges) -> Vec<Traced> {
    let mut found = Found { exchanges, scans: Vec::new() };
    trace(plan, index, &mut found);
    found.scans
}

struct Found {
    exchanges: Exchanges,
    scans: Vec<Traced>,
}

fn trace(plan: &Plan, index: usize, found: &mut Found) {
    if let Some(scan) = plan.downcast_ref::<ChunkScan>() {
        let column = scan.columns[index].id;
        // The last row of a series among those with other values is not the last row.
        let kept = scan.last_point.as_ref().is_none_or(|last_point| last_point.of.contains(&column));
        if kept && scan.limit.is_none() {
            found.scans.push(Traced { scan: scan.scan, column });
        }
        return;
    }
    if let Some(sources) = (found.exchanges)(plan) {
        return sources.iter().for_each(|source| trace(source, index, found));
    }
    // Other rows would come in the places of those left out.
    if plan.fetch().is_some() {
        return;
    }
    if let Some(join) = Join::of(plan) {
        return trace_join(&join, index, found);
    }
    let below = if plan.is::<ProjectionExec>() || plan.is::<FilterExec>() {
        outputs(plan.as_ref()).get(index).copied().flatten()
    } else if plan.is::<AggregateExec>() {
        group_column(plan, index)
    } else {
        (plan.has(Property::KeepsRows) || plan.is::<UnionExec>() || is_window_key(plan, index)).then_some(index)
    };
    if let Some(below) = below {
        plan.children().into_iter().for_each(|child| trace(child, below, found));
    }
}

/// Whole groups are left out, or none.
fn group_column(plan: &Plan, index: usize) -> Option<usize> {
    let aggregate = plan.downcast_ref::<AggregateExec>()?;
    outputs(aggregate).get(index).copied().flatten().filter(|_| aggregate.limit_options().is_none())
}

fn is_window_key(plan: &Plan, index: usize) -> bool {
    let is_it = |key: &Arc<dyn PhysicalExpr>| column(key) == Some(index);
    let keys = plan.downcast_ref::<WindowAggExec>().map(WindowAggExec::partition_keys);
    let keys = keys.or_else(|| plan.downcast_ref::<BoundedWindowAggExec>().map(BoundedWindowAggExec::partition_keys));
    keys.is_some_and(|keys| keys.iter().any(is_it))
}

fn trace_join(join: &Join, index: usize, found: &mut Found) {
    let Some((side, index)) = join.origin(index) else { return };
    if join.only_loses(side) {
        trace(join.input(side), index, found);
    }
    // What is not on one side of an equation is not wanted on the other.
    for (left, right) in &join.on {
        let (own, other) = match side {
            Side::Left => (left, right),
            Side::Right => (right, left),
        };
        if matches!(join.kind, JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi)
            && column(own) == Some(index)
            && let Some(other) = column(other)
        {
            trace(join.input(side.other()), other, found);
        }
    }
}
