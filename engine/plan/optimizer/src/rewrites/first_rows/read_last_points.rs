//! Tells a scan that the last row of each series is enough, or the first one, though a store may still hand out all.
//! ```text
//! SELECT k, last(v, time) FROM t GROUP BY k
//! Aggregate by k: last(v, time)   =>   Aggregate by k: last(v, time)
//!   Scan t                               Scan t, last point of each k
//! ```
//! It is valid when each aggregate takes only the row with the largest time, as `max(time)` and `DISTINCT ON` also do, and no condition is
//! volatile. Conditions on the time must be constant bounds, and the scan must get an upper one as a predicate. The same goes for rows that
//! are joined to groups without an upper bound by their keys and their time, as in `(k, time) IN (SELECT k, max(time) … GROUP BY k)`.
//!
//! If further keys follow the time in the order, the scan keeps all rows that tie in it.
//!
//! Joins may lie between the scan and the aggregate. The columns that they compare then tell series apart too, so all rows of a series
//! meet the same rows.

use super::scan_path::ScanPath;
use crate::join::{Join, Side};
use crate::lineage::{Traced, scans_behind};
use aggregates::Kind;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, Operator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use exec::fragment::comparisons::is_same_kind;
use exec::fragment::scan::{ChunkScan, RelationName};
use exec::fragment::shards::{column as index, outputs};
use exec::parameter::is_constant;
use exec::parameter::placeholder::is_same_constant;
use proto::{ColumnId, LastPoint};
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, TreeWalk, replace_input, replace_up};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub fn read_last_points(plan: Plan) -> Result<Plan> {
    let plan = replace_up(plan, |node| {
        let Some(aggregate) = node.downcast_ref::<AggregateExec>() else { return Ok(None) };
        if !is_raw(aggregate)
            || !aggregate.group_expr().is_single()
            || aggregate.filter_expr().iter().any(|filter| filter.is_some())
        {
            return Ok(None);
        }
        let told = ScanPath::all(aggregate.input()).into_iter().find_map(|path| {
            let told = [false, true].into_iter().find_map(|earliest| with_last_point(&path, aggregate, earliest))?;
            Some((path.scan, Arc::new(told) as Plan))
        });
        let Some((scan, told)) = told else { return Ok(None) };
        let input = replace_up(Arc::clone(aggregate.input()), |leaf| {
            let is_it = leaf.downcast_ref::<ChunkScan>().is_some_and(|other| std::ptr::eq(other, scan));
            Ok(is_it.then(|| Arc::clone(&told)))
        })?;
        replace_input(node, input).map(Some)
    })?;
    let mut joined = BTreeMap::new();
    plan.apply(|node| {
        if let Some(join) = Join::of(node) {
            joined
                .extend([Side::Left, Side::Right].into_iter().filter_map(|side| joined_to_last(&join, side)).flatten());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    if joined.is_empty() {
        return Ok(plan);
    }
    replace_up(plan, |node| {
        let scan = node.downcast_ref::<ChunkScan>().filter(|scan| scan.last_point.is_none() && scan.limit.is_none());
        let told = scan.and_then(|scan| {
            let (_, last_point) = joined
                .get(&scan.scan)
                .filter(|(table, _)| scan.source.as_ref().is_some_and(|source| source.relation == *table))?;
            Some(scan.clone().with_last_point(Some(last_point.clone())))
        });
        Ok(told.map(|scan| Arc::new(scan) as Plan))
    })
}

/// What is joined to a group of a table's rows, and the last time in it.
struct LastTimes {
    /// Not the table's id, which its chunks and its earlier states share.
    table: RelationName,
    last_point: LastPoint,
    /// The table's columns, of which the other side's key has the value.
    keys: Vec<Option<ColumnId>>,
}

/// The scans on this side of a join of which only rows with the last time of their group match the other side.
fn joined_to_last(join: &Join, side: Side) -> Option<Vec<(u32, (RelationName, LastPoint))>> {
    if !join.wants_matches_only(side) {
        return None;
    }
    let pairs = join.on.iter().map(|(left, right)| match side {
        Side::Left => (index(left), index(right)),
        Side::Right => (index(right), index(left)),
    });
    let (own, other): (Vec<_>, Vec<_>) = pairs.unzip();
    let LastTimes { table, last_point, keys } = last_times(join.input(side.other()), other)?;
    let traces =
        own.into_iter().map(|own| own.map_or_else(Vec::new, |own| scans_behind(join.input(side), own, |_| None)));
    let traces = keys.iter().zip(traces).filter_map(|(key, traces)| Some(((*key)?, traces))).collect::<Vec<_>>();
    let meets = |scan: u32, column: ColumnId| {
        traces.iter().any(|(key, traces)| *key == column && traces.contains(&Traced { scan, column }))
    };
    let scans = traces.iter().flat_map(|(_, traces)| traces).map(|traced| traced.scan).collect::<BTreeSet<_>>();
    let scans = scans
        .into_iter()
        .filter(|scan| meets(*scan, last_point.time) && last_point.of.iter().all(|of| meets(*scan, *of)));
    Some(scans.map(|scan| (scan, (table.clone(), last_point.clone()))).collect())
}

/// `None` when rows of `plan` are not groups with their last time.
fn last_times(plan: &Plan, keys: Vec<Option<usize>>) -> Option<LastTimes> {
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        let raw = match is_raw(aggregate) {
            true => aggregate,
            false => below(aggregate.input(), |node| node.is::<AggregateExec>())?.downcast_ref::<AggregateExec>()?,
        };
        let scan = below(raw.input(), |node| node.is::<ChunkScan>())?.downcast_ref::<ChunkScan>()?;
        let last_point =
            scan.last_point.clone().filter(|last_point| is_raw(raw) && !last_point.ties && !last_point.earliest)?;
        let groups = raw.group_expr().input_exprs();
        let groups = groups.iter().map(|group| column_of(scan, group.downcast_ref::<Column>()?));
        let groups = groups.collect::<Option<Vec<_>>>()?;
        // Where other columns or a bound decide too which rows count, the last of these is not the last of the group.
        let conditions = ScanPath::all(raw.input()).pop()?.conditions();
        if last_point.of.iter().any(|column| !groups.contains(column))
            || conditions
                .iter()
                .any(|(part, columns)| columns.contains(&last_point.time) && !is_near_bound(part, false))
        {
            return None;
        }
        let column = |at: usize| match at.checked_sub(groups.len()) {
            None => Some(groups[at]),
            Some(function) => {
                (Kind::of(aggregate.aggr_expr().get(function)?.fun()) == Kind::Max).then_some(last_point.time)
            }
        };
        let keys = keys.into_iter().map(|at| column(at?)).collect();
        return Some(LastTimes {
            table: scan.source.as_ref()?.relation.clone(),
            last_point: LastPoint { ties: true, ..last_point },
            keys,
        });
    }
    let keys = if plan.is::<ProjectionExec>() || plan.is::<FilterExec>() {
        let outputs = outputs(plan.as_ref());
        keys.into_iter().map(|at| outputs.get(at?).copied().flatten()).collect()
    } else {
        plan.has(Property::Forwards).then_some(keys)?
    };
    last_times(plan.children().first()?, keys)
}

/// Whether it gets rows, not states.
fn is_raw(aggregate: &AggregateExec) -> bool {
    matches!(aggregate.mode(), AggregateMode::Partial | AggregateMode::Single | AggregateMode::SinglePartitioned)
}

/// The first operator that `is` it, where only such are above it as pass rows on, or leave some out.
fn below(plan: &Plan, is: fn(&Plan) -> bool) -> Option<&Plan> {
    let mut node = plan;
    while !is(node) {
        let [input] = node.children()[..] else { return None };
        if !node.is::<FilterExec>() && !node.has(Property::Forwards) {
            return None;
        }
        node = input;
    }
    Some(node)
}

/// The scan of `path`, told what `aggregate` needs; `None` when that is more than last rows.
fn with_last_point(path: &ScanPath<'_>, aggregate: &AggregateExec, earliest: bool) -> Option<ChunkScan> {
    let (scan, groups) = (path.scan, aggregate.group_expr().input_exprs());
    let table = &scan.source.as_ref()?.table;
    let time = table.stored_time()?;
    groups.iter().all(|group| group.is::<Column>()).then_some(())?;
    let mut of = groups.iter().filter_map(|group| path.column(group)).collect::<BTreeSet<_>>();
    let (is_time, mut ties) = (|expr: &Arc<dyn PhysicalExpr>| path.column(expr) == Some(time), false);
    for function in aggregate.aggr_expr() {
        ties |= needs_ties(function, earliest, &groups, &is_time)?;
    }
    for (part, columns) in path.conditions() {
        if is_volatile(part) {
            return None;
        }
        if columns != [time] || !(is_near_bound(part, earliest) || is_starting_bound(part, scan, earliest)) {
            of.extend(columns);
        }
    }
    of.extend(path.joining_columns()?);
    // Other keys of joins are seldom series, and a scan for last rows gives up other ways to skip rows.
    let joins_series =
        || !aggregate.aggr_expr().is_empty() && table.layout().sort.first().is_some_and(|first| of.contains(first));
    if of.contains(&time) || scan.limit.is_some() || (path.has_joins() && !joins_series()) {
        return None;
    }
    Some(scan.clone().with_last_point(Some(LastPoint { of: of.into_iter().collect(), time, ties, earliest })))
}

fn column_of(scan: &ChunkScan, column: &Column) -> Option<ColumnId> {
    let at = scan.schema().index_of(column.name()).ok()?;
    Some(scan.columns[at].id)
}

/// Whether the function needs all rows with the largest time, or with the smallest if `earliest`, or any one of them. `None` if it
/// needs other rows too.
fn needs_ties(
    function: &AggregateFunctionExpr,
    earliest: bool,
    groups: &[Arc<dyn PhysicalExpr>],
    is_time: &impl Fn(&Arc<dyn PhysicalExpr>) -> bool,
) -> Option<bool> {
    let by_argument = |at: usize| function.expressions().get(at).is_some_and(is_time).then_some(false);
    let by_order = |descending: bool| {
        // Within a group, its own columns order nothing.
        let in_group = |sort: &&PhysicalSortExpr| groups.iter().any(|group| index(group) == index(&sort.expr));
        let mut order = function.order_bys().iter().skip_while(in_group);
        let first = order.next()?;
        (is_time(&first.expr) && first.options.descending == descending).then_some(order.next().is_some())
    };
    match (Kind::of(function.fun()), earliest) {
        // A NULL in the last row would make way for an earlier value.
        _ if function.ignore_nulls() => None,
        (Kind::FirstValue, _) => by_order(!earliest),
        (Kind::LastValue, _) => by_order(earliest),
        (Kind::Last, false) | (Kind::First, true) => by_argument(1),
        (Kind::Max, false) | (Kind::Min, true) => by_argument(0),
        _ => None,
    }
}

/// `time > constant`: when the last row of a series fails it, all do. For first rows it is `time < constant`.
fn is_near_bound(expr: &Arc<dyn PhysicalExpr>, earliest: bool) -> bool {
    bound(expr, earliest).is_some()
}

/// `time < constant`, or `time > constant` for first rows, if the store is sure to get it as a predicate and so to search from there.
fn is_starting_bound(expr: &Arc<dyn PhysicalExpr>, scan: &ChunkScan, earliest: bool) -> bool {
    let Some((bound, source)) = bound(expr, !earliest).zip(scan.source.as_ref()) else { return false };
    let (Some((_, column)), Ok(ty)) = (source.table.time_column(), bound.right().data_type(&scan.schema())) else {
        return false;
    };
    let is_it = |filter: &Expr| match filter {
        Expr::BinaryExpr(told) => {
            told.left.try_as_col().is_some_and(|own| own.name == column.name)
                && told.op == *bound.op()
                && is_same_constant(&told.right, bound.right())
        }
        _ => false,
    };
    is_same_kind(&column.ty.arrow(), &ty) && source.filters.iter().any(is_it)
}

/// The comparison, if it gives a column a constant upper or lower end.
fn bound(expr: &Arc<dyn PhysicalExpr>, is_upper: bool) -> Option<&BinaryExpr> {
    let operators = if is_upper { [Operator::Lt, Operator::LtEq] } else { [Operator::Gt, Operator::GtEq] };
    let comparison = expr.downcast_ref::<BinaryExpr>().filter(|it| operators.contains(it.op()))?;
    (comparison.left().is::<Column>() && is_constant(comparison.right())).then_some(comparison)
}
