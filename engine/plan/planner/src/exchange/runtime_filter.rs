//! Which scans a column comes from, where leaving out rows by that column below is leaving out the same rows above: a
//! filter on the column, learnt while the statement runs, may then go down to the scans.

use super::broadcast::SentRows;
use super::build_side::CollectedExec;
use super::remote::RemoteExec;
use super::shuffle::ExchangeInput;
use optimizer::join::{Join, Side};
use arrow::array::ArrayRef;
use datafusion::common::JoinType;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use exec::fragment::estimate::Estimate;
use exec::fragment::scan::ChunkScan;
use exec::fragment::shards::{column, outputs};
use proto::{ColumnId, PredicateKind};
use semantics::plans::Plan;
use semantics::plans::class::{Classified, Property};
use std::sync::Arc;

/// A column of a scan.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Traced {
    pub scan: u32,
    pub column: ColumnId,
}

/// What a scan of `plan` is told of these keys.
pub(crate) fn covering(keys: &ArrayRef, plan: &Plan, scanned: Traced) -> Option<PredicateKind> {
    estimate_of(plan, scanned)
        .map_or_else(|| PredicateKind::covering(keys, usize::MAX), |(of, at)| of.covering(at, keys))
}

fn estimate_of(plan: &Plan, scanned: Traced) -> Option<(&Estimate, usize)> {
    let Some(scan) = plan.downcast_ref::<ChunkScan>().filter(|scan| scan.scan == scanned.scan) else {
        return plan.children().into_iter().find_map(|child| estimate_of(child, scanned));
    };
    scan.source.as_ref()?.estimate.as_deref().zip(scan.columns.iter().position(|column| column.id == scanned.column))
}

/// The scans behind output column `index` of `plan`, as far as they can be told.
pub(crate) fn traced(plan: &Plan, index: usize) -> Vec<Traced> {
    let mut found = Found::default();
    trace(plan, index, &mut found);
    found.scans
}

/// The same, and also those behind the sides of joins that have yet to be collected.
pub(crate) fn traced_into_sides(plan: &Plan, index: usize) -> Vec<Traced> {
    let mut found = Found { enters_sides: true, ..Found::default() };
    trace(plan, index, &mut found);
    found.scans
}

#[derive(Default)]
struct Found {
    enters_sides: bool,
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
    if let Some(remote) = plan.downcast_ref::<RemoteExec>() {
        return trace(&remote.fragment.plan, index, found);
    }
    if let Some(sent) = plan.downcast_ref::<SentRows>() {
        return trace(&sent.rows, index, found);
    }
    if let Some(shuffled) = plan.downcast_ref().and_then(ExchangeInput::of) {
        return trace(&shuffled.producer, index, found);
    }
    // Other rows would come in the places of those left out.
    if plan.fetch().is_some() {
        return;
    }
    if let Some(join) = Join::of(plan) {
        return trace_join(&join, index, found);
    }
    let below = if let Some(side) = plan.downcast_ref::<CollectedExec>() {
        (found.enters_sides && side.collected.known().is_none()).then_some(index)
    } else if plan.is::<ProjectionExec>() || plan.is::<FilterExec>() {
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
