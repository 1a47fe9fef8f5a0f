//! A join on a node tells the scan of its probe side which keys, ranges and shapes the build side has. If both sides are on that node, the
//! coordinator never sees them. A scan that has already begun goes on without the keys.

use super::bounds::{ColumnBounds, hinted_values};
use crate::bind::BoundScan;
use crate::fragment::scan::ChunkScan;
use crate::fragment::shards::{copied, outputs};
use crate::joins::definition::{Expr, JoinDef, LEFT, RIGHT};
use crate::joins::range::NearShapes;
use crate::operators::filter::sieve::SieveExec;
use arrow::array::RecordBatch;
use datafusion::common::NullEquality;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use proto::PredicateKind;
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, replace_physical_columns};
use std::collections::HashMap;
use std::sync::Arc;

/// Finding the range of so many keys costs as much as listing one.
const RANGE_KEYS: usize = 32;
/// Looking one shape up in a spatial index costs as much as so many keys.
const SHAPE_KEYS: usize = 16;
/// More shapes would get cells that are too coarse to exclude much.
const SHAPES_MAX: usize = 4096;

/// `build` has all rows that any stream of `probe` will meet.
pub(super) fn tell(join: &JoinDef, is_by_range: bool, build: &[RecordBatch], probe: &Plan) {
    let rows_count = build.iter().map(RecordBatch::num_rows).sum();
    for (key, scan, at) in keyed_scans(join, probe) {
        if let Some(scan) = gaining(scan, at, rows_count) {
            scan.learn(at, || PredicateKind::covering(&hinted_values(key, build)?, usize::MAX));
        } else if let Some(scan) = gaining(scan, at, rows_count / RANGE_KEYS) {
            // Ids often rise with time, so those of one month exclude the other months.
            let ids = || hinted_values(key, build).filter(|keys| keys.data_type().is_primitive());
            scan.learn(at, || PredicateKind::covering(&ids()?, 0));
        }
    }
    if is_by_range && wants_matches_only(join) {
        for bounds in ColumnBounds::all(&join.inequalities(), LEFT, &probe.schema()) {
            let Some((scan, at)) = source(probe, bounds.column) else { continue };
            gaining(scan, at, rows_count).into_iter().for_each(|scan| scan.learn(at, || bounds.matching(build)));
        }
        if rows_count <= SHAPES_MAX
            && let Some(NearShapes { shapes: [held, probed], distance, space }) = NearShapes::of(join)
            && let Some((scan, value)) = value_source(probe, probed)
            && let Some(column) = collect_columns(&value).into_iter().next()
            && let Some(scan) = gaining(scan, column.index(), rows_count * SHAPE_KEYS)
        {
            let held = || Some([hinted_values(&held, build)?, hinted_values(&distance, build)?]);
            scan.learn_indexed(|indexes, inputs| indexes.near(&value, space, inputs, held));
        }
    }
}

/// The keys of the build side that a scan of `probe` may be told, each with that scan and the place of its column.
pub(crate) fn keyed_scans<'a>(join: &'a JoinDef, probe: &'a Plan) -> impl Iterator<Item = (&'a Expr, &'a Plan, usize)> {
    let keys = join.keys[LEFT].iter().zip(&join.keys[RIGHT]);
    keys.filter(move |(own, _)| wants_matches_only(join) && !is_volatile(own)).filter_map(move |(own, other)| {
        let (scan, at) = source(probe, copied(other, &probe.schema())?)?;
        Some((own, scan, at))
    })
}

fn wants_matches_only(join: &JoinDef) -> bool {
    !join.gives_alone(RIGHT, false) && !join.is_not_in && join.null_equality == NullEquality::NullEqualsNothing
}

fn gaining(scan: &Plan, at: usize, keys_count: usize) -> Option<&BoundScan> {
    scan.downcast_ref::<BoundScan>().filter(|scan| scan.gains_by(at, keys_count))
}

/// The scan behind a column and its place there, if rows with other values in it make no difference to those with a wanted one.
fn source(plan: &Plan, at: usize) -> Option<(&Plan, usize)> {
    if plan.is::<BoundScan>() || plan.is::<ChunkScan>() {
        return Some((plan, at));
    }
    input_of(plan, at).and_then(|(input, at)| source(input, at))
}

/// As [`source`], for a value that is computed from columns of one scan. It gives the same value over those.
fn value_source(plan: &Plan, value: Expr) -> Option<(&Plan, Expr)> {
    if plan.is::<BoundScan>() {
        return Some((plan, value));
    }
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let inlined =
            replace_physical_columns(&value, |column| Ok(Arc::clone(&projection.expr()[column.index()].expr)));
        return value_source(projection.input(), inlined.ok()?);
    }
    let origins =
        collect_columns(&value).into_iter().map(|column| Some((column.index(), input_of(plan, column.index())?)));
    let origins = origins.collect::<Option<HashMap<_, _>>>()?;
    let (input, _) = *origins.values().next()?;
    origins.values().all(|(other, _)| std::ptr::eq(*other, input)).then_some(())?;
    let moved =
        replace_physical_columns(&value, |column| Ok(Arc::new(Column::new(column.name(), origins[&column.index()].1))));
    value_source(input, moved.ok()?)
}

/// One step of [`source`].
fn input_of(plan: &Plan, at: usize) -> Option<(&Plan, usize)> {
    if let Some(join) = JoinDef::of(plan.as_ref()).filter(|join| !join.is_not_in && plan.fetch().is_none()) {
        let (side, at) = join.origin(at).filter(|(side, _)| !join.tracks(1 - side))?;
        return Some((plan.children()[side], at));
    }
    let has_all_groups = plan.downcast_ref::<AggregateExec>().is_some_and(|own| own.limit_options().is_none());
    let has_all_matches = plan.downcast_ref::<FilterExec>().is_some_and(|own| own.fetch().is_none());
    let below = match plan.downcast_ref::<SieveExec>() {
        Some(sieve) => sieve.source_of(at)?,
        None if plan.is::<ProjectionExec>() || has_all_groups || has_all_matches => {
            (*outputs(plan.as_ref()).get(at)?)?
        }
        None if plan.has(Property::Forwards) && !plan.has(Property::Gathers) => at,
        None => return None,
    };
    Some((plan.children().pop()?, below))
}
